//! Assigns ephemeral members the storing or spare role. Pure functions of the metadata and the nodes' reports.

use std::cmp::Reverse;

use itertools::Itertools;
use kvcore_rpc::message::Pong;
use kvcore_state::metadata::{Change, Member, Role, State};

use super::reasons::Reason;
use super::{Round, Snapshot, saturation, timers};
use crate::context::Reports;

/// Promotes or demotes ephemeral members.
pub(super) fn assign_roles(round: &mut Round) {
    if round.snapshot.state.ephemeral.roles.is_empty() {
        return;
    }
    let needed = follow_load(round);
    // Bounded, because the reports do not change meanwhile.
    for _ in 0..round.snapshot.state.scaling().replication_factor {
        let Snapshot { state, health, now, .. } = &round.snapshot;
        // A new leader has yet to see the load.
        let waits = *now - *round.memory.began.get_or_insert(*now) < state.tuning.probation();
        let due =
            |change: &Change| !waits || !matches!(change, Change::Assign { role: Role::Spare, .. });
        let Some(change) = next_change(state, health, needed).filter(due) else { break };
        round.propose(change, "changed the role of an ephemeral member");
    }
}

/// Promotes a spare if the storing members stay saturated. Returns how many the load needs, which falls by one at a time.
fn follow_load(round: &mut Round) -> usize {
    let state = round.state();
    let Round { snapshot, memory, .. } = &mut *round;
    let (mut needed, saturated) = saturation::storing_load(snapshot);
    let now = snapshot.now;
    let settled = state.moves.is_empty() && state.scale.splits.is_empty() && !state.tuning.paused;
    memory.overloaded.update((saturated && settled).then_some(()).into_iter(), now);
    if memory.overloaded.at_least((), timers::SATURATION) {
        let storing = Vec::from_iter(state.storing());
        let mut idle = snapshot.health.clone();
        idle.retain(|_, usage| {
            saturation::has_capacity(usage)
                && !usage.closing
                && !usage.is_newer(state.tuning.probation())
        });
        match best_spare(&state, &storing, &idle) {
            Some((&Member { node, .. }, _)) => {
                needed = storing.len() + 1;
                memory.overloaded = Default::default();
                let message = "promoted a spare, because the storing members are saturated";
                round.propose(Change::Assign { node, role: Role::Storing }, message);
            }
            None => round.block(Reason::NoIdleSpare, None),
        }
    }
    let (held, since) = round.memory.needed.get_or_insert((needed, now));
    if needed >= *held || now - *since >= timers::SCALE_IN {
        *held = needed.max(held.saturating_sub(1));
        *since = now;
    }
    *held
}

/// The next change of a role, if one is due. `health` has the reachable nodes, and the load has `needed` so many members.
fn next_change(state: &State, health: &Reports, needed: usize) -> Option<Change> {
    if !state.members.values().any(Member::is_active) {
        // The member that was to keep the data has died, so one of those that drain must.
        let draining = health.keys().filter(|node| state.is_draining(**node));
        let node = *draining.max_by_key(|node| state.table.replicas_on(**node))?;
        return Some(Change::CancelLeave { node });
    }
    let storing = Vec::from_iter(state.storing());
    let factor = usize::from(state.scaling().replication_factor);
    let best = best_spare(state, &storing, health);
    let promote = |spare: &Member| Change::Assign { node: spare.node, role: Role::Storing };
    let least = factor.max(needed);
    if storing.len() < least {
        return best.map(|(spare, _)| promote(spare));
    }
    // The other changes are optional, and wait for repairs.
    let reports: Vec<_> =
        storing.iter().map(|member| health.get(&member.node)).collect::<Option<_>>()?;
    if state.is_evacuating() || state.tuning.paused || !state.scale.splits.is_empty() {
        return None;
    }
    let bytes: u64 = reports.iter().map(|report| report.bytes).sum();
    let each = reports.iter().map(|report| capacity(report)).min()?;
    let fits = |bytes: u64, nodes: usize| bytes <= each.saturating_mul(nodes as u64);
    let spread = |members: &mut dyn Iterator<Item = &Member>| {
        domains(state, members).map(|count| count.min(factor))
    };
    let now = spread(&mut storing.iter().copied());
    if let Some((spare, report)) = best
        && !report.is_newer(state.tuning.probation())
        && state.moves.is_empty()
        && (!fits(bytes, storing.len())
            || spread(&mut storing.iter().copied().chain([spare])) > now)
    {
        return Some(promote(spare));
    }
    // With a margin, so that a size near the limit does not move data back and forth.
    if storing.len() == least || !fits(bytes.saturating_add(bytes / 2), storing.len() - 1) {
        return None;
    }
    let dispensable = storing.iter().map(|member| member.node).filter(|node| {
        state.is_ephemeral(*node)
            && spread(&mut storing.iter().copied().filter(|member| member.node != *node)) == now
    });
    let node = dispensable.min_by_key(|node| state.table.replicas_on(*node))?;
    Some(Change::Assign { node, role: Role::Spare })
}

/// The bytes that a node should hold at most: half of its space, and well within what it can drain.
fn capacity(report: &Pong) -> u64 {
    let space = report.space().saturating_add(report.bytes);
    (space / 2).min(report.drain_bytes.map_or(u64::MAX, |bytes| bytes / 4 * 3))
}

/// The numbers of zones and of machines. A member without a zone is one by itself.
fn domains<'a>(state: &State, members: impl Iterator<Item = &'a Member>) -> [usize; 2] {
    let members = Vec::from_iter(members);
    let zones = members.iter().map(|member| member.zone.as_ref().ok_or(member.node));
    let machines = members.iter().filter_map(|member| state.machines.get(&member.node));
    [zones.sorted().dedup().count(), machines.sorted().dedup().count()]
}

/// The spare to promote: one that has run for a while, in an unused zone and on an unused machine, and of those the newest,
/// which a deploy replaces last. If all have just started, the one that has run longest.
///
/// A drain usually means a deploy, in which the old spares stop next. It therefore also trusts a new one that is ready.
fn best_spare<'a>(
    state: &'a State,
    storing: &[&Member],
    health: &'a Reports,
) -> Option<(&'a Member, &'a Pong)> {
    let spares =
        state.members.values().filter(|member| member.is_active() && state.is_spare(member.node));
    let reported = spares.filter_map(|spare| Some((spare, health.get(&spare.node)?)));
    let drains = state.members.keys().any(|node| state.is_draining(*node) && state.holds(*node));
    reported.filter(|(_, report)| !report.full && !report.stalled).min_by_key(|(spare, report)| {
        let new = report.is_newer(state.tuning.probation())
            && !(drains && report.first_start && !report.newcomer);
        let domains = domains(state, storing.iter().copied().chain([*spare]));
        (report.closing, new, Reverse((domains, report.uptime_ms.filter(|_| new), spare.metadata)))
    })
}

/// For previews: promotes the spares that the replication factor needs.
pub(crate) fn assume_promoted(state: &mut State) {
    let health = state.members.keys().map(|node| (*node, Pong::default())).collect();
    while state.storing().count() < state.scaling().replication_factor.into()
        && let Some(Change::Assign { node, role }) = next_change(state, &health, 0)
    {
        state.ephemeral.roles.insert(node, role);
    }
}

#[cfg(test)]
#[path = "spares_test.rs"]
mod tests;
