//! Chooses up to five members as voters of the metadata group, spread across zones and machines. All others are
//! learners, so they have the cluster metadata and can replace a voter that dies or leaves.

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_state::metadata::{Member, State};
use kvcore_state::placement::Replica;
use kvcore_types::{Bug, NodeId, ReplicaId, injected};

use super::Snapshot;
use super::quorum::is_quorum;
use super::reasons::Reason;

/// A change of the metadata group's own membership or leader.
#[derive(Debug)]
pub(crate) enum VoterStep {
    AddLearner(Replica),
    RemoveLearners(BTreeSet<ReplicaId>),
    Change(BTreeSet<ReplicaId>),
    /// Transfers leadership first: a leader that demoted itself could not finish the change. It is `optional` if all voters stay.
    Transfer {
        to: Replica,
        optional: bool,
    },
}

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
    let known = candidates.iter().all(|candidate| state.machines.contains_key(&candidate.node));
    let on_machine = |voters: &[&Member], member: &Member| {
        voters.iter().filter(|voter| known && state.share_machine(voter.node, member.node)).count()
    };
    let mut chosen = Vec::new();
    while chosen.len() < count
        && let Some(next) = candidates.iter().position_min_by_key(|candidate| {
            (candidate.dead, in_zone(&chosen, candidate), on_machine(&chosen, candidate))
        })
    {
        chosen.push(candidates.remove(next));
    }
    let survives = |voters: &[&Member]| {
        let minority = |count: usize| is_quorum(voters.len() - count, voters.len());
        let zones = voters.iter().all(|voter| minority(in_zone(voters, voter)));
        (zones, voters.iter().all(|voter| minority(on_machine(voters, voter))))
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

/// The voters that health checks wait for.
pub(crate) fn expected(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    up: &BTreeSet<NodeId>,
) -> BTreeSet<ReplicaId> {
    wanted(state, voting, up, &BTreeSet::new())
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
        let is_new =
            |id| state.metadata_member(id).is_some_and(|member| probation.contains(&member.node));
        is_quorum(voters.iter().filter(|id| !is_new(**id)).count(), voters.len())
    };
    if chosen == *voting || established(&chosen) {
        return chosen;
    }
    let (members, count) = candidates(state, voting, up);
    let all = in_order((members.clone(), count));
    let three = in_order((members, count.min(3)));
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

/// The metadata leader's next step towards the target membership, or why it has to wait.
pub(super) fn next_step(snapshot: &Snapshot) -> Result<Option<VoterStep>, Reason> {
    let Snapshot { state, metadata: now, .. } = snapshot;
    let known = |id| now.voters.contains(&id) || now.learners.contains(&id);
    if let Some(learner) = state.metadata_replicas().find(|replica| !known(replica.id)) {
        return Ok(Some(VoterStep::AddLearner(learner)));
    }
    let stale = &now.learners - &state.metadata_replicas().map(|replica| replica.id).collect();
    match next_change(snapshot) {
        Ok(None) | Err(_) if !stale.is_empty() => Ok(Some(VoterStep::RemoveLearners(stale))),
        step => step,
    }
}

fn next_change(snapshot: &Snapshot) -> Result<Option<VoterStep>, Reason> {
    let Snapshot { state, metadata: now, health, caught_up, .. } = snapshot;
    let mut voters = wanted(state, &now.voters, &snapshot.dependable(), &snapshot.on_probation());
    // A spare is about to be promoted, a new member to connect, or a silent one to return.
    let expected = if snapshot.drains_wait() { 3 } else { state.replication_factor() };
    if !now.joint && (voters == now.voters || voters.len() < now.voters.len().min(expected).min(3))
    {
        return Ok(None);
    }
    let member = |id: &ReplicaId| state.metadata_member(*id);
    let is_ready = |member: &&Member| {
        caught_up.contains(&member.metadata)
            && !health.get(&member.node).is_some_and(|report| report.stalled)
    };
    // The change needs a quorum of the new voters at once. Without it nothing could commit, not even a rollback.
    if !voters.difference(&now.voters).all(|id| member(id).filter(is_ready).is_some())
        || !is_quorum(voters.intersection(caught_up).count(), voters.len())
    {
        return Err(Reason::VotersBehind);
    }
    if !voters.contains(&snapshot.replica) {
        let ready = voters.intersection(&now.voters).filter_map(member).filter(is_ready);
        if let Some(next) =
            ready.min_by_key(|member| snapshot.recently_failed.contains(&member.node))
        {
            let stays = |id| member(id).is_some_and(Member::is_active);
            let to = Replica { id: next.metadata, node: next.node };
            return Ok(Some(VoterStep::Transfer {
                to,
                optional: !now.joint && now.voters.iter().all(stays),
            }));
        }
        voters.insert(snapshot.replica);
    }
    match now.joint || voters != now.voters {
        true => Ok(Some(VoterStep::Change(voters))),
        false => Err(Reason::VotersBehind),
    }
}

#[cfg(test)]
#[path = "metadata_voters_test.rs"]
mod tests;
