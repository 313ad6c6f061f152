//! Serves a read from a replica on this node.

use std::sync::Arc;

use bytes::Bytes;
use kvcore_client::key_after;
use kvcore_raft::Witness;
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_state::metadata::is_stopping;
use kvcore_state::partition::{BeforeRead, Pair, ReadView, Replica, Shortcut, Span, Value, Wanted};
use kvcore_storage::engine::Count;
use kvcore_types::{Consistency, Error, Freshness, MemoryPermit, ReplicaId, Result, level, limits};

use super::coordination;
use super::replica_checks::{check_absent, handle_read_error};
use crate::context::{ArchiveState, KvService};

/// Maximum total size of the values in a multi-key response. The first value may exceed it.
pub(super) const VALUES_BYTES: usize = 4 * 1024 * 1024;

/// Counting this many keys takes about as long as reading the first page of a scan.
const INLINE_COUNT: usize = 2048;

/// Reads from a replica, if it can provide the requested freshness.
pub(super) async fn read(
    service: &KvService,
    replica: &Arc<Replica>,
    execute: &message::Execute,
    freshness: Freshness,
    permit: &MemoryPermit,
) -> Result<message::Executed> {
    let read_error = |error| handle_read_error(&service.cluster, &service.host, replica, error);
    let to_cache = keys_of(execute).filter(|_| execute.cache_lease != 0);
    // Registered before the read, so that no write can come between the two without invalidating the value.
    let to_cache = to_cache.map(|keys| (keys, replica.register_cached(execute.cache_lease, keys)));
    let before = before_cached_read(execute, replica, freshness.consistency);
    let wanted = wanted(execute, replica, freshness.consistency);
    let result = find(service, replica, execute, wanted, permit).await.map_err(read_error)?;
    let mut cache_us = Vec::new();
    if let Some((keys, registered)) = to_cache {
        let times = Box::pin(replica.cache_times(keys, result.values(), &registered));
        cache_us = times.await.map_err(read_error)?;
    }
    replica.check_restored()?;
    if let Some(before) = before.filter(|_| may_cache(service)) {
        for (key, found) in keys_of(execute).into_iter().flatten().zip(result.values()) {
            replica.store_in_cache(before, key, found);
        }
    }
    // A caller that finds absent keys in a cache learns the count only from its validations.
    let shows_absence =
        matches!(result, executed::Result::Page(_) | executed::Result::Validated(_))
            || result.values().iter().any(|value| !value.found);
    let mut executed = message::Executed { cache_us, ..service.cluster.executed(Some(result)) };
    if shows_absence && !freshness.anywhere() {
        executed.deletion_counts.push(deletion_count(replica));
    }
    Ok(executed)
}

/// The keys of a get or a `get_many`.
pub(super) fn keys_of(execute: &message::Execute) -> Option<&[Bytes]> {
    match &execute.operation {
        Some(execute::Operation::Get(get)) => Some(std::slice::from_ref(&get.key)),
        Some(execute::Operation::GetMany(many)) => Some(&many.keys),
        _ => None,
    }
}

/// What a request asks of a replica.
pub(super) fn wanted(
    execute: &message::Execute,
    replica: &Replica,
    consistency: Consistency,
) -> Wanted {
    let partition = u32::from(replica.partition().0);
    let witness = execute.witnesses.iter().find(|witness| witness.partition == partition);
    let witness = witness.map(|sent| Witness { replica: ReplicaId(sent.replica), term: sent.term });
    let tentative = execute.tentative.then_some(Shortcut::Tentative);
    Wanted { consistency, shortcut: tentative.or(witness.map(Shortcut::Witness)) }
}

/// Adds the witness of a follower to a read that it forwards.
pub(super) fn add_witness(execute: &mut message::Execute, follower: &Replica) {
    if let Some(Witness { replica, term }) = follower.group().witness() {
        let partition = follower.partition().0.into();
        execute.witnesses = vec![message::Witness { partition, replica: replica.0, term }];
    }
}

/// Makes a read ask the leader to register its keys for a cache.
pub(super) fn register_for_cache(execute: &mut message::Execute, lease: u64) {
    execute.cache_lease = lease;
    if let Some(
        execute::Operation::Get(message::Get { nearest, .. })
        | execute::Operation::GetMany(message::GetMany { nearest, .. }),
    ) = &mut execute.operation
    {
        *nearest = false;
    }
}

