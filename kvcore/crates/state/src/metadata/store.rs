//! How the cluster metadata is stored in the engine.
//!
//! Below feature level 6 it is one record. From then on each assignment, each member and the access policy has its own, and
//! a change writes only those that differ, and the head: the state without those parts.

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::{GroupId, PartitionId, Result, level, limits};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::encoding::{FORMAT, encode, parse};
use super::records::Member;
use super::state::State;
use crate::placement::{Assignment, Table};

const ASSIGNMENT: u8 = 0;
const MEMBER: u8 = 1;
const POLICY: u8 = 2;

/// Reads the stored cluster metadata.
///
/// # Errors
/// `Corruption` if it is malformed, `Unsupported` for a newer format, or the view's error.
pub fn stored(view: &dyn View) -> Result<State> {
    read(view).map(|(state, _)| state)
}

/// The state, and whether it is stored in parts.
pub(super) fn read(view: &dyn View) -> Result<(State, bool)> {
    let head = view.get(Family::Meta, &keys::state(GroupId::Metadata))?;
    let mut state = head.map_or(Ok(State::default()), |bytes| State::decode(&bytes))?;
    let Some(policy) = view.get(Family::Meta, &keys::metadata_part(POLICY, &[]))? else {
        return Ok((state, false));
    };
    state.policy = std::sync::Arc::new(parse(&policy, &[])?);
    for (partition, assignment) in parts::<(PartitionId, Assignment)>(view, ASSIGNMENT)? {
        state.place(partition, assignment);
    }
    for member in parts::<Member>(view, MEMBER)? {
        state.members.insert(member.node, member);
    }
    state.derive_layout();
    Ok((state, true))
}

fn parts<T: DeserializeOwned>(view: &dyn View, kind: u8) -> Result<Vec<T>> {
    let mut range = keys::metadata_part(kind, &[])..keys::metadata_part(kind + 1, &[]);
    let mut all = Vec::new();
    loop {
        let page =
            view.scan(Family::Meta, range.clone(), false, limits::PAGE_PAIRS, limits::PAGE_BYTES)?;
        let Some((last, _)) = page.last() else { return Ok(all) };
        range.start = [last.as_ref(), &[0]].concat();
        for (_, value) in &page {
            all.push(parse(value, &[])?);
        }
    }
}

/// Stores a state, and returns whether it used separate records. `before` is the stored state, if that did too.
///
/// # Errors
/// `Internal` if a part cannot be encoded.
pub fn write(state: &State, before: Option<&State>, batch: &mut Batch) -> Result<bool> {
    let head_key = keys::state(GroupId::Metadata);
    if state.level < level::SCALING {
        batch.put(Family::Meta, head_key, state.encode()?);
        return Ok(false);
    }
    for (id, assignment) in (0..=u16::MAX).map(PartitionId).zip(&state.table.partitions) {
        if before.and_then(|before| before.table.assignment(id)) != Some(assignment) {
            put(batch, ASSIGNMENT, &id.0.to_be_bytes(), &(id, assignment))?;
        }
    }
    for (node, member) in &state.members {
        if before.and_then(|before| before.members.get(node)) != Some(member) {
            put(batch, MEMBER, &node.0.to_be_bytes(), member)?;
        }
    }
    for node in before.iter().flat_map(|before| before.members.keys()) {
        if !state.members.contains_key(node) {
            batch.delete(Family::Meta, keys::metadata_part(MEMBER, &node.0.to_be_bytes()));
        }
    }
    if before.is_none_or(|before| before.policy != state.policy) {
        put(batch, POLICY, &[], &*state.policy)?;
    }
    let head = State {
        cluster: state.cluster,
        config: state.config.clone(),
        table: Table { epoch: state.epoch(), ..Table::default() },
        moves: state.moves.clone(),
        next_replica: state.next_replica,
        tuning: state.tuning.clone(),
        removed: state.removed.clone(),
        bound: state.bound.clone(),
        level: state.level,
        key_groups: state.key_groups.clone(),
        scale: state.scale.clone(),
        quotas: state.quotas.clone(),
        last_backup_ms: state.last_backup_ms,
        ephemeral: state.ephemeral.clone(),
        backup: state.backup.clone(),
        machines: state.machines.clone(),
        attributes: state.attributes.clone(),
        stop: state.stop.clone(),
        members: Default::default(),
        policy: Default::default(),
    };
    batch.put(Family::Meta, head_key, head.encode()?);
    Ok(true)
}

fn put(batch: &mut Batch, kind: u8, id: &[u8], part: &impl Serialize) -> Result<()> {
    batch.put(Family::Meta, keys::metadata_part(kind, id), encode(part, vec![FORMAT])?);
    Ok(())
}
