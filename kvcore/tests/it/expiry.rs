//! TTLs, leases and locks on in-process nodes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kvcore::api::{
    Bytes, CallOptions, Change, Check, Client, CommitOptions, Error, Expiry, Kind, LockOptions,
    PutOptions, WatchOptions,
};

use crate::cluster::{
    Cluster, HOUR, StopOnDrop, TIMEOUT, assert_fails, count, eventually, get, long_timeout, metric,
    put_with, start_in, thin_client,
};
use crate::watches::{next, open};

const SHORT: Duration = Duration::from_millis(300);

fn remaining(client: &Client, key: &'static str) -> Duration {
    client.ttl(key.into(), long_timeout()).wait().unwrap().unwrap().remaining.unwrap()
}

fn total(cluster: &Cluster, series: &str) -> u64 {
    (0..3).map(|node| metric(cluster.node(node), series)).sum()
}

#[test]
fn keys_of_a_transaction_expire_after_their_ttl_with_events() {
    let cluster = Cluster::start(3, 8, false);
    let client = thin_client(&cluster);
    let watch = open(&client, WatchOptions::prefix(""));
    let started = Instant::now();
    let write = |n| {
        let expiry = if n < 3000 { Expiry::After(SHORT) } else { Expiry::Never };
        (Change::Put { key: format!("{n}").into(), value: Bytes::new() }, expiry)
    };
    let (writes, expiries) = (0..3010).map(write).unzip();
    let options = CommitOptions { call: long_timeout(), expiries, fence: None };
    client.commit(Vec::new(), writes, options).wait().unwrap();
    let deletes = (0..6010).filter(|_| next(&watch).value.is_none());
    assert_eq!(deletes.inspect(|_| assert!(started.elapsed() >= SHORT)).count(), 3000);
    assert_eq!(count(&client, ""), 10);
    eventually("the metric counts them", || total(&cluster, "keys_expired_total") == 3000);
    cluster.close();
}

#[test]
fn a_key_that_transactions_keep_locking_still_expires() {
    let cluster = Cluster::start(3, 8, false);
    let client = thin_client(&cluster);
    let revision = put_with(&client, "hot", Expiry::After(Duration::from_secs(1))).unwrap();
    let started = Instant::now();
    let check_until_gone = |writer: usize| loop {
        assert!(started.elapsed() < TIMEOUT, "the key has not expired");
        let put = |n| Change::Put { key: format!("{writer}/{n}").into(), value: Bytes::new() };
        let checks = vec![Check::revision("hot", revision)];
        if let Err(error) = client.commit(checks, (0..8).map(put).collect(), long_timeout()).wait()
        {
            break assert_eq!(error.kind(), Kind::Conflict, "{error}");
        }
    };
    std::thread::scope(|scope| {
        for writer in 0..16 {
            scope.spawn(move || check_until_gone(writer));
        }
    });
    assert_eq!(get(&client, "hot").unwrap(), None);
    cluster.close();
}

#[test]
fn keys_that_expire_during_downtime_are_absent_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_in(dir.path());
    let ttl = Duration::from_secs(2);
    let client = node.client().unwrap();
    put_with(&client, "later", Expiry::After(HOUR)).unwrap();
    let lease = client.lease(ttl, long_timeout()).wait().unwrap();
    put_with(&client, "leased", Expiry::Lease(lease.id())).unwrap();
    put_with(&client, "soon", Expiry::After(ttl)).unwrap();
    node.close().unwrap();
    let closed = Instant::now();
    assert!(lease.is_lost());
    eventually("the TTL has elapsed", || closed.elapsed() > ttl);
    let node = start_in(dir.path());
    let client = node.client().unwrap();
    assert_eq!((get(&client, "soon").unwrap(), get(&client, "leased").unwrap()), (None, None));
    assert!(remaining(&client, "later") <= HOUR - ttl);
    node.close().unwrap();
}

