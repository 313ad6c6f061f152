//! Dead node detection: a node that returns in time keeps its replicas, a late one starts over, half of the
//! nodes are never declared dead at once, and a removed node cannot rejoin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::{Cluster, Direct, Load, Plan, TestEnv, connect, ensure, eventually, throughout};
use kvcore::api::{CallOptions, Kind, Retune};

use crate::support::check_on_each;

const BALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(60);
const PARTITIONS: &str = "--partitions=16";
const REPLICAS: usize = 3;

/// Joins nodes one at a time, so that the metadata voters are the first three of four, or the first five of six.
#[track_caller]
fn start_cluster(env: &TestEnv, count: usize, partitions: &str) -> Cluster {
    let mut cluster = Cluster::of(env, 1, &[partitions]);
    for nth in 1..count {
        cluster.add(env.node(&format!("node-{nth}")), &[partitions]);
    }
    cluster.wait_balanced(BALANCE_TIMEOUT);
    cluster
}

fn dead_after(milliseconds: u64) -> Retune {
    Retune { dead_node_timeout_ms: Some(milliseconds), ..Retune::default() }
}

fn load(cluster: &Cluster, prefix: &str) -> Load {
    Load::start(cluster.client(), Plan::endless(prefix))
}

/// Counts the members in each state.
fn states(cluster: &Cluster) -> Result<BTreeMap<String, usize>, String> {
    let mut states = BTreeMap::new();
    for node in cluster.ring()?.nodes {
        *states.entry(node.state).or_default() += 1;
    }
    Ok(states)
}

#[track_caller]
fn wait_for_members(cluster: &Cluster, count: usize, state: &str) {
    eventually(TIMEOUT, &format!("{count} members to be {state}"), || {
        let states = states(cluster)?;
        ensure(states.get(state) == Some(&count), format!("{states:?}"))
    });
}

/// The replicas of partitions on a stopped node.
#[track_caller]
fn partitions(cluster: &Cluster, node: usize) -> BTreeMap<String, u64> {
    let mut replicas = cluster.nodes[node].replicas();
    assert!(replicas.remove("metadata").is_some(), "{replicas:?}");
    replicas
}

#[test]
#[ignore = "long: make test-full"]
fn a_node_that_returns_in_time_keeps_its_replicas() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env, 4, PARTITIONS);
    let load = load(&cluster, "soon");
    cluster.tune(dead_after(60_000));
    let epoch = cluster.ring().unwrap().epoch;
    let mut before = None;
    for _ in 0..3 {
        load.wait_for_more(50, TIMEOUT);
        cluster.nodes[3].kill();
        let replicas = partitions(&cluster, 3);
        assert_eq!(
            before.get_or_insert_with(|| replicas.clone()),
            &replicas,
            "the same replica ids"
        );
        wait_for_members(&cluster, 1, "down");
        throughout(Duration::from_secs(2), "nothing moves", || {
            let ring = cluster.ring()?;
            ensure(ring.moves.is_empty(), format!("{:?}", ring.moves))
        });
        cluster.nodes[3].start();
        cluster.wait_balanced(BALANCE_TIMEOUT);
    }
    assert!(
        cluster.ring().unwrap().epoch <= epoch + 1,
        "at most the end of a probation is recorded"
    );
    let write_log = load.stop();
    write_log.check(&Direct::to(&cluster.nodes[3].address)).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_node_that_returns_late_gets_new_replicas() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env, 4, PARTITIONS);
    let load = load(&cluster, "late");
    load.wait_for_more(100, TIMEOUT);
    cluster.tune(dead_after(2000));
    let member = cluster.nodes[3].ready().clone();
    cluster.nodes[3].kill();
    let before = partitions(&cluster, 3);
    wait_for_members(&cluster, 1, "dead");
    let took = cluster.wait_balanced(BALANCE_TIMEOUT);
    println!("rebalanced {took:.1?} after it was declared dead");
    load.wait_for_more(100, TIMEOUT);

    assert_eq!(cluster.nodes[3].start(), member, "it is the same member");
    let took = cluster.wait_balanced(BALANCE_TIMEOUT);
    println!("it has its share again {took:.1?} after it is back");
    // The restarts below must not get it declared dead.
    cluster.tune(dead_after(300_000));
    let placed = cluster.load_of(3).unwrap().unwrap().replicas;
    let write_log = load.stop();
    write_log.check(&Direct::to(&cluster.nodes[3].address)).unwrap();
    // The old replicas are deleted from disk a few seconds later.
    let after = eventually(TIMEOUT, "old replicas to be deleted", || {
        let mut after = cluster.replicas_of(3);
        after.remove("metadata").ok_or("no metadata")?;
        if after.len() == placed { Ok(after) } else { Err(format!("{placed}, not {after:?}")) }
    });
    let ids = |replicas: BTreeMap<String, u64>| replicas.into_values().collect::<BTreeSet<_>>();
    let kept: Vec<_> = ids(before).intersection(&ids(after)).copied().collect();
    assert!(kept.is_empty(), "stale replicas were kept: {kept:?}");
}

