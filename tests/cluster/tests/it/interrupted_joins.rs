//! Nodes that leave while still joining: their incoming moves complete and are moved on, or are aborted, without
//! data loss.

use std::fs;
use std::thread;
use std::time::Duration;

use cluster::{Cluster, Load, Plan, TestEnv, ensure, eventually};
use kvcore::api::{Client, ClientOptions, Retune};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{check_on_each, env_number, preload};

const TIMEOUT: Duration = Duration::from_secs(90);
const BALANCE_TIMEOUT: Duration = Duration::from_secs(90);
/// Slow enough that a join can be interrupted, with more to move than is in the logs.
const FLAGS: [&str; 4] =
    ["--partitions=16", "--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=8MiB"];
const VALUE_BYTES: usize = 16 << 10;
/// Preloaded values: 32 MiB.
const PRELOADED: u64 = 2048;

/// How a join is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interruption {
    Leave,
    Die,
}

/// For each interruption, joins a node to a cluster of `size` and interrupts it at a random time.
#[track_caller]
fn interrupt_joins(size: usize, copies: usize, interruptions: &[Interruption]) {
    let seed = env_number("SEED").unwrap_or_else(rand::random);
    println!("SEED={seed}");
    let mut random = SmallRng::seed_from_u64(seed);
    let env = TestEnv::new();
    let copies = format!("--replication-factor={copies}");
    let flags = [&FLAGS[..], &[copies.as_str()]].concat();
    let mut cluster = Cluster::of(&env, size, &flags);
    cluster.tune(Retune { moves_per_node: Some(4), ..Retune::default() });
    let preloaded = preload(&cluster, PRELOADED, VALUE_BYTES);
    let options = ClientOptions { timeout: Duration::from_secs(15), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let load = Load::start(client, Plan::endless("live"));

    for (round, interruption) in interruptions.iter().enumerate() {
        // Paused, or its start would wait for the moves.
        cluster.set_paused(true);
        cluster.add(env.node(&format!("joiner-{round}")), &flags);
        cluster.set_paused(false);
        eventually(TIMEOUT, "replicas to start moving to it", || {
            let id = &cluster.nodes[size].ready().node;
            let ring = cluster.ring()?;
            let received = ring.nodes.iter().any(|node| node.id == *id && node.replicas > 0);
            let incoming = ring.moves.iter().any(|step| step.to.as_ref() == Some(id));
            ensure(received || incoming, format!("{ring:?}"))
        });
        // Randomize the time of the interruption.
        thread::sleep(Duration::from_millis(random.random_range(0..2500)));
        let moves = cluster.ring().unwrap().moves.len();
        let had = cluster.load_of(size).unwrap().map_or(0, |node| node.replicas);
        println!("{interruption:?} with {had} replicas and {moves} moves in flight");
        match interruption {
            Interruption::Leave => {
                cluster.leave(size).unwrap();
                cluster.nodes[size].wait_exit(TIMEOUT).assert_success();
            }
            Interruption::Die => {
                cluster.nodes[size].kill();
                eventually(TIMEOUT, "it to be removed", || {
                    cluster.remove(size, false).map_err(|error| error.to_string())
                });
            }
        }
        cluster.wait_for_state(size, None, TIMEOUT);
        let took = cluster.wait_balanced(BALANCE_TIMEOUT);
        println!("balanced after {took:.1?}");
        load.wait_for_more(20, TIMEOUT);
        check_on_each(cluster.live(), &preloaded);
        let gone = cluster.nodes.pop().unwrap();
        fs::remove_dir_all(&gone.data_dir).unwrap();
    }

    let write_log = load.stop();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);
    eventually(TIMEOUT, "membership changes to finish", || {
        cluster.live().try_for_each(|node| match node.status()? {
            status if status.joint + status.learners == 0 && status.stuck.is_empty() => Ok(()),
            status => Err(format!("{}: {status:?}", node.label)),
        })
    });
    check_on_each(cluster.live(), &write_log);
}

#[test]
#[ignore = "long: make test-full"]
fn an_interrupted_join_to_three_nodes_loses_nothing() {
    interrupt_joins(
        3,
        3,
        &[Interruption::Leave, Interruption::Die, Interruption::Leave, Interruption::Die],
    );
}

#[test]
#[ignore = "long: make test-full"]
fn an_interrupted_join_to_two_nodes_loses_nothing() {
    interrupt_joins(2, 3, &[Interruption::Die, Interruption::Leave]);
}

#[test]
#[ignore = "long: make test-full"]
fn an_interrupted_join_with_two_replicas_loses_nothing() {
    interrupt_joins(2, 2, &[Interruption::Leave, Interruption::Leave]);
}
