//! Chooses up to five members as voters of the metadata group, spread across zones and machines. All others are
//! learners, so they have the cluster metadata and can replace a voter that dies or leaves.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;

use super::leadership::has_slow_log;
use super::plan::{drains_wait, on_probation};
use crate::metadata::{Member, State};
use crate::node::context::{ClusterView, NodeHealth};
use crate::types::{Bug, NodeId, ReplicaId, Result, injected};

/// The number of voters, given the live members and the dead voters. Dead voters never displace live members. With two
/// live members one dead voter is kept: dropping it gains nothing, and after its return the group tolerates a failure.
fn count(live: usize, dead: usize) -> usize {
    match live {
        2 => live + dead.min(1),
        0 | 1 | 3 => live,
        4 => 3,
        _ => 5,
    }
}

/// The metadata replicas that should vote if all members are up.
pub(crate) fn choose(state: &State, voting: &BTreeSet<ReplicaId>) -> BTreeSet<ReplicaId> {
    across_zones(state, candidates(state, voting, &state.members.keys().copied().collect()))
}

/// Chooses three instead of five, if only that survives the loss of any zone, or else of any machine.
fn across_zones(
    state: &State,
    (mut candidates, count): (Vec<&Member>, usize),
) -> BTreeSet<ReplicaId> {
    let known = candidates.iter().all(|it| state.machines.contains_key(&it.node));
    let on_machine = |voters: &[&Member], member: &Member| {
        voters.iter().filter(|it| known && state.share_machine(it.node, member.node)).count()
    };
    let mut chosen = Vec::new();
    while chosen.len() < count
        && let Some(next) = candidates
            .iter()
            .position_min_by_key(|it| (it.dead, in_zone(&chosen, it), on_machine(&chosen, it)))
    {
        chosen.push(candidates.remove(next));
    }
    let survives = |voters: &[&Member]| {
        let minority = |count: usize| 2 * count < voters.len();
        let zones = voters.iter().all(|it| minority(in_zone(voters, it)));
        (zones, voters.iter().all(|it| minority(on_machine(voters, it))))
    };
    if chosen.get(..3).is_some_and(|three| survives(three) > survives(&chosen)) {
        chosen.truncate(3);
    }
    chosen.iter().map(|member| member.metadata).collect()
}

/// How many of the voters are in a member's zone. Members without a zone share none.
fn in_zone(voters: &[&Member], member: &Member) -> usize {
    let zoned = member.zone.is_some() && !injected(Bug::IgnoredZones);
    voters.iter().filter(|voter| zoned && voter.zone == member.zone).count()
}

/// The voters that health checks wait for. They accept a set that is wrong only in its zones, because a leader of an
/// older version never corrects that, and a rolling upgrade would stall.
pub(crate) fn expected(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    up: &BTreeSet<NodeId>,
) -> BTreeSet<ReplicaId> {
    match in_order(candidates(state, voting, up)) {
        first if first == *voting => first,
        _ => wanted(state, voting, up, &BTreeSet::new()),
    }
}

fn in_order((candidates, count): (Vec<&Member>, usize)) -> BTreeSet<ReplicaId> {
    candidates.iter().take(count).map(|member| member.metadata).collect()
}

/// The voters to change to now. While a voter is unreachable, only a repair changes them. Zones are ignored, and then only
/// three vote, if members on probation would otherwise have half of the votes.
fn wanted(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    up: &BTreeSet<NodeId>,
    probation: &BTreeSet<NodeId>,
) -> BTreeSet<ReplicaId> {
    let voters = || state.storing().filter(|member| voting.contains(&member.metadata));
    let intact = voters().count() == voting.len() && matches!(voting.len(), 3 | 5);
    if intact && voters().any(|voter| !up.contains(&voter.node)) {
        return voting.clone();
    }
    let chosen = across_zones(state, candidates(state, voting, up));
    let established = |voters: &BTreeSet<ReplicaId>| {
        let new = state
            .storing()
            .filter(|it| voters.contains(&it.metadata) && probation.contains(&it.node));
        new.count() * 2 < voters.len()
    };
    if chosen == *voting || established(&chosen) {
        return chosen;
    }
    let (members, count) = candidates(state, voting, up);
    let (all, three) = (in_order((members.clone(), count)), in_order((members, count.min(3))));
    if all != *voting && !established(&all) { three } else { all }
}

