//! Creates and replays a replica's stored state without running it, for backups, restore and salvage. Blocks.

use std::collections::{BTreeMap, BTreeSet};

use super::applied::Applied;
use super::log_store::encode_vote;
use super::state_machine::owner_record;
use crate::engine::{Batch, Family, View, keys};
use crate::raft::membership;
use crate::raft::types::{Home, LeaderId, Membership, Vote};
use crate::types::{Error, GroupId, NodeId, Result};
use crate::wal::{Log, Position};

/// The last position that is applied in a view.
pub(crate) fn applied(view: &dyn View, group: GroupId) -> Result<Option<Position>> {
    Ok(Applied::stored(view.get(Family::Meta, &keys::applied(group))?)?.position)
}

/// Makes what the engine holds of a group the state of its only replica. The log starts after a purged position, so later
/// replicas get that state as a snapshot. Closing the WAL reports a failure to write.
pub(crate) fn create(log: &Log, node: NodeId, batch: &mut Batch) -> Result<()> {
    let (tag, position) = (log.tag(), Position { term: 1, index: 1 });
    let replica = tag.replica.0;
    let alone = Membership::new(
        vec![BTreeSet::from([replica])],
        BTreeMap::from([(replica, Home { node })]),
    )
    .map_err(|error| Error::internal("cannot create a membership").because(error))?;
    let applied = Applied {
        position: Some(position),
        membership_position: Some(position),
        membership: membership::encode(&alone)?,
    };
    batch.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
    batch.put(Family::Meta, keys::applied(tag.group), applied.encode()?);
    let vote =
        Vote { leader_id: LeaderId { term: position.term, voted_for: replica }, committed: false };
    log.save_vote(encode_vote(&vote), Box::new(drop));
    log.purge(position, Box::new(drop));
    Ok(())
}

/// The result of [`replay`].
#[cfg(feature = "rocksdb")]
pub(crate) struct Replayed {
    /// The last applied position.
    pub(crate) position: Option<Position>,
    /// The voters there: two sets during a change of membership.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    /// Why the rest of the log could not be applied.
    pub(crate) stopped_by: Option<Error>,
}

/// Applies all entries of a log that follow the engine's state, whether or not they are known to be committed.
#[cfg(feature = "rocksdb")]
pub(crate) fn replay(
    wal: Option<&crate::wal::Inspection>,
    tag: crate::wal::Tag,
    engine: &dyn crate::engine::Engine,
    apply: &mut dyn super::state_machine::Apply,
) -> Result<Replayed> {
    use openraft::impls::EntryPayload;

    apply.load()?;
    let applied = Applied::stored(engine.get(Family::Meta, &keys::applied(tag.group))?)?;
    let mut voters = applied.membership()?.membership().get_joint_config().clone();
    let mut position = applied.position;
    let mut next = |record: Result<crate::wal::Record>| {
        let record = record?;
        let (at, expected) = (record.position, position.map_or(0, |last| last.index + 1));
        if at.index < expected {
            return Ok(());
        }
        if at.index > expected || position.is_some_and(|last| last.term > at.term) {
            let message = "the log does not continue from the stored state";
            return Err(Error::new(crate::types::Kind::Corruption, message).with("index", expected));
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
        (log.purged > position).then(|| Error::new(crate::types::Kind::Corruption, message))
    });
    Ok(Replayed { position, voters, stopped_by })
}
