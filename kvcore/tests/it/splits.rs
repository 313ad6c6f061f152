//! Tests that data, cursors and handles stay valid across splits and replication factor changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore::api::{
    self, BatchOptions, Bytes, CallOptions, Change, Client, Expiry, Kind, LockOptions, Newcomer,
    PartitionId, PutOptions, Rescale, RestoreOptions, Retune, ScalingStatus, ScanOptions,
    WatchOptions,
};
use kvcore_types::Token;
use tempfile::tempdir;

use crate::backups::{backup_options, contents, restore_options, start};
use crate::cluster::{
    Cluster, HOUR, StopOnDrop, TIMEOUT, assert_fails, count, eventually, long_timeout, metric, put,
    put_with, thin_client, write_atomically,
};
use crate::watches::{next, open};

fn scaling(client: &Client) -> ScalingStatus {
    client.scaling(long_timeout()).wait().unwrap()
}

/// The current partitions, which are the leaves of the tree of splits.
fn leaves(client: &Client) -> Vec<u16> {
    scaling(client).partitions.iter().map(|placed| placed.partition).collect()
}

pub fn split(client: &Client, partitions: &[u16]) {
    for partition in partitions {
        client.split(PartitionId(*partition), long_timeout()).wait().unwrap();
        eventually("the split ends", || {
            scaling(client).splits.is_empty() && !leaves(client).contains(partition)
        });
    }
}

fn rescale(client: &Client, change: impl FnOnce(&mut Rescale)) -> api::Result<api::Scaling> {
    let mut rescale = Rescale::default();
    change(&mut rescale);
    client.rescale(rescale, long_timeout()).wait()
}

pub fn keys(prefix: &str, count: usize) -> Vec<Bytes> {
    (0..count).map(|n| format!("{prefix}{n:04}").into()).collect()
}

fn puts(keys: &[Bytes], value: impl Into<Bytes>) -> Vec<Change> {
    let value = value.into();
    keys.iter().map(|key| Change::Put { key: key.clone(), value: value.clone() }).collect()
}

pub fn fill(client: &Client, keys: &[Bytes], value: impl Into<Bytes>) {
    let results = client.batch(puts(keys, value), long_timeout()).wait().unwrap();
    assert_eq!(results.into_iter().find_map(Result::err).map(|error| error.to_string()), None);
}

#[test]
fn values_and_revisions_survive_splits_and_a_restart() {
    let mut cluster = Cluster::start(3, 1, true);
    let client = thin_client(&cluster);
    let early = thin_client(&cluster);
    fill(&client, &keys("k", 200), "v");
    let large = vec![7; api::limits::VALUE_BYTES];
    client.put("large".into(), large.into(), long_timeout()).wait().unwrap();
    let before = contents(&early);
    split(&client, &[0, 1, 4]);
    assert_eq!(leaves(&client), [3, 9, 10, 2]);
    (0..3).for_each(|node| assert!(contents(&cluster.client(node)) == before));
    cluster.stop(1);
    cluster.restart(1);
    cluster.wait_stable();
    assert!(contents(&cluster.client(1)) == before);

    // The client that has been idle since before the splits still has their parent in its routes.
    let mut revisions = BTreeSet::from_iter(before.values().map(|(_, revision)| *revision));
    for (key, (_, revision)) in before.iter().take(40) {
        let options = CallOptions { if_revision: Some(*revision), ..long_timeout() };
        let new = early.put(key.clone(), "w".into(), options.clone()).wait().unwrap();
        assert!(new > *revision && revisions.insert(new));
        assert_fails(early.put(key.clone(), "x".into(), options).wait(), Kind::Conflict);
    }
    cluster.close();
}

