//! Moves the replicas and the vote of an ephemeral node to other members.
//!
//! The node asks to leave, but does not report that to the metadata leader, which therefore keeps it as a member until it
//! closes. The metadata refuses the last member that stays, so when all drain at once, that one receives the data.
//!
//! - `control` holds the requests and the status, across restarts of the node in its process.
//! - `directory` exchanges them with other processes.
//! - `absent` knows the instances that may still return or arrive.
//! - `last_member` waits for those, and otherwise saves the data.

mod absent;
mod control;
mod directory;
mod last_member;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use itertools::Itertools;
use kvcore_state::metadata::{Change, State};
use kvcore_types::{Error, NodeId, Result};
use tokio::time::Instant;

use self::absent::Absent;
pub use self::control::Drain;
pub(super) use self::directory::DirectoryRequests;
use self::last_member::LastMember;
use super::waiting::warn_of_risk;
use crate::admin::access;
use crate::context::{ClusterView, Core};
use crate::health::report;
use crate::planner::reasons::list;
use crate::planner::timers::{REMOVAL, SHRINK};
use crate::storage::drain_file::DrainStatus;

/// The poll interval during a drain, and otherwise.
const PERIOD: Duration = Duration::from_millis(50);
const IDLE_PERIOD: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most addresses in a message.
const LISTED: usize = 5;

/// Drains an ephemeral node while that is requested, and makes it stay otherwise. Runs until it departs.
pub(super) async fn run(core: Arc<Core>, drain: Arc<Drain>) {
    let mut departed = core.departed.subscribe();
    drain.set_status(DrainStatus::Serving);
    let _listed = last_member::register(core.cluster.node);
    tokio::select! {
        biased;
        _ = departed.wait_for(Option::is_some) => {}
        () = follow_requests(&core, &drain) => {}
    }
    let failure = departed.borrow().as_ref().and_then(|departure| departure.outcome().err());
    drain.set_status(failure.as_ref().map_or(DrainStatus::Drained, DrainStatus::failed));
}

/// Drains a node that closes. Returns when it may stop, or after the drain timeout or `limit`.
///
/// # Errors
/// The drain's failure, if the node has an archive. A node without one is expected to lose its data in the end, and only warns.
pub(super) async fn before_stop(core: &Core, drain: &Drain, limit: Duration) -> Result<()> {
    core.cluster.process.closing.store(true, Ordering::Relaxed);
    let archive = core.cluster.process.archive.as_ref();
    let mut departed = core.departed.subscribe();
    if let Some(departure) = &*departed.borrow() {
        return archive.map_or(Ok(()), |_| departure.outcome());
    }
    let began = Instant::now();
    let limit = core.options.drain_limit().min(limit);
    drain.request(limit);
    let outcome = loop {
        match drain.status().outcome(began.elapsed() >= limit) {
            Some(outcome) => break outcome,
            None => tokio::time::sleep(PERIOD.min(limit.saturating_sub(began.elapsed()))).await,
        }
    };
    match outcome {
        _ if archive.is_some_and(|archive| archive.get().is_final) => {}
        Ok(()) => drop(tokio::time::timeout(REMOVAL, departed.wait_for(Option::is_some)).await),
        Err(error) if archive.is_some() => {
            let message =
                "the node has stopped, but acknowledged writes may be only in its directory";
            return Err(Error::new(error.kind(), message).because(error));
        }
        Err(error) => warn_of_risk(error.to_string()).await,
    }
    Ok(())
}

async fn follow_requests(core: &Core, drain: &Drain) {
    let cluster = &core.cluster;
    let process = &core.cluster.process;
    let mut absent = Absent::new(cluster.node);
    let mut attempt = None;
    let mut watch = cluster.metadata.watch();
    loop {
        let state = watch.borrow_and_update().clone();
        absent.observe(&state, &cluster.routable(), attempt.is_some(), Instant::now());
        let time_left = drain.time_left();
        let awaits = absent.silent().next().is_some()
            && time_left.is_none_or(|left| left > time_to_shrink(core));
        process.awaits_members.store(awaits, Ordering::Relaxed);
        if time_left.is_some() {
            let attempt = attempt.get_or_insert_with(Attempt::begin);
            drain.set_status(attempt.advance(core, &absent, drain).await);
            tokio::time::sleep(PERIOD).await;
            continue;
        }
        last_member::resume(core);
        if attempt.take().is_some() {
            tracing::info!("the drain is cancelled, because the instance keeps running");
            drain.set_status(DrainStatus::Serving);
        }
        if process.draining.load(Ordering::Relaxed) {
            process.draining.store(!cancel_leave(cluster).await, Ordering::Relaxed);
            tokio::time::sleep(PERIOD).await;
            continue;
        }
        tokio::select! {
            () = drain.requested() => {}
            Ok(()) = watch.changed() => {}
            () = core.host.pause(IDLE_PERIOD) => {}
        }
    }
}

fn time_to_shrink(core: &Core) -> Duration {
    core.cluster.timers.for_network(SHRINK) + time_to_move(core) + last_member::time_to_save(core)
}

