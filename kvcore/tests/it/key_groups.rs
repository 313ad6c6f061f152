//! Key groups: single-partition requests, and correctness across the declaration of a rule.

use std::time::{Duration, SystemTime};

use kvcore::api::{
    self, Client, Expiry, Kind, RestoreOptions, ScanOptions, Transaction, WatchOptions,
};
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::{Attempt, BatchChange, BatchRequest, PutRequest};
use tempfile::tempdir;
use tonic::transport::Channel;

use crate::backups::{backup_options, contents, restore_options, start};
use crate::cluster::{
    Cluster, assert_error, assert_fails, block_on, count, delete, eventually, get, long_timeout,
    metric, put, put_with, thin_client,
};
use crate::splits::{fill, keys, split};
use crate::watches::{next, open};

fn colocate(client: &Client, prefix: &'static str) -> api::Result<()> {
    client.colocate(prefix.into(), 1, long_timeout()).wait()
}

#[test]
fn work_within_a_group_involves_one_partition() {
    let cluster = Cluster::start(1, 8, false);
    let client = thin_client(&cluster);
    colocate(&client, "user/").unwrap();
    fill(&client, &keys("user/7/", 20), "v".repeat(2000));
    fill(&cluster.client(0), &keys("user/70/", 20), "v");
    let requests =
        |name| metric(cluster.node(0), &format!("requests_total{{operation=\"{name}\"}}"));
    let group = ScanOptions { prefix: Some("user/7/".into()), ..ScanOptions::default() };
    let scan = |tx: &Transaction| tx.scan(group.clone()).wait();
    assert_eq!(client.transact(scan, long_timeout()).unwrap().len(), 20);
    assert_eq!(count(&client, "user/7/"), 20);
    let _watch = open(&client, WatchOptions::prefix("user/7/"));
    assert_eq!(["batch", "scan", "validate", "count", "watch"].map(requests), [2, 1, 1, 1, 1]);
    assert_eq!(count(&client, "user/7"), 40);
    cluster.close();
}

#[test]
fn a_refused_rule_changes_nothing() {
    let cluster = Cluster::start(3, 4, false);
    let client = thin_client(&cluster);
    colocate(&client, "user/").unwrap();
    put(&client, "user/1/a", "1").unwrap();
    put(&client, "order/1/a", "1").unwrap();
    let watch = open(&client, WatchOptions::prefix("order/"));
    for (prefix, cause) in
        [("order/", "has keys"), ("user/1/", "overlaps"), ("_queues/", "reserved")]
    {
        let error = colocate(&client, prefix).unwrap_err();
        assert_error(&error, Kind::InvalidArgument, cause);
    }
    colocate(&cluster.client(2), "user/").unwrap();
    let rules = cluster.client(1).colocations(long_timeout()).wait().unwrap();
    assert_eq!(Vec::from_iter(rules.into_iter().map(|rule| rule.prefix)), ["user/"]);
    put(&client, "order/1/b", "1").unwrap();
    assert_eq!(next(&watch).key, "order/1/b");
    cluster.close();
}

#[test]
fn a_client_that_lacks_the_rule_is_served_correctly() {
    let cluster = Cluster::start(3, 8, false);
    let [writer, reader, watcher, scanner] = [(); 4].map(|()| thin_client(&cluster));
    colocate(&cluster.client(1), "user/").unwrap();
    let all = keys("user/7/", 40);
    let watch = open(&watcher, WatchOptions::key("user/7/0003"));
    fill(&writer, &all, "v");
    let found = reader.get_many(all, long_timeout()).wait().unwrap();
    assert!(found.into_iter().all(|entry| entry.unwrap().is_some()));
    assert_eq!((next(&watch).value, contents(&scanner).len()), (Some("v".into()), 40));
    cluster.close();
}

#[test]
fn revisions_grow_and_earlier_watches_report_lost_history() {
    let cluster = Cluster::start(1, 8, false);
    let client = thin_client(&cluster);
    let before = (0..50).map(|_| put(&client, "user/7/a", "1").unwrap()).max().unwrap();
    delete(&client, "user/7/a").unwrap();
    let filters =
        [WatchOptions::key("user/7/a"), WatchOptions::prefix("user/7/"), WatchOptions::prefix("")];
    let watches = filters.clone().map(|filter| open(&client, filter));
    let other = open(&client, WatchOptions::prefix("other/"));
    colocate(&client, "user/").unwrap();
    for (mut filter, watch) in filters.into_iter().zip(watches) {
        let again = open(&client, filter.clone());
        assert!(put(&client, "user/7/a", "2").unwrap() > before);
        assert_eq!(next(&again).key, "user/7/a");
        eventually("the watch ends", || {
            watch
                .try_next()
                .inspect(|event| assert!(event.is_none()))
                .is_err_and(|error| error.kind() == Kind::NotFound)
        });
        filter.cursor = Some(watch.cursor());
        assert_fails(client.watch(filter).wait(), Kind::NotFound);
    }
    put(&client, "other/a", "1").unwrap();
    assert_eq!(next(&other).key, "other/a");
    cluster.close();
}

