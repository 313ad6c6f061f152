//! Creates and replays a replica's stored state without running it, for backups, restore, salvage and splits.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_storage::wal::{Log, Position, Tag};
use kvcore_types::{Error, GroupId, NodeId, ReplicaId, Result};
use openraft::storage::RaftLogStorage;

use super::applied::Applied;
use super::log_store::{LogStore, encode_vote};
use super::state_machine::owner_record;
use crate::membership;
use crate::types::{LeaderId, Location, Membership, Vote, log_id};

/// The last position that is applied in a view.
pub fn applied(view: &dyn View, group: GroupId) -> Result<Option<Position>> {
    Ok(Applied::stored(view.get(Family::Meta, &keys::applied(group))?)?.position)
}

/// The position of a group that is created with state. Its log starts after it, so a replica that starts empty gets that
/// state as a snapshot.
pub const INITIAL: Position = Position { term: 1, index: 1 };

/// Creates a single-replica group from its data in the engine. Write errors surface when the WAL is closed.
pub fn create(log: &Log, node: NodeId, batch: &mut Batch) -> Result<()> {
    let tag = log.tag();
    create_state(tag, &[(tag.replica, node)], batch)?;
    log.save_vote(encode_vote(&initial_vote(tag)), Box::new(drop));
    log.purge(INITIAL, Box::new(drop));
    Ok(())
}

/// Initializes one voter of a new group from its data in the engine. All voters must start with the same data.
pub fn create_state(tag: Tag, voters: &[(ReplicaId, NodeId)], batch: &mut Batch) -> Result<()> {
    let locations = BTreeMap::from_iter(voters.iter().map(|&(id, node)| (id.0, Location { node })));
    let voters = Membership::new(vec![BTreeSet::from_iter(locations.keys().copied())], locations)
        .map_err(|error| Error::internal("cannot create a membership").because(error))?;
    let applied = Applied {
        position: Some(INITIAL),
        membership_position: Some(INITIAL),
        membership: membership::encode(&voters)?,
    };
    batch.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
    batch.put(Family::Meta, keys::applied(tag.group), applied.encode()?);
    Ok(())
}

/// Durably creates the log for a replica that will get its state from [`create_state`], unless it has one.
pub async fn create_log(tag: Tag, mut log: LogStore) -> Result<()> {
    if log.is_empty() {
        log.save_vote(&initial_vote(tag)).await?;
    }
    Ok(())
}

/// Makes that log continue from the state, which must be on disk.
pub async fn continue_log(mut log: LogStore) -> Result<()> {
    if !log.has_history() {
        log.purge(log_id(INITIAL)).await?;
    }
    Ok(())
}

fn initial_vote(tag: Tag) -> Vote {
    Vote { leader_id: LeaderId { term: INITIAL.term, voted_for: tag.replica.0 }, committed: false }
}

/// The result of [`replay`].
pub struct Replayed {
    /// The last applied position.
    pub position: Option<Position>,
    /// The voters there: two sets during a change of membership.
    pub voters: Vec<BTreeSet<u64>>,
    /// Why the rest of the log could not be applied.
    pub stopped_by: Option<Error>,
}

/// Applies all entries of a log that follow the engine's state, whether or not they are known to be committed.
pub fn replay(
    wal: Option<&kvcore_storage::wal::Inspection>,
    tag: Tag,
    engine: &dyn kvcore_storage::engine::Engine,
    apply: &mut dyn super::state_machine::Apply,
) -> Result<Replayed> {
    use openraft::impls::EntryPayload;

    apply.load()?;
    let applied = Applied::stored(engine.get(Family::Meta, &keys::applied(tag.group))?)?;
    let mut voters = applied.membership()?.membership().get_joint_config().clone();
    let mut position = applied.position;
    let mut next = |record: Result<kvcore_storage::wal::Record>| {
        let record = record?;
        let at = record.position;
        let expected = position.map_or(0, |last| last.index + 1);
        if at.index < expected {
            return Ok(());
        }
        if at.index > expected || position.is_some_and(|last| last.term > at.term) {
            let message = "the log does not continue from the stored state";
            return Err(Error::new(kvcore_types::Kind::Corruption, message).with("index", expected));
        }
        match super::log_store::entry(record)?.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => voters = membership.get_joint_config().clone(),
            EntryPayload::Normal(payload) => {
                let mut batch = Batch::new();
                apply.apply(at, &payload.0, &mut batch)?;
                engine.write(&batch)?;
                apply.written();
            }
        }
        position = Some(at);
        Ok(())
    };
    let stopped_by = wal.and_then(|wal| wal.for_each(tag, &mut next).err()).or_else(|| {
        let log = wal?.groups.iter().find(|log| log.tag == tag)?;
        let message = "the log has been purged beyond the stored state";
        (log.purged > position).then(|| Error::new(kvcore_types::Kind::Corruption, message))
    });
    Ok(Replayed { position, voters, stopped_by })
}
