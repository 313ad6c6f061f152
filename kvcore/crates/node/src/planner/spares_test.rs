use kvcore_types::NodeId;

use super::*;
use crate::planner::target::tests::{balanced_cluster, member};

/// Members 1 to 3 hold 100 bytes each, and 4 to 6 are spares. All have run for an hour.
fn cluster() -> (State, Reports) {
    let mut state = balanced_cluster(3, 8);
    let mut health = Reports::new();
    state.members = balanced_cluster(6, 8).members;
    for node in (1..=6).map(NodeId) {
        let (role, bytes) = if node.0 <= 3 { (Role::Storing, 100) } else { (Role::Spare, 0) };
        state.ephemeral.roles.insert(node, role);
        let uptime_ms = Some(3_600_000);
        let room = Some(1000);
        health.insert(node, Pong { uptime_ms, room, bytes, ..Pong::default() });
    }
    (state, health)
}

fn storing(state: &mut State, health: &Reports) -> Vec<u64> {
    for _ in 0..10 {
        let Some(Change::Assign { node, role }) = next_change(state, health, 0) else {
            return state.storing().map(|member| member.node.0).collect();
        };
        state.ephemeral.roles.insert(node, role);
    }
    panic!("the roles keep changing");
}

#[test]
fn the_newest_spare_that_has_run_for_a_while_replaces_a_member() {
    let (mut state, mut health) = cluster();
    assert_eq!(storing(&mut state, &health), [1, 2, 3]);
    health.get_mut(&NodeId(6)).unwrap().uptime_ms = Some(1000);
    member(&mut state, 1).dead = true;
    assert_eq!(storing(&mut state, &health), [2, 3, 5]);
    member(&mut state, 1).dead = false;
    assert_eq!(storing(&mut state, &health), [1, 2, 3], "it returned before anything moved");
}

#[test]
fn a_spare_in_an_unused_zone_takes_the_place_of_a_member_that_shares_one() {
    let (mut state, health) = cluster();
    for (node, zone) in (1..).zip(["a", "b", "b", "c", "a", "a"]) {
        member(&mut state, node).zone = Some(zone.into());
    }
    assert_eq!(storing(&mut state, &health), [1, 3, 4]);
}

#[test]
fn spares_are_promoted_when_data_exceeds_the_drain_limit() {
    let (mut state, mut health) = cluster();
    for (limit, members) in [(100, 4), (140, 4), (200, 3)] {
        health.values_mut().for_each(|report| report.drain_bytes = Some(limit));
        assert_eq!(storing(&mut state, &health).len(), members, "{limit}");
    }
}

#[test]
fn a_draining_member_stays_if_no_other_does() {
    let (mut state, health) = cluster();
    (1..=5).for_each(|node| member(&mut state, node).leaving = true);
    member(&mut state, 6).dead = true;
    assert_eq!(next_change(&state, &health, 0), Some(Change::CancelLeave { node: NodeId(3) }));
}

#[test]
fn a_drain_prefers_the_newest_spare_that_is_ready_and_has_not_restarted() {
    for (first_start, newcomer, chosen) in [(true, false, 6), (true, true, 5), (false, false, 5)] {
        let (mut state, mut health) = cluster();
        let newest = health.get_mut(&NodeId(6)).unwrap();
        newest.uptime_ms = Some(1000);
        newest.first_start = first_start;
        newest.newcomer = newcomer;
        member(&mut state, 1).leaving = true;
        assert_eq!(storing(&mut state, &health), [2, 3, chosen]);
    }
}

#[test]
fn the_storing_members_are_spread_over_machines() {
    for (machines, chosen) in [([1, 2, 2, 3, 1, 1], [1, 3, 4]), ([1; 6], [1, 2, 3])] {
        let (mut state, health) = cluster();
        state.machines = (1..).map(NodeId).zip(machines).collect();
        assert_eq!(storing(&mut state, &health), chosen);
    }
}
