//! Executes the splits of the partitions that this node holds. ADR 0024 describes the protocol.
//!
//! The parent's leader either seals it, which ends its writes, or cancels the split. After the seal, any of its nodes
//! records the steps. Progress is read from the groups and the metadata, so a split survives any restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_rpc::message::{self, SplitProgress};
use kvcore_state::metadata::{Change, SplitStep, State};
use kvcore_state::partition::Replica;
use kvcore_types::{Kind, PartitionId, ReplicaId, Result};
use tokio::time::Instant;

use super::split_copy;
use crate::context::{ClusterView, Counters, Disk};
use crate::host::Host;

/// How often progress is checked: normally, and while writes wait for the children's election.
const PERIOD: Duration = Duration::from_millis(100);
const ELECTION_PERIOD: Duration = Duration::from_millis(5);
/// After this long the children's election is left to their timers.
const ELECTION: Duration = Duration::from_secs(3);
/// The timeouts of a request for progress, and of a decision.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A split is cancelled after this long without progress. After the seal, a node gets as long to start the children, and
/// then needs their snapshots.
const STALL: Duration = Duration::from_secs(15);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk, counters: &Counters) {
    let mut watch = cluster.metadata.watch();
    let mut jobs = FuturesUnordered::new();
    let mut running = BTreeSet::new();
    loop {
        let state = watch.borrow_and_update().clone();
        for (&parent, split) in &state.scale.splits {
            if state.hosted(parent, cluster.node).is_some() && running.insert(split.id) {
                let job = Job { cluster, host, state: state.clone(), parent, split: split.id };
                jobs.push(job.run(disk, counters).boxed());
            }
        }
        tokio::select! {
            biased;
            Some(split) = jobs.next() => drop(running.remove(&split)),
            // The channel closes only on shutdown.
            _ = watch.changed() => {}
        }
    }
}

/// The progress of this node's splits, for a ping.
pub(crate) fn progress(cluster: &ClusterView, host: &Host) -> Vec<SplitProgress> {
    let state = cluster.state();
    let splits = state.scale.splits.iter().map(|(parent, split)| {
        let children = state.table.layout.children(*parent);
        let started = children.iter().all(|child| host.replica(*child).is_some());
        SplitProgress { started, ..host.split_progress(split.id) }
    });
    splits.filter(|progress| progress.split != 0).collect()
}

/// One split on this node.
struct Job<'a> {
    cluster: &'a ClusterView,
    host: &'a Host,
    /// The metadata at some time during the split, in which its placement does not change.
    state: Arc<State>,
    parent: PartitionId,
    split: ReplicaId,
}

