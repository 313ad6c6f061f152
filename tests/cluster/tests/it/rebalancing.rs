//! Nodes join, leave and die under load with no failed calls or lost writes. Rebalancing can be tuned and
//! paused.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::{Cluster, Direct, Load, Plan, TestEnv, WriteLog, ensure, eventually, throughout};
use kvcore::api::Retune;

use crate::support::{check_on_each, preload};

/// The time allowed for rebalancing after each step.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 16 << 10;
/// The log retains about 16 MiB of entries, so larger moves need snapshots.
const FLAGS: [&str; 2] = ["--log-budget=64MiB", "--memory-limit=64MiB"];

/// Puts that many MiB into a cluster.
#[track_caller]
fn fill(cluster: &Cluster, mib: u64) -> WriteLog {
    preload(cluster, mib * MIB / VALUE_BYTES as u64, VALUE_BYTES)
}

#[test]
#[ignore = "long: make test-full"]
fn nodes_join_leave_and_die_under_load() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &[&FLAGS[..], &["--partitions=8"]].concat());
    let preloaded = fill(&cluster, 64);
    // Use the default 5 s timeout, as applications do.
    let load = Load::start(cluster.default_client(), Plan::endless("live"));

    cluster.add(env.node("node-3"), &FLAGS);
    let took = cluster.wait_balanced(BALANCE_TIMEOUT);
    let received = cluster.nodes[3].status().unwrap().snapshot_bytes_received;
    println!("the fourth has its share after {took:.1?}: {} MiB by snapshots", received / MIB);
    // Its share is 48 MiB, of which the logs hold only the newest part.
    assert!(received > 16 * MIB && received < 60 * MIB, "{received} bytes came as snapshots");
    preloaded.check(&Direct::to(&cluster.nodes[3].address)).unwrap();
    load.wait_for_more(50, TIMEOUT);

    let started = Instant::now();
    cluster.leave(1).unwrap();
    let exit = cluster.nodes[1].wait_exit(TIMEOUT);
    println!("the second has left after {:.1?}", started.elapsed());
    exit.assert_success();
    assert!(cluster.load_of(1).unwrap().is_none(), "it is no longer a member");
    cluster.wait_balanced(BALANCE_TIMEOUT);
    preloaded.check(&cluster.live_client()).unwrap();
    load.wait_for_more(50, TIMEOUT);

    // Three replicas need three nodes when one of them dies.
    cluster.add(env.node("node-4"), &FLAGS);
    cluster.wait_balanced(BALANCE_TIMEOUT);
    cluster.tune(Retune { dead_node_timeout_ms: Some(3000), ..Retune::default() });
    let started = Instant::now();
    cluster.nodes[0].kill();
    cluster.wait_for_state(0, Some("dead"), TIMEOUT);
    let dead_after = started.elapsed();
    cluster.wait_balanced(BALANCE_TIMEOUT);
    println!(
        "declared dead after {dead_after:.1?}, fully replicated after {:.1?}",
        started.elapsed()
    );
    assert!(dead_after >= Duration::from_secs(3), "too soon: {dead_after:?}");
    load.wait_for_more(50, TIMEOUT);

    let write_log = load.stop();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);
    preloaded.check(&cluster.live_client()).unwrap();
    check_on_each(cluster.live(), &write_log);
}

