//! Watches on in-process nodes: completeness across restarts, the initial listing, cursors, slow watchers, permissions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore::api::{
    AccessChange, Bytes, Client, Event, Kind, Node, NodeConfig, Permission, Watch, WatchOptions,
};

use crate::cluster::{
    Cluster, StopOnDrop, TIMEOUT, assert_error, block_on, eventually, long_timeout, metric, put,
    thin_client,
};
use crate::tls_cluster::TlsCluster;

pub fn open(client: &Client, mut options: WatchOptions) -> Watch {
    options.timeout = Some(TIMEOUT);
    client.watch(options).wait().unwrap()
}

pub fn next(watch: &Watch) -> Event {
    watch.recv_timeout(TIMEOUT).unwrap().expect("no event arrived")
}

fn resumed(mut options: WatchOptions, cursor: String) -> WatchOptions {
    options.cursor = Some(cursor);
    options
}

fn listing(prefix: &'static str) -> WatchOptions {
    let mut options = WatchOptions::prefix(prefix);
    options.initial = true;
    options.mark_synced = true;
    options
}

/// A node in memory with one partition, whose journal keeps 8 MiB.
fn small_journal() -> Node {
    let mut config = NodeConfig::default();
    config.founding.partitions = Some(1);
    config.storage.memory_limit = 64 << 20;
    Node::start(config).wait().unwrap()
}

#[test]
fn every_change_arrives_once_and_in_order_while_nodes_restart() {
    let mut cluster = Cluster::start(3, 4, true);
    let client = thin_client(&cluster);
    let done = AtomicBool::new(false);
    let watch = open(&client, WatchOptions::prefix("n/"));
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let rounds = (0..).take_while(|_| !done.load(Ordering::Relaxed));
            rounds
                .map(|round| {
                    client
                        .increment(format!("n/{}", round % 8).into(), 1, long_timeout())
                        .wait()
                        .unwrap()
                })
                .count()
        });
        let stop_guard = StopOnDrop(&done);
        for node in 0..3 {
            cluster.stop(node);
            cluster.restart(node);
            cluster.wait_stable();
        }
        drop(stop_guard);
        writer.join().unwrap()
    });
    let mut counts = BTreeMap::<Bytes, u64>::new();
    for Event { key, value, .. } in (0..written).map(|_| next(&watch)) {
        let count = counts.entry(key).or_default();
        *count += 1;
        assert_eq!(value.unwrap(), count.to_string());
    }
    put(&client, "n/last", "").unwrap();
    assert_eq!(next(&watch).key, "n/last");
    cluster.close();
}

#[test]
fn a_listing_that_is_resumed_at_every_event_misses_and_repeats_nothing() {
    let cluster = Cluster::start(1, 4, false);
    let client = cluster.client(0);
    let key = |number: u32| format!("k/{:02}", number % 30);
    let mut expected: BTreeMap<_, _> =
        (0..30).map(|n| (key(n), put(&client, &key(n), "").unwrap())).collect();
    let mut watch = open(&client, listing("k/"));
    let mut seen = BTreeMap::new();
    for round in 0.. {
        // Keys both behind and ahead of the listing change meanwhile.
        if round < 15 {
            expected.insert(key(round * 7), put(&client, &key(round * 7), "").unwrap());
        }
        let event = next(&watch);
        if event.synced {
            break;
        }
        let earlier = seen.insert(String::from_utf8(event.key.to_vec()).unwrap(), event.revision);
        assert!(earlier < Some(event.revision));
        watch = open(&client, resumed(listing("k/"), event.cursor()));
    }
    assert_eq!(seen, expected);
    cluster.close();
}

#[test]
fn a_stalled_watcher_blocks_no_others_and_reports_lost_history() {
    let node = small_journal();
    let client = node.client().unwrap();
    let slow = open(&client, WatchOptions::key("k"));
    let fast = open(&client, WatchOptions::key("k"));
    let first = slow.cursor();
    let value = Bytes::from(vec![0; 256 << 10]);
    for _ in 0..64 {
        let revision = client.put("k".into(), value.clone(), long_timeout()).wait().unwrap();
        assert_eq!(next(&fast).revision, revision);
    }
    assert!(metric(&node, "watch_journal_bytes") < 9 << 20);
    let mut buffered = 0;
    let error = loop {
        match slow.recv_timeout(TIMEOUT) {
            Ok(event) => {
                buffered += 1;
                assert_eq!(event.unwrap().revision, buffered);
            }
            Err(error) => break error,
        }
    };
    assert_eq!(buffered, 4, "1 MiB of consecutive events");
    assert_error(&error, Kind::NotFound, "history");
    let error = client.watch(resumed(WatchOptions::key("k"), first)).wait().unwrap_err();
    assert_eq!(error.kind(), Kind::NotFound);
    node.close().unwrap();
}

#[test]
fn a_lagging_watcher_catches_up() {
    let node = small_journal();
    let client = node.client().unwrap();
    let slow = open(&client, WatchOptions::key("k"));
    let fast = open(&client, WatchOptions::prefix(""));
    let write = || client.put("k".into(), vec![0; 64 << 10].into(), long_timeout()).wait().unwrap();
    for count in [64, 1, 1] {
        let revisions: Vec<_> = (0..count).map(|_| write()).collect();
        for watch in [&fast, &slow] {
            assert_eq!((0..count).map(|_| next(watch).revision).collect::<Vec<_>>(), revisions);
        }
    }
    node.close().unwrap();
}

