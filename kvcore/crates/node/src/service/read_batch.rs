//! Serves a batch of independent reads, with one leadership check per partition.
//!
//! A read that fails or would have to wait is left unanswered, and the client sends it again alone. So forwarding, lock
//! waits and error reporting exist only on the path of single reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use itertools::Itertools;
use kvcore_rpc::convert;
use kvcore_rpc::message::read_result::Result as Answer;
use kvcore_rpc::message::{self, executed};
use kvcore_state::partition::{Readers, Replica, Wanted};
use kvcore_types::config::NodeConfig;
use kvcore_types::{
    Consistency, Error, Freshness, Kind, MemoryPermit, PartitionId, Result, limits,
};
use tokio::time::Instant;

use super::local_reads;
use super::reads::{before_cached_read, deletion_count, may_cache, page, span, value, wanted};
use super::replica_checks::{check_absent, checked_partition, handle_read_error, serves};
use crate::context::{ClusterView, KvService};
use crate::host::Host;

/// Memory limit for a batch and its results.
const BATCH_BYTES: usize = 1024 * 1024;
/// After the first partition is ready or has failed, the others get as long again, and at least this long.
const SLOW_PARTITION: Duration = Duration::from_millis(20);
/// Reads per thread task. More save wake-ups, and fewer keep more disk reads in flight.
const DISK_READS: usize = 4;
/// After this many cache misses, and two more for each hit, the other keys of a batch go straight to the threads.
const MAX_MISSES: usize = 3;

/// The replicas that can serve now, each with its confirmed consistency level.
type Ready = BTreeMap<PartitionId, (Arc<Replica>, Consistency)>;

enum Lookup {
    Cached(Answer),
    /// A blocking read.
    OnDisk(DiskRead),
    /// It would have to wait for a transaction or for expiry.
    Deferred,
}

/// Returns `None` if the read turns out to be deferred.
type DiskRead = Box<dyn FnOnce() -> Result<Option<Answer>> + Send>;