fn time_to_move(Core { cluster, host, disk, .. }: &Core) -> Duration {
    Duration::from_secs(
        report::local_health(cluster, host, disk).bytes / cluster.process.drain_rate(),
    )
}

/// Returns whether the node is known to stay. The change is proposed in any case, since a leave may still be in flight.
async fn cancel_leave(cluster: &ClusterView) -> bool {
    let node = cluster.node;
    let timeout = cluster.timers.for_network(PROPOSE_TIMEOUT);
    let cancelled = !cluster.state().is_ephemeral(node)
        || cluster.propose(&Change::CancelLeave { node }, timeout).await.is_ok();
    cancelled && access::sync(cluster).await.is_ok() && !cluster.state().is_draining(node)
}

/// One drain, from its request to its cancellation.
struct Attempt {
    began: Instant,
    /// Whether the cluster needed this node in the last round.
    needed: bool,
    ended: bool,
    last: LastMember,
}

impl Attempt {
    fn begin() -> Attempt {
        tracing::info!("the drain has begun");
        Attempt { began: Instant::now(), needed: false, ended: false, last: LastMember::default() }
    }

    async fn advance(&mut self, core: &Core, absent: &Absent, drain: &Drain) -> DrainStatus {
        let cluster = &core.cluster;
        let node = core.cluster.node;
        let state = cluster.state();
        let group = cluster.metadata.group();
        let closing = cluster.process.closing.load(Ordering::Relaxed);
        cluster.process.draining.store(true, Ordering::Relaxed);
        let leaving = state.members.get(&node).is_some_and(|me| me.leaving);
        let voters = group.voters().voters;
        // A former voter is needed until the membership without it is committed.
        self.needed = state.holds(node)
            || voters.contains(&group.tag().replica)
            || (self.needed && !group.settled(&voters));
        // Until its leave is committed, a spare may be promoted.
        let gives_up = closing && has_successor(&state, node) && self.began.elapsed() >= REMOVAL;
        let status = if !self.needed && (leaving || gives_up) {
            if !std::mem::replace(&mut self.ended, true) {
                tracing::info!(ms = self.began.elapsed().as_millis(), "the drain has ended");
            }
            DrainStatus::Drained
        } else if self.needed && voters.len() == 1 && is_last(&state, node) {
            return self.last.advance(core, absent, drain).await;
        } else {
            DrainStatus::Waiting(describe(core, &obstacle(cluster, absent)))
        };
        last_member::resume(core);
        // A member that is not recorded as ephemeral yet would be removed for good.
        if !leaving && has_successor(&state, node) && (closing || state.is_ephemeral(node)) {
            drain.set_status(status.clone());
            let timeout = cluster.timers.for_network(PROPOSE_TIMEOUT);
            if let Err(error) = cluster.propose(&Change::Leave { node }, timeout).await {
                tracing::debug!(%error, "the leave is not committed yet");
            }
        }
        status
    }
}

fn has_successor(state: &State, node: NodeId) -> bool {
    state.members.values().any(|member| member.node != node && member.is_active())
}

fn is_last(state: &State, node: NodeId) -> bool {
    !has_successor(state, node)
        && !state.members.keys().any(|other| *other != node && state.holds(*other))
}

/// Why the replicas or the vote have not moved yet, with the remedy.
fn obstacle(cluster: &ClusterView, absent: &Absent) -> String {
    let silent = absent.silent().take(LISTED).join(", ");
    if !silent.is_empty() {
        format!(
            "the members at {silent} do not answer; unless they are still starting, check them and the network"
        )
    } else if !cluster.metadata.group().has_working_leader() {
        "the cluster has no quorum; check the other members".into()
    } else if !cluster.reporting(|report| report.full || report.stalled).is_empty() {
        "another member's disk is full or has stalled; see `distkv health`".into()
    } else {
        let cause = match cluster.state().moves.len() {
            0 => "the cluster may still need this node; check the other members".into(),
            count => format!("moves are still running: {count}; see `distkv ring`"),
        };
        let reason = cluster
            .blocked()
            .first()
            .map(|blocked| format!(". The planner reports: {}", blocked.reason));
        format!("{cause}, or raise drain_timeout{}", reason.unwrap_or_default())
    }
}

/// Adds what the node holds, and how to keep that.
fn describe(core: &Core, cause: &str) -> String {
    let cluster = &core.cluster;
    let state = core.cluster.state();
    let hosted =
        state.table.iter().map(|(id, _)| id).filter(|id| state.hosted(*id, cluster.node).is_some());
    let vote = cluster.metadata.group().votes().then(|| "a metadata vote".to_owned());
    let held = list("partitions", hosted).into_iter().chain(vote).join(" and ");
    match core.disk.storage.directory() {
        _ if held.is_empty() => cause.to_owned(),
        Some(dir) => {
            format!("{cause}. It holds {held}. Keep the directory {dir:?} and start a node on it")
        }
        None => format!("{cause}. It holds {held}. They are in memory, and end with it"),
    }
}
