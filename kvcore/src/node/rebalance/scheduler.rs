//! Schedules rebalancing. Active only on the metadata leader.
//!
//! The difference between the current and the target placement becomes moves, a bounded number at a
//! time. Each is committed here and executed by its partition's leader. The scheduler also begins splits, updates
//! the metadata group's membership, promotes spares, and has members marked dead or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::capacity::Berths;
use super::dead_members::{DeadMembers, remove_empty};
use super::leader_location::{self, Avoided};
use super::plan::{Proposal, arrives, decides, endangers_quorum, is_balancing, on_probation};
use super::saturation::Saturation;
use super::{metadata_voters, skew, spares, split_policy};
use crate::metadata::{Change, State};
use crate::node::context::{ClusterView, Disk, Vitals};
use crate::node::health::report;
use crate::node::health::report::{Size, sizes};
use crate::node::host::Host;
use crate::raft::blocking;
use crate::types::{Epoch, NodeId, PartitionId, Result, level};

/// How often the rebalancer looks when nothing changes.
const PERIOD: Duration = Duration::from_millis(500);
/// How long one decision may take.
const DECIDE: Duration = Duration::from_secs(5);
/// How long the node that a move leads to may be gone, or full, before the move is given up.
const ABORT: Duration = Duration::from_secs(10);
/// How long a repair waits for an unreachable target before it picks another. A new member needs a moment to connect.
const CONNECT: Duration = Duration::from_secs(2);
/// How long a node gets no new replica after a move to it was abandoned.
const BACKOFF: Duration = Duration::from_secs(30);
/// How long it is remembered how large the partitions are.
const SIZES: Duration = Duration::from_secs(5);
/// How often bytes and request rates are compared, and in how many comparisons in a row they must be uneven.
const SKEW: Duration = Duration::from_secs(5);
const SKEWED: u32 = 3;
/// How often it is logged that a split waits for space.
const REMINDER: Duration = Duration::from_secs(600);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let mut watch = cluster.metadata.watch();
    let mut rebalancer = Rebalancer::default();
    loop {
        if cluster.metadata.group().leads() {
            rebalancer.look(cluster, host, disk).await;
        } else {
            // Whoever leads next begins anew: what was seen here before may be long ago by then.
            rebalancer = Rebalancer::default();
        }
        drop(tokio::time::timeout_at(host.pause(PERIOD).deadline(), watch.changed()).await);
    }
}

/// What the leader of the metadata group remembers from one look to the next.
#[derive(Default)]
struct Rebalancer {
    /// The epoch at which nothing was left to do.
    balanced: Option<Epoch>,
    /// Since when members have been out of reach.
    silent: BTreeMap<NodeId, Instant>,
    /// Since when the disks of members have been full.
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
    /// The targets of the moves in flight at the last look.
    targets: BTreeMap<PartitionId, NodeId>,
    /// When a move to a node that is up and has space was last abandoned.
    abandoned: BTreeMap<NodeId, Instant>,
}

