//! The checks that all kinds of key-value requests share: whether a replica is the right one, has space and is intact.

use bytes::Bytes;

use crate::node::context::{ClusterView, Disk};
use crate::node::host::Host;
use crate::partition::Replica;
use crate::rpc::convert;
use crate::types::transaction::{Access, Part};
use crate::types::{Change, Consistency, Error, Kind, Layout, PartitionId, Result, Room, Token};

/// About what a record of the state takes besides key and value, in bytes.
pub(super) const RECORD: usize = 256;

/// The single keys that a part reads or writes.
pub(super) fn keys(part: &Part) -> impl Iterator<Item = &[u8]> {
    part.accesses().filter_map(Access::key)
}

/// The partition that a request names, if all its keys are of that one, or were before they had a rule.
pub(super) fn named<'a>(
    layout: &Layout,
    partition: u32,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Result<PartitionId> {
    let named = convert::partition_id(partition);
    if !layout.is_possible(named) {
        return Err(Error::new(Kind::InvalidArgument, "there is no such partition")
            .with("partition", partition));
    }
    if !layout.knows(named) {
        // The caller may have heard of a split before this node.
        return Err(Error::new(Kind::Unavailable, "this node knows no such partition")
            .with("partition", partition));
    }
    let tokens = layout.tokens(named);
    match keys.all(|key| {
        tokens.contains(&layout.rules.token(key).0) || tokens.contains(&Token::of(key).0)
    }) {
        true => Ok(named),
        false => Err(Error::new(
            Kind::InvalidArgument,
            "a key does not belong to the requested partition",
        )
        .with("partition", named)),
    }
}

/// Checks, after a read, that keys which it may have found absent cannot exist in another leaf.
pub(super) fn check_absent<'a>(
    replica: &Replica,
    keys: impl IntoIterator<Item = &'a Bytes>,
    how: Consistency,
) -> Result<()> {
    let mut keys = keys.into_iter().map(|key| &key[..]).peekable();
    if how == Consistency::Stale || keys.peek().is_none() {
        Ok(())
    } else {
        replica.check_placed(keys)
    }
}

/// Whether a replica executes requests itself. With `anywhere`, the request is a read that needs no leader.
pub(super) fn serves(replica: &Replica, anywhere: bool) -> bool {
    replica.group().leads() || anywhere && replica.group().votes()
}

/// Handles the error of a read. A corrupt or unreadable replica is stopped, and the error is retryable if another
/// replica can take over.
pub(super) fn damaged(
    cluster: &ClusterView,
    host: &Host,
    replica: &Replica,
    error: Error,
) -> Error {
    if error.kind() != Kind::Corruption && !error.is_unreadable() {
        return error;
    }
    host.raise_alarm();
    let state = cluster.state();
    let placed = state.table.assignment(replica.partition());
    match placed.is_some_and(|placed| placed.replicas.len() > 1) {
        true => error.into_kind(Kind::Unavailable),
        false => error,
    }
}

/// Admits a partition's part of a transaction, which may add to the state.
pub(super) fn admit_part(disk: &Disk, part: &Part) -> Result<Option<Room>> {
    let removes = part.writes.iter().all(|write| matches!(write, Change::Delete { .. }));
    disk.space.admit(removes)?;
    if removes {
        Ok(None)
    } else {
        disk.storage.admit(
            part.weight() + (1 + part.writes.len() + 2 * part.expiries.iter().count()) * RECORD,
        )
    }
}
