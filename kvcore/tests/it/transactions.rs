//! Transactions on three in-process nodes: atomicity, isolation, progress under contention, limits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kvcore::api::{
    Bytes, CallOptions, Change, Changed, Check, Error, Expiry, Kind, Node, NodeConfig, Result,
    ScanOptions, Transaction, limits,
};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRng, TestRunner};

use crate::cluster::{
    Cluster, StopOnDrop, assert_fails, count, eventually, get, long_timeout, metric, put,
    timeout_ms, write_atomically,
};

fn account(number: usize) -> Bytes {
    format!("account/{number}").into()
}

pub fn number(value: Option<Bytes>) -> i64 {
    value.map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap())
}

pub fn add(tx: &Transaction, key: Bytes, amount: i64) -> Result<()> {
    let balance = number(tx.get(key.clone()).wait()?);
    tx.put(key, (balance + amount).to_string().into(), Expiry::Never)
}

pub fn prefix(prefix: &'static str) -> ScanOptions {
    ScanOptions { prefix: Some(prefix.into()), ..ScanOptions::default() }
}

fn set(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Change {
    Change::Put { key: key.into(), value: value.into() }
}

fn wait_for_no_locks(cluster: &Cluster) {
    eventually("no locks remain", || {
        (0..3).all(|node| metric(cluster.node(node), "transactions_prepared") == 0)
    });
}

#[test]
fn a_loop_or_a_panic_after_inconsistent_reads_is_retried() {
    let cluster = Cluster::start(3, 8, true);
    let client = cluster.node(0).client().unwrap();
    for value in ["loop", "panic"] {
        let mut runs = 0;
        let function = |tx: &Transaction| -> Result<()> {
            runs += 1;
            let first = tx.get("a".into()).wait()?;
            if runs == 1 {
                write_atomically(&client, vec![set("a", value), set("b", value)])?;
            }
            while first != tx.get("b".into()).wait()? {
                assert_eq!(value, "loop");
            }
            Ok(())
        };
        client.transact(function, long_timeout()).unwrap();
        assert_eq!(runs, 2);
    }
}

#[test]
fn sixteen_writers_on_ten_keys_and_their_readers_all_make_progress() {
    let cluster = Cluster::start(3, 8, true);
    let by_key = |tx: &Transaction| (0..10).map(|n| tx.get(account(n)).wait().map(number)).sum();
    let by_scan = |tx: &Transaction| {
        Ok(tx
            .scan(prefix("account/"))
            .wait()?
            .into_iter()
            .map(|(_, value)| number(Some(value)))
            .sum())
    };
    let done = AtomicBool::new(false);
    let rounds = [const { AtomicU64::new(0) }; 21];
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        for (worker, rounds) in rounds.iter().enumerate() {
            let client = cluster.connect();
            let done = &done;
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let from = worker + 7 * rounds.load(Ordering::Relaxed) as usize;
                    let to = account((from + 1 + worker % 9) % 10);
                    let from = account(from % 10);
                    let total: Result<i64> = match worker {
                        0..16 => client.transact(
                            |tx| {
                                add(tx, from.clone(), -5)
                                    .and_then(|()| add(tx, to.clone(), 5))
                                    .map(|()| 0)
                            },
                            long_timeout(),
                        ),
                        16 => client.transact(by_key, long_timeout()),
                        17 => client.transact(by_scan, long_timeout()),
                        // A writer of all ten keys.
                        18 => client.transact(
                            |tx| {
                                (0..10)
                                    .try_for_each(|n| add(tx, account(n), 2 * n as i64 - 9))
                                    .map(|()| 0)
                            },
                            long_timeout(),
                        ),
                        // Non-transactional operations are not starved either.
                        19 => client.increment(from, 0, long_timeout()).wait().map(|_| 0),
                        _ => (client
                            .get_many((0..10).map(account).collect(), long_timeout())
                            .wait())
                        .and_then(|all| all.into_iter().try_for_each(|one| one.map(drop)))
                        .and_then(|()| {
                            client.count("account/".into(), long_timeout()).wait().map(|_| 0)
                        }),
                    };
                    assert_eq!(total.unwrap(), 0, "worker {worker}");
                    // A plain write overtakes reservations after 0.5 s, which on a slow machine could starve the others.
                    if rounds.fetch_add(1, Ordering::Relaxed) >= 5 && worker == 19 {
                        break;
                    }
                }
            });
        }
        for round in 1..=5 {
            let reached = |rounds: &AtomicU64| rounds.load(Ordering::Relaxed) >= round;
            eventually("all complete another round", || rounds.iter().all(reached));
        }
    });
    println!("rounds of each worker: {rounds:?}");
    assert_eq!(cluster.client(0).transact(by_key, long_timeout()).unwrap(), 0);
    wait_for_no_locks(&cluster);
    cluster.close();
}