impl Rebalancer {
    async fn look(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) {
        let (state, serving, rooms) =
            (cluster.state(), cluster.serving(), rooms(cluster, host, disk));
        let members = || state.members.keys().copied();
        note(
            &mut self.silent,
            members()
                .filter(|node| !serving.contains(node) && !cluster.pool.node(*node).is_relayed())
                .collect(),
        );
        note(&mut self.full, members().filter(|node| rooms.get(node) == Some(&FULL)).collect());
        let vitals = report::vitals(cluster, host, disk);
        if let Err(error) = assign_roles(cluster, &vitals).await {
            tracing::debug!(%error, "cannot change the role of an ephemeral member");
        }
        let probation = on_probation(&cluster.state(), &vitals);
        if let Err(error) = metadata_voters::tend(cluster, &probation).await {
            tracing::debug!(%error, "cannot update the metadata group's membership; will retry");
        }
        if let Err(error) = self.dead.mark(cluster, &self.silent, &vitals).await {
            tracing::debug!(%error, "cannot mark a member as dead or alive");
        }
        if let Err(error) = self.abort_hopeless(cluster).await {
            tracing::debug!(%error, "cannot abort a move");
        }
        if let Err(error) = remove_empty(cluster, &self.silent, &vitals).await {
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
        let (sizes, vitals) =
            (self.sizes(cluster, host, disk).await, report::vitals(cluster, host, disk));
        for partition in self.saturation.update(&state, &sizes, &vitals, &self.avoided) {
            cluster.decide(&Change::RequestSplit { partition }, DECIDE).await?;
            tracing::info!(%partition, "requested a split, because the partition's leader is saturated");
        }
        for (partition, reason) in split_policy::wanted(&state, &sizes) {
            match split_policy::obstacle(
                &cluster.state(),
                partition,
                sizes.get(&partition),
                &vitals,
            ) {
                // Its last split was cancelled.
                None if self.splitting.contains_key(&partition) => {}
                None => {
                    cluster.decide(&Change::BeginSplit { partition }, DECIDE).await?;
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

    /// Makes an exchange if bytes or request rates have been uneven for a while, and nothing else is to be done.
    async fn even_out(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
        let state = cluster.state();
        let calm = self.balanced == Some(state.epoch()) && state.scale.splits.is_empty();
        let unsettled = state.active().any(|member| self.silent.contains_key(&member.node))
            || !on_probation(&state, &report::vitals(cluster, host, disk)).is_empty();
        if !calm || state.tuning.paused || unsettled || state.members.len() < 2 {
            self.skewed = [0; 2];
            return Ok(());
        }
        if self.compared.is_some_and(|at| at.elapsed() < SKEW) {
            return Ok(());
        }
        self.compared = Some(Instant::now());
        let (sizes, vitals) =
            (self.sizes(cluster, host, disk).await, report::vitals(cluster, host, disk));
        let avoided = self.avoided.clone();
        let exchanges =
            blocking(move || Ok(skew::exchanges(&state, &sizes, &vitals, &avoided))).await?;
        for (changes, skewed) in exchanges.iter().zip(&mut self.skewed) {
            *skewed = if changes.is_empty() { 0 } else { *skewed + 1 };
            if *skewed >= SKEWED {
                tracing::info!(?changes, "evening out the load of the nodes");
                for change in changes {
                    cluster.decide(change, DECIDE).await?;
                }
                break;
            }
        }
        Ok(())
    }

    /// Gives up the moves to nodes that have been gone or full for long, or are gone for ever, and those that would
    /// leave a partition with too few others: something else may be possible. Those that are bound are their groups'
    /// affair.
    async fn abort_hopeless(&mut self, cluster: &ClusterView) -> Result<()> {
        let state = cluster.state();
        let long = |since: &Instant| since.elapsed() > ABORT;
        let there = |node: &NodeId| !self.silent.get(node).is_some_and(long);
        let there: BTreeSet<NodeId> = state.members.keys().copied().filter(there).collect();
        let gone =
            |node| state.is_draining(node) || state.members.get(&node).is_none_or(|it| it.dead);
        for (&partition, &step) in &state.moves {
            if step.lost || state.bound.contains_key(&partition) {
                continue;
            }
            let hopeless = step.add.is_some_and(|coming| {
                !there.contains(&coming.node)
                    || gone(coming.node)
                    || self.full.get(&coming.node).is_some_and(long)
            });
            // Where there is no majority now either, nothing else is possible.
            let stuck =
                decides(&state, partition, &there) && !arrives(&state, partition, None, &there);
            let blocks_repair = is_balancing(&state, step.remove.map(|it| it.node))
                && state
                    .destined(partition)
                    .iter()
                    .any(|it| gone(it.node) || !there.contains(&it.node));
            if hopeless || stuck || blocks_repair {
                self.targets.remove(&partition);
                cluster.decide(&Change::AbortMove { partition, step }, DECIDE).await?;
                tracing::warn!(%partition, ?step, "aborted a move because its nodes are unreachable, leaving or out of disk space");
            }
        }
        Ok(())
    }

    /// Decides the next moves and preferences.
    async fn balance(&mut self, cluster: &ClusterView, host: &Host, disk: &Disk) -> Result<()> {
        let state = cluster.state();
        let avoided = leader_location::avoided(&state, &report::vitals(cluster, host, disk));
        if avoided != self.avoided {
            (self.avoided, self.balanced) = (avoided.clone(), None);
        }
        if !state.founded() || self.balanced == Some(state.epoch()) {
            return Ok(());
        }
        self.note_abandoned(&state);
        let current = state.clone();
        let proposal = blocking(move || Ok(Proposal::avoiding(&current, &avoided))).await?;
        let mut waiting = !state.moves.is_empty();
        if !proposal.steps.is_empty() {
            waiting = true;
            if !state.tuning.paused || state.is_evacuating() {
                self.begin(cluster, host, disk, &state, &proposal).await?;
            }
        }
        for ((partition, assignment), goal) in state.table.iter().zip(&proposal.goal.partitions) {
            let avoids = |node| self.avoided.contains(&(partition, node));
            let node = match state.tuning.paused {
                true => leader_location::without_moves(assignment, goal.preferred, avoids),
                false => goal.preferred,
            };
            let Some(node) = node else { continue };
            let held = assignment.replica_on(node).is_some();
            let moving = state.moves.contains_key(&partition);
            if held && assignment.preferred != Some(node) && !moving {
                cluster.decide(&Change::Prefer { partition, node }, DECIDE).await?;
                if let Some(from) =
                    assignment.preferred.filter(|it| avoids(*it) && state.stays(*it))
                {
                    tracing::info!(%partition, %from, to = %node, "moving a leader nearer to its quorum or into leader_zone");
                }
                waiting = true;
            }
        }
        self.balanced = (!waiting).then(|| state.epoch());
        Ok(())
    }

    fn note_abandoned(&mut self, state: &State) {
        let targets =
            state.moves.iter().filter_map(|(partition, step)| Some((*partition, step.add?.node)));
        for (partition, node) in std::mem::replace(&mut self.targets, targets.collect()) {
            if state.hosted(partition, node).is_none()
                && !self.silent.contains_key(&node)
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
        proposal: &Proposal,
    ) -> Result<()> {
        let reachable = cluster.reachable();
        let sizes = self
            .sizes(cluster, host, disk)
            .await
            .into_iter()
            .map(|(id, size)| (id, size.bytes))
            .collect();
        // Like a full node, so that a missing replica goes elsewhere.
        self.abandoned.retain(|_, since| since.elapsed() < BACKOFF && !state.is_evacuating());
        let mut rooms = rooms(cluster, host, disk);
        rooms.extend(self.abandoned.keys().map(|node| (*node, FULL)));
        let down = self.silent.iter().filter(|(_, since)| since.elapsed() >= CONNECT);
        rooms.extend(down.map(|(node, _)| (*node, FULL)));
        let (up, probation) =
            (cluster.up(), on_probation(state, &report::vitals(cluster, host, disk)));
        let mut berths = Berths::new(state, &reachable, &rooms, sizes);
        let mut begun: BTreeSet<PartitionId> = state.moves.keys().copied().collect();
        // Missing replicas first, then unreachable ones.
        for step in proposal
            .steps
            .iter()
            .sorted_by_key(|it| it.remove.map(|node| reachable.contains(&node)))
        {
            // If the planned target is unreachable, the replica goes to one that is not, or waits.
            let with_target = || reachable.iter().copied().chain(step.add).collect();
            let partition = step.partition;
            let blocked = begun.contains(&partition)
                || state.is_splitting(partition)
                || !decides(state, partition, &reachable)
                || !arrives(state, partition, Some(step), &with_target())
                || (state.tuning.paused && is_balancing(state, step.remove))
                || endangers_quorum(state, step, &up, &probation);
            if blocked {
                continue;
            }
            let add = berths.assign(state, step);
            if add.is_none() && step.add.is_some() {
                // Nor does anybody leave the partition before the one comes who is to replace him.
                begun.insert(partition);
                continue;
            }
            let assignment = state.table.assignment(partition);
            let leaving = step.remove.and_then(|node| assignment?.replica_on(node));
            let remove = leaving.map(|replica| replica.id);
            cluster.decide(&Change::BeginMove { partition, add, remove }, DECIDE).await?;
            begun.insert(partition);
        }
        Ok(())
    }

    /// How large each partition is, as of not long ago, as far as anybody knows.
    async fn sizes(
        &mut self,
        cluster: &ClusterView,
        host: &Host,
        disk: &Disk,
    ) -> BTreeMap<PartitionId, Size> {
        let state = cluster.state();
        let fresh = self.sizes.take().filter(|(when, known)| {
            let complete = state.table.layout.leaves().all(|leaf| known.contains_key(&leaf));
            when.elapsed() < if complete { SIZES } else { PERIOD }
        });
        let fresh = match fresh {
            Some(fresh) => fresh,
            None => (Instant::now(), sizes(cluster, host, disk).await),
        };
        self.sizes.insert(fresh).1.clone()
    }
}

/// The room on a disk that is full.
const FULL: Option<u64> = Some(0);

/// The room on the disks of the members that can be reached.
fn rooms(cluster: &ClusterView, host: &Host, disk: &Disk) -> BTreeMap<NodeId, Option<u64>> {
    let known = report::vitals(cluster, host, disk).into_iter();
    known.map(|(node, vitals)| (node, if vitals.full { FULL } else { vitals.room })).collect()
}

/// Remembers since when something is so of nodes, for those of which it is so now.
fn note(since: &mut BTreeMap<NodeId, Instant>, now: BTreeSet<NodeId>) {
    since.retain(|node, _| now.contains(node));
    for node in now {
        since.entry(node).or_insert_with(Instant::now);
    }
}

/// Promotes or demotes ephemeral members.
async fn assign_roles(cluster: &ClusterView, vitals: &BTreeMap<NodeId, Vitals>) -> Result<()> {
    // Bounded, because the reports do not change meanwhile.
    for _ in 0..cluster.state().scaling().replication_factor {
        let Some(change) = spares::next_change(&cluster.state(), vitals) else { break };
        cluster.decide(&change, DECIDE).await?;
        tracing::info!(?change, "changed the role of an ephemeral member");
    }
    Ok(())
}