/// Serves the batch of a request.
pub(super) async fn run(
    service: &KvService,
    execute: &message::Execute,
    batch: &message::ReadBatch,
    permit: MemoryPermit,
) -> Result<message::Executed> {
    let KvService { cluster, host, options, .. } = service;
    let consistency = Consistency::from_number(batch.consistency)?;
    let partitions = partitions(cluster, options, batch)?;
    let freshness = Freshness { consistency, nearest: batch.nearest, tentative: execute.tentative };
    let local = local_reads::applies(options, consistency);
    let can_serve = |replica: &Replica| {
        local && local_reads::can_serve(replica) || serves(replica, freshness.anywhere())
    };
    // Only a follower's lease depends on the keys.
    let keys = batch.keys.iter().filter(|_| local && batch.scans.is_empty());
    let keys = Vec::from_iter(keys.map(|key| &key[..]));
    let wanted =
        |replica: &Replica| can_serve(replica).then(|| wanted(execute, replica, consistency));
    let ready = ready(host, &partitions, &keys, &wanted).await;
    let to_cache = BTreeMap::from_iter(ready.iter().filter_map(|(partition, (replica, _))| {
        Some((partition, (replica, before_cached_read(execute, replica, consistency)?)))
    }));
    let permit = Arc::new(permit);
    let needs_leader = !freshness.anywhere() && !local;
    let mut results = Vec::from_iter(partitions.iter().map(|_| message::ReadResult::default()));
    let mut on_disk = Vec::new();
    let mut hits = 0;
    for ((index, partition), result) in partitions.iter().enumerate().zip(&mut results) {
        let Some((replica, achieved)) = ready.get(partition).filter(|_| has_capacity(&permit))
        else {
            continue;
        };
        replica.requests.fetch_add(needs_leader.into(), Ordering::Relaxed);
        let scan = index.checked_sub(batch.keys.len()).and_then(|at| batch.scans.get(at));
        // A miss costs most of a read, and is repeated on another thread.
        let try_cache = on_disk.len() < MAX_MISSES + 2 * hits;
        let lookup = match (batch.keys.get(index), scan) {
            (Some(key), _) => look_up_key(replica, key, *achieved, try_cache),
            (_, Some(scan)) => look_up_page(replica, scan, *achieved),
            (None, None) => continue,
        };
        match lookup {
            Ok(Lookup::Cached(answer)) => {
                hits += 1;
                result.result = admit(&permit, answer);
            }
            Ok(Lookup::OnDisk(read)) => on_disk.push((index, read)),
            Ok(Lookup::Deferred) => {}
            Err(error) => drop(handle_read_error(cluster, host, replica, error)),
        }
    }
    let pools = &host.reads;
    let readers = if batch.scans.is_empty() { &pools.gets } else { &pools.scans };
    for (index, read) in read_from_disk(readers, on_disk, &permit).await {
        let replica = partitions.get(index).and_then(|partition| ready.get(partition));
        match (read, results.get_mut(index), replica) {
            (Ok(answer), Some(result), _) => result.result = answer,
            (Err(error), _, Some((replica, _))) => {
                drop(handle_read_error(cluster, host, replica, error))
            }
            _ => {}
        }
    }
    // Checked after reading, as for a single read.
    for (partition, _) in ready.iter().filter(|(_, (replica, _))| replica.check_restored().is_err())
    {
        let restoring = partitions.iter().zip(&mut results).filter(|(of, _)| *of == partition);
        restoring.for_each(|(_, result)| result.result = None);
    }
    let found = |read: &message::ReadResult| matches!(&read.result, Some(Answer::Value(value)) if value.found);
    for ((key, partition), read) in batch.keys.iter().zip(&partitions).zip(&mut results) {
        if !found(read)
            && ready
                .get(partition)
                .is_some_and(|(replica, achieved)| check_absent(replica, [key], *achieved).is_err())
        {
            read.result = None;
        }
    }
    if !to_cache.is_empty() && may_cache(service) {
        for ((key, partition), read) in batch.keys.iter().zip(&partitions).zip(&results) {
            if let Some(Answer::Value(found)) = &read.result
                && let Some((replica, before)) = to_cache.get(partition)
            {
                replica.store_in_cache(*before, key, found);
            }
        }
    }
    if local {
        // The others are counted when they are sent again.
        let answered = partitions.iter().zip(&results).filter(|(_, read)| read.result.is_some());
        for (_, achieved) in answered.filter_map(|(partition, _)| ready.get(partition)) {
            host.local_reads.count(*achieved == Consistency::Lease, false);
        }
    }
    let counted = needs_leader && !results.iter().all(found);
    let deletion_counts =
        ready.values().filter(|_| counted).map(|entry| deletion_count(&entry.0)).collect();
    let result = Some(executed::Result::ReadResults(message::ReadResults { results }));
    Ok(message::Executed { deletion_counts, ..cluster.executed(result) })
}

/// The partition of each read of a valid batch.
fn partitions(
    cluster: &ClusterView,
    options: &NodeConfig,
    batch: &message::ReadBatch,
) -> Result<Vec<PartitionId>> {
    let reads = batch.keys.len() + batch.scans.len();
    if reads > limits::READ_BATCH {
        return Err(Error::new(Kind::TooLarge, "too many reads in one batch; send fewer")
            .with("reads", reads)
            .with("limit", limits::READ_BATCH));
    }
    let state = cluster.state();
    let layout = state.layout()?;
    let keys = batch.keys.iter().map(|key| {
        options.limits.check_key(key)?;
        Ok(layout.leaf_of(key))
    });
    let scans = batch
        .scans
        .iter()
        .map(|scan| checked_partition(layout, scan.partition, std::iter::empty()));
    keys.chain(scans).collect()
}

/// Confirms the replicas' freshness concurrently, and omits those that are not `wanted`, fail or are slow.
async fn ready(
    host: &Host,
    partitions: &[PartitionId],
    keys: &[&[u8]],
    wanted: &impl Fn(&Replica) -> Option<Wanted>,
) -> Ready {
    // `collect` would sort all of them first.
    let mut distinct = BTreeSet::<PartitionId>::new();
    distinct.extend(partitions.iter().dedup());
    let confirm = |partition| async move {
        let replica = host.replica(partition)?;
        let achieved = replica.ensure_fresh_for(wanted(&replica)?, keys).await.ok()?;
        Some((partition, (replica, achieved)))
    };
    without_slow(distinct.into_iter().map(confirm).collect()).await.into_iter().collect()
}

