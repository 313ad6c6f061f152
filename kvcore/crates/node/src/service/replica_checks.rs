//! The checks that all kinds of key-value requests share: whether a replica is the right one, has space and is intact.

use bytes::Bytes;
use kvcore_rpc::convert;
use kvcore_state::partition::Replica;
use kvcore_types::transaction::{Access, Part};
use kvcore_types::{
    Change, Consistency, Error, Kind, Layout, MemoryPermit, PartitionId, Result, Token,
};

use crate::context::{ClusterView, Disk};
use crate::host::Host;

/// Approximate bytes per stored record, excluding key and value.
pub(super) const RECORD_OVERHEAD: usize = 256;

/// The single keys that a part reads or writes.
pub(super) fn keys(part: &Part) -> impl Iterator<Item = &[u8]> {
    part.accesses().filter_map(Access::key)
}

/// Validates a request's partition. All keys must belong to it, with or without key group rules.
pub(super) fn checked_partition<'a>(
    layout: &Layout,
    partition: u32,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Result<PartitionId> {
    let id = convert::partition_id(partition);
    if !layout.is_possible(id) {
        return Err(
            Error::invalid_argument("there is no such partition").with("partition", partition)
        );
    }
    if !layout.knows(id) {
        // The caller may have learned of a split before this node.
        return Err(Error::new(Kind::Unavailable, "this node knows no such partition")
            .with("partition", partition));
    }
    let tokens = layout.tokens(id);
    match keys.all(|key| {
        tokens.contains(&layout.rules.token(key).0) || tokens.contains(&Token::of(key).0)
    }) {
        true => Ok(id),
        false => Err(Error::invalid_argument("a key does not belong to the requested partition")
            .with("partition", id)),
    }
}

/// Checks, after a read, that keys which it may have found absent cannot exist in another leaf.
pub(super) fn check_absent<'a>(
    replica: &Replica,
    keys: impl IntoIterator<Item = &'a Bytes>,
    achieved: Consistency,
) -> Result<()> {
    let mut keys = keys.into_iter().map(|key| &key[..]).peekable();
    if achieved == Consistency::Stale || keys.peek().is_none() {
        Ok(())
    } else {
        replica.check_placed(keys)
    }
}

/// Whether a replica executes requests itself. With `any_replica`, the request is a read that needs no leader.
pub(super) fn serves(replica: &Replica, any_replica: bool) -> bool {
    replica.group().leads() || any_replica && replica.group().votes()
}

/// Handles the error of a read. A corrupt or unreadable replica is stopped, and the error is retryable if another
/// replica can take over.
pub(super) fn handle_read_error(
    cluster: &ClusterView,
    host: &Host,
    replica: &Replica,
    error: Error,
) -> Error {
    if error.kind() != Kind::Corruption && !error.is_unreadable() {
        return error;
    }
    host.wake_reconciler();
    let state = cluster.state();
    let placed = state.table.assignment(replica.partition());
    match placed.is_some_and(|placed| placed.replicas.len() > 1) {
        true => error.into_kind(Kind::Unavailable),
        false => error,
    }
}

/// Admits a partition's part of a transaction, which may add to the state.
pub(super) fn admit_part(disk: &Disk, part: &Part) -> Result<Option<MemoryPermit>> {
    let removes = part.writes.iter().all(|write| matches!(write, Change::Delete { .. }));
    disk.space.admit(removes)?;
    if removes {
        return Ok(None);
    }
    let records = 1 + part.writes.len() + 2 * part.expiries.iter().count();
    disk.admit(part.weight() + records * RECORD_OVERHEAD)
}
