//! A disk that is full or stalled for a while ends no lease of a live holder, and does not keep `compact` from working.

use std::time::Duration;

use cluster::{Cluster, Stage, distkv, eventually, patient, throughout};
use kvcore::api::{Bytes, CallOptions, Client, Expiry, Kind, Lease};
use kvcore::types::Token;

use crate::full_disk::volume_of;

const TIMEOUT: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(2);
const LEASES: u64 = 8;
const FLAGS: [&str; 2] = ["--log-budget=128MiB", "--memory-limit=128MiB"];

fn lease_with_key(client: &Client, key: String) -> Lease {
    let lease = client.lease(TTL, CallOptions::default()).wait().unwrap();
    let expiry = Expiry::Lease(lease.id());
    client.put_with(key.into(), "up".into(), expiry, None, CallOptions::default()).wait().unwrap();
    lease
}

/// Calls `disturb` until no renewal has been logged for well over a TTL, and then `repair`.
#[track_caller]
fn assert_leases_outlast(cluster: &Cluster, disturb: impl Fn(), repair: impl FnOnce()) {
    let (client, leaving) = (patient(&cluster.endpoints()), patient(&cluster.endpoints()));
    let count = |prefix: &'static str| client.count(prefix.into(), CallOptions::default()).wait();
    let live = Vec::from_iter((0..LEASES).map(|n| lease_with_key(&client, format!("live/{n}"))));
    let _dead = lease_with_key(&leaving, "dead".into());
    eventually(TIMEOUT, "renewals to fail", || {
        disturb();
        live.iter().all(Lease::is_lost).then_some(()).ok_or("some are confirmed")
    });
    leaving.close();
    throughout(TTL, "the outage", || {
        disturb();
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
    let stage = Stage::new();
    let Some(volume) = volume_of(&stage, "small", 128) else { return };
    let cluster = Cluster::found(vec![stage.seat("full").on_volume(volume)], &FLAGS);
    let volume = cluster.seats[0].volume();
    assert_leases_outlast(&cluster, || _ = volume.fill(), || volume.drain());
}

#[test]
#[ignore = "long: make test-full"]
fn leases_outlast_a_stalled_disk() {
    let stage = Stage::new();
    let cluster = Cluster::found(vec![stage.seat("stalled").on_power()], &FLAGS);
    let power = cluster.seats[0].power();
    let stall = || power.rule(&["stall sync /data/log/*.log"]);
    assert_leases_outlast(&cluster, stall, || power.rule(&[]));
}

#[test]
#[ignore = "long: make test-full"]
fn compact_succeeds_right_after_deleting_what_has_filled_the_disk() {
    let stage = Stage::new();
    let Some(volume) = volume_of(&stage, "small", 200) else { return };
    let cluster = Cluster::found(vec![stage.seat("full").on_volume(volume)], &FLAGS);
    let client = patient(&cluster.endpoints());
    // 512 KiB that do not compress.
    let value = Bytes::from_iter(
        (0..1_u32 << 16).flat_map(|n| Token::of(&n.to_le_bytes()).0.to_le_bytes()),
    );
    // The first refusals end when the log has shrunk.
    let (mut written, mut refusals) = (0, 0);
    while refusals < 4 {
        let key = format!("logs/{written}").into();
        match client.put(key, value.clone(), CallOptions::default()).wait() {
            Ok(_) => (written, refusals) = (written + 1, 0),
            Err(error) if matches!(error.kind(), Kind::StorageFull | Kind::Timeout) => {
                refusals += 1
            }
            Err(error) => panic!("{error}"),
        }
    }
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    distkv(&["delete-prefix", "logs/", &endpoints, "--timeout=30"]).ok();
    let report = distkv(&["compact", "--json", &endpoints, "--timeout=30"]).ok();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert!(report["nodes"][0]["bytes_after"].as_u64().unwrap() < 1 << 20, "{report}");
}