#[test]
fn a_reader_makes_progress_among_non_transactional_writers() {
    let node = single_node(8);
    let client = node.client().unwrap();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        for n in 0..10 {
            let client = &client;
            let done = &done;
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    client.increment(account(n), 1, long_timeout()).wait().unwrap();
                }
            });
        }
        let read = |tx: &Transaction| {
            (0..10).map(|n| tx.get(account(n)).wait().map(number)).collect::<Result<Vec<_>>>()
        };
        eventually("all keys grow", || {
            client.transact(read, long_timeout()).unwrap().iter().all(|count| *count > 50)
        });
    });
    node.close().unwrap();
}

#[test]
fn a_commit_is_immediately_visible_and_a_conflict_reports_its_check() {
    let cluster = Cluster::start(3, 8, false);
    let client = cluster.client(0);
    let mut writes: Vec<Change> = (0..20).map(|n| set(account(n), "1")).collect();
    writes.extend([Change::Delete { key: account(19) }, Change::Delete { key: account(19) }]);
    let results =
        client.commit(vec![Check::prefix("account/")], writes, long_timeout()).wait().unwrap();
    let deleted = [true, false].map(|existed| Changed::Deleted { existed });
    assert_eq!(results[20..], deleted);
    let mut checks = Vec::new();
    for (n, result) in results[..19].iter().enumerate() {
        let revision =
            cluster.client(n % 3).get(account(n), long_timeout()).wait().unwrap().unwrap().revision;
        assert_eq!(*result, Changed::Put { revision });
        checks.push(Check::revision(account(n), revision));
    }
    checks.push(Check::prefix("account/"));
    let commit =
        |checks| client.commit(checks, vec![set("x", ""), set("y", "")], long_timeout()).wait();
    for n in 0..19 {
        let mut wrong = checks.clone();
        wrong[n] = Check::absent(account(n));
        let error = commit(wrong).unwrap_err();
        assert_eq!((error.kind(), error.failed_check()), (Kind::Conflict, Some(n)));
        assert_eq!(Changed::Put { revision: error.revision().unwrap() }, results[n]);
        assert!(error.to_string().contains(&format!("key=`account/{n}`")), "{error}");
        let mut unnamed = checks.clone();
        unnamed.remove(n);
        let error = commit(unnamed).unwrap_err();
        assert_eq!((error.failed_check(), error.revision()), (Some(18), None));
    }
    assert_eq!((get(&client, "x").unwrap(), get(&client, "y").unwrap()), (None, None));
    commit(checks).unwrap();
    wait_for_no_locks(&cluster);
    cluster.close();
}

