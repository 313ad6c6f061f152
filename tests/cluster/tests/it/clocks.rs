//! Wall clock skew or jumps of years never lock a client out permanently or apply a write twice.
//!
//! Only wall clocks are changed; timeouts use monotonic clocks.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{
    Cluster, Direct, FakeClock, Load, Plan, Proxy, StopOnDrop, TestEnv, TestNode, binary,
    client_with_wrong_clock, connect, ensure, eventually, retrying_client,
};
use kvcore::api::{BackupOptions, Bytes, CallOptions, Client, PartitionId, Revision};
use kvcore_types::Token;
use tokio::runtime::Builder;

use crate::lost_responses::{PARTITIONS, proxied_cluster};

const TIMEOUT: Duration = Duration::from_secs(60);
const YEAR: i64 = 365 * 24 * 3600;

/// Waits until every node leads a partition, so that each clock stamps some log.
fn wait_all_lead(cluster: &Cluster) {
    eventually(TIMEOUT, "every node to lead something", || {
        cluster.nodes.iter().try_for_each(|node| match node.led_partitions()?.len() {
            0 => Err(format!("{} leads nothing", node.label)),
            _ => Ok(()),
        })
    });
}

#[test]
#[ignore = "long: make test-full"]
fn a_leader_clock_years_ahead_causes_no_failed_writes() {
    let env = TestEnv::new();
    let nodes = env.nodes(3).map(TestNode::with_fake_clock);
    let mut cluster = Cluster::bootstrap(nodes.collect(), &["--partitions=16"]);
    wait_all_lead(&cluster);
    let load = Load::start(cluster.client(), Plan::endless("clocks"));
    load.wait_for_more(100, TIMEOUT);
    for years in [10, -10, 0] {
        cluster.nodes[0].clock().set(years * YEAR);
        load.wait_for_more(100, TIMEOUT);
    }
    // Leadership moves to nodes whose clocks were always correct.
    cluster.nodes[0].stop("TERM").assert_success();
    load.wait_for_more(100, TIMEOUT);
    cluster.nodes[0].start();
    cluster.wait_settled();
    // Log time survives a full restart.
    cluster.kill_all();
    cluster.start_all();
    load.wait_for_more(100, TIMEOUT);
    let write_log = load.stop();
    assert!(write_log.failed.is_empty(), "{:?}", write_log.failed);
    write_log.check(&cluster.client()).unwrap();
}

#[test]
fn nodes_and_clients_work_when_started_with_a_wrong_clock() {
    let env = TestEnv::new();
    let mut node = env.node("node").with_fake_clock().with(&["--partitions=1"]);
    let client_clock = FakeClock::new(&env.path().join("client.time"));
    let mut written = 0;
    for years in [20, 0, -20] {
        node.clock().set(years * YEAR);
        node.start();
        for years in [0, 5, -5] {
            client_clock.set(years * YEAR);
            let output = Command::new(binary())
                .args(["put", "--endpoints", &node.address, "key", &written.to_string()])
                .envs(client_clock.environment())
                .output()
                .unwrap();
            written += 1;
            let output =
                (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            assert_eq!(output.0.trim(), written.to_string(), "its revision; {output:?}");
        }
        node.stop("TERM").assert_success();
    }
}

fn runtime() -> tokio::runtime::Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Changes a key in a slow transaction, again and again, until both clients have committed a few.
async fn take_turns(client: &kvcore_client::AsyncClient, own: &AtomicU64, other: &AtomicU64) {
    let key = Bytes::from("busy");
    let started = Instant::now();
    while own.load(Ordering::Relaxed).min(other.load(Ordering::Relaxed)) < 3 {
        assert!(started.elapsed() < TIMEOUT, "{own:?} commits, and {other:?} of the other client");
        let mut attempt = Some(client.begin_transaction(TIMEOUT));
        while let Some(transaction) = attempt {
            transaction.get_many(std::slice::from_ref(&key)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
            transaction.write(key.clone(), Some("0".into())).unwrap();
            attempt = transaction.finish(true).await.unwrap();
        }
        own.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn transactions_on_a_busy_key_take_turns_despite_clock_skew() {
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 1, &["--partitions=1"]);
    let endpoints = cluster.endpoints();
    let plain = retrying_client(&endpoints);
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = StopOnDrop(&stop);
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                plain.increment("busy".into(), 1, CallOptions::default()).wait().unwrap();
                thread::sleep(Duration::from_millis(5));
            }
        });
        runtime().block_on(async {
            let fast = client_with_wrong_clock(&endpoints, 3600).await;
            let slow = client_with_wrong_clock(&endpoints, -3600).await;
            let first = AtomicU64::new(0);
            let second = AtomicU64::new(0);
            tokio::join!(take_turns(&fast, &first, &second), take_turns(&slow, &second, &first));
            // Without turns, the slow clock would commit throughout the other's wait.
            let counts = [first.into_inner(), second.into_inner()];
            assert!(counts.iter().all(|count| *count < 30), "{counts:?}");
        });
    });
}

