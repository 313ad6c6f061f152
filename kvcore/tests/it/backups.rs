//! Backup, restore and salvage with in-process nodes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use kvcore::api::{
    self, AccessChange, BackupInfo, BackupOptions, Bytes, Change, Client, Expiry, Founding, Kind,
    LockOptions, Node, NodeConfig, Permission, Progress, RestoreOptions, ScanOptions, Survival,
};
use kvcore_archive::backup::{Reader, Source};
use tempfile::{TempDir, tempdir};

use crate::cluster::{
    Cluster, HOUR, StopOnDrop, TIMEOUT, assert_fails, eventually, get, long_timeout, metric, put,
    put_with, thin_client, timeout_ms, write_atomically,
};
use crate::tls_cluster::TlsCluster;

pub fn backup_options() -> BackupOptions {
    let mut options = BackupOptions::default();
    options.timeout = Some(TIMEOUT);
    options
}

pub fn restore_options() -> RestoreOptions {
    let mut options = RestoreOptions::default();
    options.timeout = Some(TIMEOUT);
    options.keep_tokens = true;
    options
}

pub fn start(data_dir: Option<PathBuf>, partitions: Option<u16>) -> api::Result<Node> {
    let bootstrap = Founding { partitions, ..Founding::default() };
    Node::start(NodeConfig { data_dir, founding: bootstrap, ..NodeConfig::default() }).wait()
}

/// Starts two nodes that join `first` concurrently.
fn join_both(first: &Node, dirs: [&Path; 2]) -> [Node; 2] {
    let base = NodeConfig { join: vec![first.address()], ..NodeConfig::default() };
    dirs.map(|dir| Node::start(NodeConfig { data_dir: Some(dir.into()), ..base.clone() }))
        .map(|starting| starting.wait().unwrap())
}

/// Every key with its value and revision.
pub fn contents(client: &Client) -> BTreeMap<Bytes, (Bytes, u64)> {
    let scan = client.scan(ScanOptions::default()).unwrap();
    let mut all = BTreeMap::new();
    loop {
        let page = scan.next().wait().unwrap();
        if page.is_empty() {
            return all;
        }
        all.extend(page.into_iter().map(|pair| (pair.key, (pair.value, pair.revision))));
    }
}

/// A backup of an in-memory node that holds every kind of included and omitted data.
struct Sample {
    dir: TempDir,
    file: PathBuf,
    info: BackupInfo,
    keys: BTreeMap<Bytes, (Bytes, u64)>,
    access: api::AccessList,
    /// Issued after the backup.
    token: u64,
}

impl Sample {
    fn take() -> Sample {
        let dir = tempdir().unwrap();
        let node = start(None, Some(4)).unwrap();
        let client = node.client().unwrap();
        (0..100)
            .for_each(|n| assert!(put(&client, &format!("key {n}"), &n.to_string()).unwrap() > 0));
        for (key, bytes) in
            [(&b"\0\xff"[..], 0), (b"large", 3 << 20), (b"larger", api::limits::VALUE_BYTES)]
        {
            client
                .put(Bytes::from_static(key), vec![7; bytes].into(), long_timeout())
                .wait()
                .unwrap();
        }
        let expiring = |key: &'static str, expiry| put_with(&client, key, expiry).unwrap();
        expiring("ttl", Expiry::After(HOUR));
        expiring("ttl cleared", Expiry::After(HOUR));
        put(&client, "ttl cleared", "v").unwrap();
        let keys = contents(&client);
        let lease = client.lease(HOUR, long_timeout()).wait().unwrap();
        expiring("leased", Expiry::Lease(lease.id()));
        let lock = client.lock("job".into(), HOUR, None, LockOptions::default()).wait().unwrap();
        for change in [
            AccessChange::AddUser { user: "app".into() },
            AccessChange::AddRole { role: "reader".into() },
            AccessChange::GrantPrefix {
                role: "reader".into(),
                prefix: b"\xffa".into(),
                permission: Permission::Read,
            },
            AccessChange::GrantRole { user: "app".into(), role: "reader".into() },
        ] {
            client.change_access(change, long_timeout()).wait().unwrap();
        }
        for user in ["app", "root"] {
            client.create_token(user, long_timeout()).wait().unwrap();
        }
        let file = dir.path().join("backup");
        let info = client.backup(file.clone(), backup_options()).wait().unwrap();
        assert_eq!(metric(&node, "backups_in_progress"), 0);
        lock.release().wait().unwrap();
        let token =
            client.lock("job".into(), HOUR, None, LockOptions::default()).wait().unwrap().token();
        let access = client.access_list(long_timeout()).wait().unwrap();
        Sample { dir, file, info, keys, access, token }
    }

