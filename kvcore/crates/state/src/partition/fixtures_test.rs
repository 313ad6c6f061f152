//! Shared set-up for tests that apply commands to a partition.

use std::sync::Arc;

use kvcore_raft::{Apply, Reply};
use kvcore_storage::engine::{Batch, Engine, Family, keys};
use kvcore_storage::wal::Position;
use kvcore_types::{Command, GroupId, Mutation, Outcome, Owner, PartitionId, SessionId};

use super::apply::Partition;
use super::elapsed::{Reading, Stamp};
use super::entry::Entry;
use super::readers::ReadPools;
use super::records::{Value, parse_optional};

/// The partition under test.
pub(super) const HERE: PartitionId = PartitionId(1);

/// Loads the partition, with a limit of 10 sessions.
pub(super) fn open(engine: &Arc<dyn Engine>) -> Partition {
    let mut partition = Partition::new(HERE, engine.clone(), 10, ReadPools::default().apply);
    partition.load().unwrap();
    partition
}

/// Applies an entry of term 1 without writing its batch.
pub(super) fn apply(
    partition: &mut Partition,
    index: u64,
    entry: &Entry,
    batch: &mut Batch,
) -> Vec<Outcome> {
    match partition.apply(Position { term: 1, index }, &entry.encode().unwrap(), batch).unwrap() {
        Reply::Outcomes(outcomes) => outcomes,
        other => panic!("{other:?}"),
    }
}

pub(super) fn get(engine: &Arc<dyn Engine>, key: &str) -> Option<Value> {
    let key = keys::data(GroupId::Partition(HERE), key.as_bytes());
    parse_optional(engine.get(Family::Data, &key).unwrap()).unwrap()
}

pub(super) fn stamp(term: u64, micros: u64) -> Stamp {
    Stamp {
        term,
        reading: Reading { clock: [1; 8], run: [1; 8], micros },
        since: None,
        dates: None,
    }
}

pub(super) fn command(sequence: u64, mutation: Mutation) -> Command {
    let owner = Owner::NONE;
    let session = SessionId(1);
    Command { owner, session, sequence, lowest_unanswered: 1, not_after_ms: 1000, mutation }
}

pub(super) fn put(key: &str, value: &str) -> Mutation {
    Mutation::Put { key: key.to_owned().into(), value: value.to_owned().into(), if_revision: None }
}

pub(super) fn delete(key: &str) -> Mutation {
    Mutation::Delete { key: key.to_owned().into(), if_revision: None }
}