/// `None` unless the result is to be stored in this node's cache.
pub(super) fn before_cached_read(
    execute: &message::Execute,
    replica: &Replica,
    consistency: Consistency,
) -> Option<BeforeRead> {
    let is_small = match &execute.operation {
        Some(execute::Operation::ReadBatch(batch)) => !batch.keys.is_empty(),
        _ => keys_of(execute).is_some_and(|keys| keys.len() <= limits::READ_BATCH),
    };
    (execute.cache.is_some() && is_small).then(|| replica.before_cached_read(consistency))?
}

/// Whether a result that has been read may be stored. While the archive's last record may be final, each reply has to pass its
/// gate. The entry of a stop has emptied the cache by then, but below that level there is none.
pub(super) fn may_cache(service: &KvService) -> bool {
    let archive = service.cluster.process.archive.as_ref();
    !is_stopping(service.host.signal.number())
        && !archive.is_some_and(ArchiveState::may_be_final)
        && service.cluster.state().level >= level::STOPS
}

/// The counter with which a transaction validates that keys are still absent.
pub(super) fn deletion_count(leader: &Replica) -> message::DeletionCount {
    message::DeletionCount {
        partition: leader.partition().0.into(),
        count: leader.deletion_count(),
    }
}

async fn find(
    service: &KvService,
    replica: &Arc<Replica>,
    execute: &message::Execute,
    wanted: Wanted,
    permit: &MemoryPermit,
) -> Result<executed::Result> {
    match &execute.operation {
        Some(execute::Operation::Get(get)) => {
            let (found, achieved) = replica.read(&get.key, wanted).await?;
            check_absent(replica, found.is_none().then_some(&get.key), achieved)?;
            Ok(executed::Result::Value(value(found, achieved)))
        }
        Some(execute::Operation::GetMany(many)) => {
            let wanted = match Box::pin(cached_values(replica, &many.keys, wanted)).await? {
                Ok(values) => return Ok(executed::Result::Values(message::Values { values })),
                Err(still_wanted) => still_wanted,
            };
            let (view, achieved) = replica.read_view(&many.keys, wanted).await?;
            check_absent(replica, &many.keys, achieved)?;
            // The keys are slices of the request packet and share its lifetime.
            let keys = many.keys.clone();
            let read = move || values(|key| view.get(key), &keys, achieved);
            let values = service.host.reads.lookups.read(read).await?;
            Ok(executed::Result::Values(message::Values { values }))
        }
        Some(execute::Operation::Scan(scan)) => {
            let span = span(scan);
            let requested_bytes = span.bytes;
            let (view, achieved) = replica.read_view_for_page(&span, wanted).await?;
            if scan.count_only && !scan.reverse {
                let count = Box::pin(count(service, view, span)).await?;
                return Ok(executed::Result::Page(count_page(count, achieved)));
            }
            let found = match view.page_cached(&span)? {
                Some(found) => found,
                None => service.host.reads.scans.read(move || view.page(&span)).await?,
            };
            let page = page(found, scan.count_only, achieved);
            // The first pair may exceed the requested size. Charge the excess.
            permit.grow(page_bytes(&page).saturating_sub(requested_bytes))?;
            Ok(executed::Result::Page(page))
        }
        Some(execute::Operation::Coordinate(message::Coordinate {
            step: Some(Step::ReadTtls(read)),
        })) => {
            Box::pin(coordination::read_ttls(
                service,
                replica,
                read.keys.clone(),
                wanted.consistency,
            ))
            .await
        }
        Some(execute::Operation::Validate(message::Validate { commit, since, .. })) => {
            let part = convert::part_of(convert::required(commit.as_ref(), "commit")?)?;
            let validation = Box::pin(replica.validate(part, *since, &service.host.reads.lookups));
            Ok(executed::Result::Validated(validation.await?))
        }
        _ => Err(Error::internal("the operation is not a read")),
    }
}

