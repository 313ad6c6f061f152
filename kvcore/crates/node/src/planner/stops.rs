//! Shrinks the groups of members that have no time to move their replicas, and cancels a stop that nobody needs any more.

use kvcore_state::metadata::{Change, State};
use kvcore_state::placement::Replica;
use kvcore_types::NodeId;

use super::quorum::Group;
use super::{Liveness, Round};

/// Whether all members are stopping. The quorums then stay as they are, since nobody would keep the data.
pub(super) fn is_ending(state: &State) -> bool {
    state.stop.is_active() && !state.has_staying_member()
}

/// Cancels the stop once the members that rely on it have neither replicas nor votes.
pub(super) fn cancel(round: &mut Round) {
    let state = round.state();
    for &node in &state.stop.members {
        // It has restarted with other settings, and has no drain that would do this.
        if state.members.contains_key(&node) && !state.is_ephemeral(node) {
            round.propose(Change::LeaveStop { node }, None);
        }
    }
    let state = round.state();
    let metadata = &round.snapshot.metadata;
    let votes = |node: &NodeId| {
        let member = state.members.get(node);
        metadata.joint || member.is_some_and(|member| metadata.voters.contains(&member.metadata))
    };
    let is_needed = state.stop.members.iter().any(|node| state.holds(*node) || votes(node));
    if state.stop.is_active() && state.has_staying_member() && !is_needed {
        let message = "cancelled the stop, because the members that stay have the data";
        round.propose(Change::CancelStop { number: state.stop.number + 1 }, message);
    }
}

/// Removes the replicas of hurried members from the partitions that a staying member has too. The repair follows.
pub(super) fn shrink(round: &mut Round) {
    let state = round.state();
    let serving = round.snapshot.reached(Liveness::Serving);
    let is_hurried = |node: &NodeId| match round.snapshot.health.get(node) {
        Some(report) => report.hurries,
        None => {
            state.stop.members.contains(node)
                && state.members.get(node).is_none_or(|member| member.dead)
        }
    };
    let candidates = state.members.keys().chain(&state.stop.members).copied();
    let hurried =
        Vec::from_iter(candidates.filter(|node| !state.is_active(*node) && is_hurried(node)));
    if hurried.is_empty() {
        return;
    }
    for (partition, placed) in state.table.iter() {
        let nodes = || placed.replicas.iter().map(|replica| replica.node);
        let step = state.moves.get(&partition).copied();
        let is_busy = state.is_splitting(partition)
            || state.bound.contains_key(&partition)
            || step.is_some_and(|step| step.add.is_none() || step.lost);
        if is_busy
            || !nodes().any(|node| hurried.contains(&node))
            || !nodes().any(|node| state.stays(node) && serving.contains(&node))
        {
            continue;
        }
        // A dead replica goes first, or the rest would have no quorum.
        let is_dead =
            |replica: &&Replica| !state.is_active(replica.node) && !serving.contains(&replica.node);
        let dead = placed.replicas.iter().find(is_dead);
        let leaving = placed.replicas.iter().find(|replica| hurried.contains(&replica.node));
        let Some(removed) = dead.or(leaving) else { continue };
        let rest = Group::on(nodes().filter(|node| *node != removed.node));
        if !Group::of(&state, partition).has_quorum(&serving) || !rest.has_quorum(&serving) {
            continue;
        }
        if let Some(step) = step {
            round.memory.targets.remove(&partition);
            round.propose(Change::AbortMove { partition, step }, None);
        }
        round.propose(Change::BeginMove { partition, add: None, remove: Some(removed.id) }, None);
    }
}