impl Job<'_> {
    /// Returns the split's id when it has ended.
    async fn run(self, disk: &Disk, counters: &Counters) -> ReplicaId {
        let Job { cluster, host, parent, split, .. } = self;
        let mut watch = cluster.metadata.watch();
        let ended = watch.wait_for(|now| {
            now.scale.splits.get(&parent).is_none_or(|current| current.id != split)
        });
        let build = async {
            split_copy::run(cluster, host, disk, counters, &self.state, parent, split).await;
            drop(tokio::time::timeout(ELECTION, self.elect()).await);
            self.finish().await;
        };
        let work = futures::future::join(build.boxed(), self.decide().boxed());
        tokio::select! {
            biased;
            () = ended.map(drop) => {}
            () = work.then(|_| std::future::pending()) => {}
        }
        host.end_split(split);
        split
    }

    /// The progress on each of the parent's nodes; `None` for one that does not answer.
    fn poll_progress(&self) -> FuturesUnordered<impl Future<Output = Option<SplitProgress>>> {
        let cluster = self.cluster;
        let host = self.host;
        let split = self.split.0;
        let fetch = move |node| async move {
            let all = match node == cluster.node {
                true => progress(cluster, host),
                false => {
                    let timeout = cluster.timers.for_network(REQUEST_TIMEOUT);
                    let pong =
                        cluster.pool.node(node).call(message::Ping::default().into(), timeout);
                    message::Pong::try_from(pong.await.ok()?).ok()?.splits
                }
            };
            Some(all.into_iter().find(|progress| progress.split == split).unwrap_or_default())
        };
        self.state
            .target_replicas(self.parent)
            .into_iter()
            .map(|replica| fetch(replica.node))
            .collect()
    }

    /// Whether a replica has to move, which it cannot during the split.
    fn blocks_repair(&self) -> bool {
        let now = self.cluster.state();
        self.state.target_replicas(self.parent).iter().any(|replica| !now.is_active(replica.node))
    }

    async fn record(&self, step: SplitStep) -> Result<()> {
        let change = Change::AdvanceSplit { partition: self.parent, split: self.split, step };
        self.cluster.propose(&change, PROPOSE_TIMEOUT).await.map(drop)
    }

    /// Seals or cancels the split through the parent's log, and records the outcome.
    async fn decide(&self) {
        let mut progressed = Instant::now();
        let mut copied = 0;
        while self.cluster.state().scale.splits.get(&self.parent).is_some_and(|split| !split.sealed)
        {
            let Some(parent) = self.host.replica(self.parent) else {
                tokio::time::sleep(PERIOD).await;
                continue;
            };
            let step = if parent.is_sealed() {
                self.record(SplitStep::Sealed).await
            } else if parent.group().leads() {
                let all: Vec<_> = self.poll_progress().collect().await;
                let sum = all.iter().flatten().map(|progress| progress.copied_bytes).sum();
                if std::mem::replace(&mut copied, sum) != sum && all.iter().all(Option::is_some) {
                    progressed = Instant::now();
                }
                let stalled = progressed.elapsed() >= STALL;
                let step = self.lead(&parent, &all, stalled);
                tokio::time::timeout(2 * PROPOSE_TIMEOUT, step).await.unwrap_or(Ok(()))
            } else {
                progressed = Instant::now();
                Ok(())
            };
            if let Err(error) = &step {
                tracing::debug!(partition = %self.parent, %error, "a step of the split failed; will retry");
            }
            match parent.is_sealed() && step.is_err() {
                true => tokio::time::sleep(PERIOD / 4).await,
                false if parent.is_sealed() => tokio::time::sleep(ELECTION_PERIOD).await,
                false => drop(tokio::time::timeout(PERIOD, parent.sealed()).await),
            }
        }
    }

    /// Seals the parent if every node is ready, and cancels the split if one will not be.
    async fn lead(
        &self,
        parent: &Replica,
        all: &[Option<SplitProgress>],
        stalled: bool,
    ) -> Result<()> {
        let copied = all.iter().all(|reply| reply.is_some_and(|progress| progress.ready));
        // The children serve only after the metadata has recorded the seal.
        let can_record = self.cluster.metadata.group().has_working_leader();
        let reason = if self.blocks_repair() {
            "one of its nodes is leaving or dead"
        } else if all.iter().flatten().any(|progress| progress.failed) {
            "a node cannot copy the partition; see that node's log"
        } else if stalled {
            match (all.iter().all(Option::is_some), copied, can_record) {
                (false, ..) => "one of its nodes does not answer",
                (_, false, _) => "the copy makes no progress",
                (.., false) => "the metadata group has no leader",
                _ => "sealing timed out; look for an unfinished transaction",
            }
        } else if copied && can_record {
            match parent.seal(self.split).await {
                Ok(()) => return self.record(SplitStep::Sealed).await,
                Err(error) if error.kind() == Kind::Conflict => {
                    "too many results are stored, or an earlier leader has cancelled it"
                }
                Err(error) => return Err(error),
            }
        } else {
            return Ok(());
        };
        parent.cancel_split(self.split).await?;
        tracing::warn!(partition = %self.parent, reason, "cancelled a split; it will be tried again");
        self.record(SplitStep::Cancelled).await
    }

    fn children(&self) -> Option<[Arc<Replica>; 2]> {
        let [lower, upper] = self.state.table.layout.children(self.parent);
        Some([self.host.replica(lower)?, self.host.replica(upper)?])
    }

    /// On the parent's leader: starts elections in the local children as soon as a quorum runs.
    async fn elect(&self) {
        let nodes = self.state.target_replicas(self.parent).len();
        let leads =
            || self.host.replica(self.parent).is_some_and(|replica| replica.group().leads());
        let mut pause = PERIOD / 2;
        while nodes > 1 && leads() {
            let started = self
                .poll_progress()
                .filter(|reply| std::future::ready(reply.is_some_and(|progress| progress.started)));
            let quorum = started.take(nodes / 2 + 1).count().await * 2 > nodes;
            let Some(children) = self.children().filter(|_| quorum) else {
                tokio::time::sleep(ELECTION_PERIOD).await;
                continue;
            };
            if children.iter().all(|child| child.group().leader().is_some()) {
                return;
            }
            for child in children.iter().filter(|child| child.group().leader().is_none()) {
                drop(child.group().campaign().await);
            }
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }

    /// Retires the parent once a quorum has each child, and the other nodes have had time to start theirs.
    async fn finish(&self) {
        let built = Instant::now();
        loop {
            let established = |child: &Arc<Replica>| child.group().is_established();
            if self.children().is_some_and(|children| children.iter().all(established)) {
                let all: Vec<_> = self.poll_progress().collect().await;
                let started = all
                    .iter()
                    .all(|reply| reply.map_or(self.blocks_repair(), |progress| progress.started));
                if (started || built.elapsed() >= STALL)
                    && self.record(SplitStep::Finished).await.is_ok()
                {
                    return;
                }
            }
            tokio::time::sleep(PERIOD).await;
        }
    }
}
