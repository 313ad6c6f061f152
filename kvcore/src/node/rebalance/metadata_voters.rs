//! Chooses up to five members as voters of the metadata group, spread across zones. All others are
//! learners, so they have the cluster metadata and can replace a voter that dies or leaves.

use std::collections::BTreeSet;

use itertools::Itertools;

use crate::metadata::{Member, State};
use crate::node::context::ClusterView;
use crate::types::{Bug, ReplicaId, Result, planted};

/// How many are to vote of so many that live and so many that are dead and vote still. All of up to three, five
/// from five on. The dead are not counted, and keep no place from the living; but beside two a third keeps its vote:
/// two alone can do no more without it, and would be stopped by the next death although it is back.
fn count(living: usize, dead: usize) -> usize {
    match living {
        2 => living + dead.min(1),
        0 | 1 | 3 => living,
        4 => 3,
        _ => 5,
    }
}

/// The metadata replicas that should vote. Three instead of five, if only that survives the loss of any zone.
pub(crate) fn choose(state: &State, voting: &BTreeSet<ReplicaId>) -> BTreeSet<ReplicaId> {
    let (mut candidates, count) = candidates(state, voting);
    let mut chosen = Vec::new();
    while chosen.len() < count
        && let Some(next) =
            candidates.iter().position_min_by_key(|it| (it.dead, in_zone(&chosen, it)))
    {
        chosen.push(candidates.remove(next));
    }
    let survives =
        |voters: &[&Member]| voters.iter().all(|it| 2 * in_zone(voters, it) < voters.len());
    if !survives(&chosen) && chosen.get(..3).is_some_and(survives) {
        chosen.truncate(3);
    }
    chosen.iter().map(|member| member.metadata).collect()
}

/// How many of the voters are in a member's zone. Members without a zone share none.
fn in_zone(voters: &[&Member], member: &Member) -> usize {
    let zoned = member.zone.is_some() && !planted(Bug::IgnoredZones);
    voters.iter().filter(|voter| zoned && voter.zone == member.zone).count()
}

/// The voters that health checks wait for. They accept a set that is wrong only in its zones, because a leader of an
/// older version never corrects that, and a rolling upgrade would stall.
pub(crate) fn expected(state: &State, voting: &BTreeSet<ReplicaId>) -> BTreeSet<ReplicaId> {
    let (candidates, count) = candidates(state, voting);
    let first: BTreeSet<_> = candidates.iter().take(count).map(|member| member.metadata).collect();
    if first == *voting { first } else { choose(state, voting) }
}

/// The members that may vote, and how many should. Current voters come first, then the oldest others, then the dead.
fn candidates<'a>(state: &'a State, voting: &BTreeSet<ReplicaId>) -> (Vec<&'a Member>, usize) {
    let votes = |member: &Member| voting.contains(&member.metadata);
    let staying = state.members.values().filter(|member| !member.leaving);
    // One that is dead and has never voted can not begin to.
    let mut members: Vec<&Member> =
        staying.filter(|member| !member.dead || votes(member)).collect();
    let dead = members.iter().filter(|member| member.dead).count();
    let count = count(members.len() - dead, dead);
    members.sort_by_key(|member| (member.dead, !votes(member), member.metadata));
    (members, count)
}

/// Takes one step towards a metadata group of the right members, where that is led.
pub(crate) async fn tend(cluster: &ClusterView) -> Result<()> {
    let state = cluster.state();
    let group = cluster.metadata.group();
    let Some(term) = group.leads_in() else { return Ok(()) };
    let now = group.voters();
    for member in state.members.values() {
        if !now.voters.contains(&member.metadata) && !now.learners.contains(&member.metadata) {
            return group.add_learner(member.metadata, member.node).await;
        }
    }
    let mut voters = choose(&state, &now.voters);
    let stalled = cluster.stalled_peers();
    let able = |id: &ReplicaId| {
        group.follows_closely(*id)
            && !state.members.values().any(|it| it.metadata == *id && stalled.contains(&it.node))
    };
    let arrived = voters.difference(&now.voters).all(able);
    // As soon as it is asked for, the change needs a majority of those who are to vote: without one nothing would be
    // decided any more, not even that others are to vote instead.
    if (now.joint || voters != now.voters) && arrived && group.has_majority(&voters) {
        if !voters.contains(&group.tag().replica) {
            // Another one does the rest: a leader that changed its own part away could not finish.
            if let Some(target) = voters.intersection(&now.voters).copied().find(able) {
                return group.hand_over(target).await;
            }
            voters.insert(group.tag().replica);
        }
        // Who votes no longer goes on listening, for as long as it is a member.
        return group.change_voters(&voters, true, term).await;
    }
    let members: BTreeSet<ReplicaId> = state.members.values().map(|m| m.metadata).collect();
    let strangers: BTreeSet<ReplicaId> = now.learners.difference(&members).copied().collect();
    if !strangers.is_empty() {
        return group.remove_learners(&strangers).await;
    }
    Ok(())
}

#[cfg(test)]
#[path = "metadata_voters_test.rs"]
mod tests;