#[test]
fn a_retry_after_the_declaration_is_not_applied_again() {
    let cluster = Cluster::start(1, 8, false);
    let client = thin_client(&cluster);
    let address = format!("http://{}", cluster.node(0).address());
    let not_after_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + 600_000;
    let attempt =
        |sequence| Some(Attempt { session: 7, sequence, lowest_unanswered: 1, not_after_ms });
    let write = |first: u64| {
        block_on(async {
            let mut kv =
                KvClient::new(Channel::from_shared(address.clone()).unwrap().connect_lazy());
            let changes = keys("user/7/", 10).into_iter().map(|key| BatchChange {
                key,
                value: Some("v".into()),
                add: None,
            });
            let batch = kv
                .batch(BatchRequest {
                    changes: changes.collect(),
                    attempt: attempt(first),
                    by_partition: false,
                })
                .await;
            let mut revisions = Vec::new();
            for (sequence, key) in (first + 1..).zip(keys("user/8/", 10)) {
                let request =
                    PutRequest { key, attempt: attempt(sequence), ..PutRequest::default() };
                revisions.push(kv.put(request).await.unwrap().into_inner().revision);
            }
            (batch.unwrap().into_inner(), revisions)
        })
    };
    let responses = write(1);
    assert_eq!(client.delete_prefix("user/".into(), false, long_timeout()).wait().unwrap(), 20);
    colocate(&client, "user/").unwrap();
    assert_eq!([write(1), write(1)], [responses.clone(), responses]);
    assert_eq!(count(&client, "user/"), 0);
    write(100);
    assert_eq!((count(&client, "user/7/"), count(&client, "user/8/")), (10, 10));
    cluster.close();
}

#[test]
fn groups_survive_splits_a_restart_backup_and_salvage() {
    let dir = tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let groups = Vec::from_iter((0..12).map(|user| format!("user/{user}/")));
    let node = start(Some(path("source")), Some(2)).unwrap();
    let client = node.client().unwrap();
    colocate(&client, "user/").unwrap();
    groups.iter().for_each(|group| fill(&client, &keys(group, 5), "v"));
    let watches = Vec::from_iter(
        groups.iter().map(|group| open(&client, WatchOptions::prefix(group.clone()))),
    );
    split(&client, &[0, 2]);
    for (group, watch) in groups.iter().zip(watches) {
        let hour = Expiry::After(Duration::from_secs(3600));
        put_with(&client, group.clone(), hour).unwrap();
        assert_eq!(next(&watch).key, group);
    }
    let before = contents(&client);
    assert_eq!(client.backup(path("backup"), backup_options()).wait().unwrap().format, 2);
    node.close().unwrap();
    assert_eq!(api::inspect(&path("source"), true).unwrap().findings, [""; 0]);
    api::salvage(&[path("source")]).unwrap().write(path("salvaged").into(), &|_| ()).unwrap();
    api::restore(path("salvaged"), path("restored"), RestoreOptions::default()).wait().unwrap();
    let running = start(None, Some(4)).unwrap();
    running.client().unwrap().restore(path("backup"), restore_options()).wait().unwrap();
    let stored = ["source", "restored"].map(|name| start(Some(path(name)), None).unwrap());
    for node in stored.into_iter().chain([running]) {
        let client = node.client().unwrap();
        assert_eq!(client.colocations(long_timeout()).wait().unwrap().len(), 1);
        assert!(
            contents(&client) == before && groups.iter().all(|group| count(&client, group) == 6)
        );
        colocate(&client, "order/").unwrap();
        fill(&client, &keys("order/1/", 5), "v");
        assert!(get(&client, "user/3/0001").unwrap().is_some());
        node.close().unwrap();
    }
    let other = start(None, None).unwrap();
    colocate(&other.client().unwrap(), "order/").unwrap();
    let error =
        other.client().unwrap().restore(path("backup"), restore_options()).wait().unwrap_err();
    assert!(error.message().contains("that the backup lacks"), "{error}");
    other.close().unwrap();
}
