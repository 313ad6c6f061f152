//! The steps of a backup at a node that holds views.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_archive::backup::{Block, Totals};
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, BackupReply, Mark, Marks, backup::Step};
use kvcore_state::partition::{Export, Summary};
use kvcore_types::transaction::AttemptId;
use kvcore_types::{Bug, Error, Kind, NodeId, PartitionId, Result, injected};
use tokio::time::Instant;

use crate::context::ClusterView;
use crate::host::Host;
use crate::pinned_views::{PinnedViews, Purpose, lost};
use crate::service::forwarding;
use crate::service::replica_checks::{checked_partition, handle_read_error};

/// Maximum time that a backup may pause writes.
pub(in crate::service) const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Reads the block of a view that begins at a key, and where the next one begins.
type ReadBlock = fn(&Export, &[u8]) -> Result<(Block, Option<Bytes>)>;

/// Runs a step on the request's target node.
pub(in crate::service) fn send<'a>(
    cluster: &'a ClusterView,
    host: &'a Host,
    backups: &'a PinnedViews,
    request: message::Backup,
    timeout: Duration,
) -> BoxFuture<'a, Result<BackupReply>> {
    let cut = request.cut;
    let node = NodeId(request.node);
    let sent = async move {
        if node != cluster.node {
            if !cluster.state().members.contains_key(&node) {
                return Err(lost());
            }
            let reply = cluster.pool.node(node).call(request.into(), timeout).await;
            return reply.map_err(forwarding::closed_to_unavailable)?.try_into();
        }
        match convert::required(request.step, "step")? {
            Step::Read(args) => {
                return read(cluster, host, backups, cut, args, Export::block).await;
            }
            Step::ReadChanges(args) => {
                return read(cluster, host, backups, cut, args, Export::changed_block).await;
            }
            Step::Select(since) => return select(host, backups, cut, since).await,
            Step::Inspect(since) => return Ok(inspect(host, since)),
            Step::Archived(until) => forget_changes(host, until).await?,
            Step::WriteRecord(_) => return write_record(cluster).await,
            Step::LogStop(stop) => log_stop(host, stop).await?,
            Step::Confirm(_) => return confirm(backups, cut).await,
            Step::Pin(args) => pin(cluster, host, backups, cut, args).await?,
            Step::Expire(args) => expire(host, args).await,
            Step::View(args) => view_alone(host, backups, cut, args).await?,
            Step::Resolve(commits) => resolve(host, backups, cut, commits).await?,
            Step::Keep(true) => backups.with(cut, |_| ())?,
            Step::Keep(false) => backups.release(cut),
            Step::Begin(_) => return Err(Error::internal("a begin cannot be forwarded")),
        }
        Ok(BackupReply::default())
    };
    async move {
        let timed_out = |_| {
            Err(Error::new(Kind::Timeout, "timed out waiting for a step of a backup or snapshot"))
        };
        let reply = tokio::time::timeout(timeout, sent).await.unwrap_or_else(timed_out);
        reply.map_err(|error| error.with("node", node))
    }
    .boxed()
}

async fn pin(
    cluster: &ClusterView,
    host: &Host,
    backups: &PinnedViews,
    cut: u64,
    args: message::PinViews,
) -> Result<()> {
    let until = Instant::now() + Duration::from_millis(args.pause_ms.into()).min(MAX_PAUSE);
    backups.open(cut, if args.for_snapshots { Purpose::Snapshots } else { Purpose::Backup })?;
    let mut pinning = FuturesUnordered::new();
    for number in args.partitions {
        let partition = checked_partition(cluster.state().layout()?, number, std::iter::empty())?;
        pinning.push(host.replica(partition).ok_or_else(lost)?.pin(until));
    }
    while let Some(pinned) = pinning.next().await {
        let pinned = pinned?;
        backups.with(cut, |views| views.pinned.push(pinned))?;
    }
    Ok(())
}

async fn expire(host: &Host, args: message::PinViews) {
    let partitions = args.partitions.into_iter().map(convert::partition_id);
    let replicas = Vec::from_iter(partitions.filter_map(|partition| host.replica(partition)));
    join_all(Vec::from_iter(replicas.iter().map(|replica| replica.expire_before_snapshot()))).await;
}

async fn view_alone(
    host: &Host,
    backups: &PinnedViews,
    cut: u64,
    args: message::PinViews,
) -> Result<()> {
    let partition = args.partitions.first().copied().map(convert::partition_id);
    let replica = partition.and_then(|partition| host.replica(partition)).ok_or_else(lost)?;
    let view = replica.view_alone().await?;
    backups.open(cut, Purpose::Snapshots)?;
    backups.with(cut, |views| views.confirmed.push(view))
}

async fn confirm(backups: &PinnedViews, cut: u64) -> Result<BackupReply> {
    let pinned = backups.with(cut, |views| std::mem::take(&mut views.pinned))?;
    let mut confirming: FuturesUnordered<_> =
        pinned.into_iter().map(|view| view.confirm()).collect();
    let mut summaries = Vec::<Summary>::new();
    while let Some(confirmed) = confirming.next().await {
        let (export, summary) = confirmed?;
        backups.with(cut, |views| views.confirmed.push(export))?;
        summaries.push(summary);
    }
    let summaries = postcard::to_stdvec(&summaries).map_err(malformed)?.into();
    Ok(BackupReply { summaries, ..BackupReply::default() })
}