#[test]
fn no_key_outlasts_a_revoke_that_races_with_puts_and_transactions() {
    let cluster = Cluster::start(3, 8, false);
    let client = thin_client(&cluster);
    for _ in 0..5 {
        let lease = client.lease(HOUR, long_timeout()).wait().unwrap();
        let written = AtomicU64::new(0);
        let expiry = Expiry::Lease(lease.id());
        std::thread::scope(|scope| {
            for keys in [1, 1, 3, 3] {
                let client = &client;
                let written = &written;
                scope.spawn(move || {
                    let error = loop {
                        let key =
                            || format!("k/{}", written.fetch_add(1, Ordering::Relaxed)).into();
                        let writes = (0..keys)
                            .map(|_| (Change::Put { key: key(), value: Bytes::new() }, expiry));
                        let (writes, expiries) = writes.unzip();
                        let options = CommitOptions { call: long_timeout(), expiries, fence: None };
                        if let Err(error) = client.commit(Vec::new(), writes, options).wait() {
                            break error;
                        }
                    };
                    // After a retry the client cannot tell that nothing was applied.
                    assert!(matches!(error.kind(), Kind::NotFound | Kind::Timeout), "{error}");
                });
            }
            eventually("keys are written", || written.load(Ordering::Relaxed) > 40);
            lease.revoke().wait().unwrap();
            assert_eq!(count(&client, "k/"), 0);
        });
        assert_eq!(count(&client, "k/"), 0);
    }
    eventually("no lease remains", || total(&cluster, "leases") == 0);
    cluster.close();
}

#[test]
fn a_lease_ends_when_it_is_dropped_or_no_longer_renewed() {
    let cluster = Cluster::start(3, 4, false);
    let client = thin_client(&cluster);
    let other = thin_client(&cluster);
    let dropped = client.lease(HOUR, long_timeout()).wait().unwrap();
    put_with(&client, "dropped", Expiry::Lease(dropped.id())).unwrap();
    drop(dropped);
    eventually("its key is gone", || count(&other, "") == 0);
    let lease = client.lease(Duration::from_secs(3), long_timeout()).wait().unwrap();
    for n in 0..8 {
        put_with(&other, format!("{n}"), Expiry::Lease(lease.id())).unwrap();
    }
    let lost = lease.lost();
    client.close();
    lost.wait_for(TIMEOUT).unwrap().unwrap();
    eventually("its keys are gone", || count(&other, "") == 0);
    assert_fails(put_with(&other, "late", Expiry::Lease(lease.id())), Kind::NotFound);
    cluster.close();
}

#[test]
fn a_renewed_lease_survives_an_outage_longer_than_its_ttl() {
    let mut cluster = Cluster::start(3, 2, true);
    let client = thin_client(&cluster);
    let ttl = Duration::from_secs(2);
    let lease = client.lease(ttl, long_timeout()).wait().unwrap();
    put_with(&client, "k", Expiry::Lease(lease.id())).unwrap();
    (0..2).for_each(|node| cluster.stop(node));
    lease.lost().wait_for(TIMEOUT).unwrap().unwrap();
    (0..2).for_each(|node| cluster.restart(node));
    eventually("it is renewed again", || !remaining(&client, "k").is_zero());
    cluster.close();
}

#[test]
fn a_lease_renews_after_a_single_node_restart_but_reports_the_loss() {
    let mut cluster = Cluster::start(1, 2, true);
    let client = thin_client(&cluster);
    let ttl = Duration::from_secs(2);
    let lease = client.lease(ttl, long_timeout()).wait().unwrap();
    put_with(&client, "k", Expiry::Lease(lease.id())).unwrap();
    cluster.stop(0);
    let stopped = Instant::now();
    eventually("the TTL has elapsed", || stopped.elapsed() > ttl);
    cluster.restart(0);
    eventually("it is renewed again", || !remaining(&client, "k").is_zero());
    assert!(lease.is_lost());
    cluster.close();
}

#[test]
fn contenders_hold_a_lock_one_at_a_time_with_growing_tokens() {
    let cluster = Cluster::start(3, 4, true);
    let done = AtomicBool::new(false);
    let held = AtomicBool::new(false);
    let last = AtomicU64::new(0);
    let acquisitions = [const { AtomicU64::new(0) }; 6];
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        for (number, acquisitions) in acquisitions.iter().enumerate() {
            let client = if number < 3 { cluster.client(number) } else { thin_client(&cluster) };
            let done = &done;
            let held = &held;
            let last = &last;
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let lock = client
                        .lock("name".into(), HOUR, None, LockOptions::default())
                        .wait()
                        .unwrap();
                    assert!(!held.swap(true, Ordering::SeqCst));
                    assert!(last.swap(lock.token(), Ordering::SeqCst) < lock.token());
                    client
                        .put(
                            "k".into(),
                            "".into(),
                            PutOptions {
                                call: long_timeout(),
                                fence: Some(lock.fence()),
                                ..PutOptions::default()
                            },
                        )
                        .wait()
                        .unwrap();
                    held.store(false, Ordering::SeqCst);
                    assert!(lock.release().wait().unwrap());
                    acquisitions.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        eventually("each client has locked ten times", || {
            acquisitions.iter().all(|count| count.load(Ordering::Relaxed) >= 10)
        });
    });
    cluster.close();
}

