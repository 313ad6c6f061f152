//! A full disk fails only writes, with a clear error. They resume once space is freed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::{
    Cluster, Load, Plan, TestEnv, TestNode, Volume, WriteLog, ensure, eventually, retrying_client,
};
use kvcore::api::{CallOptions, Client, ClientOptions, Kind, PartitionId, Retune};

use crate::support::incompressible_value;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The time allowed for writes to resume once space is freed.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
const VOLUME_MIB: u64 = 512;

/// Small log segments and tables, to suit a small file system.
fn flags(partitions: &str) -> [&str; 3] {
    [partitions, "--log-budget=128MiB", "--memory-limit=128MiB"]
}

/// A small file system, or `None` if mounting is not permitted.
fn volume(env: &TestEnv, name: &str) -> Option<Volume> {
    volume_of(env, name, VOLUME_MIB)
}

/// Like [`volume`], with a custom size.
pub fn volume_of(env: &TestEnv, name: &str, mib: u64) -> Option<Volume> {
    Volume::mount_or_skip(&env.path().join(name), mib)
}

/// Writes values large enough to exhaust the preallocated space.
fn heavy_load(cluster: &Cluster, prefix: &str) -> Load {
    let options = ClientOptions { timeout: Duration::from_secs(2), ..ClientOptions::default() };
    let client = Client::connect(&cluster.endpoints(), options).wait().unwrap();
    Load::start(client, Plan { value_bytes: 16 * 1024, ..Plan::endless(prefix) })
}

/// Prints the error kinds that clients saw, and asserts that all are expected.
#[track_caller]
fn assert_expected_errors(write_log: &WriteLog) {
    let mut kinds = BTreeMap::new();
    for failed in &write_log.failed {
        *kinds.entry(failed.kind.to_string()).or_insert(0) += 1;
    }
    println!("acknowledged {}, failed {kinds:?}", write_log.acknowledged.len());
    let unexpected = write_log.failed.iter().find(|failed| {
        !matches!(
            failed.kind,
            Kind::StorageFull | Kind::Unavailable | Kind::Timeout | Kind::Overloaded
        )
    });
    assert!(unexpected.is_none(), "unexpected error: {unexpected:?}; all: {kinds:?}");
}

#[track_caller]
fn assert_readable(client: &Client, key: &str) {
    let read = client.get(key.to_owned().into(), CallOptions::default()).wait();
    assert!(read.unwrap().is_some(), "reads still work");
}

/// Keeps refilling the disk until the condition holds.
#[track_caller]
fn fill_until<T>(
    node: &TestNode,
    what: &str,
    mut condition: impl FnMut() -> Result<T, String>,
) -> T {
    eventually(TIMEOUT, what, || {
        node.volume().fill();
        condition()
    })
}

