//! Connects the state machine with the running node: it makes the observations, and carries out the actions.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use kvcore_state::metadata::{Change, State};
use kvcore_types::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::absent::Absent;
use super::machine::{Action, Archived, Backup, Lookup, Observation, Other, Request, Vote};
use crate::admin::{access, availability};
use crate::context::{ClusterView, Core, LoneStop};
use crate::health::report;
use crate::planner::timers::SHRINK;

const PROPOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often it looks for instances that have yet to start.
const LOOKUP_PERIOD: Duration = Duration::from_millis(500);
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// The ephemeral nodes of this process. A node does not wait for them, since they may close after it.
static IN_PROCESS: Mutex<Vec<Weak<NodeId>>> = Mutex::new(Vec::new());

/// Lists a node as one of this process while the result exists.
pub(super) fn register(node: NodeId) -> Arc<NodeId> {
    let node = Arc::new(node);
    // A forked child may have inherited it in a locked state.
    if let Some(mut nodes) = IN_PROCESS.try_lock_for(LOCK_TIMEOUT) {
        nodes.retain(|other| other.strong_count() > 0);
        nodes.push(Arc::downgrade(&node));
    }
    node
}

/// The results of the actions since a drain was last requested or cancelled.
pub(super) struct Attempt {
    pub(super) began: Instant,
    has_stayed: bool,
    /// When it last looked for instances that have yet to start, and their addresses.
    expected: Option<(Instant, Vec<String>)>,
    /// Whether it has asked for a backup, and whether the node was closing then.
    backed_up: Option<bool>,
}

impl Attempt {
    pub(super) fn new() -> Attempt {
        Attempt { began: Instant::now(), has_stayed: false, expected: None, backed_up: None }
    }

    pub(super) fn expected(&self) -> &[String] {
        self.expected.as_ref().map_or(&[], |(_, addresses)| addresses)
    }

    pub(super) fn has_backed_up(&self) -> bool {
        self.backed_up.is_some()
    }

    /// `left` is the time of the request, if there is one.
    pub(super) fn observe(
        &self,
        core: &Core,
        absent: &Absent,
        left: Option<Duration>,
    ) -> Observation {
        let Core { cluster, host, disk, .. } = core;
        let process = &cluster.process;
        let is_closing = process.closing.load(Ordering::Relaxed);
        let bytes = report::local_health(cluster, host, disk).bytes;
        Observation {
            state: cluster.state(),
            node: cluster.node,
            request: left.map(|left| Request { elapsed: self.began.elapsed(), left, is_closing }),
            has_stayed: self.has_stayed,
            vote: vote(cluster),
            has_quorums: availability::has_quorums(cluster),
            others: others(cluster),
            has_silent_members: absent.silent().next().is_some(),
            lookup: match &self.expected {
                None => Lookup::Unknown,
                Some((_, addresses)) if addresses.is_empty() => Lookup::Nobody,
                Some(_) => Lookup::Expected,
            },
            archive: archived(cluster),
            backup: match self.backed_up {
                _ if !process.backs_up => Backup::None,
                _ if self.backed_up < Some(is_closing) => Backup::Due,
                _ if process.final_backups.is_outstanding() => Backup::Running,
                _ => Backup::Done,
            },
            time_to_shrink: cluster.timers.for_network(SHRINK),
            time_to_move: Duration::from_secs(bytes / process.drain_rate()),
        }
    }

    pub(super) async fn act(&mut self, core: &Core, absent: &Absent, action: Action) {
        let cluster = &core.cluster;
        let node = cluster.node;
        match action {
            Action::Stay => self.has_stayed = stay(cluster).await,
            Action::Leave => {
                // The result would be out of date if the node became the last member again.
                self.expected = None;
                propose(cluster, Change::Leave { node }).await;
            }
            Action::JoinStop => _ = propose(cluster, Change::JoinStop { node }).await,
            Action::Look(limit) => self.look(core, absent, limit).await,
            Action::TakeBackup => {
                self.backed_up = Some(cluster.process.closing.load(Ordering::Relaxed));
                cluster.process.final_backups.ask();
            }
        }
    }

    async fn look(&mut self, core: &Core, absent: &Absent, limit: Duration) {
        if self.expected.as_ref().is_some_and(|(at, _)| at.elapsed() < LOOKUP_PERIOD) {
            return;
        }
        let cluster = &core.cluster;
        let mut watch = cluster.metadata.watch();
        let lookup = tokio::time::timeout(limit, absent.yet_to_start(cluster, &core.options));
        let has_successor = |state: &Arc<State>| {
            state.members.keys().any(|node| *node != cluster.node && state.stays(*node))
        };
        tokio::select! {
            biased;
            () = watch.wait_for(has_successor).map(drop) => {}
            found = lookup => {
                if let Ok(addresses) = found {
                    self.expected = Some((Instant::now(), addresses));
                }
            }
        }
    }
}

fn vote(cluster: &ClusterView) -> Vote {
    let group = cluster.metadata.group();
    let voters = group.voters().voters;
    match voters.contains(&group.tag().replica) {
        true if voters.len() == 1 => Vote::Only,
        true => Vote::Shared,
        false if group.settled(&voters) => Vote::None,
        false => Vote::Unsettled,
    }
}

fn others(cluster: &ClusterView) -> Vec<Other> {
    let local = IN_PROCESS.try_lock().map(|nodes| nodes.clone()).unwrap_or_default();
    let local = Vec::from_iter(local.iter().filter_map(Weak::upgrade).map(|node| *node));
    let mut nodes = cluster.reachable();
    nodes.retain(|node| *node != cluster.node && !local.contains(node));
    let other = |node| Other {
        node,
        has_archive: !cluster.has_other_archive(node),
        is_finished: cluster.peer_health.lock().get(&node).is_some_and(|report| report.finished),
    };
    nodes.into_iter().map(other).collect()
}

fn archived(cluster: &ClusterView) -> Option<Archived> {
    let archive = cluster.process.archive.as_ref()?;
    let progress = archive.get();
    let reports = cluster.peer_health.lock();
    let reported = reports.values().filter_map(|report| Some(report.archive.as_ref()?.upload_ms));
    Some(Archived {
        stop: progress.recorded_stop,
        may_be_final: progress.lone_stop != LoneStop::None,
        is_final: progress.lone_stop == LoneStop::Final,
        upload: archive.upload_time().max(Duration::from_millis(reported.max().unwrap_or(0))),
    })
}

/// Returns whether the change is committed.
async fn propose(cluster: &ClusterView, change: Change) -> bool {
    let proposed = cluster.propose(&change, cluster.timers.for_network(PROPOSE_TIMEOUT)).await;
    proposed.inspect_err(|error| tracing::debug!(%error, ?change, "not committed yet")).is_ok()
}

/// Returns whether the node is known to stay. The leave is cancelled in any case, since it may still be in flight.
async fn stay(cluster: &ClusterView) -> bool {
    let node = cluster.node;
    let state = cluster.state();
    (!state.stop.members.contains(&node) || propose(cluster, Change::LeaveStop { node }).await)
        && (!state.is_ephemeral(node) || propose(cluster, Change::CancelLeave { node }).await)
        && access::sync(cluster).await.is_ok()
        && !cluster.state().is_draining(node)
}
