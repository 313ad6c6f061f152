//! Tests of multi-key calls and range scans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore::api::{CallOptions, Change, Changed, Client, Kind, ScanOptions, limits};

use crate::cluster::{Cluster, StopOnDrop, assert_fails, eventually, long_timeout, metric};

fn options() -> CallOptions {
    CallOptions::default()
}

/// Collects all key-value pairs of a scan.
fn scan(client: &Client, options: ScanOptions) -> Vec<(Bytes, Bytes)> {
    let scan = client.scan(options).unwrap();
    let mut all = Vec::new();
    loop {
        let pairs = scan.next().wait().unwrap();
        if pairs.is_empty() {
            assert!(scan.next().wait().unwrap().is_empty(), "the scan stays finished");
            return all;
        }
        all.extend(pairs.into_iter().map(|pair| (pair.key, pair.value)));
    }
}

/// Keys of various lengths, with values from empty to larger than a page.
fn model() -> BTreeMap<Bytes, Bytes> {
    let mut model = BTreeMap::new();
    for number in 0..3000_u32 {
        let mixed = number.wrapping_mul(2_654_435_761).to_be_bytes();
        let key = [&mixed[..1 + number as usize % 4], &number.to_le_bytes()].concat();
        let length = if number % 500 == 0 { 40_000 } else { number as usize % 50 };
        model.insert(key.into(), vec![number as u8; length].into());
    }
    for key in [&b"\0"[..], b"\xFF", b"\xFF\xFF", b"\xFF\xFF\0", b"a", b"a\0"] {
        model.insert(Bytes::from_static(key), Bytes::from_static(b"at an edge"));
    }
    model
}

fn fill(client: &Client, model: &BTreeMap<Bytes, Bytes>) {
    let pairs: Vec<_> = model.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    for revision in client.put_many(pairs, options()).wait().unwrap() {
        assert!(revision.unwrap() > 0);
    }
}

#[test]
fn a_scan_returns_every_key_once_and_in_order() {
    let cluster = Cluster::start(3, 8, false);
    let model = model();
    fill(&cluster.client(0), &model);
    for client in [cluster.client(0), cluster.client(2), cluster.connect()] {
        let expected = |wanted: &dyn Fn(&Bytes) -> bool| -> Vec<(Bytes, Bytes)> {
            let matching = model.iter().filter(|(key, _)| wanted(key));
            matching.map(|(key, value)| (key.clone(), value.clone())).collect()
        };
        let all = ScanOptions::default;
        assert!(scan(&client, all()) == expected(&|_| true), "all");
        let mut backwards = expected(&|_| true);
        backwards.reverse();
        assert!(scan(&client, ScanOptions { reverse: true, ..all() }) == backwards, "backwards");
        for prefix in [&b"a"[..], b"\xFF", b"\xFF\xFF", b"\x12\x34", b"there is none"] {
            let with_prefix = expected(&|key| key.starts_with(prefix));
            let prefix = Some(Bytes::from_static(prefix));
            let reverse = ScanOptions { prefix: prefix.clone(), reverse: true, ..all() };
            assert!(scan(&client, ScanOptions { prefix: prefix.clone(), ..all() }) == with_prefix);
            let mut found = scan(&client, reverse);
            found.reverse();
            assert!(found == with_prefix, "{prefix:?} backwards");
        }
        let start = Bytes::from_static(b"\x20");
        let end = Bytes::from_static(b"\xFF\xFF");
        let between = expected(&|key| start <= *key && *key < end);
        let range = ScanOptions { start: Some(start.clone()), end: Some(end.clone()), ..all() };
        assert!(scan(&client, range.clone()) == between, "a range");
        let none = ScanOptions { start: Some(end), end: Some(start), ..all() };
        assert_eq!(scan(&client, none), []);
        for limit in [0, 1, 7, between.len(), between.len() + 1] {
            let limited = ScanOptions { limit: Some(limit as u64), ..range.clone() };
            assert!(scan(&client, limited) == between[..limit.min(between.len())], "{limit}");
            let last = ScanOptions { limit: Some(limit as u64), reverse: true, ..range.clone() };
            let mut last = scan(&client, last);
            last.reverse();
            assert!(last == between[between.len() - limit.min(between.len())..], "last {limit}");
        }
        let keys = scan(&client, ScanOptions { keys_only: true, ..all() });
        assert!(keys.iter().map(|(key, _)| key).eq(model.keys()));
        assert!(keys.iter().all(|(_, value)| value.is_empty()));
    }
    cluster.close();
}