#[test]
fn first_writes_get_through_a_failover_after_a_jump_and_with_wrong_clocks() {
    let env = TestEnv::new();
    let nodes = env.nodes(3).map(TestNode::with_fake_clock);
    let mut cluster = Cluster::bootstrap(nodes.collect(), &["--partitions=1"]);
    let endpoints = cluster.endpoints();
    let key = Bytes::from("n");
    let runtime = runtime();
    let writer = retrying_client(&endpoints);
    cluster.nodes.iter().for_each(|node| node.clock().set(3 * 3600));
    writer.increment(key.clone(), 1, CallOptions::default()).wait().unwrap();
    cluster.nodes.iter().for_each(|node| node.clock().set(0));
    eventually(TIMEOUT, "every node to report the log time", || {
        cluster.nodes.iter().try_for_each(|node| {
            let routes = Direct::to(&node.address).routes().map_err(|error| error.to_string())?;
            let ahead = routes
                .log_times
                .iter()
                .any(|log_time| log_time.time_ms > routes.time_ms + 3_600_000);
            ensure(ahead, format!("{routes:?}"))
        })
    });
    let clients = [0, YEAR, -YEAR].map(|seconds| {
        let client = runtime.block_on(client_with_wrong_clock(&endpoints, seconds));
        // This connects to the leader without learning its log time.
        let read = async { client.begin_transaction(TIMEOUT).get_many(&["n".into()]).await };
        runtime.block_on(read).unwrap();
        client
    });
    let leader = eventually(TIMEOUT, "a leader", || {
        let leads = |node: &TestNode| node.led_partitions().is_ok_and(|led| !led.is_empty());
        cluster.nodes.iter().position(leads).ok_or("there is none".to_owned())
    });
    cluster.nodes[leader].pause();
    let writes = clients.map(|client| {
        let key = key.clone();
        runtime
            .spawn(async move { client.increment(None, key, 1, Default::default(), TIMEOUT).await })
    });
    let mut sums = writes.map(|write| runtime.block_on(write).unwrap().unwrap().0);
    cluster.nodes[leader].resume();
    sums.sort_unstable();
    assert_eq!(sums, [2, 3, 4]);
}

#[test]
fn the_ages_of_jobs_and_backups_grow_after_a_jump_and_do_not_include_it() {
    let env = TestEnv::new();
    let mut node = env.node("node").with_fake_clock().with(&["--partitions=1"]);
    node.start();
    let client = retrying_client(&node.address);
    let options = CallOptions::default;
    let started = Instant::now();
    let enqueue = |queue: &'static str| {
        client.enqueue(queue.into(), "job".into(), Duration::ZERO, options()).wait().unwrap();
    };
    enqueue("before");
    node.clock().set(3600);
    enqueue("during");
    let backup_ms = || client.health_report(options()).wait().unwrap().backup_age_ms.unwrap();
    // Routes make the node read its clock.
    Direct::to(&node.address).routes().unwrap();
    client.backup(env.path().join("backup"), BackupOptions::default()).wait().unwrap();
    node.clock().set(0);
    enqueue("after");
    eventually(TIMEOUT, "every age to reach a second", || {
        let jobs = ["before", "during", "after"]
            .map(|queue| client.queue_stats(queue.into(), options()).wait().unwrap().oldest_age);
        let ages = [&jobs[..], &[Duration::from_millis(backup_ms())]].concat();
        assert!(ages.iter().all(|age| *age < started.elapsed() + TIMEOUT), "{ages:?}");
        ensure(ages.iter().all(|age| age.as_secs() >= 1), format!("{ages:?}"))
    });
}