    /// Returns a new fencing token.
    fn check(&self, client: &Client) -> u64 {
        assert!(contents(client) == self.keys, "the keys differ");
        assert_eq!(client.access_list(long_timeout()).wait().unwrap(), self.access);
        let remaining = |key: &'static str| {
            client.ttl(key.into(), long_timeout()).wait().unwrap().unwrap().remaining
        };
        assert!(
            remaining("ttl")
                .is_some_and(|left| left > HOUR / 2 && left < HOUR + Duration::from_secs(1))
        );
        assert_eq!(remaining("ttl cleared"), None);
        assert_ne!(client.status().wait().unwrap().cluster, self.info.cluster);
        let lock =
            client.try_lock("job".into(), HOUR, LockOptions::default()).wait().unwrap().unwrap();
        assert!(lock.token() > self.token + (1 << 39));
        lock.release().wait().unwrap();
        lock.token()
    }
}

#[test]
fn a_restored_directory_starts_a_cluster_that_others_join() {
    let sample = Sample::take();
    assert_eq!((sample.info.keys, sample.info.omitted, sample.info.users), (105, 2, 1));
    assert_eq!(api::verify_backup(sample.file.clone(), None).wait().unwrap(), sample.info);
    let dir = |name: &str| sample.dir.path().join(name);
    let mut options = restore_options();
    options.partitions = Some(8);
    assert_eq!(
        api::restore(sample.file.clone(), dir("first"), options).wait().unwrap(),
        sample.info
    );
    assert_eq!(api::inspect(&dir("first"), true).unwrap().findings, [""; 0]);

    let first = start(Some(dir("first")), Some(8)).unwrap();
    let token = sample.check(&first.client().unwrap());
    let others = join_both(&first, [&dir("second"), &dir("third")]);
    let client = others[0].client().unwrap();
    eventually("the cluster is healthy", || {
        client.health(long_timeout()).wait().unwrap().is_empty()
    });
    first.close().unwrap();
    eventually("the others lead", || client.count(Bytes::new(), long_timeout()).wait().is_ok());
    sample.check(&client);

    api::restore(sample.file.clone(), dir("again"), restore_options()).wait().unwrap();
    let again = start(Some(dir("again")), None).unwrap();
    assert!(sample.check(&again.client().unwrap()) > token + 1000);
}

#[test]
fn a_restore_from_a_cluster_with_tls_does_not_start_without_it() {
    let dir = tempdir().unwrap();
    let secure = TlsCluster::start(1);
    let file = dir.path().join("backup");
    let data = dir.path().join("data");
    secure.admin().backup(file.clone(), backup_options()).wait().unwrap();
    api::restore(file, data.clone(), RestoreOptions::default()).wait().unwrap();
    assert!(start(Some(data.clone()), None).err().unwrap().message().contains("last ran with TLS"));
    let mut options = secure.ca.node_options();
    options.data_dir = Some(data);
    options.founding = Founding::default();
    Node::start(options).wait().unwrap().close().unwrap();
}