/// Keeps refilling the disk until a write fails with `StorageFull`.
#[track_caller]
fn fill_until_refused(node: &TestNode, client: &Client) {
    let put = || client.put("probe".into(), vec![1; 4096].into(), CallOptions::default()).wait();
    fill_until(node, "writes to be refused", || match put() {
        Err(error) if error.kind() == Kind::StorageFull => Ok(()),
        // Writes in flight when the disk fills have an unknown outcome.
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn a_full_single_node_serves_reads_and_resumes_writes_when_space_is_freed() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let mut cluster =
        Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &flags("--partitions=4"));
    let load = heavy_load(&cluster, "fill");
    load.wait_for_more(200, TIMEOUT);
    let client = cluster.client();
    fill_until_refused(&cluster.nodes[0], &client);
    assert!(cluster.nodes[0].is_running(), "the process keeps running");
    assert_readable(&client, "fill/00000000");

    cluster.nodes[0].volume().free();
    let freed_at = Instant::now();
    load.wait_for_more(1, RESUME_TIMEOUT);
    println!("writes resumed {:.1?} after space was freed", freed_at.elapsed());
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&client).unwrap();
    assert_expected_errors(&write_log);
    // All writes are durable.
    cluster.kill_all();
    cluster.start_all();
    write_log.check(&cluster.client()).unwrap();
    // A full disk does not prevent shutdown.
    let again = heavy_load(&cluster, "again");
    fill_until_refused(&cluster.nodes[0], &client);
    cluster.nodes[0].stop("TERM");
    assert_expected_errors(&again.stop());
    // Nor does it prevent startup, thanks to the disk reserve.
    cluster.nodes[0].volume().free();
    cluster.nodes[0].start();
    write_log.check(&cluster.client()).unwrap();
    cluster.nodes[0].stop("TERM");
    cluster.nodes[0].volume().fill();
    cluster.nodes[0].start();
    write_log.check(&cluster.client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn a_full_node_transfers_leadership_and_catches_up_when_space_is_freed() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let small = env.node("full").on_volume(volume);
    let nodes = vec![env.node("large-1"), small, env.node("large-2")];
    let mut cluster = Cluster::bootstrap(nodes, &flags("--partitions=16"));
    let load = heavy_load(&cluster, "fill");
    load.wait_for_more(200, TIMEOUT);
    fill_until(&cluster.nodes[1], "it to give up leadership", || {
        let leads = cluster.nodes[1].status()?.leaders;
        ensure(leads == 0, format!("it leads {leads}"))
    });
    assert!(cluster.nodes[1].is_running(), "the process keeps running");
    load.wait_for_more(200, TIMEOUT);
    // The full node still serves requests by forwarding them.
    let client = retrying_client(&cluster.nodes[1].address);
    assert_readable(&client, "fill/00000000");

    cluster.nodes[1].volume().free();
    let freed_at = Instant::now();
    eventually(TIMEOUT, "its replicas to catch up", || cluster.nodes[1].caught_up());
    println!("caught up {:.1?} after space was freed", freed_at.elapsed());
    // Make the quorum depend on the recovered node.
    cluster.nodes[0].kill();
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.live_client()).unwrap();
    assert_expected_errors(&write_log);
}

#[test]
#[ignore = "long: make test-full"]
fn reads_succeed_with_two_of_three_disks_full() {
    let env = TestEnv::new();
    let Some(first) = volume(&env, "small-1") else { return };
    let Some(second) = volume(&env, "small-2") else { return };
    let full = [env.node("full-1").on_volume(first), env.node("full-2").on_volume(second)];
    let mut nodes = Vec::from(full);
    nodes.push(env.node("large"));
    let cluster = Cluster::bootstrap(nodes, &flags("--partitions=16"));
    let load = heavy_load(&cluster, "fill");
    load.wait_for_more(200, TIMEOUT);
    // No quorum can accept writes. The third node is elected leader of every partition.
    eventually(TIMEOUT, "them to give up leadership", || {
        cluster.nodes[..2].iter().try_for_each(|node| {
            node.volume().fill();
            let leads = node.status()?.leaders;
            ensure(leads == 0, format!("{} leads {leads}", node.label))
        })
    });
    let client = retrying_client(&cluster.nodes[2].address);
    for key in 0..100 {
        assert_readable(&client, &format!("fill/{key:08}"));
    }
    cluster.nodes[..2].iter().for_each(|node| node.volume().free());
    let freed_at = Instant::now();
    load.wait_for_more(1, RESUME_TIMEOUT);
    println!("writes resumed {:.1?} after space was freed", freed_at.elapsed());
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    write_log.check(&cluster.client()).unwrap();
    assert_expected_errors(&write_log);
}

#[test]
#[ignore = "long: make test-full"]
fn a_dead_nodes_replicas_are_rebuilt_although_the_preferred_target_is_full() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let mut nodes: Vec<TestNode> = (0..4).map(|nth| env.node(&format!("large-{nth}"))).collect();
    nodes.push(env.node("full").on_volume(volume));
    let mut cluster = Cluster::bootstrap(nodes, &flags("--partitions=32"));
    cluster.wait_balanced(TIMEOUT);
    let preloaded = write(&cluster, "held", 64);
    // Fill only once: the disk reserve lets the node keep following and count towards a quorum.
    cluster.nodes[4].volume().fill();
    eventually(TIMEOUT, "it to be full", || match cluster.nodes[4].status()?.full {
        true => Ok(()),
        false => Err("not full".to_owned()),
    });
    let tuning =
        Retune { dead_node_timeout_ms: Some(1000), moves_per_node: Some(8), ..Retune::default() };
    cluster.tune(tuning);
    cluster.nodes[3].kill();
    eventually(TIMEOUT, "every partition to have its three replicas", || {
        let dead = cluster.load_of(3)?.is_some_and(|node| node.state == "dead");
        match cluster.nodes[0].status()?.under_replicated {
            0 if dead => Ok(()),
            lacking => Err(format!("{lacking} lack some; it counts as dead: {dead}")),
        }
    });
    preloaded.check(&cluster.live_client()).unwrap();
}