#[test]
fn a_running_scan_returns_each_key_once() {
    let cluster = Cluster::start(1, 2, false);
    let client = thin_client(&cluster);
    let keys = keys("k", 3000);
    keys.chunks(200).for_each(|chunk| fill(&client, chunk, vec![1; 4096]));
    for (reverse, partitions) in [(false, [0, 2]), (true, [1, 3])] {
        let options = ScanOptions { reverse, timeout: Some(TIMEOUT), ..ScanOptions::default() };
        let scan = client.scan(options).unwrap();
        let page = || Vec::from_iter(scan.next().wait().unwrap().into_iter().map(|pair| pair.key));
        let mut seen = page();
        assert!(seen.len() < keys.len() / 2);
        split(&cluster.client(0), &partitions);
        seen.extend(std::iter::repeat_with(page).take_while(|page| !page.is_empty()).flatten());
        if reverse {
            seen.reverse();
        }
        assert!(seen == keys);
    }
    assert_eq!(count(&client, "k"), 3000);
    assert_eq!(client.delete_prefix("k1".into(), false, long_timeout()).wait().unwrap(), 1000);
    cluster.close();
}

#[test]
fn watches_and_their_cursors_continue_across_splits() {
    let cluster = Cluster::start(3, 1, false);
    let client = thin_client(&cluster);
    let keys = keys("n", 16);
    let all = open(&client, WatchOptions::prefix("n"));
    let one = open(&client, WatchOptions::key(keys[5].clone()));
    let mut cursors = vec![all.cursor()];
    for (round, partitions) in [&[0][..], &[1, 3], &[]].into_iter().enumerate() {
        for key in &keys {
            client.increment(key.clone(), 1, long_timeout()).wait().unwrap();
        }
        let events = Vec::from_iter(keys.iter().map(|_| next(&all)));
        assert!(events.iter().all(|event| event.value == Some((round + 1).to_string().into())));
        assert_eq!(BTreeSet::from_iter(events.iter().map(|event| &event.key)).len(), keys.len());
        assert_eq!(next(&one).value.unwrap(), (round + 1).to_string());
        cursors.push(all.cursor());
        split(&client, partitions);
    }
    for (rounds, cursor) in cursors.into_iter().enumerate().take(3) {
        let mut options = WatchOptions::prefix("n");
        options.cursor = Some(cursor);
        let fresh = thin_client(&cluster);
        let watch = open(&fresh, options);
        let mut counts = BTreeMap::new();
        for event in (0..(3 - rounds) * keys.len()).map(|_| next(&watch)) {
            let count = counts.entry(event.key).or_insert(rounds);
            *count += 1;
            assert_eq!(event.value.unwrap(), count.to_string());
        }
    }
    cluster.close();
}

#[test]
fn ttls_leases_and_locks_survive_splits() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let lease = client.lease(HOUR, long_timeout()).wait().unwrap();
    for (prefix, expiry) in [("ttl", Expiry::After(HOUR)), ("leased", Expiry::Lease(lease.id()))] {
        for key in keys(prefix, 16) {
            put_with(&client, key, expiry).unwrap();
        }
    }
    let locks = keys("lock", 8)
        .into_iter()
        .map(|name| client.lock(name, HOUR, None, LockOptions::default()));
    let locks = Vec::from_iter(locks.map(|lock| lock.wait().unwrap()));
    split(&cluster.client(0), &[0, 1, 2]);

    for ttl in client.ttl_many(keys("ttl", 16), long_timeout()).wait().unwrap() {
        assert!(ttl.unwrap().remaining.is_some_and(|left| left > HOUR / 2));
    }
    assert_eq!(count(&client, "leased"), 16);
    lease.revoke().wait().unwrap();
    eventually("the lease's keys are deleted", || count(&client, "leased") == 0);
    for (name, lock) in keys("lock", 8).into_iter().zip(locks) {
        let fenced = || {
            client.put(
                "guarded".into(),
                "v".into(),
                PutOptions {
                    call: long_timeout(),
                    fence: Some(lock.fence()),
                    ..PutOptions::default()
                },
            )
        };
        assert!(
            client.try_lock(name.clone(), HOUR, LockOptions::default()).wait().unwrap().is_none()
        );
        fenced().wait().unwrap();
        assert!(lock.release().wait().unwrap());
        assert!(
            client.lock(name, HOUR, None, LockOptions::default()).wait().unwrap().token()
                > lock.token()
        );
        fenced().wait().unwrap_err();
    }
    for key in keys("ttl", 16) {
        assert!(client.set_ttl(key, Some(Duration::from_secs(1)), long_timeout()).wait().unwrap());
    }
    eventually("the TTLs expire", || count(&client, "ttl") == 0);
    cluster.close();
}