/// The results of the futures, except those that take much longer than the first.
async fn without_slow<T>(mut all: FuturesUnordered<impl Future<Output = Option<T>>>) -> Vec<T> {
    let started = Instant::now();
    let mut results = Vec::from_iter(all.next().await.flatten());
    let deadline = Instant::now() + started.elapsed().max(SLOW_PARTITION);
    while let Ok(Some(result)) = tokio::time::timeout_at(deadline, all.next()).await {
        results.extend(result);
    }
    results
}

fn look_up_key(
    replica: &Arc<Replica>,
    key: &Bytes,
    achieved: Consistency,
    try_cache: bool,
) -> Result<Lookup> {
    if replica.is_key_locked(key, achieved) {
        return Ok(Lookup::Deferred);
    }
    if try_cache
        && replica.is_overdue_cached(key, achieved)? == Some(false)
        && let Some(found) = replica.get_cached(key)?
    {
        return Ok(Lookup::Cached(Answer::Value(value(found, achieved))));
    }
    let replica = replica.clone();
    let key = key.clone();
    Ok(Lookup::OnDisk(Box::new(move || match replica.is_overdue(&key, achieved)? {
        true => Ok(None),
        false => Ok(Some(Answer::Value(value(replica.get(&key)?, achieved)))),
    })))
}

fn look_up_page(
    replica: &Arc<Replica>,
    scan: &message::Scan,
    achieved: Consistency,
) -> Result<Lookup> {
    let span = span(scan);
    let count_only = scan.count_only;
    let Some(view) = replica.read_view_unless_locked(&span, achieved)? else {
        return Ok(Lookup::Deferred);
    };
    let answer = move |found| Answer::Page(convert::pack(&page(found, count_only, achieved)));
    // The size of the answers bounds what a batch reads on this thread, except for counts.
    let cached = if count_only { None } else { view.page_cached(&span)? };
    Ok(match cached {
        Some(found) => Lookup::Cached(answer(found)),
        None => Lookup::OnDisk(Box::new(move || view.page(&span).map(answer).map(Some))),
    })
}

/// Runs the reads on the reader threads while their results fit. Returns each result with its index.
async fn read_from_disk(
    readers: &Readers,
    mut reads: Vec<(usize, DiskRead)>,
    permit: &Arc<MemoryPermit>,
) -> Vec<(usize, Result<Option<Answer>>)> {
    let mut parts = FuturesUnordered::new();
    while !reads.is_empty() {
        let part = reads.split_off(reads.len().saturating_sub(DISK_READS));
        let permit = permit.clone();
        parts.push(readers.read(move || {
            let wanted = part.into_iter().take_while(|_| has_capacity(&permit));
            let admitted = |read: DiskRead| read().map(|answer| admit(&permit, answer?));
            Ok(wanted.map(|(index, read)| (index, admitted(read))).collect::<Vec<_>>())
        }));
    }
    let mut results = Vec::new();
    while let Some(part) = parts.next().await {
        results.extend(part.unwrap_or_default());
    }
    results
}

fn has_capacity(permit: &MemoryPermit) -> bool {
    permit.bytes() <= BATCH_BYTES
}

/// Returns the result if it fits the batch's and the node's memory limits. An oversized one stays charged, which stops
/// further reads: each would have to be repeated.
fn admit(permit: &MemoryPermit, answer: Answer) -> Option<Answer> {
    let bytes = match &answer {
        Answer::Value(value) => value.value.len(),
        Answer::Page(page) => page.keys.len() + page.values.len() + page.index.len(),
    };
    (permit.grow(bytes).is_ok() && has_capacity(permit)).then_some(answer)
}

#[cfg(test)]
#[path = "read_batch_test.rs"]
mod tests;