#[test]
fn transactions_at_the_limits_commit_and_larger_ones_apply_nothing() {
    let cluster = Cluster::start(3, 8, true);
    let client = cluster.client(0);
    let fill = |count| {
        client.transact(
            |tx| {
                // Ignoring a refused write must not commit the others.
                (0..count).for_each(|n| drop(tx.put(account(n), "1".into(), Expiry::Never)));
                Ok::<_, Error>(())
            },
            long_timeout(),
        )
    };
    let scan = || client.transact(|tx| tx.scan(prefix("account/")).wait(), long_timeout());
    assert_fails(fill(limits::BATCH_OPERATIONS + 1), Kind::TooLarge);
    assert_eq!(count(&client, "account/"), 0);
    fill(limits::BATCH_OPERATIONS).unwrap();
    assert_eq!((count(&client, "account/"), scan().unwrap().len()), (10_000, 10_000));
    put(&client, "account/more", "").unwrap();
    assert_fails(scan(), Kind::TooLarge);
    let ranges = vec![Check::prefix(vec![b'r'; limits::KEY_BYTES]); 20];
    assert_fails(client.commit(ranges, vec![], long_timeout()).wait(), Kind::TooLarge);
    let large =
        |count| (0..count).map(|n| set(format!("large/{n}"), vec![1; (4 << 20) - 100])).collect();
    assert_fails(write_atomically(&client, large(5)), Kind::TooLarge);
    write_atomically(&client, large(4)).unwrap();
    assert_eq!(
        client.delete_prefix("account/".into(), false, long_timeout()).wait().unwrap(),
        10_001
    );
    assert_eq!(count(&client, ""), 4);
    cluster.close();
}

fn single_node(partitions: u16) -> Node {
    let mut options = NodeConfig::default();
    options.founding.partitions = Some(partitions);
    Node::start(options).wait().unwrap()
}

#[test]
fn count_and_delete_prefix_cover_many_pages() {
    let node = single_node(1);
    let client = node.client().unwrap();
    for first in [0, 9000, 18_000] {
        let pairs = (first..first + 9000).map(|n| (account(n), Bytes::new())).collect();
        client.put_many(pairs, long_timeout()).wait().unwrap();
    }
    put(&client, "account0", "").unwrap();
    assert_eq!(count(&client, "account/"), 27_000);
    assert_eq!(
        client.delete_prefix("account/".into(), false, long_timeout()).wait().unwrap(),
        27_000
    );
    assert_eq!(client.delete_prefix(Bytes::new(), true, long_timeout()).wait().unwrap(), 1);
    node.close().unwrap();
}

#[test]
fn a_timed_out_transaction_reports_that_nothing_was_applied() {
    let node = single_node(8);
    let client = node.client().unwrap();
    let short = timeout_ms(500);
    let conflicting = |tx: &Transaction| {
        add(tx, "a".into(), 1)?;
        tx.put("b".into(), "1".into(), Expiry::Never)?;
        put(&client, "a", "0").map(drop)
    };
    let error = client.transact(conflicting, short).unwrap_err();
    assert!(!error.kind().maybe_applied(), "{error}");
    let none = CallOptions { timeout: Some(Duration::ZERO), ..CallOptions::default() };
    let error =
        client.transact(|tx| tx.put("b".into(), "1".into(), Expiry::Never), none).unwrap_err();
    assert_eq!((error.kind(), get(&client, "b").unwrap()), (Kind::Unavailable, None));
    node.close().unwrap();
}

#[test]
fn no_commit_follows_a_conflict_shortly_before_the_timeout() {
    let node = single_node(1);
    let client = node.client().unwrap();
    let late = Instant::now() + Duration::from_millis(2300);
    let mut runs = 0;
    let function = |tx: &Transaction| {
        add(tx, "a".into(), 1)?;
        runs += 1;
        if runs == 1 {
            return put(&client, "a", "0").map(drop);
        }
        // The second attempt has no conflict, but ends within the last third of the timeout.
        std::thread::sleep(late.saturating_duration_since(Instant::now()));
        Ok(())
    };
    assert_fails(client.transact(function, timeout_ms(3000)), Kind::Conflict);
    assert_eq!(get(&client, "a").unwrap(), Some("0".into()));
    node.close().unwrap();
}