#[test]
fn pushed_back_pages_are_returned_again_in_order() {
    let cluster = Cluster::start(1, 8, false);
    let client = cluster.client(0);
    let model = model();
    fill(&client, &model);
    for reverse in [false, true] {
        let scan = client.scan(ScanOptions { reverse, ..ScanOptions::default() }).unwrap();
        let mut expected: Vec<_> = model.keys().cloned().collect();
        if reverse {
            expected.reverse();
        }
        let page = || scan.next().wait().unwrap();
        let first = page();
        let second = page();
        assert!(!first.is_empty() && !second.is_empty());
        scan.give_back(first);
        scan.give_back(second);
        let pages = std::iter::from_fn(|| Some(page()).filter(|page| !page.is_empty()));
        let found: Vec<_> = pages.flatten().map(|pair| pair.key).collect();
        assert!(found == expected, "{} of {}", found.len(), expected.len());
    }
    cluster.close();
}

#[test]
fn a_cancelled_fetch_loses_no_page() {
    let cluster = Cluster::start(1, 8, false);
    let client = cluster.client(0);
    let model = model();
    fill(&client, &model);
    let scan = client.scan(ScanOptions::default()).unwrap();
    let mut found = Vec::new();
    for round in 0_u64.. {
        let op = scan.next();
        // Cancel immediately, after a short wait, or once the page is ready.
        let taken = match round % 4 {
            0 => None,
            1 => op.wait_for(Duration::from_micros(round % 500)),
            2 => {
                eventually("the page", || op.is_ready());
                None
            }
            _ => Some(op.wait()),
        };
        let Some(pairs) = taken else { continue };
        let pairs = pairs.unwrap();
        if pairs.is_empty() {
            break;
        }
        found.extend(pairs.into_iter().map(|pair| (pair.key, pair.value)));
    }
    let expected: Vec<_> = model.into_iter().collect();
    assert!(found == expected, "{} of {}", found.len(), expected.len());
    cluster.close();
}

#[test]
fn keys_only_page_size_ignores_value_sizes() {
    let cluster = Cluster::start(1, 1, false);
    let client = cluster.client(0);
    let pairs: Vec<_> =
        (100..200).map(|n| (Bytes::from(n.to_string()), vec![0; 20_000].into())).collect();
    client.put_many(pairs.clone(), options()).wait().unwrap();
    let keys = ScanOptions { keys_only: true, ..ScanOptions::default() };
    let found = client.scan(keys).unwrap().next().wait().unwrap();
    assert!(found.iter().map(|pair| &pair.key).eq(pairs.iter().map(|(key, _)| key)));
    assert!(found.iter().all(|pair| pair.value.is_empty() && pair.revision > 0));
    cluster.close();
}

#[test]
fn large_values_are_fetched_lazily() {
    let cluster = Cluster::start(3, 1, false);
    for (client, reverse) in [(cluster.client(0), false), (cluster.connect(), true)] {
        let put = |key: &'static str, value: Vec<u8>| {
            client.put(key.into(), value.into(), options()).wait().unwrap()
        };
        let large = |byte| vec![byte; 2 << 20];
        for (key, value) in [("a", vec![1]), ("b", large(1)), ("c", large(1)), ("d", vec![1])] {
            put(key, value);
        }
        let scan = client.scan(ScanOptions { reverse, ..ScanOptions::default() }).unwrap();
        let mut found = scan.next().wait().unwrap();
        assert_eq!(found.len(), 1, "the next one is large");
        let (gone, changed) = if reverse { ("c", "b") } else { ("b", "c") };
        assert!(client.delete(gone.into(), options()).wait().unwrap());
        let revision = put(changed, large(2));
        loop {
            let pairs = scan.next().wait().unwrap();
            if pairs.is_empty() {
                break;
            }
            found.extend(pairs);
        }
        if reverse {
            found.reverse();
        }
        let keys: Vec<_> = found.iter().map(|pair| pair.key.as_ref()).collect();
        assert_eq!(keys, [b"a", changed.as_bytes(), b"d"]);
        assert_eq!((found[1].revision, &found[1].value[..]), (revision, &large(2)[..]));
    }
    cluster.close();
}

