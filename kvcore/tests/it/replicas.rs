//! Tests of follower reads.

use std::time::Duration;

use bytes::Bytes;
use kvcore::api::{
    CallOptions, Client, ClientOptions, Consistency, Entry, Kind, NodeConfig, Prefer, Result,
    ScanOptions,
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
fn any_replica_answers_as_of_now() {
    let cluster = Cluster::start(3, 8, false);
    let thin = Client::connect(&cluster.endpoints(), ClientOptions::default()).wait().unwrap();
    let clients = [cluster.client(0), cluster.client(1), cluster.client(2), thin];
    for round in 0..200 {
        let (writer, key) = (&clients[round % 4], format!("key {}", round % 16));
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
fn a_reader_sees_what_kind_of_read_it_got() {
    let cluster = Cluster::start(3, 8, false);
    let client = cluster.client(0);
    put(&client, "key", "value").unwrap();
    let how = |consistency| {
        let entry = read(&client, "key", consistency, Prefer::Leader).unwrap();
        entry.map(|entry| entry.consistency)
    };
    assert_eq!(how(Consistency::Linearizable), Some(Consistency::Linearizable));
    // The lease of a leader that has just begun may not be there yet.
    eventually("a lease", || how(Consistency::Lease) == Some(Consistency::Lease));
    eventually("it to have come", || how(Consistency::Stale) == Some(Consistency::Stale));
    for consistency in [Consistency::Stale, Consistency::Linearizable] {
        let scan = client.scan(ScanOptions { consistency, ..ScanOptions::default() }).unwrap();
        assert_eq!(scan.consistency(), None, "nothing has come yet");
        scan.next().wait().unwrap();
        assert_eq!(scan.consistency(), Some(consistency));
    }
    cluster.close();
}

#[test]
fn a_leader_in_this_process_is_read_without_waiting_for_a_thread() {
    // Who is alone need not ask anybody else whether it leads.
    let cases = [(1, Consistency::Linearizable), (1, Consistency::Lease), (3, Consistency::Lease)];
    for (nodes, consistency) in cases {
        let cluster = Cluster::start(nodes, 8, false);
        let clients: Vec<_> = (0..nodes).map(|number| cluster.client(number)).collect();
        put(&clients[0], "key", "value").unwrap();
        let options = || CallOptions { consistency, ..CallOptions::default() };
        // There when the call returns, a thousand times in a row.
        let at_once = |client: &Client| {
            (0..1000).all(|_| {
                let get = client.get("key".into(), options());
                let ready = get.is_ready();
                let entry = get.wait().unwrap().unwrap();
                ready && entry.value == "value" && entry.consistency == consistency
            })
        };
        eventually("the leader answers at once", || clients.iter().any(at_once));
        drop(clients);
        cluster.close();
    }
}

#[test]
fn a_replica_that_lies_behind_has_the_leader_answer() {
    let mut slow = NodeConfig::default();
    slow.storage.snapshot_rate = 1 << 20;
    let mut cluster = Cluster::start_like(&slow, 3, 1, true);
    cluster.stop(2);
    let writer = cluster.client(0);
    // What it lacks takes half a minute to get there at that rate, to which entries far behind the newest are held.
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
    let own = read(&client, "key", Consistency::Stale, Prefer::Nearest).unwrap();
    assert_eq!(own, None, "it has caught up: this test proves nothing");
    cluster.close();
}

#[test]
fn stale_reads_need_no_majority() {
    let mut cluster = Cluster::start(3, 8, true);
    let client = cluster.client(1);
    for number in 0..16 {
        put(&client, &format!("key {number}"), "value").unwrap();
    }
    let all_here = || {
        (0..16).all(|number| {
            let found = read(&client, &format!("key {number}"), Consistency::Stale, Prefer::Leader);
            found.unwrap().is_some_and(|entry| entry.value == "value")
        })
    };
    eventually("all to have come", all_here);
    cluster.stop(0);
    cluster.stop(2);
    assert!(all_here(), "without the others");
    let fresh = read(&client, "key 1", Consistency::Linearizable, Prefer::Nearest).unwrap_err();
    assert!(matches!(fresh.kind(), Kind::Unavailable | Kind::Timeout), "{fresh}");
    cluster.restart(0);
    cluster.restart(2);
    eventually("a majority", || {
        read(&client, "key 1", Consistency::Linearizable, Prefer::Nearest).is_ok()
    });
    cluster.close();
}
