//! Schedules rebalancing. Active only on the metadata leader.
//!
//! The difference between the current and the target placement becomes moves, a bounded number at a
//! time. Each is committed here and executed by its partition's leader. The scheduler also begins splits, updates
//! the metadata group's membership, promotes spares, and marks members dead or removes them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::capacity::MoveCapacity;
use super::dead_members::{DeadMembers, remove_empty};
use super::leader_location::{self, Avoided};
use super::plan::{
    RebalancePlan, drains_wait, endangers_quorum, is_balancing, on_probation, quorum_reachable,
    target_quorum_reachable,
};
use super::saturation::Saturation;
use super::{metadata_voters, skew, spares, split_policy};
use crate::metadata::{Change, Role, State};
use crate::node::context::{ClusterView, Disk, NodeHealth};
use crate::node::health::report;
use crate::node::health::report::{Size, sizes};
use crate::node::host::Host;
use crate::raft::blocking;
use crate::types::{Epoch, NodeId, PartitionId, Result, level};

/// The poll interval while the metadata does not change.
const PERIOD: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a move's target may be unreachable or full before the move is aborted.
const ABORT_AFTER: Duration = Duration::from_secs(10);
/// How long a repair waits for an unreachable target before it picks another. A new member needs a moment to connect.
const CONNECT_GRACE: Duration = Duration::from_secs(2);
/// How long a node gets no new replica after a move to it was abandoned.
const BACKOFF: Duration = Duration::from_secs(30);
/// How long partition sizes are cached.
const SIZES_TTL: Duration = Duration::from_secs(5);
/// How often bytes and request rates are compared, and in how many comparisons in a row they must be uneven.
const SKEW_INTERVAL: Duration = Duration::from_secs(5);
const SKEW_ROUNDS: u32 = 3;
/// How often it is logged that a split waits for space.
const REMINDER: Duration = Duration::from_secs(600);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let mut watch = cluster.metadata.watch();
    let mut rebalancer = Rebalancer::default();
    loop {
        if cluster.metadata.group().leads() {
            rebalancer.tick(cluster, host, disk).await;
        } else {
            // This state would be stale by the time the node leads again.
            rebalancer = Rebalancer::default();
        }
        drop(tokio::time::timeout_at(host.pause(PERIOD).deadline(), watch.changed()).await);
    }
}

/// The metadata leader's state between rounds.
#[derive(Default)]
struct Rebalancer {
    /// The epoch at which nothing was left to do.
    balanced: Option<Epoch>,
    /// When each member became unreachable.
    unreachable: BTreeMap<NodeId, Instant>,
    /// When each member's disk became full.
    full: BTreeMap<NodeId, Instant>,
    dead: DeadMembers,
    /// The replicas that should not lead, as of the last call of `balance`.
    avoided: Avoided,
    saturation: Saturation,
    sizes: Option<(Instant, BTreeMap<PartitionId, Size>)>,
    /// When a split of a partition was last seen in progress, while that partition is a leaf.
    splitting: BTreeMap<PartitionId, Instant>,
    reminded: Option<Instant>,
    /// When loads were last compared, and how often in a row the bytes and the request rates were uneven.
    compared: Option<Instant>,
    skewed: [u32; 2],
    /// The targets of the moves in flight in the last round.
    targets: BTreeMap<PartitionId, NodeId>,
    /// When a move to a node that is up and has space was last abandoned.
    abandoned: BTreeMap<NodeId, Instant>,
}

impl Rebalancer {
    async fn tick(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) {
        let (state, serving, free_space) =
            (cluster.state(), cluster.serving(), free_space_by_node(cluster, host, disk));
        let members = || state.members.keys().copied();
        let is_down =
            |node: &NodeId| !serving.contains(node) && !cluster.pool.node(*node).is_relayed();
        let is_full = |node: &NodeId| free_space.get(node) == Some(&FULL);
        track_since(&mut self.unreachable, members().filter(is_down).collect());
        track_since(&mut self.full, members().filter(is_full).collect());
        let health = report::cluster_health(cluster, host, disk);
        if let Err(error) = assign_roles(cluster, &health).await {
            tracing::debug!(%error, "cannot change the role of an ephemeral member");
        }
        if let Err(error) = metadata_voters::reconcile(cluster, &health).await {
            tracing::debug!(%error, "cannot update the metadata group's membership; will retry");
        }
        if let Err(error) = self.dead.mark(cluster, &self.unreachable, &health).await {
            tracing::debug!(%error, "cannot mark a member as dead or alive");
        }
        if let Err(error) = self.abort_stuck_moves(cluster).await {
            tracing::debug!(%error, "cannot abort a move");
        }
        if let Err(error) = remove_empty(cluster, &self.unreachable, &health).await {
            tracing::debug!(%error, "cannot remove a drained member");
        }
        if let Err(error) = self.balance(cluster, host, disk).await {
            tracing::debug!(%error, "cannot schedule moves; will retry");
        }
        if state.level >= level::SCALING
            && let Err(error) =
                self.split(cluster, host, disk).await.and(self.even_out(cluster, host, disk).await)
        {
            tracing::debug!(%error, "cannot schedule a split or an exchange; will retry");
        }
    }

