//! No operation but a stale read sees a key whose TTL is over, although the sweep has not come yet.

use std::time::Duration;

use kvcore::api::{
    Bytes, CallOptions, Change, Changed, Check, Client, Consistency, Expiry, Prefer, ScanOptions,
    TtlOptions,
};

use crate::cluster::{Cluster, put};
use crate::secure::long;
use crate::watches::thin;

/// Far less than the period of the sweep.
const TTL: Duration = Duration::from_millis(5);
const HOUR: Duration = Duration::from_secs(3600);

type Sees = fn(&Client, Bytes) -> bool;

fn nearest() -> CallOptions {
    CallOptions { prefer: Prefer::Nearest, ..long() }
}

fn fails(client: &Client, check: Check) -> bool {
    let write = Change::Put { key: "other".into(), value: "1".into() };
    client.commit(vec![check], vec![write], long()).wait().is_err()
}

const OPERATIONS: &[(&str, Sees)] = &[
    ("get", |client, key| client.get(key, long()).wait().unwrap().is_some()),
    ("nearest get", |client, key| client.get(key, nearest()).wait().unwrap().is_some()),
    ("lease get", |client, key| {
        let options = CallOptions { consistency: Consistency::Lease, ..long() };
        client.get(key, options).wait().unwrap().is_some()
    }),
    ("concurrent gets", |client, key| {
        let gets = [(); 32].map(|()| client.get(key.clone(), long()));
        gets.into_iter().any(|get| get.wait().unwrap().is_some())
    }),
    ("get_many", |client, key| {
        client.get_many(vec![key; 20], nearest()).wait().unwrap().remove(0).unwrap().is_some()
    }),
    ("ttl", |client, key| client.ttl(key, long()).wait().unwrap().is_some()),
    ("count", |client, key| client.count(key, nearest()).wait().unwrap() > 0),
    ("put if absent", |client, key| {
        client.put(key, "2".into(), CallOptions { if_absent: true, ..long() }).wait().is_err()
    }),
    ("delete", |client, key| client.delete(key, long()).wait().unwrap()),
    ("batch", |client, key| {
        let mut changed = client.batch(vec![Change::Delete { key }], long()).wait().unwrap();
        changed.remove(0).unwrap() == Changed::Deleted { existed: true }
    }),
    ("set_ttl", |client, key| client.set_ttl(key, Some(HOUR), long()).wait().unwrap()),
    ("increment", |client, key| client.increment(key, 1, long()).wait().unwrap() > 1),
    ("increment with ttl", |client, key| {
        client.increment_with(key, 1, TtlOptions::ttl(HOUR), long()).wait().unwrap() > 1
    }),
    ("keep_ttl", |client, key| {
        client.put_with(key.clone(), "2".into(), Expiry::Keep, None, long()).wait().unwrap();
        client.ttl(key, long()).wait().unwrap().is_none_or(|ttl| ttl.remaining.is_some())
    }),
    ("key check", |client, key| fails(client, Check::absent(key))),
    ("range check", |client, key| fails(client, Check::prefix(key))),
];

#[test]
fn every_operation_finds_an_overdue_key_absent() {
    let cluster = Cluster::start(3, 2, false);
    let embedded = (0..3).map(|node| cluster.node(node).client().unwrap());
    for (nth, client) in embedded.chain([thin(&cluster)]).enumerate() {
        for (name, sees) in OPERATIONS {
            for ttl in [HOUR, TTL] {
                let key = Bytes::from(format!("{nth}/{name}/{ttl:?}"));
                let expiry = Expiry::After(ttl);
                client.put_with(key.clone(), "1".into(), expiry, None, long()).wait().unwrap();
                std::thread::sleep(2 * TTL);
                assert_eq!(sees(&client, key.clone()), ttl == HOUR, "{key:?}");
            }
        }
    }
    cluster.close();
}

#[test]
fn a_short_scan_passes_over_many_overdue_keys_in_either_direction() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin(&cluster);
    put(&client, "0300 live", "1").unwrap();
    for reverse in [false, true] {
        let puts =
            (0..600).map(|n| Change::Put { key: format!("{n:04}").into(), value: "1".into() });
        let written = client.batch_with(puts.collect(), Expiry::After(TTL), false, long()).wait();
        assert!(written.unwrap().iter().all(Result::is_ok));
        std::thread::sleep(2 * TTL);
        let scan = client.scan(ScanOptions { reverse, limit: Some(1), ..ScanOptions::default() });
        assert_eq!(scan.unwrap().next().wait().unwrap()[0].key, "0300 live");
    }
    cluster.close();
}