#[test]
fn a_lost_lock_fences_its_writes_and_transactions_without_a_retry() {
    let cluster = Cluster::start(1, 8, false);
    let client = cluster.client(0);
    let other = cluster.client(0);
    let lock = other.lock("name".into(), SHORT, None, LockOptions::default()).wait().unwrap();
    other.close();
    let next =
        client.lock("name".into(), HOUR, Some(TIMEOUT), LockOptions::default()).wait().unwrap();
    assert!(lock.is_lost() && next.token() > lock.token());
    let mut runs = 0;
    let fenced = client.transact::<_, Error>(
        |tx| {
            runs += 1;
            tx.get("k".into()).wait()?;
            tx.fence(lock.fence())?;
            tx.put("k".into(), "".into(), Expiry::Never)
        },
        long_timeout(),
    );
    let options = CallOptions { if_absent: true, ..long_timeout() };
    let put = client.put(
        "k".into(),
        "".into(),
        PutOptions { call: options, fence: Some(lock.fence()), ..PutOptions::default() },
    );
    for error in [fenced.unwrap_err(), put.wait().unwrap_err()] {
        assert_eq!(
            (error.kind(), error.revision(), error.failed_check()),
            (Kind::Conflict, None, None)
        );
    }
    assert_eq!((runs, get(&client, "k").unwrap()), (1, None));
    cluster.close();
}

#[test]
fn a_cancelled_waiter_does_not_keep_the_lock() {
    let cluster = Cluster::start(1, 1, false);
    let client = cluster.client(0);
    let lock = client.lock("name".into(), HOUR, None, LockOptions::default()).wait().unwrap();
    let waiter = client.lock("name".into(), HOUR, None, LockOptions::default());
    eventually("it waits", || metric(cluster.node(0), "lock_waiters") == 1);
    waiter.cancel();
    assert_fails(waiter.wait(), Kind::Cancelled);
    lock.release().wait().unwrap();
    drop(client.lock("name".into(), HOUR, Some(TIMEOUT), LockOptions::default()).wait().unwrap());
    cluster.close();
}

#[test]
fn a_lock_that_is_dropped_with_its_client_is_released() {
    let cluster = Cluster::start(1, 1, false);
    let name = || Bytes::from("name");
    drop(thin_client(&cluster).lock(name(), HOUR, None, LockOptions::default()).wait().unwrap());
    drop(
        cluster.client(0).lock(name(), HOUR, Some(TIMEOUT), LockOptions::default()).wait().unwrap(),
    );
    cluster.close();
}

#[test]
fn concurrent_puts_keep_their_own_ttls_even_after_a_split() {
    let cluster = Cluster::start(1, 1, true);
    let client = thin_client(&cluster);
    let keys = crate::splits::keys("k", 200);
    let days = |index: usize| Duration::from_secs(86_400) * (index as u32 + 1);
    put_with(&client, "first", Expiry::After(HOUR)).unwrap();
    for splits in [&[][..], &[0]] {
        crate::splits::split(&thin_client(&cluster), splits);
        // Each key is put twice, and the higher revision must win with its own TTL.
        let puts = Vec::from_iter((0..2 * keys.len()).map(|nth| {
            client.put(
                keys[nth / 2].clone(),
                "v".into(),
                PutOptions {
                    call: long_timeout(),
                    expiry: Expiry::After(days(nth)),
                    ..PutOptions::default()
                },
            )
        }));
        let revisions = Vec::from_iter(puts.into_iter().map(|put| put.wait().unwrap()));
        for (index, key) in keys.iter().enumerate() {
            let last = std::cmp::max_by_key(2 * index, 2 * index + 1, |nth| revisions[*nth]);
            let ttl = client.ttl(key.clone(), long_timeout()).wait().unwrap().unwrap();
            assert_eq!(ttl.revision, revisions[last]);
            assert!(days(last).abs_diff(ttl.remaining.unwrap()) < days(0) / 2);
        }
    }
    cluster.close();
}
