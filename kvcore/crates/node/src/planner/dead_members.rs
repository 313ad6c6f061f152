//! Marks silent members dead, and removes members that hold nothing and will not return.

use std::collections::BTreeSet;
use std::time::Duration;

use itertools::Itertools;
use kvcore_state::metadata::{Change, Member};
use kvcore_types::NodeId;

use super::reasons::Reason;
use super::{Liveness, Round, timers};

/// How many replaced members may return with their directories, unless the cluster has more other ones.
const MAX_REPLACED: usize = 32;

/// Marks the members that have been silent for too long, and unmarks those that are back.
pub(super) fn mark(round: &mut Round) {
    for &Member { node, dead, .. } in round.state().members.values() {
        if dead && round.snapshot.liveness(node) == Liveness::Serving {
            round.propose(
                Change::Mark { node, dead: false },
                "a node marked dead is reachable again",
            );
        }
    }
    let state = round.state();
    let Round { snapshot, memory, .. } = &*round;
    let short_lived = |node| state.is_short_lived(node) || memory.short_lived.contains(&node);
    let available = || snapshot.health.iter().filter(|(node, _)| state.is_active(**node));
    let newcomer = available().any(|(_, report)| report.newcomer);
    let timeout = |node: NodeId| {
        let shorter = if state.is_ephemeral(node) {
            snapshot.timers.for_network(timers::EPHEMERAL)
        } else if newcomer {
            snapshot.timers.for_network(timers::REPLACEMENT)
        } else if memory.short_lived.contains(&node) {
            // Not by the metadata, whose record may be days old if the whole cluster has stopped.
            state.tuning.probation()
        } else {
            Duration::MAX
        };
        shorter.min(state.tuning.dead_node_timeout())
    };
    let unmarked =
        || state.members.values().filter(|member| !member.dead).map(|member| member.node);
    let (overdue, recent): (Vec<_>, Vec<_>) = (unmarked()
        .filter(|node| memory.silent.contains(*node)))
    .partition(|node| memory.silent.at_least(*node, timeout(*node)));
    let holders = BTreeSet::from_iter(unmarked().filter(|node| state.holds(*node)));
    // The cluster recently ran without the short-lived members, so their replicas fit on the others.
    let lost = holders.iter().filter(|node| memory.silent.contains(**node) && !short_lived(**node));
    let replacements =
        available().filter(|(node, report)| report.newcomer || state.is_spare(**node));
    let lost = lost.count().saturating_sub(replacements.count());
    if recent.iter().any(|node| holders.contains(node)) {
        round.block(Reason::NotDeadYet, None);
    }
    for node in overdue {
        if holders.contains(&node) && !state.tuning.may_mark_dead(lost, holders.len()) {
            round.block(Reason::MassFailure, None);
            continue;
        }
        let unexpected = holders.contains(&node) || !state.is_draining(node);
        let message =
            unexpected.then_some("node marked dead; rebuilding its replicas on other nodes");
        round.propose(Change::Mark { node, dead: true }, message);
    }
}

/// Records which of the reporting members are on probation after joining. It precedes the moves to them.
pub(super) fn record_short_lived(round: &mut Round) {
    let state = round.state();
    let probation = round.snapshot.on_probation();
    round.memory.short_lived.retain(|node| state.members.contains_key(node));
    for &node in state.members.keys() {
        let Some(report) = round.snapshot.health.get(&node) else { continue };
        let short_lived = report.first_start && probation.contains(&node);
        round.memory.short_lived.remove(&node);
        round.memory.short_lived.extend(short_lived.then_some(node));
        if short_lived != state.is_short_lived(node) {
            round.propose(Change::set_short_lived(node, short_lived), None);
        }
    }
}

/// Removes members without replicas and vote: those that leave, dead ephemeral ones, and the oldest of many other dead ones.
pub(super) fn remove_empty(round: &mut Round) {
    let state = round.state();
    let Round { snapshot, memory, .. } = &*round;
    let replaced = state
        .members
        .values()
        .filter(|member| state.is_replaced(member) && !state.is_ephemeral(member.node));
    let kept = MAX_REPLACED.max(state.unreplaced().count());
    let newest_excess = replaced.map(|member| member.metadata).sorted().nth_back(kept);
    let long = 2 * snapshot.timers.for_network(timers::EPHEMERAL);
    let due = |member: &&Member| match (state.is_ephemeral(member.node), member.leaving) {
        // Wait until the node has seen its leave, or it would rejoin. A drained one may be changing its process.
        (true, true) => snapshot
            .health
            .get(&member.node)
            .map_or(member.dead, |report| report.leaving || report.closing),
        (true, false) => member.dead && memory.silent.at_least(member.node, long),
        (false, true) => true,
        (false, false) => member.dead && Some(member.metadata) <= newest_excess,
    };
    let votes = |member: &Member| {
        snapshot.metadata.joint || snapshot.metadata.voters.contains(&member.metadata)
    };
    let empty = state
        .members
        .values()
        .filter(due)
        .filter(|member| !state.holds(member.node) && !votes(member));
    for node in Vec::from_iter(empty.map(|member| member.node)) {
        round.propose(Change::RemoveEmpty { node }, "a node has left");
    }
}
