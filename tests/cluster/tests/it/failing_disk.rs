//! Disk I/O errors affect only the operations that need that disk.

use std::os::unix::fs::FileExt;
use std::thread;
use std::time::Duration;

use cluster::{
    Cluster, Direct, Mix, MixPlan, TestEnv, TestNode, connect, ensure, eventually, unused_address,
};
use kvcore::api::CallOptions;

use crate::corruption::files;
use crate::support::wait_for_faults;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Every sync of the log fails, as on a disk with bad sectors.
const BROKEN_LOG: &str = "eio sync */log/*.log";

/// Three nodes, the first of which has a disk that can be made to fail.
#[track_caller]
fn start_cluster(env: &TestEnv) -> Cluster {
    let nodes =
        vec![env.node("broken").with_faulty_disk(), env.node("healthy-1"), env.node("healthy-2")];
    Cluster::bootstrap(nodes, &["--partitions=16"])
}

/// Sets a fault rule and waits until it has matched.
#[track_caller]
fn inject(node: &TestNode, rule: &str) {
    node.disk().set_rules(&[rule]);
    wait_for_faults(node, 1);
}

#[track_caller]
fn wait_caught_up(node: &TestNode) {
    eventually(TIMEOUT, &format!("{} to catch up", node.label), || node.caught_up());
}

#[test]
#[ignore = "long: make test-full"]
fn failing_log_syncs_on_one_of_three_nodes_lose_nothing() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 1));
    mix.wait_for_more(200, TIMEOUT);
    inject(&cluster.nodes[0], BROKEN_LOG);
    mix.wait_for_more(500, TIMEOUT);
    assert!(cluster.nodes[0].is_running(), "the process keeps running");
    mix.check(&cluster.client()).unwrap();

    // The power failure discards the data of the failed sync. The other nodes have it.
    cluster.nodes[0].lose_power();
    cluster.nodes[0].disk().set_rules(&[]);
    cluster.nodes[0].start();
    cluster.wait_settled();
    wait_caught_up(&cluster.nodes[0]);
    // Make the quorum depend on the recovered node.
    cluster.nodes[1].kill();
    mix.wait_for_more(200, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn one_of_three_nodes_recovers_from_failed_syncs_without_a_restart() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 2));
    for _ in 0..2 {
        mix.wait_for_more(200, TIMEOUT);
        inject(&cluster.nodes[0], BROKEN_LOG);
        mix.wait_for_more(200, TIMEOUT);
        cluster.nodes[0].disk().set_rules(&[]);
        wait_caught_up(&cluster.nodes[0]);
    }
    assert!(cluster.nodes[0].is_running());
    // Make the quorum depend on the recovered node.
    cluster.nodes[1].kill();
    mix.wait_for_more(200, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.live_client()).unwrap();

    // Data synced after a failed sync is durable.
    cluster.nodes[1].start();
    cluster.nodes[0].lose_power();
    cluster.nodes[0].start();
    cluster.wait_settled();
    cluster.nodes[2].kill();
    eventually(TIMEOUT, "the two others to have everything", || {
        mix.check(&connect(&cluster.live_endpoints()).map_err(|error| error.to_string())?)
    });
}

#[test]
#[ignore = "long: make test-full"]
fn entries_applied_but_never_logged_are_flushed_before_the_log_continues() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env);
    let before = cluster.replicas_of(0);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 4));
    mix.wait_for_more(200, TIMEOUT);
    // The node applies entries that the others commit, while none reaches its own log.
    inject(&cluster.nodes[0], "stall sync */log/*.log");
    mix.wait_for_more(500, TIMEOUT);
    inject(&cluster.nodes[0], BROKEN_LOG);
    cluster.nodes[0].disk().set_rules(&[]);
    wait_caught_up(&cluster.nodes[0]);
    mix.wait_for_more(200, TIMEOUT);
    // The log was purged past these entries, so the state must have them.
    cluster.nodes[0].lose_power();
    cluster.nodes[0].start();
    wait_caught_up(&cluster.nodes[0]);
    println!("{}", mix.stop());
    cluster.nodes[1].kill();
    mix.check(&cluster.live_client()).unwrap();
    cluster.nodes[0].stop("TERM");
    assert_eq!(cluster.nodes[0].replicas(), before, "no replica was replaced");
}