#[test]
fn a_batch_stays_atomic_while_its_partition_splits() {
    let cluster = Cluster::start(3, 1, false);
    let client = thin_client(&cluster);
    let keys = keys("k", 12);
    let done = AtomicBool::new(false);
    fill(&client, &keys, "0");
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        let rounds = || (1..).take_while(|_| !done.load(Ordering::Relaxed));
        let cluster = &cluster;
        let keys = &keys;
        scope.spawn(move || {
            let writer = thin_client(cluster);
            rounds().for_each(|round: u64| fill(&writer, keys, round.to_string()));
        });
        for reader in [thin_client(cluster), cluster.client(1)] {
            scope.spawn(move || {
                for _ in rounds() {
                    let found = reader.get_many(keys.clone(), long_timeout()).wait().unwrap();
                    let values = found.into_iter().map(|entry| entry.unwrap().unwrap().value);
                    assert_eq!(BTreeSet::from_iter(values).len(), 1);
                }
            });
        }
        split(&client, &[0, 1, 2]);
    });
    cluster.close();
}

#[test]
fn large_values_of_many_leaves_are_read_together() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let keys = keys("k", 14);
    split(&client, &[0, 1, 2]);
    let value = |key: &Bytes| Bytes::from(key.repeat(200_000));
    keys.chunks(1).for_each(|key| fill(&client, key, value(&key[0])));
    let found = client.get_many(keys.clone(), long_timeout()).wait().unwrap();
    assert!(
        found.into_iter().map(|entry| entry.unwrap().unwrap().value).eq(keys.iter().map(value))
    );
    cluster.close();
}

#[test]
fn a_batch_by_partition_is_sent_to_each_leaf() {
    let cluster = Cluster::start(1, 1, false);
    let client = thin_client(&cluster);
    let keys = keys("k", 32);
    split(&client, &[0, 1]);
    let requests = || metric(cluster.node(0), "requests_total{operation=\"batch\"}");
    // The reply updates the client's routes.
    fill(&client, &keys, "w");
    assert_eq!(requests(), 1);
    let results = client
        .batch(
            puts(&keys, "v"),
            BatchOptions { call: long_timeout(), by_partition: true, ..BatchOptions::default() },
        )
        .wait()
        .unwrap();
    assert!(results.iter().all(Result::is_ok));
    let found = client.get_many_by_partition(keys.clone(), long_timeout()).wait().unwrap();
    assert!(found.into_iter().all(|entry| entry.unwrap().unwrap().value == "v"));
    assert_eq!(requests(), 1 + 3);
    cluster.close();
}

#[test]
fn a_backup_of_a_split_cluster_restores_into_any_layout_and_salvage_reads_it() {
    let dir = tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let node = start(Some(path("source")), Some(2)).unwrap();
    let client = node.client().unwrap();
    fill(&client, &keys("old", 100), "v");
    split(&client, &[0, 3]);
    fill(&client, &keys("new", 100), "w");
    let before = contents(&client);
    assert_eq!(client.backup(path("backup"), backup_options()).wait().unwrap().keys, 200);
    node.close().unwrap();
    assert_eq!(api::inspect(&path("source"), true).unwrap().findings, [""; 0]);
    let salvage = api::salvage(&[path("source")]).unwrap();
    assert_eq!(salvage.write(path("salvaged").into(), &|_| ()).unwrap().keys, 200);

    for (file, partitions) in [("backup", &[][..]), ("salvaged", &[1, 4])] {
        let target = start(None, Some(2)).unwrap();
        let client = target.client().unwrap();
        split(&client, partitions);
        client.restore(path(file), restore_options()).wait().unwrap();
        assert!(contents(&client) == before, "{file}");
        let newest = before.values().map(|(_, revision)| *revision).max().unwrap();
        assert!(put(&client, "new0000", "x").unwrap() > newest);
    }
    api::restore(path("backup"), path("restored"), RestoreOptions::default()).wait().unwrap();
    let restored = start(Some(path("restored")), None).unwrap();
    assert!(contents(&restored.client().unwrap()) == before);
}