#[test]
fn many_watches_share_few_polls_and_each_gets_its_own_events() {
    let cluster = Cluster::start(1, 2, false);
    let client = thin_client(&cluster);
    let watches: Vec<_> =
        (0..600).map(|n| open(&client, WatchOptions::prefix(format!("{n}/")))).collect();
    eventually("three groups poll two partitions", || metric(cluster.node(0), "watch_polls") == 6);
    let pairs = (0..600).map(|n| (format!("{n}/key").into(), Bytes::new()));
    client.put_many(pairs.collect(), long_timeout()).wait().unwrap();
    for (n, watch) in watches.iter().enumerate() {
        assert_eq!(next(watch).key, format!("{n}/key"));
        assert!(watch.try_next().unwrap().is_none());
    }
    drop(watches);
    eventually("the polls end", || metric(cluster.node(0), "watch_polls") == 0);
    cluster.close();
}

#[test]
fn an_idle_watch_keeps_up_with_a_journal_that_others_fill() {
    let node = small_journal();
    let client = node.client().unwrap();
    let other = node.client().unwrap();
    let idle = open(&client, WatchOptions::key("idle"));
    let busy = open(&other, WatchOptions::key("busy"));
    for _ in 0..64 {
        other.put("busy".into(), vec![0; 256 << 10].into(), long_timeout()).wait().unwrap();
        next(&busy);
    }
    // This replaces the poll that has been waiting.
    let _second = open(&client, WatchOptions::key("second"));
    put(&client, "idle", "").unwrap();
    assert_eq!(next(&idle).key, "idle");
    node.close().unwrap();
}

#[test]
fn a_cursor_of_another_cluster_is_refused() {
    let one = small_journal();
    let other = small_journal();
    let cursor = open(&one.client().unwrap(), WatchOptions::key("k")).cursor();
    let error =
        other.client().unwrap().watch(resumed(WatchOptions::key("k"), cursor)).wait().unwrap_err();
    assert_error(&error, Kind::InvalidArgument, "another cluster");
}

#[test]
fn closing_the_watch_the_client_or_the_node_wakes_a_waiter() {
    for case in 0..3 {
        let node = small_journal();
        let client = node.client().unwrap();
        let watch = open(&client, WatchOptions::key("k"));
        let ready = watch.ready();
        match case {
            0 => watch.close(),
            1 => client.close(),
            _ => node.close().unwrap(),
        }
        ready.wait_for(TIMEOUT).unwrap().unwrap();
        assert_eq!(watch.try_next().unwrap_err().kind(), Kind::Closed);
    }
}

#[test]
fn revoking_a_permission_ends_only_the_watches_that_needed_it() {
    let cluster = TlsCluster::start(1);
    let client = block_on(async {
        cluster.user("reader", Permission::Read, "a/").await;
        let role = "reader".into();
        let prefix = "b/".into();
        let permission = Permission::Read;
        cluster.change(AccessChange::GrantPrefix { role, prefix, permission }).await;
        cluster.client(&cluster.nodes[0].address(), "reader").await.unwrap()
    });
    let kept = open(&client, WatchOptions::prefix("a/"));
    let revoked = open(&client, WatchOptions::prefix("b/"));
    block_on(
        cluster.change(AccessChange::RevokePrefix { role: "reader".into(), prefix: "b/".into() }),
    );
    put(&cluster.admin(), "b/secret", "").unwrap();
    put(&cluster.admin(), "a/public", "").unwrap();
    assert_eq!(revoked.recv_timeout(TIMEOUT).unwrap_err().kind(), Kind::PermissionDenied);
    assert_eq!(next(&kept).key, "a/public");
}

#[test]
fn a_cursor_outlasts_the_history_of_other_keys_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        let mut config = NodeConfig { data_dir: Some(dir.path().into()), ..NodeConfig::default() };
        // Each journal keeps 8 MiB.
        config.founding.partitions = Some(32);
        let node = Node::start(config).wait().unwrap();
        (node.client().unwrap(), node)
    };
    let (client, node) = start();
    let [idle, busy] = ["config/", "jobs/"].map(WatchOptions::prefix);
    let watch = open(&client, idle.clone());
    put(&client, "config/a", "1").unwrap();
    next(&watch);
    let kept = watch.cursor();
    let lost = open(&client, busy.clone()).cursor();
    drop(watch);
    for _ in 0..10 {
        client.put("jobs/state".into(), vec![0; 1 << 20].into(), long_timeout()).wait().unwrap();
    }
    node.close().unwrap();

    let (client, node) = start();
    put(&client, "config/a", "2").unwrap();
    assert_eq!(next(&open(&client, resumed(idle, kept))).value.unwrap(), "2");
    let error = client.watch(resumed(busy, lost)).wait().err().unwrap();
    assert_eq!(error.kind(), Kind::NotFound);
    node.close().unwrap();
}