/// The members that may vote, and how many should. Current voters come first, then the oldest others, then the dead.
fn candidates<'a>(
    state: &'a State,
    voting: &BTreeSet<ReplicaId>,
    up: &BTreeSet<NodeId>,
) -> (Vec<&'a Member>, usize) {
    let votes = |member: &Member| voting.contains(&member.metadata);
    let eligible = |member: &&Member| match member.dead {
        _ if member.leaving => false,
        true => votes(member) && !(state.is_ephemeral(member.node) && state.is_replaced(member)),
        false if state.is_spare(member.node) => votes(member) && state.holds(member.node),
        false => votes(member) || up.contains(&member.node),
    };
    let mut members: Vec<&Member> = state.members.values().filter(eligible).collect();
    let dead = members.iter().filter(|member| member.dead).count();
    let mut count = count(members.len() - dead, dead);
    if members.iter().any(|member| state.is_ephemeral(member.node)) {
        count = count.min(state.replication_factor().max(3) | 1);
    }
    members.sort_by_key(|member| (member.dead, !votes(member), member.metadata));
    (members, count)
}

/// On the metadata leader, takes one step towards the target membership.
pub(crate) async fn reconcile(
    cluster: &ClusterView,
    health: &BTreeMap<NodeId, NodeHealth>,
) -> Result<()> {
    let state = cluster.state();
    let group = cluster.metadata.group();
    let Some(term) = group.leads_in() else { return Ok(()) };
    let now = group.voters();
    for member in state.members.values() {
        if !now.voters.contains(&member.metadata) && !now.learners.contains(&member.metadata) {
            return group.add_learner(member.metadata, member.node).await;
        }
    }
    let mut voters = wanted(&state, &now.voters, &cluster.up(), &on_probation(&state, health));
    // A spare is about to be promoted, a new member to connect, or a silent one to return.
    let expected =
        if drains_wait(&state, &now.voters, health) { 3 } else { state.replication_factor() };
    let premature = !now.joint && voters.len() < now.voters.len().min(expected).min(3);
    let stalled = cluster.stalled_peers();
    let is_ready = |id: &ReplicaId| {
        group.is_caught_up(*id)
            && !state.members.values().any(|it| it.metadata == *id && stalled.contains(&it.node))
    };
    let caught_up = voters.difference(&now.voters).all(is_ready);
    // The change needs a quorum of the new voters at once. Without it nothing could commit, not even a rollback.
    if (now.joint || voters != now.voters) && !premature && caught_up && group.has_majority(&voters)
    {
        if !voters.contains(&group.tag().replica) {
            // Transfer leadership first: a leader that demoted itself could not finish the change.
            let failed_recently = |id: &ReplicaId| {
                let member = state.members.values().find(|it| it.metadata == *id);
                member.is_some_and(|it| !cluster.leader_backoff.lock().allows(it.node))
            };
            let target = voters
                .intersection(&now.voters)
                .copied()
                .filter(is_ready)
                .min_by_key(failed_recently);
            if let Some(target) = target {
                let staying =
                    |id| state.members.values().find(|it| it.metadata == id && it.is_active());
                let optional = !now.joint && now.voters.iter().all(|id| staying(*id).is_some());
                if optional
                    && let Some(next) = staying(target)
                    && has_slow_log(cluster, next.node).await
                {
                    return Ok(());
                }
                return group.transfer_leadership(target).await;
            }
            voters.insert(group.tag().replica);
        }
        // Demoted voters remain learners while they are members.
        return group.change_voters(&voters, true, term).await;
    }
    let members: BTreeSet<ReplicaId> = state.members.values().map(|m| m.metadata).collect();
    let stale_learners: BTreeSet<ReplicaId> = now.learners.difference(&members).copied().collect();
    if !stale_learners.is_empty() {
        return group.remove_learners(&stale_learners).await;
    }
    Ok(())
}

#[cfg(test)]
#[path = "metadata_voters_test.rs"]
mod tests;
