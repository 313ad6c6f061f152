//! Tests of three in-process nodes: basic operations, load, and stopping a node under load.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use kvcore::api::{CallOptions, Client, ClientOptions};
use kvcore_types::Kind;

use crate::cluster::{Cluster, StopOnDrop, assert_fails, delete, eventually, get, put, timeout_ms};

fn check_basic_operations(durable: bool) {
    let cluster = Cluster::start(3, 8, durable);
    for writer in 0..3 {
        for number in 0..16 {
            let key = format!("{writer} {number}");
            let value = format!("value {number}");
            assert_eq!(get(&cluster.client(writer), &key).unwrap(), None);
            assert!(put(&cluster.client(writer), &key, &value).unwrap() > 0);
            for reader in 0..3 {
                assert_eq!(get(&cluster.client(reader), &key).unwrap(), Some(value.clone()));
            }
            assert!(delete(&cluster.client((writer + 1) % 3), &key).unwrap());
            assert!(!delete(&cluster.client((writer + 2) % 3), &key).unwrap());
            assert_eq!(get(&cluster.client(writer), &key).unwrap(), None);
        }
    }
    cluster.close();
}

#[test]
fn basic_operations_work_at_every_node_in_memory() {
    check_basic_operations(false);
}

#[test]
fn basic_operations_work_at_every_node_on_disk() {
    check_basic_operations(true);
}

#[test]
fn acknowledged_writes_are_visible_at_other_nodes() {
    let cluster = Cluster::start(3, 8, false);
    std::thread::scope(|scope| {
        for thread in 0..12 {
            let writer = cluster.client(thread % 3);
            let reader = cluster.client((thread + 1) % 3);
            scope.spawn(move || {
                for round in 0..60 {
                    let key = format!("{thread} {}", round % 3);
                    let value = round.to_string();
                    put(&writer, &key, &value).unwrap();
                    assert_eq!(get(&reader, &key).unwrap(), Some(value));
                }
            });
        }
    });
    cluster.close();
}

#[test]
fn a_hundred_concurrent_clients() {
    let cluster = Cluster::start(3, 8, true);
    let clients: Vec<Client> = (0..100)
        .map(|number| match number % 4 {
            3 => cluster.connect(),
            node => cluster.client(node),
        })
        .collect();
    let started = Instant::now();
    for round in 0..20 {
        let value = Bytes::from(round.to_string());
        let key = |number: usize| Bytes::from(format!("client {number}"));
        let puts: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| client.put(key(number), value.clone(), CallOptions::default()))
            .collect();
        for put in puts {
            put.wait().unwrap();
        }
        let gets: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| client.get(key(99 - number), CallOptions::default()))
            .collect();
        for get in gets {
            assert_eq!(get.wait().unwrap().unwrap().value, value);
        }
    }
    println!("4,000 operations of 100 clients: {:?}", started.elapsed());
    drop(clients);
    cluster.close();
}

#[test]
#[ignore = "long: make test-full"]
fn closing_a_node_under_load_fails_no_write() {
    let mut cluster = Cluster::start(3, 8, true);
    let done = AtomicBool::new(false);
    let clients: Vec<Client> = (0..9)
        .map(|n| if n % 3 == 2 { cluster.connect() } else { cluster.client(n % 3) })
        .collect();
    let rounds: Vec<AtomicU64> = clients.iter().map(|_| AtomicU64::new(0)).collect();
    // Waits until each client has completed five more rounds.
    let wait_for_progress = |what: &str| {
        let now =
            || rounds.iter().map(|completed| completed.load(Ordering::Relaxed)).collect::<Vec<_>>();
        let before = now();
        eventually(what, || now().iter().zip(&before).all(|(now, before)| *now >= before + 5));
    };
    let acknowledged = std::thread::scope(|scope| {
        let stop_guard = StopOnDrop(&done);
        let writers: Vec<_> = clients
            .iter()
            .enumerate()
            .map(|(number, client)| {
                let done = &done;
                let completed = &rounds[number];
                scope.spawn(move || {
                    let mut last = 0_u64;
                    while !done.load(Ordering::Relaxed) {
                        for key in 0..8 {
                            let value = (last + 1).to_string();
                            put(client, &format!("{number} {key}"), &value).unwrap();
                        }
                        last += 1;
                        completed.store(last, Ordering::Relaxed);
                    }
                    last
                })
            })
            .collect();
        wait_for_progress("the load begins");
        cluster.stop(2);
        wait_for_progress("the load continues without the node");
        drop(stop_guard);
        writers.into_iter().map(|writer| writer.join().unwrap()).collect::<Vec<u64>>()
    });
    for (number, last) in acknowledged.into_iter().enumerate() {
        assert!(last > 0);
        for key in 0..8 {
            let found = get(&cluster.client(0), &format!("{number} {key}")).unwrap();
            assert_eq!(found, Some(last.to_string()));
        }
    }
    // The node catches up after a restart.
    cluster.restart(2);
    cluster.wait_stable();
    assert!(get(&cluster.client(2), "0 0").unwrap().is_some());
    drop(clients);
    cluster.close();
}

#[test]
fn closed_handles_return_closed() {
    let cluster = Cluster::start(1, 4, false);
    let node = cluster.node(0).clone();
    let first = cluster.client(0);
    let second = cluster.client(0);
    let thin = Client::connect(&node.address(), ClientOptions::default()).wait().unwrap();
    put(&thin, "key", "value").unwrap();
    first.close();
    first.close();
    assert_fails(put(&first, "key", "other"), Kind::Closed);
    assert_eq!(get(&second, "key").unwrap(), Some("value".into()));
    node.close().unwrap();
    node.close().unwrap();
    assert_fails(get(&second, "key"), Kind::Closed);
    assert_eq!(node.client().err().unwrap().kind(), Kind::Closed);
    assert_fails(node.status().wait(), Kind::Closed);
    // A thin client reaches no node within its timeout.
    let error = thin.get(Bytes::from_static(b"key"), timeout_ms(300)).wait().unwrap_err();
    assert_eq!(error.kind(), Kind::Unavailable);
    thin.close();
    assert_fails(get(&thin, "key"), Kind::Closed);
    cluster.close();
}
