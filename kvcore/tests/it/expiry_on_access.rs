//! Only stale reads can see an expired key that has not been swept yet.

use std::time::Duration;

use kvcore::api::{
    BatchOptions, Bytes, CallOptions, Change, Changed, Check, Client, Consistency, Expiry, Prefer,
    PutOptions, ScanOptions, TtlOptions, UpdateOptions,
};

use crate::cluster::{Cluster, HOUR, long_timeout, put, thin_client};

/// Much shorter than the sweep interval.
const TTL: Duration = Duration::from_millis(5);

type KeyProbe = fn(&Client, Bytes) -> bool;

fn nearest() -> CallOptions {
    CallOptions { prefer: Prefer::Nearest, ..long_timeout() }
}

fn fails(client: &Client, check: Check) -> bool {
    let write = Change::Put { key: "other".into(), value: "1".into() };
    client.commit(vec![check], vec![write], long_timeout()).wait().is_err()
}

const OPERATIONS: &[(&str, KeyProbe)] = &[
    ("get", |client, key| client.get(key, long_timeout()).wait().unwrap().is_some()),
    ("nearest get", |client, key| client.get(key, nearest()).wait().unwrap().is_some()),
    ("lease get", |client, key| {
        let options = CallOptions { consistency: Consistency::Lease, ..long_timeout() };
        client.get(key, options).wait().unwrap().is_some()
    }),
    ("concurrent gets", |client, key| {
        let gets = [(); 32].map(|()| client.get(key.clone(), long_timeout()));
        gets.into_iter().any(|get| get.wait().unwrap().is_some())
    }),
    ("get_many", |client, key| {
        client.get_many(vec![key; 20], nearest()).wait().unwrap().remove(0).unwrap().is_some()
    }),
    ("ttl", |client, key| client.ttl(key, long_timeout()).wait().unwrap().is_some()),
    ("count", |client, key| client.count(key, nearest()).wait().unwrap() > 0),
    ("put if absent", |client, key| {
        client
            .put(key, "2".into(), CallOptions { if_absent: true, ..long_timeout() })
            .wait()
            .is_err()
    }),
    ("delete", |client, key| client.delete(key, long_timeout()).wait().unwrap()),
    ("batch", |client, key| {
        let mut changed =
            client.batch(vec![Change::Delete { key }], long_timeout()).wait().unwrap();
        changed.remove(0).unwrap() == Changed::Deleted { existed: true }
    }),
    ("set_ttl", |client, key| client.set_ttl(key, Some(HOUR), long_timeout()).wait().unwrap()),
    ("increment", |client, key| client.increment(key, 1, long_timeout()).wait().unwrap() > 1),
    ("increment with ttl", |client, key| {
        client
            .increment(key, 1, UpdateOptions { call: long_timeout(), ttl: TtlOptions::ttl(HOUR) })
            .wait()
            .unwrap()
            > 1
    }),
    ("keep_ttl", |client, key| {
        client
            .put(
                key.clone(),
                "2".into(),
                PutOptions { call: long_timeout(), expiry: Expiry::Keep, ..PutOptions::default() },
            )
            .wait()
            .unwrap();
        client.ttl(key, long_timeout()).wait().unwrap().is_none_or(|ttl| ttl.remaining.is_some())
    }),
    ("key check", |client, key| fails(client, Check::absent(key))),
    ("range check", |client, key| fails(client, Check::prefix(key))),
];

#[test]
fn every_operation_treats_an_expired_key_as_absent() {
    let cluster = Cluster::start(3, 2, false);
    let embedded = (0..3).map(|node| cluster.node(node).client().unwrap());
    for (nth, client) in embedded.chain([thin_client(&cluster)]).enumerate() {
        for (name, is_visible) in OPERATIONS {
            for ttl in [HOUR, TTL] {
                let key = Bytes::from(format!("{nth}/{name}/{ttl:?}"));
                let expiry = Expiry::After(ttl);
                client
                    .put(
                        key.clone(),
                        "1".into(),
                        PutOptions { call: long_timeout(), expiry, ..PutOptions::default() },
                    )
                    .wait()
                    .unwrap();
                std::thread::sleep(2 * TTL);
                assert_eq!(is_visible(&client, key.clone()), ttl == HOUR, "{key:?}");
            }
        }
    }
    cluster.close();
}

#[test]
fn a_limited_scan_skips_many_expired_keys_in_either_direction() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    put(&client, "0300 live", "1").unwrap();
    for reverse in [false, true] {
        let puts =
            (0..600).map(|n| Change::Put { key: format!("{n:04}").into(), value: "1".into() });
        let written = client
            .batch(
                puts.collect(),
                BatchOptions {
                    call: long_timeout(),
                    expiry: Expiry::After(TTL),
                    ..BatchOptions::default()
                },
            )
            .wait();
        assert!(written.unwrap().iter().all(Result::is_ok));
        std::thread::sleep(2 * TTL);
        let scan = client.scan(ScanOptions { reverse, limit: Some(1), ..ScanOptions::default() });
        assert_eq!(scan.unwrap().next().wait().unwrap()[0].key, "0300 live");
    }
    cluster.close();
}