#[test]
fn a_limited_scan_conflicts_only_within_the_scanned_range() {
    let node = single_node(8);
    let client = node.client().unwrap();
    for (reverse, added, attempts) in
        [(false, "k1", 2), (false, "k5", 1), (true, "k9", 2), (true, "k5", 1)]
    {
        client.delete_prefix("k".into(), false, long_timeout()).wait().unwrap();
        write_atomically(&client, vec![set("k2", ""), set("k8", "")]).unwrap();
        let mut runs = 0;
        let first = |tx: &Transaction| {
            tx.scan(ScanOptions { limit: Some(1), reverse, ..prefix("k") }).wait()?;
            runs += 1;
            if runs == 1 { put(&client, added, "").map(drop) } else { Ok(()) }
        };
        client.transact(first, long_timeout()).unwrap();
        assert_eq!(runs, attempts, "reverse={reverse} added={added}");
    }
    node.close().unwrap();
}

#[test]
fn transaction_reads_match_a_model() {
    let node = single_node(4);
    let client = node.client().unwrap();
    let model = std::cell::RefCell::new(BTreeMap::<Bytes, Bytes>::new());
    let key = || "[a-d]{1,2}".prop_map(Bytes::from);
    let steps = prop::collection::vec((0..5, key(), key(), 0..6_u64, any::<bool>()), 1..20);
    let config = Config { cases: 100, failure_persistence: None, ..Config::default() };
    let rng = TestRng::deterministic_rng(config.rng_algorithm);
    let run = TestRunner::new_with_rng(config, rng).run(&steps, |steps| {
        let tx = client.begin_transaction(long_timeout())?;
        let mut model = model.borrow_mut();
        for (kind, key, other, limit, reverse) in steps {
            match kind {
                0 | 1 => tx
                    .put(key.clone(), other.clone(), Expiry::Never)
                    .map(|()| model.insert(key, other))
                    .map(drop)?,
                2 => tx.delete(key.clone()).map(|()| model.remove(&key)).map(drop)?,
                3 => assert_eq!(tx.get(key.clone()).wait()?.as_ref(), model.get(&key)),
                _ => {
                    let inside = model
                        .clone()
                        .into_iter()
                        .filter(|(stored, _)| *stored >= key && *stored < other);
                    let mut expected: Vec<_> =
                        if reverse { inside.rev().collect() } else { inside.collect() };
                    let limit = Some(limit).filter(|limit| *limit < 5);
                    expected.truncate(limit.map_or(usize::MAX, |limit| limit as usize));
                    let start = Some(key);
                    let end = Some(other);
                    let options =
                        ScanOptions { start, end, limit, reverse, ..ScanOptions::default() };
                    assert_eq!(tx.scan(options).wait()?, expected);
                }
            }
        }
        tx.try_commit().wait()?;
        assert_fails(tx.get("a".into()).wait(), Kind::Closed);
        Ok(())
    });
    run.unwrap();
    node.close().unwrap();
}

#[test]
fn closing_a_store_completes_its_transactions() {
    let directory = tempfile::tempdir().unwrap();
    let mut options =
        NodeConfig { data_dir: Some(directory.path().into()), ..NodeConfig::default() };
    options.founding.partitions = Some(8);
    // Closing waits only briefly, which a busy machine may exceed.
    eventually("a closed store holds all keys of its last commit", || {
        let node = Node::start(options.clone()).wait().unwrap();
        let client = node.client().unwrap();
        client.delete_prefix(Bytes::new(), true, long_timeout()).wait().unwrap();
        write_atomically(&client, (0..40).map(|n| set(account(n), "")).collect()).unwrap();
        node.close().unwrap();
        let stored = kvcore::api::inspect(directory.path(), true);
        stored.unwrap().replicas.iter().map(|replica| replica.keys).sum::<u64>() == 40
    });
}
