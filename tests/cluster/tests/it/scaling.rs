//! A cluster scales out and in under load, balances its load, and shows its splits on the command line.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{
    Application, Cluster, Mix, MixPlan, TestEnv, distkv, ensure, eventually, partition_keys,
    retrying_client,
};
use kvcore::api::{CallOptions, Rescale, Retune};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(240);

#[test]
#[ignore = "long: make test-full"]
fn a_default_cluster_grows_to_twelve_nodes_and_shrinks_to_three_under_load() {
    let env = TestEnv::exclusive();
    let mut cluster = Cluster::of(&env, 1, &[]);
    // This also shortens the 5 minutes until new nodes count for splits.
    cluster.tune(Retune { dead_node_timeout_ms: Some(30_000), ..Retune::default() });
    let application = Application::start(&cluster.endpoints());
    let plan = MixPlan { writers: 2, ..MixPlan::seeded("mix", 1) };
    let mut mix = Mix::start(&cluster.endpoints(), plan);
    for (nodes, partitions) in [(3, 1), (12, 32)] {
        let started = Instant::now();
        while cluster.nodes.len() < nodes {
            cluster.add(env.node(&format!("node-{}", cluster.nodes.len())), &[]);
        }
        eventually(TIMEOUT, "the splits to finish", || {
            thread::sleep(Duration::from_millis(200));
            let status = cluster.scaling();
            let done = status.partitions.len() == partitions && status.splits.is_empty();
            ensure(done, format!("{:?}", status.splits))
        });
        cluster.wait_balanced(TIMEOUT);
        application.wait_for_progress(TIMEOUT);
        println!("{nodes} nodes and {partitions} partitions after {:.1?}", started.elapsed());
    }
    let ring = eventually(TIMEOUT, "every node to lead", || {
        let ring = cluster.ring()?;
        let all = ring.moves.is_empty() && ring.nodes.iter().all(|node| node.leaders > 0);
        if all { Ok(ring) } else { Err(format!("{ring:?}")) }
    });
    let counts = Vec::from_iter(ring.nodes.iter().map(|node| (node.leaders, node.replicas)));
    println!("leaders and replicas of each node: {counts:?}");
    assert!(counts.iter().all(|(_, replicas)| *replicas as f64 <= 1.25 * 32.0 * 3.0 / 12.0));

    // The first node, which is the clients' only endpoint, leaves too.
    let started = Instant::now();
    (0..9).for_each(|node| cluster.leave(node).unwrap());
    for node in &mut cluster.nodes[..9] {
        node.wait_exit(TIMEOUT).assert_success();
    }
    cluster.wait_balanced(TIMEOUT);
    println!("3 nodes after {:.1?}", started.elapsed());
    application.wait_for_progress(TIMEOUT);
    let report = application.report();
    let stats = mix.stop();
    println!("{stats}\n{:?}", report.rounds);
    assert!(report.failed.is_empty() && stats.errors.is_empty(), "{:?}", report.failed);
    mix.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn two_hot_partitions_are_named_and_get_separate_leaders() {
    let env = TestEnv::exclusive();
    let cluster = Cluster::of(&env, 3, &["--partitions=8"]);
    cluster.wait_balanced(TIMEOUT);
    let hot = Vec::from_iter(
        cluster.nodes[0]
            .led_partitions()
            .unwrap()
            .into_iter()
            .take(2)
            .map(|partition| usize::from(partition.0)),
    );
    let client = cluster.client();
    let keys = partition_keys(8);
    let done = AtomicBool::new(false);
    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) && started.elapsed() < 2 * TIMEOUT {
                let get = |turn: usize| {
                    client.get(keys[hot[turn % 2]].clone().into(), CallOptions::default())
                };
                Vec::from_iter((0..64).map(get))
                    .into_iter()
                    .for_each(|get| drop(get.wait().unwrap()));
                thread::sleep(Duration::from_millis(20));
            }
        });
        eventually(TIMEOUT, "the hot partitions to have separate leaders", || {
            thread::sleep(Duration::from_millis(200));
            let all = cluster.scaling().partitions;
            let first = &all[hot[0]];
            let second = &all[hot[1]];
            let apart = first.hot && second.hot && first.leader != second.leader;
            let ring = distkv(&["ring", "--endpoints", &cluster.endpoints()]).ok();
            let named =
                hot.iter().all(|partition| ring.contains(&format!("partition {partition} is hot")));
            ensure(apart && named, format!("{first:?}, {second:?}"))
        });
        done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn commands_preview_hold_and_show_splits() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=2"]);
    let connection = format!("--endpoints={} --timeout=30s", cluster.endpoints());
    let run = |line: &str| distkv(&Vec::from_iter(line.split(' ').chain(connection.split(' '))));
    let json = |line: &str| serde_json::from_str::<Value>(&run(line).ok()).unwrap();
    run("put key value").ok();
    run("split 0 77").assert_refused("NotFound", &["77"]);
    run("tune --split-size=1KiB").assert_refused("InvalidArgument", &["1 MiB to 1 TiB"]);
    assert_eq!(json("plan --json --with-node=1")["splits"], Value::Array(Vec::new()));
    assert_eq!(json("plan --json --with-node=1 --auto-split=true")["splits"][1]["into"][0], 4);

    run("pause").ok();
    assert_eq!(run("split 0 --no-wait").ok(), "splitting\n");
    for command in ["ring", "status", "partitions"] {
        assert!(run(command).ok().contains("distkv resume"), "{command}");
    }
    run("tune --auto-split=off").ok();
    run("tune --yes --replication-factor=2 --moves-per-node=0")
        .assert_refused("InvalidArgument", &["moves_per_node"]);
    let unchanged = json("partitions --json");
    assert_eq!(unchanged["settings"]["replication_factor"], 3);
    assert_eq!(unchanged["splits"], Value::Array(Vec::new()));
    run("resume").ok();
    assert_eq!(run("split 0 1").ok(), "split\n");
    assert_eq!(json("partitions --json")["partitions"][3]["partition"], 5);
    assert_eq!(json("status --json")["partitions"], 4);
    assert_eq!(json("tune --json --split-size=2GiB")["split_size"], 2u64 << 30);
    assert_eq!(run("get key").ok(), "value\n");
}

#[test]
fn a_rescale_does_not_wait_for_an_unresponsive_member() {
    let env = TestEnv::new();
    let mut cluster = Cluster::of(&env, 3, &["--partitions=auto"]);
    cluster.wait_balanced(TIMEOUT);
    let client = retrying_client(&cluster.nodes[0].address);
    cluster.nodes[2].pause();
    let mut unchanged = Rescale::default();
    unchanged.replication_factor = Some(3);
    // Shorter than a dial. Dials fail at once during their backoff, so the calls must succeed for longer than that.
    let options =
        || CallOptions { timeout: Some(Duration::from_millis(900)), ..CallOptions::default() };
    eventually(TIMEOUT, "calls to succeed for 4 s", || {
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(4) {
            client.rescale(unchanged, options()).wait()?;
            thread::sleep(Duration::from_millis(50));
        }
        Ok::<_, kvcore::api::Error>(())
    });
}
