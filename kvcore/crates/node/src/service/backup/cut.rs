//! Takes a consistent cut: views of all partitions at one instant. Nothing is logged, so a failure leaves no state.

use std::collections::BTreeMap;
use std::sync::Arc;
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
use crate::context::KvService;
use crate::pinned_views::{PinnedViews, Purpose};
use crate::service::kv;

/// Concurrent leader lookups.
const MAX_CONCURRENCY: usize = 64;
/// The timeout of each step, excluding the write pause.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// A cut in progress.
pub(in crate::service) struct Cut<'a> {
    service: &'a KvService,
    backups: &'a PinnedViews,
    purpose: Purpose,
    pub(in crate::service) id: u64,
    pub(in crate::service) state: Arc<State>,
    /// The leaves, and the node that leads each.
    pub(in crate::service) partitions: Vec<u32>,
    pub(in crate::service) holders: Vec<u64>,
    /// The same by node.
    led: BTreeMap<u64, Vec<u32>>,
    pause: Duration,
}

/// Makes one attempt for a backup. Once writes may have been paused, a failure is a `Conflict`, so that the client backs off.
pub(super) async fn take(
    service: &KvService,
    backups: &PinnedViews,
    pause_ms: u32,
    keeps_rules: bool,
    timeout: Duration,
) -> Result<BackupReply> {
    let pause = Duration::from_millis(pause_ms.into());
    let cut = Cut::prepare(service, backups, Purpose::Backup, pause, timeout).await?;
    if !keeps_rules && !cut.state.key_groups.rules.is_empty() {
        let message = "the cluster has key groups or queues, which this client would leave out of the backup; upgrade the client";
        return Err(Error::invalid_argument(message));
    }
    let created_ms = service.cluster.pool.time().now_ms();
    let summaries = cut.pin().await;
    let revision = cut.finish(summaries).await.map_err(|error| error.into_kind(Kind::Conflict))?;
    let Cut { id, state, partitions, holders, .. } = cut;
    let header = header(service, &state, created_ms, revision);
    let header = serde_json::to_vec(&header).map_err(std::io::Error::from)?.into();
    Ok(BackupReply { cut: id, header, holders, partitions, ..BackupReply::default() })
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
        cluster_name: service.options.cluster_name.clone(),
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

impl<'a> Cut<'a> {
    /// Finds the leaders. This also wakes quiescent groups, and keeps an unavailable partition from pausing the others.
    pub(in crate::service) async fn prepare(
        service: &'a KvService,
        backups: &'a PinnedViews,
        purpose: Purpose,
        pause: Duration,
        timeout: Duration,
    ) -> Result<Cut<'a>> {
        access::sync(&service.cluster).await?;
        let state = service.cluster.state();
        let partitions = Vec::from_iter(state.layout()?.leaves().map(|leaf| u32::from(leaf.0)));
        let holders = leaders(service, partitions.clone(), timeout).await?;
        let mut led = BTreeMap::<u64, Vec<u32>>::new();
        for (partition, node) in partitions.iter().zip(&holders) {
            led.entry(*node).or_default().push(*partition);
        }
        let id = service.env.entropy.next_u64();
        let pause = pause.min(MAX_PAUSE);
        let cut = Cut { service, backups, purpose, id, state, partitions, holders, led, pause };
        if purpose == Purpose::Snapshots {
            cut.broadcast(&|led| Step::Expire(cut.views_of(led))).await?;
        }
        Ok(cut)
    }

    /// Takes the view of a cluster's only partition, which needs none of the other steps.
    pub(in crate::service) async fn view_alone(&self) -> Result<()> {
        self.broadcast(&|led| Step::View(self.views_of(led))).await.map(drop)
    }

    /// Pauses writes, takes the views, and resumes the writes. After a failure they may stay paused until [`finish`](Cut::finish).
    pub(in crate::service) async fn pin(&self) -> Result<Vec<Summary>> {
        self.broadcast(&|led| Step::Pin(self.views_of(led))).await?;
        // The views represent this instant.
        let mut summaries = Vec::<Summary>::new();
        for reply in self.broadcast(&|_| Step::Confirm(true)).await? {
            summaries
                .extend(postcard::from_bytes::<Vec<Summary>>(&reply.summaries).map_err(malformed)?);
        }
        match summaries.len() == self.partitions.len() {
            true => Ok(summaries),
            false => Err(Error::new(Kind::Unavailable, "a view was lost")),
        }
    }

    /// Completes the views and returns their highest revision counter, or else releases them.
    pub(in crate::service) async fn finish(&self, summaries: Result<Vec<Summary>>) -> Result<u64> {
        let resolved = async { self.resolve(&summaries?).await }.await;
        if resolved.is_err() {
            let release = self.led.keys().map(|node| self.send(*node, Step::Keep(false)));
            release.collect::<FuturesUnordered<_>>().count().await;
        }
        resolved
    }

    async fn resolve(&self, summaries: &[Summary]) -> Result<u64> {
        let commits = commits(summaries);
        if !commits.is_empty() {
            let commits = bytes::Bytes::from(postcard::to_stdvec(&commits).map_err(malformed)?);
            self.broadcast(&|_| Step::Resolve(commits.clone())).await?;
        }
        access::sync(&self.service.cluster).await?;
        let after = self.service.cluster.state();
        if after.policy != self.state.policy
            || after.key_groups.rules != self.state.key_groups.rules
        {
            let message = "users, roles or key groups were changed meanwhile";
            return Err(Error::new(Kind::Unavailable, message));
        }
        Ok(summaries.iter().map(|summary| summary.revision).max().unwrap_or(0))
    }

    fn views_of(&self, led: &[u32]) -> message::PinViews {
        message::PinViews {
            partitions: led.to_vec(),
            pause_ms: self.pause.as_millis() as u32,
            for_snapshots: self.purpose == Purpose::Snapshots,
        }
    }

    /// Runs a step on all leader nodes concurrently. Returns at the first failure.
    async fn broadcast(&self, step: &(dyn Fn(&[u32]) -> Step + Sync)) -> Result<Vec<BackupReply>> {
        let sent = self.led.iter().map(|(node, led)| self.send(*node, step(led)));
        sent.collect::<FuturesUnordered<_>>().try_collect().await
    }

    fn send(&self, node: u64, step: Step) -> futures::future::BoxFuture<'_, Result<BackupReply>> {
        let KvService { cluster, host, .. } = self.service;
        let request = message::Backup { cut: self.id, node, step: Some(step), keeps_rules: true };
        let timeout = self.pause + cluster.timers.for_network(STEP_TIMEOUT);
        views::send(cluster, host, self.backups, request, timeout)
    }
}