/// Counts the first keys on this thread if they are in memory, and the rest of the page on another.
async fn count(service: &KvService, view: ReadView, mut span: Span) -> Result<Count> {
    let mut counted = 0;
    // A caller on this thread counts in all partitions.
    let share = INLINE_COUNT / service.cluster.state().table.partitions.len().max(1);
    match view.count_cached(&span, share.max(1))? {
        Some(Count { keys, last: Some(last) }) if keys < span.pairs => {
            counted = keys;
            span.start = key_after(&last);
            span.pairs -= keys;
        }
        Some(whole) => return Ok(whole),
        None => {}
    }
    let rest = service.host.reads.scans.read(move || view.count(&span)).await?;
    Ok(Count { keys: counted + rest.keys, ..rest })
}

/// The page for a count. It has a pair only if more may follow.
fn count_page(Count { keys, last }: Count, achieved: Consistency) -> message::Page {
    let pairs = Vec::from_iter(last.map(|key| message::Pair { key, ..Default::default() }));
    let skipped = (keys - pairs.len()) as u32;
    message::Page { more: !pairs.is_empty(), pairs, consistency: Some(achieved.number()), skipped }
}

/// The span that a scan requests, clamped to the page limits.
pub(super) fn span(scan: &message::Scan) -> Span {
    let largest = if scan.keys_only { Some(0) } else { scan.largest };
    Span {
        start: scan.start.clone(),
        end: scan.end.clone(),
        reverse: scan.reverse,
        largest: largest.map_or(usize::MAX, |bytes| bytes as usize),
        pairs: (scan.pairs as usize).clamp(1, limits::PAGE_PAIRS),
        bytes: (scan.bytes as usize).min(limits::PAGE_BYTES),
    }
}

pub(super) fn page(
    (mut pairs, more): (Vec<Pair>, bool),
    count_only: bool,
    achieved: Consistency,
) -> message::Page {
    let skipped = if count_only { pairs.len().saturating_sub(1) } else { 0 };
    pairs.drain(..skipped);
    let pairs = pairs.into_iter().map(|pair| message::Pair {
        key: pair.key,
        value: pair.value,
        revision: pair.revision,
        left_out: u32::try_from(pair.left_out).unwrap_or(u32::MAX),
    });
    let consistency = Some(achieved.number());
    message::Page { pairs: pairs.collect(), more, consistency, skipped: skipped as u32 }
}

pub(super) fn page_bytes(page: &message::Page) -> usize {
    page.pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum()
}

pub(super) fn value(found: Option<Value>, achieved: Consistency) -> message::Value {
    let consistency = achieved.number();
    match found {
        None => message::Value { consistency, ..message::Value::default() },
        Some((value, revision)) => message::Value { found: true, value, revision, consistency },
    }
}

/// Reads the values of as many leading keys as fit in one response.
pub(super) fn values(
    get: impl Fn(&[u8]) -> Result<Option<Value>>,
    keys: &[Bytes],
    achieved: Consistency,
) -> Result<Vec<message::Value>> {
    let mut values = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        let found = value(get(key)?, achieved);
        bytes += found.value.len();
        if bytes > VALUES_BYTES && !values.is_empty() {
            break;
        }
        values.push(found);
    }
    Ok(values)
}

/// Reads a few keys at one instant, without a view or another thread. If any of them would have to wait, it returns what
/// remains to be asked of the replica.
pub(super) async fn cached_values(
    replica: &Replica,
    keys: &[Bytes],
    wanted: Wanted,
) -> Result<Result<Vec<message::Value>, Wanted>> {
    if keys.len() > limits::READ_BATCH {
        return Ok(Err(wanted));
    }
    let names = Vec::from_iter(keys.iter().map(|key| &key[..]));
    let achieved = replica.ensure_fresh_for(wanted, &names).await?;
    let mut bytes = 0;
    let cached = |key: &Bytes| {
        if replica.is_key_locked(key, achieved)
            || replica.is_overdue_cached(key, achieved)? != Some(false)
        {
            return Ok(None);
        }
        let found = replica.get_cached(key)?.map(|found| value(found, achieved));
        bytes += found.as_ref().map_or(0, |found| found.value.len());
        Ok(found.filter(|_| bytes <= limits::PAGE_BYTES))
    };
    let values = replica.group().unless_changed(|| keys.iter().map(cached).collect())?;
    check_absent(replica, keys, achieved)?;
    Ok(values.ok_or(Wanted { consistency: achieved, shortcut: Some(Shortcut::Reached) }))
}