#[test]
fn a_scan_returns_revisions() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let put = client.put("a".into(), "1".into(), options()).wait().unwrap();
    let found = client.scan(ScanOptions::default()).unwrap().next().wait().unwrap();
    assert_eq!(found.iter().map(|pair| pair.revision).collect::<Vec<_>>(), [put]);
    let both =
        ScanOptions { prefix: Some("a".into()), start: Some("a".into()), ..ScanOptions::default() };
    assert_eq!(client.scan(both).unwrap().next().wait().unwrap(), found);
    client.close();
    let closed = client.scan(ScanOptions::default()).unwrap().next().wait();
    assert_fails(closed, Kind::Closed);
    cluster.close();
}

#[test]
fn multi_key_calls_return_one_result_per_key() {
    let cluster = Cluster::start(3, 8, false);
    for client in [cluster.client(1), cluster.connect()] {
        let key = |number: u32| Bytes::from(format!("key {number}"));
        let pairs: Vec<_> = (0..500).map(|n| (key(n), Bytes::from(n.to_string()))).collect();
        let revisions: Vec<u64> = client
            .put_many(pairs.clone(), options())
            .wait()
            .unwrap()
            .into_iter()
            .map(Result::unwrap)
            .collect();
        // Unordered, with duplicate and missing keys.
        let requested: Vec<u32> = (0..700).map(|n| n * 7 % 600).collect();
        let keys = requested.iter().map(|number| key(*number)).collect();
        let found = client.get_many(keys, options()).wait().unwrap();
        assert_eq!(found.len(), requested.len());
        for (number, found) in requested.into_iter().zip(found) {
            let entry = found.unwrap().map(|entry| (entry.value, entry.revision));
            let expected = pairs.get(number as usize).map(|(_, value)| value.clone());
            assert_eq!(entry, expected.map(|value| (value, revisions[number as usize])));
        }
        let put = |key: &'static str, value: &'static str| Change::Put {
            key: key.into(),
            value: value.into(),
        };
        let delete = |key: Bytes| Change::Delete { key };
        let changes = vec![
            delete(key(0)),
            put("new", "1"),
            delete(key(999)),
            put("new", "2"),
            delete("new".into()),
        ];
        let done: Vec<_> = client
            .batch(changes, options())
            .wait()
            .unwrap()
            .into_iter()
            .map(Result::unwrap)
            .collect();
        assert_eq!(
            (done[0], done[2], done[4]),
            (
                Changed::Deleted { existed: true },
                Changed::Deleted { existed: false },
                Changed::Deleted { existed: true },
            )
        );
        let (Changed::Put { revision: first }, Changed::Put { revision: second }) =
            (done[1], done[3])
        else {
            panic!("{done:?}");
        };
        assert!(first < second, "applied in order");
        let gone = client.get_many(vec![key(0), "new".into()], options()).wait().unwrap();
        assert!(gone.into_iter().all(|found| found.unwrap().is_none()));
        assert_eq!(client.get_many(Vec::new(), options()).wait().unwrap().len(), 0);
        assert_eq!(client.put_many(Vec::new(), options()).wait().unwrap().len(), 0);
    }
    cluster.close();
}

#[test]
fn keys_of_several_partitions_are_written_together_and_read_at_one_instant() {
    let cluster = Cluster::start(1, 8, false);
    let keys = Vec::from_iter((0..16).map(|number| Bytes::from(format!("key {number}"))));
    let writer = cluster.client(0);
    let reader = cluster.connect();
    let stop = AtomicBool::new(false);
    let rounds = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&stop);
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let round = rounds.fetch_add(1, Ordering::Relaxed);
                let changes = keys.iter().cloned().map(|key| match round % 3 {
                    0 => Change::Delete { key },
                    _ => Change::Put { key, value: round.to_string().into() },
                });
                writer.batch(changes.collect(), long_timeout()).wait().unwrap();
            }
        });
        for reads in 0.. {
            let found = reader.get_many(keys.clone(), long_timeout()).wait().unwrap();
            let values = found.into_iter().map(|entry| entry.unwrap().map(|entry| entry.value));
            assert_eq!(BTreeSet::from_iter(values).len(), 1);
            if reads >= 50 && rounds.load(Ordering::Relaxed) >= 50 {
                break;
            }
        }
    });
    cluster.close();
}

#[test]
fn reading_absent_keys_of_several_partitions_logs_nothing() {
    let cluster = Cluster::start(1, 8, false);
    let client = cluster.connect();
    let keys = Vec::from_iter((0..16).map(|number| Bytes::from(format!("key {number}"))));
    client
        .commit(Vec::new(), vec![Change::Delete { key: keys[0].clone() }], options())
        .wait()
        .unwrap();
    let commits = || metric(cluster.node(0), "requests_total{operation=\"commit\"}");
    let before = commits();
    let found = client.get_many(keys, options()).wait().unwrap();
    assert!(found.into_iter().all(|entry| entry.unwrap().is_none()));
    assert_eq!(commits(), before);
    cluster.close();
}

