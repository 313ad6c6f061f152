//! Nodes that leave while still joining: their incoming moves complete and are moved on, or are aborted, without
//! data loss.

use std::fs;
use std::thread;
use std::time::Duration;

use cluster::{Cluster, Direct, Load, Plan, Stage, eventually, patient};
use kvcore::api::{Client, ClientOptions, Retune};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const PATIENCE: Duration = Duration::from_secs(90);
const EVEN: Duration = Duration::from_secs(90);
/// Slow enough that a join can be broken off in the middle, with more to move than is in the logs.
const FLAGS: [&str; 4] =
    ["--partitions=16", "--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=8MiB"];
const VALUE: usize = 16 << 10;
/// Values that are there from the beginning: 32 MiB.
const HELD: u64 = 2048;

/// How a node turns back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    Leave,
    Die,
}

/// A node joins a cluster of `nodes`, and turns back at a random moment of it; as often as there are turns.
#[track_caller]
fn newcomers(nodes: usize, copies: usize, turns: &[Turn]) {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(rand::random);
    println!("SEED={seed}");
    let mut random = SmallRng::seed_from_u64(seed);
    let stage = Stage::new();
    let copies = format!("--replication-factor={copies}");
    let flags = [&FLAGS[..], &[copies.as_str()]].concat();
    let mut cluster = Cluster::of(&stage, nodes, &flags);
    cluster.tune(Retune { moves_per_node: Some(4), ..Retune::default() });
    let plan = Plan { writers: 16, value_bytes: VALUE, count: Some(HELD), ..Plan::endless("held") };
    let held = Load::start(patient(&cluster.endpoints()), plan).join();
    assert!(held.failed.is_empty(), "{:?}", held.failed);
    let options = ClientOptions { timeout: Duration::from_secs(15), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    let load = Load::start(client, Plan::endless("live"));

    for (round, turn) in turns.iter().enumerate() {
        // Paused, or its start would wait for the moves.
        cluster.tune(Retune { paused: Some(true), ..Retune::default() });
        cluster.add(stage.seat(&format!("newcomer-{round}")), &flags);
        cluster.tune(Retune { paused: Some(false), ..Retune::default() });
        eventually(PATIENCE, "replicas to be on their way to it", || {
            let id = &cluster.seats[nodes].ready().node;
            let ring = cluster.ring()?;
            let came = ring.nodes.iter().any(|node| node.id == *id && node.replicas > 0);
            let coming = ring.moves.iter().any(|step| step.to.as_ref() == Some(id));
            if came || coming { Ok(()) } else { Err(format!("{ring:?}")) }
        });
        // A random moment: the one thing here that is not waited for.
        thread::sleep(Duration::from_millis(random.random_range(0..2500)));
        let moves = cluster.ring().unwrap().moves.len();
        let had = cluster.load_of(nodes).unwrap().map_or(0, |node| node.replicas);
        println!("{turn:?} with {had} replicas there and {moves} on their way");
        match turn {
            Turn::Leave => {
                cluster.leave(nodes).unwrap();
                let exit = cluster.seats[nodes].wait_exit(PATIENCE);
                assert_eq!(exit.status.code(), Some(0), "{exit:?}");
            }
            Turn::Die => {
                cluster.seats[nodes].kill();
                eventually(PATIENCE, "it to be removed", || {
                    cluster.remove(nodes, false).map_err(|error| error.to_string())
                });
            }
        }
        eventually(PATIENCE, "it to be no member", || match cluster.load_of(nodes)? {
            None => Ok(()),
            Some(node) => Err(format!("{node:?}")),
        });
        let took = cluster.wait_even(EVEN);
        println!("even after {took:.1?}");
        load.wait_for_more(20, PATIENCE);
        for seat in cluster.live() {
            held.check(&Direct::to(&seat.address)).unwrap();
        }
        let gone = cluster.seats.pop().unwrap();
        fs::remove_dir_all(&gone.data_dir).unwrap();
    }

    let ledger = load.stop();
    assert!(ledger.failed.is_empty(), "{:?}", ledger.failed);
    eventually(PATIENCE, "no group to be between two memberships", || {
        cluster.live().try_for_each(|seat| match seat.status()? {
            status if status.joint + status.learners == 0 && status.stuck.is_empty() => Ok(()),
            status => Err(format!("{}: {status:?}", seat.label)),
        })
    });
    for seat in cluster.live() {
        ledger.check(&Direct::to(&seat.address)).unwrap();
    }
}

#[test]
#[ignore = "long: make test-full"]
fn whoever_leaves_or_dies_while_it_joins_three_takes_nothing_along() {
    newcomers(3, 3, &[Turn::Leave, Turn::Die, Turn::Leave, Turn::Die]);
}

#[test]
#[ignore = "long: make test-full"]
fn whoever_leaves_or_dies_while_it_joins_two_takes_nothing_along() {
    newcomers(2, 3, &[Turn::Die, Turn::Leave]);
}

#[test]
#[ignore = "long: make test-full"]
fn whoever_leaves_while_it_takes_the_place_of_one_of_two_takes_nothing_along() {
    newcomers(2, 2, &[Turn::Leave, Turn::Leave]);
}