    /// Begins the splits that are wanted and possible.
    async fn split(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
        let state = cluster.state();
        self.splitting
            .retain(|id, seen| state.table.layout.is_leaf(*id) && seen.elapsed() < BACKOFF);
        self.splitting.extend(state.scale.splits.keys().map(|id| (*id, Instant::now())));
        if !state.scaling().auto_split && state.scale.requested.is_empty() {
            self.saturation = Saturation::default();
            return Ok(());
        }
        let (sizes, health) =
            (self.sizes(cluster, host, disk).await, report::cluster_health(cluster, host, disk));
        for partition in self.saturation.update(&state, &sizes, &health, &self.avoided) {
            cluster.propose(&Change::RequestSplit { partition }, PROPOSE_TIMEOUT).await?;
            tracing::info!(%partition, "requested a split, because the partition's leader is saturated");
        }
        for (partition, reason) in split_policy::wanted(&state, &sizes) {
            match split_policy::blocker(&cluster.state(), partition, sizes.get(&partition), &health)
            {
                // Its last split was cancelled.
                None if self.splitting.contains_key(&partition) => {}
                None => {
                    cluster.propose(&Change::BeginSplit { partition }, PROPOSE_TIMEOUT).await?;
                    tracing::info!(%partition, reason, "splitting a partition");
                }
                Some(it) if it.space && self.reminded.is_none_or(|at| at.elapsed() >= REMINDER) => {
                    self.reminded = Some(Instant::now());
                    tracing::warn!(%partition, "a split is waiting: {}", it.text);
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Exchanges replicas or leaders between nodes whose load stays uneven, if nothing else is to be done.
    async fn even_out(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
        let state = cluster.state();
        let idle = self.balanced == Some(state.epoch()) && state.scale.splits.is_empty();
        let unsettled = state.active().any(|member| self.unreachable.contains_key(&member.node))
            || !on_probation(&state, &report::cluster_health(cluster, host, disk)).is_empty();
        if !idle || state.tuning.paused || unsettled || state.members.len() < 2 {
            self.skewed = [0; 2];
            return Ok(());
        }
        if self.compared.is_some_and(|at| at.elapsed() < SKEW_INTERVAL) {
            return Ok(());
        }
        self.compared = Some(Instant::now());
        let (sizes, health) =
            (self.sizes(cluster, host, disk).await, report::cluster_health(cluster, host, disk));
        let avoided = self.avoided.clone();
        let exchanges =
            blocking(move || Ok(skew::exchanges(&state, &sizes, &health, &avoided))).await?;
        for (changes, skewed) in exchanges.iter().zip(&mut self.skewed) {
            *skewed = if changes.is_empty() { 0 } else { *skewed + 1 };
            if *skewed >= SKEW_ROUNDS {
                tracing::info!(
                    changes = changes.iter().map(describe).join(", "),
                    "evening out the load of the nodes"
                );
                for change in changes {
                    cluster.propose(change, PROPOSE_TIMEOUT).await?;
                }
                break;
            }
        }
        Ok(())
    }

    /// Aborts moves whose target is gone or has long been unreachable or full, and those that would lose the quorum,
    /// so that they can be replanned. Bound moves are left to their groups.
    async fn abort_stuck_moves(&mut self, cluster: &ClusterView) -> Result<()> {
        let state = cluster.state();
        let long = |since: &Instant| since.elapsed() > ABORT_AFTER;
        let available = |node: &NodeId| !self.unreachable.get(node).is_some_and(long);
        let available: BTreeSet<NodeId> = state.members.keys().copied().filter(available).collect();
        let gone =
            |node| state.is_draining(node) || state.members.get(&node).is_none_or(|it| it.dead);
        for (&partition, &step) in &state.moves {
            if step.lost || state.bound.contains_key(&partition) {
                continue;
            }
            let target_unusable = step.add.is_some_and(|incoming| {
                !available.contains(&incoming.node)
                    || gone(incoming.node)
                    || self.full.get(&incoming.node).is_some_and(long)
            });
            // Without a current quorum, no other move could succeed either.
            let stuck = quorum_reachable(&state, partition, &available)
                && !target_quorum_reachable(&state, partition, None, &available);
            let blocks_repair = is_balancing(&state, step.remove.map(|it| it.node))
                && state
                    .target_replicas(partition)
                    .iter()
                    .any(|it| gone(it.node) || !available.contains(&it.node));
            if target_unusable || stuck || blocks_repair {
                self.targets.remove(&partition);
                cluster.propose(&Change::AbortMove { partition, step }, PROPOSE_TIMEOUT).await?;
                let [from, to] = [step.remove, step.add].map(|replica| match replica {
                    Some(it) => format!("replica {} on node {}", it.id, it.node),
                    None => "none".to_owned(),
                });
                tracing::warn!(%partition, step = format!("from {from} to {to}"), "aborted a move because its nodes are unreachable, leaving or out of disk space");
            }
        }
        Ok(())
    }

    /// Starts the next moves and updates the preferred leaders.
    async fn balance(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
        let state = cluster.state();
        let avoided =
            leader_location::avoided(&state, &report::cluster_health(cluster, host, disk));
        if avoided != self.avoided {
            (self.avoided, self.balanced) = (avoided.clone(), None);
        }
        if !state.is_bootstrapped() || self.balanced == Some(state.epoch()) {
            return Ok(());
        }
        self.record_abandoned(&state);
        let current = state.clone();
        let rebalance = blocking(move || Ok(RebalancePlan::avoiding(&current, &avoided))).await?;
        let mut waiting = !state.moves.is_empty();
        if !rebalance.steps.is_empty() {
            waiting = true;
            if !state.tuning.paused || state.is_evacuating() {
                self.begin(cluster, host, disk, &state, &rebalance).await?;
            }
        }
        for ((partition, assignment), goal) in state.table.iter().zip(&rebalance.goal.partitions) {
            let avoids = |node| self.avoided.contains(&(partition, node));
            let node = match state.tuning.paused {
                true => leader_location::without_moves(assignment, goal.preferred, avoids),
                false => goal.preferred,
            };
            let Some(node) = node else { continue };
            let held = assignment.replica_on(node).is_some();
            let moving = state.moves.contains_key(&partition);
            if held && assignment.preferred != Some(node) && !moving {
                cluster.propose(&Change::Prefer { partition, node }, PROPOSE_TIMEOUT).await?;
                if let Some(from) =
                    assignment.preferred.filter(|it| avoids(*it) && state.is_active(*it))
                {
                    tracing::info!(%partition, %from, to = %node, "moving a leader nearer to its quorum or into leader_zone");
                }
                waiting = true;
            }
        }
        self.balanced = (!waiting).then(|| state.epoch());
        Ok(())
    }

    fn record_abandoned(&mut self, state: &State) {
        let targets =
            state.moves.iter().filter_map(|(partition, step)| Some((*partition, step.add?.node)));
        for (partition, node) in std::mem::replace(&mut self.targets, targets.collect()) {
            if state.hosted(partition, node).is_none()
                && !self.unreachable.contains_key(&node)
                && !self.full.contains_key(&node)
            {
                self.abandoned.insert(node, Instant::now());
            }
        }
    }

    async fn begin(
        &mut self,
        cluster: &ClusterView,
        host: &Host,
        disk: &Disk,
        state: &State,
        rebalance: &RebalancePlan,
    ) -> Result<()> {
        let reachable = cluster.reachable();
        let sizes = self.sizes(cluster, host, disk).await;
        let sizes = sizes.into_iter().map(|(id, size)| (id, size.bytes)).collect();
        // Like a full node, so that a missing replica goes elsewhere.
        self.abandoned.retain(|_, since| since.elapsed() < BACKOFF && !state.is_evacuating());
        let mut free_space = free_space_by_node(cluster, host, disk);
        free_space.extend(self.abandoned.keys().map(|node| (*node, FULL)));
        let down = self.unreachable.iter().filter(|(_, since)| since.elapsed() >= CONNECT_GRACE);
        free_space.extend(down.map(|(node, _)| (*node, FULL)));
        let health = report::cluster_health(cluster, host, disk);
        let (up, probation) = (cluster.up(), on_probation(state, &health));
        let waits = drains_wait(state, &cluster.metadata.group().voters().voters, &health);
        let factor = usize::from(state.scaling().replication_factor);
        let mut capacity = MoveCapacity::new(state, &reachable, &free_space, sizes);
        let mut begun: BTreeSet<PartitionId> = state.moves.keys().copied().collect();
        // Missing replicas first, then unreachable ones.
        for step in rebalance
            .steps
            .iter()
            .sorted_by_key(|it| it.remove.map(|node| reachable.contains(&node)))
        {
            // If the planned target is unreachable, the replica goes to one that is not, or waits.
            let with_target = || reachable.iter().copied().chain(step.add).collect();
            let partition = step.partition;
            let blocked = begun.contains(&partition)
                || state.is_splitting(partition)
                || (waits
                    && step.add.is_none()
                    && state.target_replicas(partition).len() <= factor)
                || !quorum_reachable(state, partition, &reachable)
                || !target_quorum_reachable(state, partition, Some(step), &with_target())
                || (state.tuning.paused && is_balancing(state, step.remove))
                || endangers_quorum(state, step, &up, &probation);
            if blocked {
                continue;
            }
            let add = capacity.assign(state, step);
            if add.is_none() && step.add.is_some() {
                // Also block removals from the partition until the replacement is added.
                begun.insert(partition);
                continue;
            }
            let assignment = state.table.assignment(partition);
            let leaving = step.remove.and_then(|node| assignment?.replica_on(node));
            let remove = leaving.map(|replica| replica.id);
            cluster.propose(&Change::BeginMove { partition, add, remove }, PROPOSE_TIMEOUT).await?;
            begun.insert(partition);
        }
        Ok(())
    }

    /// The known partition sizes, cached briefly.
    async fn sizes(
        &mut self,
        cluster: &ClusterView,
        host: &Host,
        disk: &Disk,
    ) -> BTreeMap<PartitionId, Size> {
        let state = cluster.state();
        let fresh = self.sizes.take().filter(|(when, known)| {
            let complete = state.table.layout.leaves().all(|leaf| known.contains_key(&leaf));
            when.elapsed() < if complete { SIZES_TTL } else { PERIOD }
        });
        let fresh = match fresh {
            Some(fresh) => fresh,
            None => (Instant::now(), sizes(cluster, host, disk).await),
        };
        self.sizes.insert(fresh).1.clone()
    }
}

/// The free space of a full disk.
const FULL: Option<u64> = Some(0);

/// The free disk space of each reachable member.
fn free_space_by_node(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
) -> BTreeMap<NodeId, Option<u64>> {
    let known = report::cluster_health(cluster, host, disk).into_iter();
    known.map(|(node, health)| (node, if health.full { FULL } else { health.free_bytes })).collect()
}

/// Records when each node entered the set `now`, and drops the others.
fn track_since(since: &mut BTreeMap<NodeId, Instant>, now: BTreeSet<NodeId>) {
    since.retain(|node, _| now.contains(node));
    for node in now {
        since.entry(node).or_insert_with(Instant::now);
    }
}

/// Promotes or demotes ephemeral members.
async fn assign_roles(cluster: &ClusterView, health: &BTreeMap<NodeId, NodeHealth>) -> Result<()> {
    // Bounded, because the reports do not change meanwhile.
    for _ in 0..cluster.state().scaling().replication_factor {
        let Some(change) = spares::next_change(&cluster.state(), health) else { break };
        cluster.propose(&change, PROPOSE_TIMEOUT).await?;
        tracing::info!(change = describe(&change), "changed the role of an ephemeral member");
    }
    Ok(())
}

/// Describes an exchange or a role change for the log.
fn describe(change: &Change) -> String {
    match change {
        Change::BeginMove { partition, add: Some(node), remove: Some(replica) } => {
            format!("replica {replica} of partition {partition} moves to node {node}")
        }
        Change::Prefer { partition, node } => format!("node {node} leads partition {partition}"),
        Change::Assign { node, role: Role::Storing } => format!("node {node} stores data"),
        Change::Assign { node, role: Role::Spare } => format!("node {node} is a spare"),
        Change::CancelLeave { node } => format!("node {node} stops draining"),
        _ => "other".to_owned(),
    }
}
