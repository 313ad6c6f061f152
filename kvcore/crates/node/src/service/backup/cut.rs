//! Takes a consistent cut: views of all partitions at one instant. Nothing is logged, so a failure leaves no state.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_archive::backup::Header;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, BackupReply, backup::Step, execute};
use kvcore_state::metadata::State;
use kvcore_state::partition::{Summary, commits};
use kvcore_types::{Error, Kind, Result};

use super::views::{self, MAX_PAUSE, malformed};
use crate::admin::access;
use crate::context::{ClusterView, KvService};
use crate::host::Host;
use crate::pinned_views::PinnedViews;
use crate::service::kv;

/// Concurrent leader lookups.
const MAX_CONCURRENCY: usize = 64;
/// The timeout of each step, excluding the write pause.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// A cut in progress.
struct Cut<'a> {
    cluster: &'a ClusterView,
    host: &'a Host,
    backups: &'a PinnedViews,
    id: u64,
    /// The partitions that each node leads.
    led: BTreeMap<u64, Vec<u32>>,
    timeout: Duration,
}

/// Makes one attempt. Once writes may have been paused, a failure is a `Conflict`, so that the client backs off.
pub(super) async fn take(
    service: &KvService,
    backups: &PinnedViews,
    pause_ms: u32,
    keeps_rules: bool,
    timeout: Duration,
) -> Result<BackupReply> {
    access::sync(&service.cluster).await?;
    let state = service.cluster.state();
    if !keeps_rules && !state.key_groups.rules.is_empty() {
        let message = "the cluster has key groups or queues, which this client would leave out of the backup; upgrade the client";
        return Err(Error::invalid_argument(message));
    }
    // This also wakes quiescent groups, and keeps an unavailable partition from pausing the others.
    let partitions = Vec::from_iter(state.layout()?.leaves().map(|leaf| u32::from(leaf.0)));
    let holders = leaders(service, partitions.clone(), timeout).await?;
    let pause = Duration::from_millis(pause_ms.into()).min(MAX_PAUSE);
    let timeout = pause + service.cluster.timers.for_network(STEP_TIMEOUT);
    let cluster = &service.cluster;
    let host = &service.host;
    let id = service.env.entropy.next_u64();
    let mut cut = Cut { cluster, host, backups, id, led: BTreeMap::new(), timeout };
    (partitions.iter().copied())
        .zip(&holders)
        .for_each(|(partition, node)| cut.led.entry(*node).or_default().push(partition));
    let created_ms = cluster.pool.time().now_ms();
    let taken = async {
        let revision = cut.take(pause_ms).await?;
        access::sync(&service.cluster).await?;
        let after = service.cluster.state();
        match after.policy == state.policy && after.key_groups.rules == state.key_groups.rules {
            true => Ok(revision),
            false => Err(Error::new(
                Kind::Unavailable,
                "users, roles or key groups were changed meanwhile",
            )),
        }
    };
    let revision = match taken.await {
        Ok(revision) => revision,
        Err(error) => {
            let release = cut.led.keys().map(|node| cut.send(*node, Step::Keep(false)));
            release.collect::<FuturesUnordered<_>>().count().await;
            return Err(error.into_kind(Kind::Conflict));
        }
    };
    let header = header(service, &state, created_ms, revision);
    let header = serde_json::to_vec(&header).map_err(std::io::Error::from)?.into();
    Ok(BackupReply { cut: cut.id, header, holders, partitions, ..BackupReply::default() })
}

/// The header of a backup of the cluster with this metadata.
pub(in crate::service) fn header(
    service: &KvService,
    state: &State,
    created_ms: u64,
    revision: u64,
) -> Header {
    Header {
        cluster: service.cluster.id.to_string(),
        created_ms,
        settings: state.current_config(),
        auto_split: state.scaling().auto_split,
        auto_partitions: state.scale.auto_partitions,
        revision,
        salvaged: false,
        tls: service.options.tls.is_enabled() && !service.options.allow_plaintext,
        access: state.policy.changes(),
        rules: state.key_groups.rules.clone(),
        runtime_settings: state.runtime_settings(),
        with_locks: false,
    }
}

/// The nodes that lead the partitions.
pub(super) async fn leaders(
    service: &KvService,
    partitions: Vec<u32>,
    timeout: Duration,
) -> Result<Vec<u64>> {
    let found = stream::iter(partitions).map(|partition| leader(service, partition, timeout));
    found.buffered(MAX_CONCURRENCY).try_collect().await
}

/// Finds a partition's leader with a linearizable read of an empty range.
async fn leader(service: &KvService, partition: u32, timeout: Duration) -> Result<u64> {
    let empty_scan =
        message::Scan { partition, end: Some(Default::default()), ..Default::default() };
    let executed = kv::send(service, execute::Operation::Scan(empty_scan), timeout).await?;
    Ok(convert::node_id(executed.leader).unwrap_or(service.cluster.node).0)
}

impl Cut<'_> {
    /// Returns the highest revision counter.
    async fn take(&self, pause_ms: u32) -> Result<u64> {
        self.broadcast(&|led| Step::Pin(message::PinViews { partitions: led.to_vec(), pause_ms }))
            .await?;
        // The views represent this instant.
        let mut summaries = Vec::<Summary>::new();
        for reply in self.broadcast(&|_| Step::Confirm(true)).await? {
            summaries
                .extend(postcard::from_bytes::<Vec<Summary>>(&reply.summaries).map_err(malformed)?);
        }
        if summaries.len() != self.led.values().map(Vec::len).sum::<usize>() {
            return Err(Error::new(Kind::Unavailable, "a view was lost"));
        }
        let commits = commits(&summaries);
        if !commits.is_empty() {
            let commits = bytes::Bytes::from(postcard::to_stdvec(&commits).map_err(malformed)?);
            self.broadcast(&|_| Step::Resolve(commits.clone())).await?;
        }
        Ok(summaries.iter().map(|summary| summary.revision).max().unwrap_or(0))
    }

    /// Runs a step on all leader nodes concurrently. Returns at the first failure.
    async fn broadcast(&self, step: &(dyn Fn(&[u32]) -> Step + Sync)) -> Result<Vec<BackupReply>> {
        let sent = self.led.iter().map(|(node, led)| self.send(*node, step(led)));
        sent.collect::<FuturesUnordered<_>>().try_collect().await
    }

    fn send(&self, node: u64, step: Step) -> futures::future::BoxFuture<'_, Result<BackupReply>> {
        let request = message::Backup { cut: self.id, node, step: Some(step), keeps_rules: true };
        views::send(self.cluster, self.host, self.backups, request, self.timeout)
    }
}