/// The minimum log budget, and snapshots slow enough that a disk can fill up during one.
const SLOW: [&str; 3] = ["--log-budget=64MiB", "--memory-limit=64MiB", "--snapshot-rate=16MiB"];

/// Writes `count` values of 64 KiB.
#[track_caller]
fn write(cluster: &Cluster, prefix: &str, count: u64) -> WriteLog {
    let plan = Plan { value_bytes: 64 << 10, count: Some(count), ..Plan::endless(prefix) };
    let write_log = Load::start(cluster.live_client(), plan).join();
    assert_eq!(write_log.acknowledged.len() as u64, count, "{:?}", write_log.failed);
    write_log
}

/// Writes small values until stopped, with a 2 s timeout.
fn light_load(cluster: &Cluster, prefix: &str) -> Load {
    let options = ClientOptions { timeout: Duration::from_secs(2), ..ClientOptions::default() };
    let client = Client::connect(&cluster.live_endpoints(), options).wait().unwrap();
    Load::start(client, Plan::endless(prefix))
}

/// Keeps refilling the disk until the snapshot transfer stalls.
#[track_caller]
fn fill_until_stalled(full: &TestNode, receiver: &TestNode) {
    /// An active transfer sends a chunk every 60 ms.
    const SILENCE: Duration = Duration::from_secs(2);
    let mut last = 0;
    let mut since = Instant::now();
    fill_until(full, "the transfer to stall", || {
        let received = receiver.status()?.snapshot_bytes_received;
        if received != last {
            last = received;
            since = Instant::now();
        }
        let silent = since.elapsed() > SILENCE;
        ensure(silent, format!("{received} bytes have arrived"))
    });
}

#[test]
#[ignore = "long: make test-full"]
fn a_snapshot_to_a_full_receiver_is_retried_when_space_is_freed() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let small = env.node("full").on_volume(volume);
    let nodes = vec![env.node("large-1"), small, env.node("large-2")];
    let mut cluster = Cluster::bootstrap(nodes, &[&SLOW[..], &["--partitions=2"]].concat());
    cluster.nodes[1].kill();
    // Twice what the others still have in their logs.
    let missed = write(&cluster, "missed", 2048);
    let load = light_load(&cluster, "fill");
    // Startup releases the disk reserve, which is much smaller than the snapshots.
    cluster.nodes[1].volume().fill();
    cluster.nodes[1].start();
    eventually(TIMEOUT, "a snapshot to arrive", || {
        ensure(cluster.nodes[1].status()?.snapshot_bytes_received > 0, "no bytes".to_owned())
    });
    for _ in 0..5 {
        cluster.nodes[1].volume().fill();
        load.wait_for_more(100, TIMEOUT);
        assert!(cluster.nodes[1].caught_up().is_err(), "caught up on a full disk");
    }
    assert!(cluster.nodes[1].is_running(), "the process keeps running");
    // The full node still serves requests by forwarding them.
    assert_readable(&retrying_client(&cluster.nodes[1].address), &missed.acknowledged[0]);

    cluster.nodes[1].volume().free();
    let freed_at = Instant::now();
    eventually(TIMEOUT, "its replicas to catch up", || cluster.nodes[1].caught_up());
    println!("caught up {:.1?} after space was freed", freed_at.elapsed());
    // Make the quorum depend on the recovered node.
    cluster.nodes[0].kill();
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    let client = cluster.live_client();
    missed.check(&client).unwrap();
    write_log.check(&client).unwrap();
    assert_expected_errors(&write_log);
}