#[test]
#[ignore = "long: make test-full"]
fn half_of_the_nodes_are_not_declared_dead_by_default() {
    let env = TestEnv::new();
    // Enough partitions that the unrepairable ones could occupy all move slots.
    let mut cluster = start_cluster(&env, 6, "--partitions=64");
    let load = load(&cluster, "half");
    load.wait_for_more(100, TIMEOUT);
    let write_log = load.stop();
    cluster.tune(dead_after(2000));
    // Three of the five metadata voters survive.
    let gone = [3, 4, 5];
    gone.iter().for_each(|nth| cluster.nodes[*nth].kill());
    // The number of lost replicas per partition.
    let mut lost = BTreeMap::<String, usize>::new();
    for nth in gone {
        partitions(&cluster, nth).into_keys().for_each(|one| *lost.entry(one).or_default() += 1);
    }
    let counts = [1, 2, 3].map(|count| lost.values().filter(|lost| **lost == count).count());
    println!("partitions that have lost one, two and three replicas: {counts:?}");
    wait_for_members(&cluster, 3, "down");
    throughout(Duration::from_secs(6), "no node is declared dead", || {
        let ring = cluster.ring()?;
        let states = states(&cluster)?;
        let unchanged = ring.moves.is_empty() && !states.contains_key("dead");
        ensure(unchanged, format!("{states:?}, {:?}", ring.moves))
    });

    cluster.tune(Retune { max_dead_milli: Some(1001), ..Retune::default() });
    // Partitions with a quorum get a new third replica. The others must wait for the lost nodes to return.
    let no_quorum: Vec<_> = lost.values().filter(|lost| **lost * 2 > REPLICAS).collect();
    let stuck: usize = no_quorum.iter().copied().sum();
    eventually(TIMEOUT, "partitions with a quorum to be repaired", || {
        let states = states(&cluster)?;
        let nodes = cluster.ring()?.nodes;
        let dead = nodes.iter().filter(|node| node.state == "dead");
        let on_dead: usize = dead.map(|node| node.replicas).sum();
        let lacking = cluster.nodes[0].status()?.under_replicated;
        let done = states.get("dead") == Some(&3) && on_dead == stuck && lacking == no_quorum.len();
        ensure(done, format!("{states:?}, {on_dead} for {stuck}, {lacking} lacking"))
    });

    cluster.nodes[3..].iter_mut().for_each(cluster::TestNode::spawn);
    cluster.nodes[3..].iter_mut().for_each(|node| drop(node.wait_ready()));
    cluster.wait_balanced(BALANCE_TIMEOUT);
    check_on_each(&cluster.nodes, &write_log);
}

#[test]
#[ignore = "long: make test-full"]
fn removal_needs_a_down_node_and_must_keep_quorums() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env, 4, PARTITIONS);
    let load = load(&cluster, "removed");
    load.wait_for_more(100, TIMEOUT);
    let error = cluster.remove(3, false).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument, "it is up: {error}");
    cluster.nodes[3].kill();
    cluster.nodes[2].kill();
    // The two of them hold two of three replicas of some partitions.
    wait_for_members(&cluster, 2, "down");
    let error = cluster.remove(3, false).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument, "a quorum would be lost: {error}");
    assert!(cluster.load_of(3).unwrap().is_some(), "nothing was done");
    cluster.nodes[2].start();
    wait_for_members(&cluster, 3, "up");
    cluster.remove(3, false).unwrap();
    cluster.remove(3, false).expect("removal is idempotent");
    cluster.wait_balanced(BALANCE_TIMEOUT);
    assert!(cluster.load_of(3).unwrap().is_none());
    load.wait_for_more(50, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.live_client()).unwrap();

    // The removed node cannot restart on its old directory.
    cluster.nodes[3].fail_to_start().assert_refused("InvalidArgument", &["removed"]);
    // Nor can it form a quorum with a former peer: they are two of the old four nodes, or one of the current three.
    cluster.kill_all();
    cluster.nodes[0].spawn();
    cluster.nodes[3].spawn();
    throughout(Duration::from_secs(8), "nothing can be read", || {
        let Ok(client) = connect(&cluster.nodes[0].address) else { return Ok(()) };
        let key = write_log.acknowledged[0].clone();
        let found = client.get(key.into(), CallOptions::default()).wait();
        client.close();
        ensure(found.is_err(), format!("{found:?}"))
    });
    for node in &mut cluster.nodes[1..3] {
        node.spawn();
    }
    for node in &mut cluster.nodes[..3] {
        node.wait_ready();
    }
    let exit = cluster.nodes[3].wait_exit(TIMEOUT);
    exit.assert_refused("InvalidArgument", &["removed"]);
    cluster.wait_balanced(BALANCE_TIMEOUT);
    check_on_each(cluster.live(), &write_log);

    // With an empty directory it joins as a new node.
    std::fs::remove_dir_all(&cluster.nodes[3].data_dir).unwrap();
    cluster.nodes[3].start();
    cluster.wait_balanced(BALANCE_TIMEOUT);
    write_log.check(&Direct::to(&cluster.nodes[3].address)).unwrap();
}
