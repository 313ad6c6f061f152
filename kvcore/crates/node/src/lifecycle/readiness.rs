//! Start-up and readiness checks.
//!
//! A node's share is the replicas of under-replicated groups that placement assigns to it. It is ready once all of those
//! vote, and while every partition is available through it. The share is checked only until it is complete: a later
//! repair must not take healthy nodes out of service. The weaker `can_serve` probe needs only one available partition.
//!
//! A newcomer (a node that started without replicas) also waits for pending repairs, because a deploy stops the next
//! member as soon as it is ready. It waits for the same reason while a member may be stopping unnoticed (`pacing.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use itertools::Itertools;
use kvcore_types::{Clock, Error, Kind, Result};
use tokio::time::Instant;

use super::pacing;
use super::removal;
use super::waiting::{CopyLog, Waiting, warn};
use crate::admin::availability::{leaderless, under_replicated, unplaced_replicas};
use crate::context::{ClusterView, Core, Departed, Disk};
use crate::copy_progress;
use crate::host::Host;
use crate::planner::quorum::Group;
use crate::planner::{Snapshot, admission, metadata_voters};
use crate::service::dispatch::Handlers;

/// How long a restart waits for its partitions to have leaders. It then succeeds anyway, because the other nodes may
/// not be running yet.
const GRACE: Duration = Duration::from_secs(3);
/// How long start-up waits for a new node's share.
const SHARE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often readiness is checked during start-up, and afterwards.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const FIRST_POLL: Duration = Duration::from_micros(100);
const PERIOD: Duration = Duration::from_millis(500);

/// Keeps the node's health service up to date.
pub(crate) struct Readiness {
    cluster: Arc<ClusterView>,
    host: Arc<Host>,
    handlers: Arc<Handlers>,
    clock: Arc<dyn Clock>,
    /// The members to wait for, on a node that has just created its cluster with `bootstrap_expect`.
    expected: Option<u16>,
    arrival: Arrival,
    /// When all partitions were last available.
    all_available_at: Option<Instant>,
    /// When at least one was.
    any_available_at: Option<Instant>,
}

/// How far a node is from being ready for the first time.
#[derive(Clone, Copy, PartialEq)]
enum Arrival {
    /// It waits for its share, or for a repair.
    Copying,
    /// It serves, but a platform must not stop the next instance yet.
    Paced,
    Complete,
}

impl Readiness {
    pub(crate) fn new(core: &Core, handlers: Arc<Handlers>, expected: Option<u16>) -> Readiness {
        let cluster = core.cluster.clone();
        let host = core.host.clone();
        let newcomer = cluster.process.first_start || !cluster.state().holds(cluster.node);
        cluster.process.newcomer.store(newcomer, Ordering::Relaxed);
        Readiness {
            expected,
            cluster,
            host,
            handlers,
            clock: core.env.clock.clone(),
            arrival: Arrival::Copying,
            all_available_at: None,
            any_available_at: None,
        }
    }

