//! Finds the zones and machines whose loss would break a quorum.
//!
//! Members with zones are meant to survive such a loss, so it fails `health`. The exception is a deployment on several
//! machines in one or two zones: no placement protects it from the loss of a zone, so it gets a warning.

use std::collections::BTreeSet;

use itertools::Itertools;
use kvcore_state::metadata::State;
use kvcore_types::{NodeId, ReplicaId};

use super::voters::{Voters, names};

/// With fewer, one zone always holds at least half of a group's voters.
const ENOUGH_ZONES: usize = 3;

/// A zone or machine on which some groups depend.
pub(super) struct Exposure {
    /// A sentence with the remedy.
    pub(super) text: String,
    /// Whether it makes the cluster unhealthy.
    pub(super) is_problem: bool,
}

/// The exposures that fail `health`. `voting` are the voters of the metadata group.
pub(super) fn problems(state: &State, voting: &BTreeSet<ReplicaId>) -> Vec<String> {
    let found = exposures(state, &Voters::all(state, voting)).into_iter();
    found.filter(|exposure| exposure.is_problem).map(|exposure| exposure.text).collect()
}

pub(super) fn exposures(state: &State, groups: &[Voters]) -> Vec<Exposure> {
    let by_zone = groups.iter().filter_map(|group| Some((group.critical_zone(state)?, group)));
    let by_zone = by_zone.into_group_map().into_iter().sorted_by_key(|(zone, _)| *zone);
    let zones = by_zone.map(|(zone, exposed)| of_zone(state, zone, &exposed));
    zones.chain(of_machines(state, groups)).collect()
}

fn of_zone(state: &State, zone: &str, exposed: &[&Voters]) -> Exposure {
    let has_enough_zones = zone_count(state) >= ENOUGH_ZONES;
    let remedy = match has_enough_zones {
        true => "wait until the replicas have spread, or add nodes in the other zones",
        false => "spread the nodes over at least three zones",
    };
    Exposure {
        text: format!(
            "the loss of zone {zone:?} would leave no quorum for {}; {remedy}",
            names(exposed)
        ),
        is_problem: has_enough_zones
            || exposed.iter().any(|group| may_depend_on_one_machine(state, group, zone)),
    }
}

fn of_machines(state: &State, groups: &[Voters]) -> Option<Exposure> {
    let exposed =
        groups.iter().filter_map(|group| Some((group.on_critical_machine(state)?, group)));
    let (sharing, exposed): (Vec<_>, Vec<_>) = exposed.unzip();
    let has_zones = sharing.iter().flatten().any(|node| zone_of(state, *node).is_some());
    // If all members run on one kernel, as in a rehearsal, their zones stand for the machines.
    let has_machines = !state.machines.values().all_equal();
    Some(Exposure {
        text: format!(
            "the loss of one machine, such as that of nodes {}, would leave no quorum for {}; spread the nodes over at least three machines",
            sharing.first()?.iter().join(" and "),
            names(&exposed)
        ),
        is_problem: has_zones && has_machines,
    })
}

/// The zones that can take replicas. A member without a zone is one by itself.
fn zone_count(state: &State) -> usize {
    let members = state.members.values().filter(|member| !member.dead && !member.leaving);
    members.map(|member| member.zone.as_deref().ok_or(member.node)).unique().count()
}

/// Whether the group needs voters in this zone that are not known to be on different machines.
fn may_depend_on_one_machine(state: &State, group: &Voters, zone: &str) -> bool {
    let nodes = group.replicas.iter().map(|replica| replica.node);
    let machines = nodes
        .filter(|node| zone_of(state, *node) == Some(zone))
        .map(|node| state.machines.get(&node));
    let mut counts = machines.counts();
    let unknown = counts.remove(&None).unwrap_or(0);
    group.is_critical(unknown + counts.into_values().max().unwrap_or(0))
}

fn zone_of(state: &State, node: NodeId) -> Option<&str> {
    state.members.get(&node)?.zone.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::stop_check::tests::Cluster;

    /// The numbers of problems and of other exposures. Each member has a letter for its zone and a digit for its
    /// machine, or a dash without one. The first three hold the replicas.
    fn findings(members: &str, address: &str) -> (usize, usize) {
        let members = Vec::from_iter(members.split(' ').map(|member| member.split_at(1)));
        let Cluster { mut state, voting, .. } = Cluster::new(members.len() as u64, &[1, 2, 3]);
        for (member, (zone, machine)) in state.members.values_mut().zip(members) {
            member.address = address.into();
            member.zone = (zone != "-").then(|| zone.into());
            if let Ok(machine) = machine.parse() {
                state.machines.insert(member.node, machine);
            }
        }
        let all = exposures(&state, &Voters::all(&state, &voting)).len();
        let problems = problems(&state, &voting).len();
        (problems, all - problems)
    }

    #[test]
    fn members_with_zones_must_not_depend_on_one_machine() {
        for (members, expected) in [
            ("a1 b2 c3", (0, 0)),
            ("a1 a1 b2", (2, 0)),
            ("a1 b1 c2", (1, 0)),
            ("a1 a1 b1", (1, 1)),
            ("a1 a1 a1", (1, 1)),
            ("a1 a- b2", (1, 0)),
            ("a1 b1 c1", (0, 1)),
            ("-1 -1 -2", (0, 1)),
        ] {
            assert_eq!(findings(members, "10.0.0.1:1"), expected, "{members}");
        }
    }

    #[test]
    fn depending_on_a_zone_of_several_machines_fails_only_with_three_zones() {
        for (members, expected) in
            [("a1 a2 a3", (0, 1)), ("a1 a2 b3", (0, 1)), ("a1 a2 b3 c4", (1, 0))]
        {
            assert_eq!(findings(members, "10.0.0.1:1"), expected, "{members}");
        }
    }

    #[test]
    fn a_laptop_is_judged_by_its_zones() {
        for (members, expected) in
            [("-1 -1 -1", (0, 0)), ("a1 b1 c1", (0, 0)), ("a1 a1 b1", (1, 0))]
        {
            assert_eq!(findings(members, "127.0.0.1:1"), expected, "{members}");
        }
    }
}