#[test]
#[ignore = "long: make test-full"]
fn transient_read_errors_replace_no_replica() {
    let env = TestEnv::new();
    let nodes =
        vec![env.node("broken").with_faulty_disk(), env.node("healthy-1"), env.node("healthy-2")];
    let mut cluster = Cluster::bootstrap(nodes, &["--partitions=16", "--memory-limit=16MiB"]);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 5));
    mix.wait_for_more(500, TIMEOUT);
    let before = cluster.replicas_of(0);
    cluster.nodes[0].disk().set_rules(&["eio read */state/*.sst@*", "eio read */log/*.log@*"]);
    eventually(TIMEOUT, "a read to fail", || {
        mix.check(&Direct::to(&cluster.nodes[0].address))?;
        ensure(cluster.nodes[0].disk().hits() > 0, "no fault yet".to_owned())
    });
    // Clear the fault immediately: persistent read errors count as corruption.
    cluster.nodes[0].disk().set_rules(&[]);
    mix.wait_for_more(200, TIMEOUT);
    wait_caught_up(&cluster.nodes[0]);
    assert!(cluster.nodes[0].is_running(), "the process keeps running");
    cluster.nodes[1].kill();
    mix.wait_for_more(200, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.live_client()).unwrap();
    cluster.nodes[0].stop("TERM");
    assert_eq!(cluster.nodes[0].replicas(), before, "no replica was replaced");
}

#[test]
#[ignore = "long: make test-full"]
fn a_single_node_writes_again_without_a_restart_once_its_log_can_be_synced() {
    let env = TestEnv::new();
    let mut cluster =
        Cluster::bootstrap(vec![env.node("alone").with_faulty_disk()], &["--partitions=16"]);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 3));
    for _ in 0..2 {
        mix.wait_for_more(200, TIMEOUT);
        inject(&cluster.nodes[0], BROKEN_LOG);
        let client = cluster.client();
        eventually(TIMEOUT, "a write to be refused", || {
            let put = client.put("probe".into(), "".into(), CallOptions::default());
            ensure(put.wait().is_err(), "it succeeded")
        });
        assert!(cluster.nodes[0].is_running(), "the process keeps running");
        cluster.nodes[0].disk().set_rules(&[]);
    }
    mix.wait_for_more(200, TIMEOUT);
    // Writes acknowledged after the failed syncs are durable.
    cluster.lose_power();
    cluster.start_all();
    mix.wait_for_more(200, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.client()).unwrap();
}

#[test]
fn a_node_exits_if_its_reopened_log_is_corrupt_and_the_cluster_continues() {
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env);
    let mut mix = Mix::start(&cluster.endpoints(), MixPlan::seeded("eio", 6));
    mix.wait_for_more(500, TIMEOUT);
    // The start of the log is not read until the log is reopened.
    let first = files(&cluster.nodes[0].data_dir.join("log"), "log").into_iter().min().unwrap();
    let file = std::fs::File::options().read(true).write(true).open(first).unwrap();
    let mut bytes = vec![0; 64 * 1024];
    file.read_exact_at(&mut bytes, 0).unwrap();
    // Corrupt the middle of the data, avoiding the padding between batches.
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let at = end / 2 + bytes[end / 2..].iter().position(|byte| *byte != 0).unwrap();
    file.write_all_at(&[bytes[at] ^ 0x10], at as u64).unwrap();
    inject(&cluster.nodes[0], BROKEN_LOG);
    cluster.nodes[0].disk().set_rules(&[]);
    cluster.nodes[0].wait_exit(TIMEOUT).assert_refused("Corruption", &["log"]);
    mix.wait_for_more(500, TIMEOUT);
    println!("{}", mix.stop());
    mix.check(&cluster.live_client()).unwrap();
}

#[test]
#[ignore = "long: make test-full"]
fn log_write_failures_do_not_flood_stderr() {
    const WINDOW: Duration = Duration::from_secs(2);
    let env = TestEnv::new();
    let mut cluster = start_cluster(&env);
    cluster.nodes[0].disk().set_rules(&[BROKEN_LOG]);
    // An address change makes the metadata group write too.
    cluster.nodes[1].kill();
    cluster.nodes[1].address = unused_address();
    cluster.nodes[1].start();
    wait_for_faults(&cluster.nodes[0], 1);
    // An initial message per replica is allowed.
    eventually(TIMEOUT, "logging to subside", || {
        let before = cluster.nodes[0].log_bytes();
        thread::sleep(WINDOW);
        match cluster.nodes[0].log_bytes() - before {
            logged if logged < 100_000 => Ok(()),
            logged => Err(format!("{logged} bytes in {WINDOW:?}")),
        }
    });
}