#[test]
fn moves_wait_while_paused_and_complete_after_resume() {
    let env = TestEnv::new();
    let flags = [&FLAGS[..], &["--partitions=16"]].concat();
    let mut cluster = Cluster::of(&env, 3, &flags);
    let preloaded = fill(&cluster, 8);
    assert!(cluster.set_paused(true).paused);
    cluster.add(env.node("node-3"), &flags);
    cluster.leave(0).unwrap();
    throughout(Duration::from_secs(5), "nothing moves", || {
        let ring = cluster.ring()?;
        let replicas = Vec::from_iter(cluster.nodes.iter().map(|node| {
            let id = &node.ready().node;
            ring.nodes.iter().find(|node| node.id == *id).map_or(0, |node| node.replicas)
        }));
        let unchanged = ring.moves.is_empty() && replicas == [16, 16, 16, 0];
        ensure(unchanged, format!("{replicas:?}, {:?}", ring.moves))
    });
    let ring = cluster.ring().unwrap();
    assert!(ring.tuning.paused, "{ring:?}");
    assert!(cluster.nodes[0].is_running() && cluster.nodes[0].status().unwrap().leaving);
    assert_eq!(cluster.load_of(0).unwrap().unwrap().state, "leaving");

    assert!(!cluster.set_paused(false).paused);
    cluster.nodes[0].wait_exit(TIMEOUT).assert_success();
    cluster.wait_balanced(BALANCE_TIMEOUT);
    preloaded.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn incoming_moves_respect_the_per_node_limit() {
    let env = TestEnv::new();
    let flags = [&FLAGS[..], &["--partitions=16", "--snapshot-rate=8MiB"]].concat();
    let mut cluster = Cluster::of(&env, 3, &flags);
    let preloaded = fill(&cluster, 48);
    for (nth, limit) in [(3, 1), (4, 3)] {
        let tuning = Retune { moves_per_node: Some(limit as u32), ..Retune::default() };
        assert_eq!(cluster.tune(tuning).moves_per_node, limit as u32);
        cluster.add(env.node(&format!("node-{nth}")), &flags);
        let mut seen = 0;
        eventually(BALANCE_TIMEOUT, "replicas and leaders to be spread evenly", || {
            let ring = cluster.ring()?;
            let mut incoming = BTreeMap::new();
            for to in ring.moves.iter().filter_map(|step| step.to.clone()) {
                *incoming.entry(to).or_insert(0) += 1;
            }
            assert!(
                incoming.values().all(|incoming| *incoming <= limit),
                "{incoming:?} with {limit} allowed"
            );
            seen = incoming.into_values().fold(seen, usize::max);
            cluster.balanced()
        });
        println!("{seen} at a time, {limit} allowed");
        assert_eq!(seen, limit, "the limit is reached");
    }
    preloaded.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn the_move_rate_can_change_during_moves() {
    let env = TestEnv::new();
    let flags = [&FLAGS[..], &["--partitions=16"]].concat();
    let mut cluster = Cluster::of(&env, 3, &flags);
    let preloaded = fill(&cluster, 96);
    let slow = Retune { move_rate: Some(MIB), moves_per_node: Some(8), ..Retune::default() };
    assert_eq!(cluster.tune(slow).move_rate, MIB);
    // Nodes poll the rate every half second, so it is in effect after this wait.
    throughout(Duration::from_secs(2), "rate is set", || match cluster.ring()?.tuning.move_rate {
        MIB => Ok(()),
        rate => Err(rate.to_string()),
    });
    let started = Instant::now();
    cluster.add(env.node("node-3"), &flags);
    let received = |cluster: &Cluster| match cluster.nodes[3].status() {
        Ok(status) => status.snapshot_bytes_received,
        Err(_) => 0,
    };
    // Three senders at 1 MiB/s each, plus a burst allowance.
    let limit = |since: Instant| (3.0 * since.elapsed().as_secs_f64() + 12.0) * MIB as f64;
    throughout(Duration::from_secs(8), "the rate limit holds", || {
        let got = received(&cluster);
        let limit = limit(started);
        ensure(got as f64 <= limit, format!("{got} of at most {limit:.0} bytes"))
    });
    assert!(!cluster.ring().unwrap().moves.is_empty(), "moves are still in flight");
    let before = received(&cluster);
    let retuned = Instant::now();
    cluster.tune(Retune { move_rate: Some(0), ..Retune::default() });
    let more = eventually(BALANCE_TIMEOUT, "the old rate to be exceeded", || {
        let got = received(&cluster).saturating_sub(before);
        let limit = limit(retuned);
        if got as f64 > limit { Ok(got) } else { Err(format!("{got} of {limit:.0} bytes")) }
    });
    println!("{} MiB in {:.1?}, then {}", before / MIB, retuned - started, more / MIB);
    cluster.wait_balanced(BALANCE_TIMEOUT);
    preloaded.check(&cluster.live_client()).unwrap();
}
