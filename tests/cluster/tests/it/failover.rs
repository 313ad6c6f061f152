//! Failover: a three-node cluster stays available when any one node dies.

use std::time::{Duration, Instant};

use cluster::{Cluster, Network, TestEnv, connect, distkv, eventually};
use kvcore::api::{CallOptions, Client, PartitionId};

/// Only a deadline: the `failover` benchmark measures how long a failover takes.
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_write_through_one_node_is_read_through_another() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &[]);
    let at = |nth: usize| format!("--endpoints={}", cluster.nodes[nth].address);

    let revision = distkv(&["put", "fruit", "apple", &at(0)]).ok();
    assert!(revision.trim().parse::<u64>().unwrap() > 0, "{revision}");
    assert_eq!(distkv(&["get", "fruit", &at(1)]).ok(), "apple\n");
    assert_eq!(distkv(&["get", "fruit", &at(2)]).ok(), "apple\n");

    assert_eq!(distkv(&["put", "fruit", "pear", &at(2)]).code, Some(0));
    assert_eq!(distkv(&["get", "fruit", &at(0)]).ok(), "pear\n");

    assert_eq!(distkv(&["delete", "fruit", &at(1)]).ok(), "deleted\n");
    assert_eq!(distkv(&["delete", "fruit", &at(0)]).ok(), "absent\n");
    let gone = distkv(&["get", "fruit", &at(2)]);
    assert_eq!((gone.code, gone.stdout.as_str()), (Some(1), ""));
}

#[test]
fn any_one_node_may_be_killed() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8", "--election-timeout=0.4"]);
    put_round(&connect(&cluster.endpoints()).unwrap(), 0).unwrap();

    for victim in 0..3 {
        let round = victim + 1;
        cluster.nodes[victim].kill();
        // A new client must work without the dead node.
        let endpoints = cluster.live_endpoints();
        eventually(TIMEOUT, &format!("reads and writes without node-{victim}"), || {
            let client = connect(&endpoints).map_err(|error| format!("{error:?}"))?;
            check_round(&client, round - 1)?;
            put_round(&client, round)?;
            check_round(&client, round)
        });

        cluster.nodes[victim].start();
        cluster.wait_settled();
    }
}

#[test]
fn an_existing_client_survives_a_failover() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    let client = connect(&cluster.endpoints()).unwrap();
    put_round(&client, 0).unwrap();
    cluster.nodes[1].kill();
    eventually(TIMEOUT, "reads and writes of a client that knew the dead node", || {
        put_round(&client, 1)?;
        check_round(&client, 1)
    });
}

#[test]
fn a_longer_election_timeout_is_rolled_out_and_then_delays_failover() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=1", "--election-timeout=0.4"]);
    let client = connect(&cluster.endpoints()).unwrap();
    for nth in 0..3 {
        eventually(TIMEOUT, "writes with mixed timeouts", || put_round(&client, nth));
        cluster.nodes[nth].stop("TERM");
        cluster.nodes[nth].set_flags(&["--election-timeout=4", "--heartbeat-interval=0.1"]);
        cluster.nodes[nth].start();
        cluster.wait_settled();
        eventually(TIMEOUT, "reads with mixed timeouts", || check_round(&client, nth));
    }
    // The preferred leader, so that no leadership transfer is in flight.
    let leader = eventually(TIMEOUT, "the preferred leader to lead", || {
        let members = cluster.nodes[0].members()?;
        let leader = cluster.nodes.iter().position(|node| {
            members.iter().any(|member| member.id == node.ready().node && member.leaders == 1)
                && node.led_partitions().is_ok_and(|led| !led.is_empty())
        });
        leader.ok_or_else(|| format!("{members:?}"))
    });
    let before_last_append = Instant::now();
    eventually(TIMEOUT, "writes", || put_round(&client, 3));
    cluster.nodes[leader].kill();
    eventually(TIMEOUT, "writes under a new leader", || put_round(&client, 4));
    assert!(before_last_append.elapsed() >= Duration::from_secs(4), "an election came early");
}

#[test]
fn leadership_is_transferred_over_a_slow_network() {
    let env = TestEnv::new();
    let network = Network::default();
    let nodes = env.nodes(3).map(|node| node.on_network(&network));
    let cluster = Cluster::bootstrap(nodes.collect(), &["--partitions=1", "--election-timeout=4"]);
    let client = cluster.client();
    network.delay(Duration::from_millis(160));
    // One of the two does not lead already.
    for target in &cluster.nodes[1..] {
        client.transfer(PartitionId(0), target.id(), CallOptions::default()).wait().unwrap();
        eventually(TIMEOUT, "the transfer", || match target.led_partitions()?.is_empty() {
            true => Err(format!("{} does not lead", target.label)),
            false => Ok(()),
        });
    }
}

/// Enough keys that every partition has some.
fn keys() -> impl Iterator<Item = String> {
    (0..200).map(|nth| format!("key-{nth}"))
}

fn put_round(client: &Client, round: usize) -> Result<(), String> {
    let puts: Vec<_> = keys()
        .map(|key| client.put(key.into(), round.to_string().into(), CallOptions::default()))
        .collect();
    puts.into_iter()
        .try_for_each(|put| put.wait().map(|_| ()))
        .map_err(|error| format!("put: {error:?}"))
}

fn check_round(client: &Client, round: usize) -> Result<(), String> {
    let gets: Vec<_> =
        keys().map(|key| (key.clone(), client.get(key.into(), CallOptions::default()))).collect();
    for (key, get) in gets {
        let entry = get.wait().map_err(|error| format!("get: {error:?}"))?;
        let value = entry.map(|entry| entry.value);
        // A round that failed half way and is tried again has written some keys already.
        let next = round.saturating_add(1).to_string();
        let allowed = [round.to_string(), next];
        if !value.as_ref().is_some_and(|value| allowed.iter().any(|text| text.as_bytes() == value))
        {
            return Err(format!("{key} has {value:?} in round {round}"));
        }
    }
    Ok(())
}
