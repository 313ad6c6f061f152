//! Starts the moves towards the target placement, aborts those that cannot finish, and sets the preferred leaders.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use kvcore_state::metadata::{Change, State};
use kvcore_state::placement::Step;
use kvcore_types::{Bug, NodeId, PartitionId, injected};

use super::quorum::Group;
use super::reasons::Reason;
use super::target::RebalancePlan;
use super::{Liveness, Round, capacity, leader_location, timers};

/// Whether a move that takes a replica from this node is optional, because the node stays.
pub(crate) fn is_balancing(state: &State, from: Option<NodeId>) -> bool {
    from.is_some_and(|node| state.is_active(node)) && !injected(Bug::BalanceBeforeRepair)
}

/// Aborts moves whose target is gone or has long been silent or full, and those that would lose the quorum or hold up a
/// repair, so that they can be replanned. Bound moves are left to their groups.
pub(super) fn abort(round: &mut Round) {
    let state = round.state();
    let mut available = BTreeSet::from_iter(state.members.keys().copied());
    available.retain(|node| !round.memory.silent.at_least(*node, timers::ABORT));
    let failed = |node| {
        !available.contains(&node) || state.members.get(&node).is_none_or(|member| member.dead)
    };
    let gone = |node| failed(node) || state.is_draining(node);
    for (&partition, &step) in &state.moves {
        if step.lost || state.bound.contains_key(&partition) {
            continue;
        }
        let is_full = |node| round.memory.full.at_least(node, timers::ABORT);
        let target_unusable =
            step.add.is_some_and(|replica| gone(replica.node) || is_full(replica.node));
        // Without a current quorum, no other move could succeed either.
        let stuck = Group::of(&state, partition).has_quorum(&available)
            && !Group::after(&state, partition, None).has_quorum(&available);
        let blocks_repair = is_balancing(&state, step.remove.map(|replica| replica.node))
            && state.target_replicas(partition).iter().any(|replica| gone(replica.node));
        if target_unusable || stuck || blocks_repair {
            // A drain is part of every deploy, and no reason for a warning.
            let unexpected = stuck
                || step.add.is_some_and(|replica| failed(replica.node) || is_full(replica.node))
                || state.target_replicas(partition).iter().any(|replica| failed(replica.node));
            let message = unexpected
                .then_some("aborted a move because its nodes are unreachable or out of disk space");
            round.memory.targets.remove(&partition);
            round.propose(Change::AbortMove { partition, step }, message);
        }
    }
}

/// Starts the next moves and updates the preferred leaders.
pub(super) fn rebalance(round: &mut Round) {
    let state = round.state();
    let avoided = leader_location::avoided(&state, &round.snapshot.health);
    let unchanged = round.memory.balanced == Some(state.epoch()) && round.memory.avoided == avoided;
    if state.is_bootstrapped() && !unchanged {
        record_abandoned(round, &state);
        let target = RebalancePlan::avoiding(&state, &avoided);
        round.memory.avoided = avoided;
        begin(round, &state, &target.steps);
        prefer(round, &state, &target);
        let done = target.steps.is_empty() && state.moves.is_empty();
        round.memory.balanced = done.then(|| state.epoch());
    }
    if round.memory.balanced == Some(round.snapshot.state.epoch()) {
        for (partition, placed) in state.table.iter() {
            if placed.replicas.iter().any(|replica| !state.is_active(replica.node)) {
                round.block(Reason::NoOtherNode, partition);
            }
        }
    }
}

/// Notes the targets of moves that their partitions' leaders have given up.
fn record_abandoned(round: &mut Round, state: &State) {
    let memory = &mut *round.memory;
    let now = round.snapshot.now;
    let targets = state.moves.iter().filter_map(|(id, step)| Some((*id, step.add?.node)));
    for (partition, node) in std::mem::replace(&mut memory.targets, targets.collect()) {
        let explained = memory.silent.contains(node) || memory.full.contains(node);
        if state.hosted(partition, node).is_none() && !explained {
            memory.abandoned.insert(node, now);
        }
    }
    memory.abandoned.retain(|_, since| now - *since < timers::BACKOFF && !state.is_evacuating());
}

