//! Tests of follower reads.

use std::time::Duration;

use bytes::Bytes;
use kvcore::api::{
    CallOptions, Client, Consistency, Entry, Kind, NodeConfig, Prefer, Result, ScanOptions,
};

use crate::cluster::{Cluster, eventually, put};

fn read(
    client: &Client,
    key: &str,
    consistency: Consistency,
    prefer: Prefer,
) -> Result<Option<Entry>> {
    let timeout = Some(Duration::from_secs(2));
    let options = CallOptions { consistency, prefer, timeout, ..CallOptions::default() };
    client.get(Bytes::from(key.to_owned()), options).wait()
}

#[test]
fn follower_reads_are_linearizable() {
    let cluster = Cluster::start(3, 8, false);
    let thin = cluster.connect();
    let clients = [cluster.client(0), cluster.client(1), cluster.client(2), thin];
    for round in 0..200 {
        let writer = &clients[round % 4];
        let key = format!("key {}", round % 16);
        let revision = put(writer, &key, &round.to_string()).unwrap();
        for reader in &clients {
            let entry =
                read(reader, &key, Consistency::Linearizable, Prefer::Nearest).unwrap().unwrap();
            assert_eq!((entry.value, entry.revision), (round.to_string().into(), revision));
            assert_eq!(entry.consistency, Consistency::Linearizable);
        }
    }
    drop(clients);
    cluster.close();
}

#[test]
fn reads_report_their_consistency() {
    let cluster = Cluster::start(3, 8, false);
    let client = cluster.client(0);
    put(&client, "key", "value").unwrap();
    let served_as = |consistency| {
        let entry = read(&client, "key", consistency, Prefer::Leader).unwrap();
        entry.map(|entry| entry.consistency)
    };
    assert_eq!(served_as(Consistency::Linearizable), Some(Consistency::Linearizable));
    // A new leader may not have a lease yet.
    eventually("a lease", || served_as(Consistency::Lease) == Some(Consistency::Lease));
    eventually("the write is replicated", || {
        served_as(Consistency::Stale) == Some(Consistency::Stale)
    });
    for consistency in [Consistency::Stale, Consistency::Linearizable] {
        let scan = client.scan(ScanOptions { consistency, ..ScanOptions::default() }).unwrap();
        assert_eq!(scan.consistency(), None, "no page was fetched yet");
        scan.next().wait().unwrap();
        assert_eq!(scan.consistency(), Some(consistency));
    }
    cluster.close();
}

#[test]
fn reads_from_a_local_leader_complete_synchronously() {
    // A single voter needs no round trip to confirm its leadership.
    let cases = [(1, Consistency::Linearizable), (1, Consistency::Lease), (3, Consistency::Lease)];
    for (nodes, consistency) in cases {
        let cluster = Cluster::start(nodes, 8, false);
        let clients: Vec<_> = (0..nodes).map(|number| cluster.client(number)).collect();
        put(&clients[0], "key", "value").unwrap();
        let options = || CallOptions { consistency, ..CallOptions::default() };
        // Whether 1,000 consecutive reads are ready when the call returns.
        let is_synchronous = |client: &Client| {
            (0..1000).all(|_| {
                let get = client.get("key".into(), options());
                let ready = get.is_ready();
                let entry = get.wait().unwrap().unwrap();
                ready && entry.value == "value" && entry.consistency == consistency
            })
        };
        eventually("reads complete synchronously", || clients.iter().any(is_synchronous));
        drop(clients);
        cluster.close();
    }
}

#[test]
fn a_lagging_replica_falls_back_to_the_leader() {
    let mut slow = NodeConfig::default();
    slow.storage.snapshot_rate = 1 << 20;
    let mut cluster = Cluster::start_with_config(&slow, 3, 1, true);
    cluster.stop(2);
    let writer = cluster.client(0);
    // `snapshot_rate` also throttles old log entries, so catching up takes 30 s.
    for number in 0..30 {
        let value = Bytes::from(vec![0; 1 << 20]);
        writer.put(format!("large {number}").into(), value, CallOptions::default()).wait().unwrap();
    }
    for number in 0..1100 {
        put(&writer, "key", &number.to_string()).unwrap();
    }
    cluster.restart(2);
    let client = cluster.client(2);
    let nearest = CallOptions { prefer: Prefer::Nearest, ..CallOptions::default() };
    let found = client.get("key".into(), nearest).wait().unwrap();
    assert_eq!(found.unwrap().value, "1099");
    let local = read(&client, "key", Consistency::Stale, Prefer::Nearest).unwrap();
    assert_eq!(local, None, "the replica must still be lagging");
    cluster.close();
}

#[test]
fn stale_reads_need_no_majority() {
    let mut cluster = Cluster::start(3, 8, true);
    let client = cluster.client(1);
    for number in 0..16 {
        put(&client, &format!("key {number}"), "value").unwrap();
    }
    let all_replicated = || {
        (0..16).all(|number| {
            let found = read(&client, &format!("key {number}"), Consistency::Stale, Prefer::Leader);
            found.unwrap().is_some_and(|entry| entry.value == "value")
        })
    };
    eventually("all keys are replicated", all_replicated);
    cluster.stop(0);
    cluster.stop(2);
    assert!(all_replicated(), "without a quorum");
    let fresh = read(&client, "key 1", Consistency::Linearizable, Prefer::Nearest).unwrap_err();
    assert!(matches!(fresh.kind(), Kind::Unavailable | Kind::Timeout), "{fresh}");
    cluster.restart(0);
    cluster.restart(2);
    eventually("a majority", || {
        read(&client, "key 1", Consistency::Linearizable, Prefer::Nearest).is_ok()
    });
    cluster.close();
}