async fn resolve(host: &Host, backups: &PinnedViews, cut: u64, commits: Bytes) -> Result<()> {
    let commits: Vec<AttemptId> = postcard::from_bytes(&commits).map_err(malformed)?;
    let views = backups.with(cut, |views| std::mem::take(&mut views.confirmed))?;
    let resolve = move || views.into_iter().map(|view| view.resolved(&commits)).collect();
    let resolved = host.reads.lookups.read(resolve).await?;
    backups.with(cut, |views| views.confirmed = resolved)
}

async fn select(host: &Host, backups: &PinnedViews, cut: u64, since: Marks) -> Result<BackupReply> {
    let mut views = backups.with(cut, |views| views.confirmed.clone())?;
    confirm_changes(host, &since);
    let sizes = host.sizes.lock().clone();
    let selecting = host.reads.scans.read(move || {
        let mark = |view: &mut Export| {
            let own = view.partition();
            let (index, elapsed) = view.position()?;
            let archived = |partition: PartitionId| {
                let mark =
                    since.marks.iter().find(|mark| mark.partition == u32::from(partition.0))?;
                // The index of a parent is of another log.
                (partition != own || mark.index <= index).then_some(mark.index)
            };
            let changed = view.select_changes(archived).map(|keys| keys as u64);
            let bytes = sizes.get(&own).map_or(0, |measured| measured.bytes);
            Ok(Mark { partition: own.0.into(), index, elapsed, changed, bytes })
        };
        Ok((views.iter_mut().map(mark).collect::<Result<_>>()?, views))
    });
    let (marks, selected) = selecting.await?;
    backups.with(cut, |views| views.confirmed = selected)?;
    Ok(BackupReply { marks, ..BackupReply::default() })
}

/// Tells the replicas with which record the archive ends. The previous release does not say.
fn confirm_changes(host: &Host, last: &Marks) {
    if last.record != 0 {
        host.replicas().iter().for_each(|replica| replica.confirm_changes(last.record));
    }
}

async fn write_record(cluster: &ClusterView) -> Result<BackupReply> {
    let Some(archive) = &cluster.process.archive else {
        return Err(Error::new(Kind::Unavailable, "the metadata leader has no archive"));
    };
    Ok(BackupReply { stop: archive.request_record().await, ..BackupReply::default() })
}

async fn log_stop(host: &Host, stop: message::LogStop) -> Result<()> {
    if injected(Bug::UnloggedStop) {
        host.signal.raise(stop.number);
        return Ok(());
    }
    let log = async |partition| {
        host.replica(convert::partition_id(partition)).ok_or_else(lost)?.log_stop(stop.number).await
    };
    try_join_all(Vec::from_iter(stop.partitions.iter().copied().map(log))).await.map(drop)
}

fn inspect(host: &Host, since: Marks) -> BackupReply {
    confirm_changes(host, &since);
    let unchanged = since.marks.into_iter().filter_map(|mark| {
        let replica = host.replica(convert::partition_id(mark.partition))?;
        Some(Mark { elapsed: replica.elapsed_if_unchanged(mark.index)?, ..mark })
    });
    BackupReply { marks: unchanged.collect(), ..BackupReply::default() }
}

async fn forget_changes(host: &Host, until: Marks) -> Result<()> {
    let replica =
        |mark: Mark| Some((host.replica(convert::partition_id(mark.partition))?, mark.index));
    let record = until.record;
    let replicas = Vec::from_iter(until.marks.into_iter().filter_map(replica));
    let forget = move || {
        replicas.iter().for_each(|(replica, index)| replica.forget_changes(record, *index));
        Ok(())
    };
    host.reads.scans.read(forget).await
}

async fn read(
    cluster: &ClusterView,
    host: &Host,
    backups: &PinnedViews,
    cut: u64,
    args: message::ReadBlock,
    block: ReadBlock,
) -> Result<BackupReply> {
    let partition =
        checked_partition(cluster.state().layout()?, args.partition, std::iter::empty())?;
    let view = backups.with(cut, |views| {
        views.confirmed.iter().find(|view| view.partition() == partition).cloned()
    })?;
    let view = view.ok_or_else(lost)?;
    let view = if args.with_locks { view.with_locks() } else { view };
    let replica = host.replica(partition).filter(|replica| view.is_of(replica.id()));
    let read = host.reads.scans.read(move || block(&view, &args.start)).await;
    let (block, next) = read.map_err(|error| {
        backups.release(cut);
        let Some(replica) = replica else { return lost().because(error) };
        // If another replica can take over, the client's retry finds the view lost and starts over.
        replica.group().report_corruption(&error);
        handle_read_error(cluster, host, &replica, error)
    })?;
    let Totals { keys, bytes, omitted } = block.totals;
    Ok(BackupReply {
        block: block.compressed,
        keys,
        bytes,
        omitted,
        next,
        ..BackupReply::default()
    })
}

pub(super) fn malformed(error: postcard::Error) -> Error {
    Error::invalid_argument("a step of the backup is malformed").because(error)
}