const CLIENTS: usize = 8;
/// Puts between two jumps.
const PUTS_PER_JUMP: u64 = 80;

/// The outcomes of the puts to one partition.
#[derive(Clone, Default)]
struct Puts {
    acknowledged: Vec<Revision>,
    unknown: usize,
}

/// Puts until stopped.
fn write(client: &Client, number: usize, stop: &AtomicBool, done: &AtomicU64) -> Vec<Puts> {
    let mut puts = vec![Puts::default(); usize::from(PARTITIONS)];
    for count in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = Bytes::from(format!("client {number} key {}", count % 16));
        let partition = Token::of(&key).partition(PARTITIONS);
        let puts = &mut puts[usize::from(partition.0)];
        let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
        match client.put(key, Bytes::from(count.to_string()), options).wait() {
            Ok(revision) => puts.acknowledged.push(revision),
            Err(error) if error.kind().maybe_applied() => puts.unknown += 1,
            Err(error) => panic!("{error:?}"),
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
    puts
}

#[test]
#[ignore = "long: make test-full"]
fn clock_jumps_with_lost_responses_apply_nothing_twice() {
    let env = TestEnv::new();
    let (cluster, proxies) = proxied_cluster(env.nodes(3).map(TestNode::with_fake_clock));
    wait_all_lead(&cluster);
    let endpoints: Vec<_> = proxies.iter().map(Proxy::address).collect();
    let clients: Vec<_> = (0..CLIENTS).map(|_| retrying_client(&endpoints.join(","))).collect();
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let written: Vec<Vec<Puts>> = thread::scope(|scope| {
        let writing: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| {
                let stop = &stop;
                let done = &done;
                scope.spawn(move || write(client, number, stop, done))
            })
            .collect();
        let end = StopOnDrop(&stop);
        // Jumps both longer and shorter than the deduplication window.
        for seconds in [YEAR, 0, 200, -200, 0, 3600, 0, 2 * YEAR, -YEAR, 0] {
            for node in &cluster.nodes {
                node.clock().set(seconds);
                let enough = done.load(Ordering::Relaxed) + PUTS_PER_JUMP / 3;
                eventually(TIMEOUT, "puts to continue", || match done.load(Ordering::Relaxed) {
                    done if done >= enough => Ok(()),
                    done => Err(format!("{done} of {enough}")),
                });
            }
        }
        drop(end);
        writing.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let dropped: usize = proxies.iter().map(Proxy::dropped).sum();
    assert!(dropped > 100, "only {dropped} responses were lost");

    // Each change takes the partition's next revision, so a duplicate shows as an extra one.
    let direct = connect(&cluster.endpoints()).unwrap();
    let mut all = Puts::default();
    for partition in 0..PARTITIONS {
        let mut puts = Puts::default();
        for subset in written.iter().map(|puts| &puts[usize::from(partition)]) {
            puts.acknowledged.extend(&subset.acknowledged);
            puts.unknown += subset.unknown;
        }
        puts.acknowledged.sort_unstable();
        let distinct = puts.acknowledged.windows(2).all(|two| two[0] < two[1]);
        assert!(distinct, "two puts to partition {partition} were given one revision");
        let before = puts.unknown;
        let in_partition =
            |key: &Bytes| Token::of(key).partition(PARTITIONS) == PartitionId(partition);
        let key = (0..).map(|n| Bytes::from(format!("last {n}"))).find(in_partition).unwrap();
        let last = loop {
            match direct.put(key.clone(), Bytes::new(), CallOptions::default()).wait() {
                Ok(last) => break last,
                // The partition's log time is in the future, so a retry is indistinguishable from a new call.
                Err(error) if error.kind().maybe_applied() => puts.unknown += 1,
                Err(error) => panic!("{error:?}"),
            }
            assert!(puts.unknown < before + 10, "puts keep failing");
        };
        let applied = last as usize - 1;
        let known = puts.acknowledged.len();
        let in_range = (known..=known + puts.unknown).contains(&applied);
        assert!(
            in_range,
            "{applied} changes of partition {partition}: {known}, {} unknown",
            puts.unknown
        );
        all.acknowledged.extend(puts.acknowledged);
        all.unknown += puts.unknown;
    }
    let acknowledged = all.acknowledged.len();
    let unknown = all.unknown;
    println!("{acknowledged} puts acknowledged, {unknown} unknown, {dropped} responses lost");
}