#[test]
#[ignore = "long: make test-full"]
fn a_snapshot_from_a_full_sender_is_retried_when_space_is_freed() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let flags = [&SLOW[..], &["--partitions=2"]].concat();
    let mut cluster = Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &flags);
    // More than one file for each of the partitions.
    let before = write(&cluster, "before", 2560);
    let load = light_load(&cluster, "fill");
    let join = format!("--join={}", cluster.nodes[0].address);
    cluster.nodes.push(env.node("large").with(&[&flags[..], &[&join]].concat()));
    // Keep refilling, because compactions free space.
    fill_until(&cluster.nodes[0], "it to report a full disk", || {
        ensure(cluster.nodes[0].status()?.full, "not full".to_owned())
    });
    // The preallocated log space suffices for the join, but no snapshot can be sent.
    cluster.nodes[0].volume().fill();
    cluster.nodes[1].spawn();
    fill_until(&cluster.nodes[0], "the other one to start without its share", || {
        let logged = cluster.nodes[1].stderr();
        ensure(logged.contains("is not ready"), logged)
    });
    cluster.nodes[1].wait_ready();
    fill_until_stalled(&cluster.nodes[0], &cluster.nodes[1]);
    let client = retrying_client(&cluster.nodes[0].address);
    fill_until_refused(&cluster.nodes[0], &client);
    assert!(cluster.nodes[1].caught_up().is_err(), "it has not caught up");
    for key in &before.acknowledged[..100] {
        assert_readable(&client, key);
    }

    cluster.nodes[0].volume().free();
    let freed_at = Instant::now();
    load.wait_for_more(1, RESUME_TIMEOUT);
    println!("writes resumed {:.1?} after space was freed", freed_at.elapsed());
    eventually(TIMEOUT, "the other one to have everything", || cluster.nodes[1].caught_up());
    println!("the other one has everything {:.1?} after space was freed", freed_at.elapsed());
    load.wait_for_more(200, TIMEOUT);
    let write_log = load.stop();
    let client = cluster.client();
    before.check(&client).unwrap();
    write_log.check(&client).unwrap();
    assert_expected_errors(&write_log);
    assert!(
        write_log.failed.iter().any(|failed| failed.kind == Kind::StorageFull),
        "{write_log:?}"
    );
}

#[test]
fn a_split_waits_for_disk_space_and_reports_it() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let cluster =
        Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &flags("--partitions=1"));
    let client = cluster.client();
    let plan = Plan { value_bytes: 16 * 1024, count: Some(200), ..Plan::endless("held") };
    let preloaded = Load::start(cluster.client(), plan).join();
    cluster.set_paused(true);
    client.split(PartitionId(0), CallOptions::default()).wait().unwrap();
    let node = &cluster.nodes[0];
    fill_until(node, "the disk to be full", || ensure(node.status()?.full, "not full".into()));
    cluster.set_paused(false);
    eventually(TIMEOUT, "the reason", || {
        let reason = cluster.scaling().splits.remove(0).waiting_for.unwrap_or_default();
        ensure(reason.contains("free disk space"), reason)
    });
    node.volume().free();
    eventually(TIMEOUT, "the split", || match cluster.scaling().partitions.len() {
        2 => Ok(()),
        count => Err(count),
    });
    preloaded.check(&client).unwrap();
}

#[test]
fn deleting_keys_frees_their_space_on_a_full_disk() {
    let env = TestEnv::new();
    let Some(volume) = volume(&env, "small") else { return };
    let flags = ["--partitions=4", "--log-budget=64MiB", "--memory-limit=128MiB"];
    let mut cluster = Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &flags);
    let client = cluster.client();
    let value = incompressible_value();
    let put =
        |n: u64| client.put(format!("t/{n}").into(), value.clone(), CallOptions::default()).wait();
    (0..300).for_each(|n| _ = put(n).unwrap());
    cluster.nodes[0].stop("TERM");
    cluster.nodes[0].volume().fill();
    cluster.nodes[0].start();
    assert_eq!(
        client.delete_prefix("t/".into(), false, CallOptions::default()).wait().unwrap(),
        300
    );
    for n in 0..150 {
        eventually(6 * RESUME_TIMEOUT, "the space to be free", || put(n));
    }
}