#[test]
fn the_replication_factor_goes_down_and_up() {
    let mut cluster = Cluster::start(4, 4, true);
    let client = thin_client(&cluster);
    fill(&client, &keys("k", 100), "v");
    let before = contents(&client);
    for factor in [1, 4] {
        let settings = rescale(&client, |change| change.replication_factor = Some(factor)).unwrap();
        assert_eq!(settings.replication_factor, factor);
        eventually("each partition has that many replicas", || {
            let placed = scaling(&client)
                .partitions
                .iter()
                .all(|placed| placed.nodes.len() == usize::from(factor));
            placed && client.ring().wait().unwrap().moves.is_empty()
        });
        assert!(contents(&client) == before);
    }
    let error = rescale(&client, |change| change.replication_factor = Some(0)).unwrap_err();
    assert!(error.message().contains("replication_factor"), "{error}");
    cluster.stop(0);
    eventually("all nodes report node 0 as down", || {
        (1..4).all(|node| {
            cluster
                .client(node)
                .members()
                .wait()
                .unwrap()
                .iter()
                .any(|member| member.state == "down")
        })
    });
    let error = rescale(&client, |change| change.replication_factor = Some(1)).unwrap_err();
    assert!(error.message().contains("while a node is down"), "{error}");
    cluster.restart(0);
    assert_eq!(cluster.node(0).status().wait().unwrap().replication_factor, 4);
    cluster.close();
}

#[test]
fn a_plan_previews_splits_and_a_pause_defers_them() {
    let cluster = Cluster::start(1, 1, false);
    let client = cluster.client(0);
    assert!(!scaling(&client).settings.auto_split, "the cluster has an explicit partition count");
    let mut change = Rescale::default();
    change.auto_split = Some(true);
    let newcomer = Newcomer::default();
    let plan =
        client.plan_scaling(vec![newcomer], Vec::new(), change, long_timeout()).wait().unwrap();
    assert_eq!(Vec::from_iter(plan.splits.iter().map(|split| split.partition)), [0, 1, 2]);

    let pause =
        |paused| client.tune(Retune { paused: Some(paused), ..Retune::default() }, long_timeout());
    pause(true).wait().unwrap();
    client.rescale(change, long_timeout()).wait().unwrap();
    let waiting = scaling(&client).splits.remove(0);
    assert!(waiting.waiting_for.unwrap().contains("paused"));
    pause(false).wait().unwrap();
    eventually("the only node has two partitions", || leaves(&client) == [1, 2]);

    rescale(&client, |change| change.split_size = Some(1 << 20)).unwrap();
    let in_first_half = |key: &Bytes| Token::of(key).partition(2).0 == 0;
    let keys = Vec::from_iter(keys("k", 200).into_iter().filter(in_first_half).take(24));
    keys.chunks(1).for_each(|key| fill(&client, key, vec![1; 56 << 10]));
    eventually("the large one splits", || leaves(&client) == [3, 4, 2]);
    assert_fails(client.split(PartitionId(900), long_timeout()).wait(), Kind::NotFound);
    cluster.close();
}

#[test]
fn a_split_does_not_multiply_the_history_of_watches() {
    let mut config = api::NodeConfig::default();
    config.storage.memory_limit = 32 << 20;
    let cluster = Cluster::start_with_config(&config, 1, 1, false);
    let client = cluster.client(0);
    let _watch = client.watch(WatchOptions::prefix("k")).wait().unwrap();
    split(&client, &[0]);
    for _ in 0..20 {
        write_atomically(&client, puts(&keys("k", 50), vec![0; 10_000])).unwrap();
    }
    eventually("the history is an eighth of the memory limit", || {
        (4 << 20..5 << 20).contains(&metric(cluster.node(0), "watch_journal_bytes"))
    });
    cluster.close();
}