#[test]
fn the_ttls_of_a_backup_keep_running() {
    let dir = tempdir().unwrap();
    let node = start(None, None).unwrap();
    let client = node.client().unwrap();
    let file = dir.path().join("backup");
    let restore = |name: &str| {
        let data = dir.path().join(name);
        api::restore(file.clone(), data.clone(), restore_options()).wait().unwrap();
        data
    };
    put_with(&client, "long", Expiry::After(HOUR)).unwrap();
    eventually("a backup has the key", || {
        put_with(&client, "short", Expiry::After(Duration::from_secs(1))).unwrap();
        client.backup(file.clone(), backup_options()).wait().unwrap().keys == 2
    });
    let restored_early = restore("early");
    // The first second of a downtime does not count.
    put_with(&client, "later", Expiry::After(Duration::from_millis(2200))).unwrap();
    eventually("time passes", || get(&client, "later").unwrap().is_none());

    let nodes =
        [Some(restored_early), Some(restore("late")), None].map(|data| start(data, None).unwrap());
    nodes[2].client().unwrap().restore(file.clone(), restore_options()).wait().unwrap();
    for node in &nodes {
        let client = node.client().unwrap();
        assert_eq!(get(&client, "short").unwrap(), None);
        let ttl = client.ttl("long".into(), long_timeout()).wait().unwrap().unwrap();
        assert!(ttl.remaining.unwrap() < HOUR - Duration::from_secs(1));
    }
}

#[test]
fn an_interrupted_online_restore_closes_the_cluster_until_it_is_repeated() {
    let sample = Sample::take();
    let cluster = Cluster::start(3, 8, false);
    let client = thin_client(&cluster);
    let (reached, reached_rx) = mpsc::channel();
    let (resume, resumed) = mpsc::channel::<()>();
    let mut options = restore_options();
    let resumed = Mutex::new(resumed);
    options.progress = Some(Arc::new(move |progress: Progress| {
        if progress.keys > 0 && reached.send(()).is_ok() {
            resumed.lock().unwrap().recv().unwrap_err();
        }
    }));
    let interrupted = client.restore(sample.file.clone(), options);
    reached_rx.recv_timeout(TIMEOUT).unwrap();
    interrupted.cancel();
    assert_fails(interrupted.wait(), Kind::Cancelled);
    drop(resume);
    eventually("the errors name the restore", || {
        let read = client.get("key 1".into(), timeout_ms(300)).wait().unwrap_err();
        let write = client.put("key 1".into(), "lost".into(), timeout_ms(300)).wait().unwrap_err();
        [read, write].iter().all(|error| error.to_string().contains("being restored"))
    });
    eventually("health reports the restore", || {
        client.health(long_timeout()).wait().unwrap().concat().contains("being restored")
    });

    assert_eq!(client.restore(sample.file.clone(), restore_options()).wait().unwrap(), sample.info);
    sample.check(&client);
    let error = client.restore(sample.file.clone(), restore_options()).wait().unwrap_err();
    assert!(error.message().contains("already been restored"), "{error}");
    cluster.close();
}

#[test]
fn a_refused_restore_changes_nothing() {
    let sample = Sample::take();
    let whole = fs::read(&sample.file).unwrap();
    let path = |name: &str| sample.dir.path().join(name);
    fs::write(path("truncated"), &whole[..whole.len() - 1]).unwrap();
    fs::write(path("newer"), [&whole[..14], &[99, 0], &whole[16..]].concat()).unwrap();
    let empty = start(None, Some(4)).unwrap();
    for (name, kind) in [
        ("truncated", Kind::Corruption),
        ("newer", Kind::Unsupported),
        ("absent", Kind::InvalidArgument),
    ] {
        let error = api::restore(path(name), path("data"), restore_options()).wait().unwrap_err();
        assert_eq!((error.kind(), path("data").exists()), (kind, false), "{error}");
        assert_fails(empty.client().unwrap().restore(path(name), restore_options()).wait(), kind);
    }
    assert_eq!(put(&empty.client().unwrap(), "mine", "v").unwrap(), 1);

    let client = empty.client().unwrap();
    let before = contents(&client);
    let error = client.restore(sample.file.clone(), restore_options()).wait().unwrap_err();
    assert!(error.to_string().contains("written to"), "{error}");
    assert_eq!(contents(&client), before);

    let node = start(Some(path("used")), None).unwrap();
    put(&node.client().unwrap(), "mine", "v").unwrap();
    let refusal =
        || api::restore(sample.file.clone(), path("used"), restore_options()).wait().unwrap_err();
    assert!(refusal().message().contains("already open"));
    node.close().unwrap();
    assert!(refusal().message().contains("already holds"));
    let node = start(Some(path("used")), None).unwrap();
    assert_eq!(get(&node.client().unwrap(), "mine").unwrap().unwrap(), "v");
}