fn begin(round: &mut Round, state: &State, steps: &[Step]) {
    let snapshot = &round.snapshot;
    let serving = snapshot.reached(Liveness::Serving);
    let dependable = snapshot.dependable();
    let probation = snapshot.on_probation();
    let paused = state.tuning.paused;
    let evacuating = state.is_evacuating();
    let waits = snapshot.drains_wait();
    let factor = usize::from(state.scaling().replication_factor);

    let check = |step: &Step| {
        // If the planned target is unreachable, the replica goes to one that is not, or waits.
        let with_target = || serving.iter().copied().chain(step.add).collect();
        Err(if paused && (!evacuating || is_balancing(state, step.remove)) {
            Reason::Paused
        } else if state.is_splitting(step.partition) {
            Reason::Busy
        } else if waits
            && step.add.is_none()
            && state.target_replicas(step.partition).len() <= factor
        {
            Reason::AwaitsMembers
        } else if !Group::of(state, step.partition).has_quorum(&serving) {
            Reason::NoQuorum
        } else if !Group::after(state, step.partition, Some(step)).has_quorum(&with_target()) {
            Reason::NoQuorumAfterwards
        } else {
            return check_risk(state, step, &dependable, &probation);
        })
    };
    let mut begun: BTreeSet<PartitionId> = state.moves.keys().copied().collect();
    for (&partition, step) in &state.moves {
        if !Group::of(state, partition).has_quorum(&serving) {
            round.block(Reason::NoQuorum, partition);
        } else if step.add.is_some_and(|replica| !dependable.contains(&replica.node)) {
            round.block(Reason::TargetSilent, partition);
        } else if !Group::after(state, partition, None).has_quorum(&dependable) {
            round.block(Reason::NoQuorumAfterwards, partition);
        }
    }
    let mut blocked = BTreeMap::new();
    // Missing replicas first, then unreachable ones.
    for step in steps.iter().sorted_by_key(|step| step.remove.map(|node| serving.contains(&node))) {
        let partition = step.partition;
        if begun.contains(&partition) {
            continue;
        }
        // A replica that has no place yet also blocks the removals from its partition.
        let assigned = check(step).and_then(|()| {
            begun.insert(partition);
            capacity::assign(round, step, &serving)
        });
        match assigned {
            Ok(add) => {
                let leaving = step.remove.and_then(|node| state.hosted(partition, node));
                round.propose(Change::BeginMove { partition, add, remove: leaving }, None);
                blocked.remove(&partition);
            }
            Err(reason) => drop(blocked.entry(partition).or_insert(reason)),
        }
    }
    blocked.into_iter().for_each(|(partition, reason)| round.block(reason, partition));
}

/// Refuses a step that only balances, and would put the partition's quorum at risk: a replica is unreachable, or members on
/// probation would become half of the group. The one that is removed counts, because a leader votes until the end.
pub(super) fn check_risk(
    state: &State,
    step: &Step,
    dependable: &BTreeSet<NodeId>,
    probation: &BTreeSet<NodeId>,
) -> Result<(), Reason> {
    let held = state.target_replicas(step.partition);
    let new = held.iter().filter(|replica| probation.contains(&replica.node)).count();
    let too_new =
        step.add.is_some_and(|node| probation.contains(&node)) && (new + 1) * 2 >= held.len();
    let drops_unreachable =
        step.add.is_none() && step.remove.is_some_and(|node| !dependable.contains(&node));
    let impaired =
        !drops_unreachable && held.iter().any(|replica| !dependable.contains(&replica.node));
    if impaired && is_balancing(state, step.remove) {
        Err(Reason::ReplicaSilent)
    } else if too_new && step.remove.is_some_and(|node| state.is_active(node)) {
        Err(Reason::Probation)
    } else {
        Ok(())
    }
}

fn prefer(round: &mut Round, state: &State, target: &RebalancePlan) {
    for ((partition, placed), goal) in state.table.iter().zip(&target.goal.partitions) {
        let avoids = |node| round.memory.avoided.contains(&(partition, node));
        let node = match state.tuning.paused {
            true => leader_location::without_moves(placed, goal.preferred, avoids),
            false => goal.preferred,
        };
        if let Some(node) = node
            && placed.replica_on(node).is_some()
            && placed.preferred != Some(node)
            && !state.moves.contains_key(&partition)
        {
            let relocates =
                placed.preferred.is_some_and(|node| avoids(node) && state.is_active(node));
            let message =
                relocates.then_some("moving a leader nearer to its quorum or into leader_zone");
            round.propose(Change::Prefer { partition, node }, message);
        }
    }
}
