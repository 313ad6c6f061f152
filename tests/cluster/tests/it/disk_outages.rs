//! A disk that is full or stalled for a while ends no lease of a live holder, and does not keep `compact` from working.

use std::time::Duration;

use cluster::{Cluster, TestEnv, distkv, ensure, eventually, throughout};
use kvcore::api::{CallOptions, Client, Expiry, Kind, Lease, PutOptions};

use crate::full_disk::volume_of;
use crate::support::incompressible_value;

const TIMEOUT: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(2);
const LEASES: u64 = 8;
const FLAGS: [&str; 3] = ["--partitions=8", "--log-budget=128MiB", "--memory-limit=128MiB"];

fn lease_with_key(client: &Client, key: String) -> Lease {
    let lease = client.lease(TTL, CallOptions::default()).wait().unwrap();
    let expiry = Expiry::Lease(lease.id());
    client
        .put(key.into(), "up".into(), PutOptions { expiry, ..PutOptions::default() })
        .wait()
        .unwrap();
    lease
}

/// Calls `inject_fault` until no renewal has been logged for well over a TTL, and then `repair`.
#[track_caller]
fn assert_leases_outlast(cluster: &Cluster, inject_fault: impl Fn(), repair: impl FnOnce()) {
    let client = cluster.client();
    let leaving = cluster.client();
    let count = |prefix: &'static str| client.count(prefix.into(), CallOptions::default()).wait();
    let live = Vec::from_iter((0..LEASES).map(|n| lease_with_key(&client, format!("live/{n}"))));
    let _dead = lease_with_key(&leaving, "dead".into());
    eventually(TIMEOUT, "renewals to fail", || {
        inject_fault();
        ensure(live.iter().all(Lease::is_lost), "some are confirmed")
    });
    leaving.close();
    throughout(TTL, "the outage", || {
        inject_fault();
        Ok::<_, String>(())
    });
    repair();
    eventually(TIMEOUT, "the lease without a holder to end", || match count("dead") {
        Ok(0) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    throughout(TTL, "the other leases live", || match count("live/") {
        Ok(LEASES) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn leases_outlast_a_full_disk() {
    let env = TestEnv::new();
    let Some(volume) = volume_of(&env, "small", 128) else { return };
    let cluster = Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &FLAGS);
    let volume = cluster.nodes[0].volume();
    assert_leases_outlast(&cluster, || _ = volume.fill(), || volume.free());
}

#[test]
#[ignore = "long: make test-full"]
fn leases_outlast_a_stalled_disk() {
    let env = TestEnv::new();
    let cluster = Cluster::bootstrap(vec![env.node("stalled").with_faulty_disk()], &FLAGS);
    let disk = cluster.nodes[0].disk();
    let stall = || disk.set_rules(&["stall sync /data/log/*.log"]);
    assert_leases_outlast(&cluster, stall, || disk.set_rules(&[]));
}

#[test]
#[ignore = "long: make test-full"]
fn compact_succeeds_right_after_deleting_what_has_filled_the_disk() {
    let env = TestEnv::new();
    let Some(volume) = volume_of(&env, "small", 200) else { return };
    let cluster = Cluster::bootstrap(vec![env.node("full").on_volume(volume)], &FLAGS);
    let client = cluster.client();
    let value = incompressible_value();
    // The first refusals end when the log has shrunk.
    let mut written = 0;
    let mut refusals = 0;
    while refusals < 4 {
        let key = format!("logs/{written}").into();
        match client.put(key, value.clone(), CallOptions::default()).wait() {
            Ok(_) => {
                written += 1;
                refusals = 0;
            }
            Err(error) if matches!(error.kind(), Kind::StorageFull | Kind::Timeout) => {
                refusals += 1
            }
            Err(error) => panic!("{error}"),
        }
    }
    let endpoints = cluster.endpoints_flag();
    distkv(&["delete-prefix", "logs/", &endpoints, "--timeout=30"]).ok();
    let report = distkv(&["compact", "--all", "--json", &endpoints, "--timeout=30"]).ok();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert!(report["nodes"][0]["bytes_after"].as_u64().unwrap() < 1 << 20, "{report}");
}