fn values(file: &Path) -> BTreeMap<String, String> {
    let reader = Reader::open(Source::File(file.into())).unwrap();
    let mut values = BTreeMap::new();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let read = reader.read_all(&mut |records, _| {
        values.extend(records.iter().map(|record| (text(record.key), text(record.value))));
        Ok(())
    });
    read.unwrap();
    values
}

#[test]
fn a_backup_is_a_consistent_snapshot_under_concurrent_writes() {
    let dir = tempdir().unwrap();
    let cluster = Cluster::start(3, 8, false);
    let done = AtomicBool::new(false);
    let client = thin_client(&cluster);
    let file = dir.path().join("backup");
    std::thread::scope(|scope| {
        let _stop_guard = StopOnDrop(&done);
        let rounds = || (1..).take_while(|_| !done.load(Ordering::Relaxed));
        let client = &client;
        scope.spawn(move || {
            for round in rounds() {
                let write = |n| Change::Put {
                    key: format!("together {n}").into(),
                    value: format!("{round}").into(),
                };
                write_atomically(client, (0..8).map(write).collect()).unwrap();
            }
        });
        scope.spawn(move || {
            for round in rounds() {
                (0..8).for_each(|n| {
                    assert!(put(client, &format!("in order {n}"), &format!("{round}")).unwrap() > 0)
                });
            }
        });
        let mut last = 0;
        let mut shows_a_later_state = || {
            client.backup(file.clone(), backup_options()).wait().unwrap();
            let values = values(&file);
            let [together, in_order] = ["together", "in order"].map(|name| {
                [0, 1, 2, 3, 4, 5, 6, 7].map(|n| {
                    values
                        .get(&format!("{name} {n}"))
                        .map_or(0, |round| round.parse::<u64>().unwrap())
                })
            });
            assert_eq!(together, [together[0]; 8]);
            assert!(
                in_order.is_sorted_by(|a, b| a >= b) && in_order[0] - in_order[7] <= 1,
                "{in_order:?}"
            );
            std::mem::replace(&mut last, together[0]) < together[0]
        };
        (0..15).for_each(|_| eventually("a backup has a later state", &mut shows_a_later_state));
    });
    cluster.close();
}

#[test]
fn salvage_prefers_the_most_advanced_replica_and_reports_quorums() {
    let root = tempdir().unwrap();
    let dirs = ["a", "b", "c"].map(|name| root.path().join(name));
    let first = start(Some(dirs[0].clone()), Some(2)).unwrap();
    let [second, third] = join_both(&first, [&dirs[1], &dirs[2]]);
    let client = first.client().unwrap();
    eventually("the cluster is healthy", || {
        client.health(long_timeout()).wait().unwrap().is_empty()
    });
    assert!(api::salvage(&dirs).err().unwrap().message().contains("already open"));
    third.close().unwrap();
    (0..20).for_each(|n| assert!(put(&client, &format!("late {n}"), "v").unwrap() > 0));
    second.close().unwrap();
    first.close().unwrap();

    for (chosen, survival, keys) in
        [(&dirs[2..], Survival::MayLackWrites, 0), (&dirs[1..], Survival::Complete, 20)]
    {
        let salvage = api::salvage(chosen).unwrap();
        let report = salvage.report();
        assert_eq!(
            Vec::from_iter(report.groups.iter().map(|group| group.survival)),
            [survival; 3],
            "{report:?}"
        );
        let info = salvage.write(root.path().join("backup").into(), &|_| ()).unwrap();
        assert_eq!((info.keys, info.salvaged), (keys, true));
    }

    start(Some(root.path().join("other")), None).unwrap().close().unwrap();
    let error = api::salvage(&[dirs[0].clone(), root.path().join("other")]).err().unwrap();
    assert_eq!(error.kind(), Kind::WrongCluster);
}
