//! Tests of concurrent reads through a thin client, which batches them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kvcore::api::{Bytes, CallOptions, Change, Client, Consistency};

use crate::cluster::{Cluster, StopOnDrop};

const KEYS: usize = 16;

fn key(number: usize) -> Bytes {
    format!("key {number}").into()
}

fn write_all(client: &Client, version: u64) {
    let put = |number| Change::Put { key: key(number), value: version.to_string().into() };
    client.commit(Vec::new(), (0..KEYS).map(put).collect(), CallOptions::default()).wait().unwrap();
}

fn read_all(client: &Client, consistency: Consistency) -> Vec<u64> {
    let options = CallOptions { consistency, ..CallOptions::default() };
    let gets: Vec<_> = (0..KEYS).map(|number| client.get(key(number), options.clone())).collect();
    let values = gets.into_iter().map(|get| get.wait().unwrap().unwrap().value);
    values.map(|value| str::from_utf8(&value).unwrap().parse().unwrap()).collect()
}

#[test]
fn a_transaction_is_never_missed_once_it_was_acknowledged_or_seen() {
    let cluster = Cluster::start(3, 8, true);
    let reader = cluster.connect();
    let writer = cluster.client(0);
    write_all(&writer, 0);
    let done = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _stop_guard = StopOnDrop(&done);
            for version in 1..=40 {
                write_all(&writer, version);
                acknowledged.store(version, Ordering::SeqCst);
            }
        });
        let mut newest = 0;
        for consistency in [Consistency::Linearizable, Consistency::Lease].into_iter().cycle() {
            let finished = done.load(Ordering::SeqCst);
            newest = acknowledged.load(Ordering::SeqCst).max(newest);
            let versions = read_all(&reader, consistency);
            assert!(
                versions.iter().all(|version| *version >= newest),
                "{versions:?} after {newest}"
            );
            newest = versions.into_iter().max().unwrap();
            if finished {
                break;
            }
        }
        assert_eq!(newest, 40);
    });
    reader.close();
    cluster.close();
}