#[test]
fn oversized_or_invalid_batches_change_nothing() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let kind = |changes: Vec<Change>| client.batch(changes, options()).wait().unwrap_err().kind();
    let put = |key: Bytes, value: Bytes| Change::Put { key, value };
    let number = |number: usize| Bytes::from(number.to_string());
    let many = (0..=limits::BATCH_OPERATIONS).map(|n| put(number(n), Bytes::new()));
    assert_eq!(kind(many.collect()), Kind::TooLarge);
    let large = Bytes::from(vec![0; limits::VALUE_BYTES]);
    assert_eq!(kind((0..3).map(|n| put(number(n), large.clone())).collect()), Kind::TooLarge);
    assert_eq!(
        kind(vec![put("a".into(), Bytes::new()), put(Bytes::new(), Bytes::new())]),
        Kind::InvalidArgument
    );
    let keys = (0..=limits::READ_KEYS).map(number).collect();
    assert_fails(client.get_many(keys, options()).wait(), Kind::TooLarge);
    let conditional = CallOptions { if_absent: true, ..options() };
    let refused = client.put_many(vec![("a".into(), "1".into())], conditional).wait();
    assert_fails(refused, Kind::InvalidArgument);
    assert_eq!(scan(&client, ScanOptions::default()), []);
    // A maximum-size batch for one partition.
    let two = vec![put("a".into(), large.slice(200..)), put("a".into(), large.slice(200..))];
    assert!(client.batch(two, options()).wait().unwrap().into_iter().all(|done| done.is_ok()));
    cluster.close();
}

/// Keys that exist throughout a scan are returned exactly once, despite failovers and concurrent writes.
#[test]
#[ignore = "long: make test-full"]
fn a_scan_survives_node_restarts() {
    const KEYS: u64 = 20_000;
    let mut cluster = Cluster::start(3, 8, true);
    let thin = cluster.connect();
    let key = |number: u64| Bytes::from(format!("{number:08} stays"));
    for chunk in (0..KEYS).collect::<Vec<_>>().chunks(2000) {
        let pairs = chunk.iter().map(|number| (key(*number), Bytes::from(vec![1; 100])));
        let done = thin.put_many(pairs.collect(), options()).wait().unwrap();
        done.into_iter().for_each(|revision| assert!(revision.unwrap() > 0));
    }
    let stop = AtomicBool::new(false);
    let scans = AtomicU64::new(0);
    let stop = &stop;
    let scans = &scans;
    std::thread::scope(|scope| {
        let stop_guard = StopOnDrop(stop);
        // Create and delete keys between the permanent ones.
        let writer = thin.clone();
        scope.spawn(move || {
            for number in (0..KEYS).step_by(37).cycle() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                let key = Bytes::from(format!("{number:08} transient"));
                drop(writer.put(key.clone(), Bytes::new(), options()).wait());
                drop(writer.delete(key, options()).wait());
            }
        });
        let scanning: Vec<_> = [false, true]
            .into_iter()
            .map(|reverse| {
                let thin = thin.clone();
                scope.spawn(move || {
                    while !stop.load(Ordering::Relaxed) {
                        let mut found =
                            scan(&thin, ScanOptions { reverse, ..ScanOptions::default() });
                        if reverse {
                            found.reverse();
                        }
                        assert!(found.is_sorted_by(|one, other| one.0 < other.0), "out of order");
                        let permanent: BTreeSet<_> = found
                            .into_iter()
                            .map(|(key, _)| key)
                            .filter(|key| key.ends_with(b"stays"))
                            .collect();
                        assert_eq!(permanent.len() as u64, KEYS);
                        scans.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        let wait_for_progress = || {
            let until = scans.load(Ordering::Relaxed) + 2;
            eventually("scans make progress", || {
                scans.load(Ordering::Relaxed) >= until
                    || scanning.iter().any(|thread| thread.is_finished())
            });
        };
        wait_for_progress();
        for number in [2, 0] {
            cluster.stop(number);
            wait_for_progress();
            cluster.restart(number);
            cluster.wait_stable();
        }
        wait_for_progress();
        drop(stop_guard);
        scanning.into_iter().for_each(|thread| thread.join().unwrap());
    });
    drop(thin);
    cluster.close();
}
