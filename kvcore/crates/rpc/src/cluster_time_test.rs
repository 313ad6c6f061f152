use kvcore_types::clock::manual::Manual;

use super::*;

const NOW: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;
const ROUND_TRIP: Duration = Duration::from_millis(50);

fn with_wall_clock(wall_ms: u64) -> (Arc<Manual>, ClusterTime) {
    let clock = Manual::at(wall_ms);
    (clock.clone(), ClusterTime::new(clock))
}

fn routes(time_ms: u64) -> message::Routes {
    message::Routes { time_ms, ..Default::default() }
}

#[test]
fn a_client_uses_its_own_clock_only_if_that_agrees_with_the_nodes() {
    for (own, expected) in [(NOW + 30, NOW + 30), (NOW + 10_000, NOW), (0, NOW), (u64::MAX, NOW)] {
        let (_, time) = with_wall_clock(own);
        time.learn_from_routes(&routes(0), ROUND_TRIP);
        assert_eq!(time.now_ms(), own, "a report without a time is ignored");
        time.learn_from_routes(&routes(NOW), ROUND_TRIP);
        assert_eq!(time.now_ms(), expected);
    }
}

#[test]
fn local_clock_jump_and_slow_reply_do_not_change_the_estimate() {
    let (clock, time) = with_wall_clock(NOW);
    time.learn_from_routes(&routes(NOW), ROUND_TRIP);
    clock.set_wall(NOW - HOUR);
    clock.advance(1_000);
    assert_eq!(time.now_ms(), NOW + 1_000);
    time.learn_from_routes(&routes(NOW + 100), Duration::from_secs(1));
    assert_eq!(time.now_ms(), NOW + 1_000);
    time.learn_from_routes(&routes(NOW + HOUR), ROUND_TRIP);
    assert_eq!(time.now_ms(), NOW + HOUR, "the nodes' clocks were set");
}

#[test]
fn a_node_takes_the_median_of_the_reachable_members() {
    let (_, time) = with_wall_clock(NOW + HOUR);
    for (node, time_ms) in [(2, NOW), (3, NOW - HOUR), (4, 0)] {
        let pong = message::Pong { time_ms, ..Default::default() };
        time.learn_from_member(NodeId(node), &pong, ROUND_TRIP);
    }
    time.update(&[2, 3, 4].map(NodeId).into(), &Layout::new(1), &[]);
    assert_eq!(time.now_ms(), NOW);
    time.update(&BTreeSet::new(), &Layout::new(1), &[]);
    assert_eq!(time.now_ms(), NOW + HOUR);
}

#[test]
fn median_of_two_clocks_is_the_later_unless_it_has_jumped() {
    assert_eq!(median(&[NOW, NOW + 9_000], NOW), NOW + 9_000);
    assert_eq!(median(&[NOW, NOW + 30 * HOUR], NOW - 500), NOW);
    assert_eq!(median(&[NOW - 30 * HOUR, NOW], NOW - 500), NOW);
}

#[test]
fn log_times_reach_a_client_also_for_a_partition_that_has_split() {
    let (clock, node) = with_wall_clock(NOW);
    let (_, client) = with_wall_clock(NOW - HOUR);
    let ahead = |partition, hours| message::LogTime { partition, time_ms: NOW + hours * HOUR };
    let log_times = vec![ahead(1, 1), ahead(4, 3)];
    let pong = message::Pong { time_ms: NOW, log_times, ..Default::default() };
    node.learn_from_member(NodeId(2), &pong, ROUND_TRIP);
    node.update(&[NodeId(2)].into(), &Layout::new(4), &[ahead(1, 2)]);
    clock.advance(7);
    let routes = message::Routes { log_times: node.log_times(), ..routes(node.now_ms()) };
    client.learn_from_routes(&routes, ROUND_TRIP);
    let (_, child) = with_wall_clock(0);
    child.inherit(&client);
    for time in [node, client, child] {
        let known = [0, 1, 2, 4].map(|id| time.log_time_ms(Some(PartitionId(id))));
        assert_eq!(known, [3, 2, 0, 3].map(|hours| NOW + hours * HOUR + 7));
    }
}