    /// Waits a limited time for a new node to become ready. Without a deadline it checks once.
    ///
    /// # Errors
    /// The cause, if the node stops meanwhile.
    pub(crate) async fn wait(
        &mut self,
        disk: &Disk,
        departed: &Departed,
        deadline: Option<Instant>,
    ) -> Result<()> {
        let deadline = deadline.map(|deadline| deadline.min(Instant::now() + SHARE_TIMEOUT));
        while !self.update().await?
            && self.arrival != Arrival::Paced
            && let Some(deadline) = deadline
        {
            if departed.borrow().is_some() {
                return Err(removal::start_error(disk, departed));
            }
            let paused = self.cluster.state().tuning.paused
                && under_replicated(&self.cluster.state()).next().is_some();
            if paused || Instant::now() >= deadline {
                let message = "the node has started but is not ready; run `distkv health --wait` before stopping any node";
                let copied = self.cluster.copying().map(|copy| copy_progress::describe(&copy));
                let copied = copied.map(|progress| format!(" copied=`{progress}`"));
                warn(format!("{message} paused={paused}{}", copied.unwrap_or_default())).await;
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&mut self) {
        let mut log = CopyLog::new("the node's readiness");
        while self.update().await.is_ok() {
            if self.arrival == Arrival::Copying {
                log.report(self.cluster.copying().as_ref());
            }
            self.host.pause(PERIOD).await;
        }
    }

    async fn update(&mut self) -> Result<bool> {
        if self.cluster.process.halt.has_begun() {
            self.handlers.set_ready(false, false);
            return Ok(false);
        }
        if self.arrival != Arrival::Complete {
            self.arrival = self.next_arrival().await?;
        }
        let cluster = &self.cluster;
        let host = &self.host;
        let joined = self.arrival == Arrival::Complete;
        let state = cluster.state();
        cluster.process.surplus.lock().note_members(&state);
        let routable = cluster.routable();
        let unusable = leaderless(cluster, host);
        if joined && unusable.is_empty() {
            self.all_available_at = Some(Instant::now());
        }
        if joined && unusable.len() < state.table.iter().count() {
            self.any_available_at = Some(Instant::now());
        }
        // An ordinary election must not make every node unready.
        let recent = |at: Instant| at.elapsed() < 3 * cluster.timers.election_max + PERIOD;
        let ready =
            unusable.iter().all(|partition| Group::of(&state, *partition).has_quorum(&routable))
                && self.all_available_at.is_some_and(recent);
        let archive = cluster.process.archive.as_ref();
        let open = !cluster.process.closing.load(Ordering::Relaxed)
            && archive.is_none_or(|archive| archive.may_serve(self.clock.monotonic()));
        self.handlers.set_ready(open && ready, open && self.any_available_at.is_some_and(recent));
        Ok(ready)
    }

    async fn next_arrival(&self) -> Result<Arrival> {
        // First, because it ends when a repair begins.
        if pacing::awaits_stop(&self.cluster).await {
            return Ok(Arrival::Paced);
        }
        if !self.has_share().await? || !self.has_repaired().await {
            return Ok(Arrival::Copying);
        }
        self.cluster.process.newcomer.store(false, Ordering::Relaxed);
        Ok(Arrival::Complete)
    }

    /// Whether this node is not a newcomer, or has no repair to wait for. A link may outlive its peer, so members are pinged.
    async fn has_repaired(&self) -> bool {
        let cluster = &self.cluster;
        let starting = cluster.process.started.elapsed() < GRACE;
        let can_repair = |up: &_| admission::can_repair(&Snapshot::observe(cluster), up, starting);
        if !cluster.process.newcomer.load(Ordering::Relaxed) {
            return true;
        }
        let mut up = cluster.routable();
        if can_repair(&up) {
            return false;
        }
        let pongs = cluster.ping_watched().await;
        up.retain(|node| match pongs.get(node) {
            Some(pong) => !pong.closing,
            // A relayed member counts as up unless a peer reports it as disconnected (`unlinked`).
            None => {
                *node == cluster.node
                    || (cluster.pool.node(*node).is_relayed()
                        && pongs.values().all(|pong| !pong.unlinked.contains(&node.0)))
            }
        });
        !can_repair(&up)
    }

    async fn has_share(&self) -> Result<bool> {
        let cluster = &self.cluster;
        let host = &self.host;
        let state = self.cluster.state();
        let metadata = cluster.metadata.group();
        let chosen =
            metadata_voters::expected(&state, &metadata.voters().voters, &cluster.routable());
        let concerned = self.expected.is_some() || chosen.contains(&metadata.tag().replica);
        let votes = |id| host.replica(id).is_some_and(|replica| replica.group().votes());
        let placed = state
            .table
            .iter()
            .all(|(id, placed)| placed.replica_on(cluster.node).is_none() || votes(id));
        let incoming = under_replicated(&state)
            .any(|id| state.moves.get(&id).is_some_and(|step| step.adds_replica_on(cluster.node)));
        let complete = self.expected.is_none_or(|nodes| {
            state.members.len() >= nodes.into() && under_replicated(&state).next().is_none()
        });
        Ok(complete
            && placed
            && !incoming
            && (!concerned || metadata.settled(&chosen))
            && unplaced_replicas(state, cluster.node).await? == 0)
    }
}

/// What a node without leaders waits for.
pub(super) fn awaited_members(cluster: &ClusterView) -> String {
    let state = cluster.state();
    let reachable = cluster.reachable();
    if !state.members.contains_key(&cluster.node) {
        return format!(
            "the cluster metadata; the members must be able to reach this node address=`{}`",
            cluster.address
        );
    }
    let missing = state.members.values().filter(|member| !reachable.contains(&member.node));
    match missing.map(|member| &member.address).join(",").as_str() {
        "" => "its replicas to open and elect leaders".into(),
        missing => format!("a quorum; start the other members missing=`{missing}`"),
    }
}

/// Waits until the node can serve, or only briefly if it `may_lack_quorum`.
pub(crate) async fn started(
    core: &Core,
    may_lack_quorum: bool,
    waiting: &Waiting,
    deadline: Instant,
) -> Result<()> {
    let Core { cluster, host, disk, departed, options, .. } = core;
    let began = Instant::now();
    let grace = Instant::now() + GRACE;
    loop {
        let state = cluster.state();
        if departed.borrow().is_some() {
            return Err(removal::start_error(disk, departed));
        }
        // It starts no replica, and only has to answer when `distkv recover` is run again.
        if cluster.process.halt.has_begun() {
            return Ok(());
        }
        if state.is_bootstrapped() {
            state.check_settings(&options.founding, options.data_dir.is_some())?;
        }
        let member = state.is_bootstrapped() && state.members.contains_key(&cluster.node);
        let settled = state.table.iter().filter(|(partition, placed)| {
            // Skip incoming replicas, which may take long while others serve, corrupt replicas, and children of a
            // split that may still have to be copied.
            let placed = placed.replica_on(cluster.node).map(|replica| replica.id);
            placed.is_some()
                && state.split_creating(*partition).is_none()
                && placed == state.hosted(*partition, cluster.node)
                && placed != host.corruption().get(*partition)
        });
        let replicas: Option<Vec<_>> =
            settled.map(|(partition, _)| host.replica(partition)).collect();
        if let Some(replicas) = replicas.filter(|_| member) {
            let led = cluster.metadata.group().has_working_leader()
                && replicas.iter().all(|replica| replica.group().has_working_leader());
            if led || (may_lack_quorum && Instant::now() >= grace) {
                if !led && state.members.len() > 1 {
                    warn(format!(
                        "the node has started, but is waiting for {}",
                        awaited_members(cluster)
                    ))
                    .await;
                }
                return Ok(());
            }
        }
        waiting.set(awaited_members(cluster));
        if Instant::now() >= deadline {
            return Err(Error::new(Kind::Unavailable, "timed out starting the node; check that a quorum of members is running and reachable")
                .with("member", member)
                .with("cluster", cluster.id)
                .with("start_timeout_ms", options.start_timeout.as_millis()));
        }
        // A sole voter leads within milliseconds.
        tokio::time::sleep((began.elapsed() / 8).clamp(FIRST_POLL, POLL_INTERVAL)).await;
    }
}
