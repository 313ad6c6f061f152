//! Root on the directories of a service's user. The tests need root, and are skipped otherwise.

use std::fs::{self, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kvcore::api::{self, Bytes, Client, Kind, Node, NodeConfig, Result};
use rustix::process::{
    DumpableBehavior, Resource, Rlimit, dumpable_behavior, geteuid, getrlimit, setrlimit,
};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use tempfile::TempDir;

use crate::backups::{backup_options, restore_options};
use crate::cluster::{eventually, long_timeout, put};
use crate::tls_cluster::TestCa;

const SERVICE: u32 = 61_000;

/// A directory of root's with the service's `home`, and with `private`, which only root can enter.
struct Machine {
    top: TempDir,
    home: PathBuf,
    private: PathBuf,
}

impl Machine {
    fn new() -> Option<Machine> {
        if !geteuid().is_root() {
            let mut skip = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/skip.sh"));
            assert!(skip.args(["root", "the test changes users"]).status().unwrap().success());
            return None;
        }
        let top = tempfile::tempdir().unwrap();
        chmod(top.path(), 0o755);
        let home = directory_of(SERVICE, top.path().join("home"));
        let private = directory_of(0, top.path().join("private"));
        Some(Machine { top, home, private })
    }
}

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn directory_of(user: u32, path: PathBuf) -> PathBuf {
    fs::create_dir(&path).unwrap();
    chmod(&path, 0o700);
    chown(&path, Some(user), Some(user)).unwrap();
    path
}

/// Replaces an entry by a symbolic link of the service's.
fn link(target: &Path, path: &Path) {
    drop(fs::remove_dir_all(path).or_else(|_| fs::remove_file(path)));
    symlink(target, path).unwrap();
    lchown(path, Some(SERVICE), Some(SERVICE)).unwrap();
}

/// A path and everything below it, with the owners.
fn tree(path: &Path) -> Vec<(PathBuf, u32)> {
    let Ok(found) = path.symlink_metadata() else { return Vec::new() };
    let entries = found.is_dir().then(|| fs::read_dir(path).ok()).flatten().into_iter().flatten();
    let below = entries.flat_map(|entry| tree(&entry.unwrap().path()));
    below.chain([(path.to_owned(), found.uid())]).collect()
}

#[track_caller]
fn assert_owned(path: &Path, user: u32) {
    let (own, others): (Vec<_>, Vec<_>) = tree(path).into_iter().partition(|file| file.1 == user);
    assert!(others.is_empty() && !own.is_empty(), "{others:?}");
}

fn count(dir: &Path, extension: &str) -> usize {
    tree(dir)
        .iter()
        .filter(|file| file.0.extension().is_some_and(|found| found == extension))
        .count()
}

fn options(dir: &Path) -> NodeConfig {
    let mut options =
        NodeConfig { data_dir: Some(dir.into()), same_user_only: true, ..NodeConfig::default() };
    options.founding.partitions = Some(1);
    options
}

fn increment(client: &Client) -> Result<i64> {
    client.increment("visits".into(), 1, long_timeout()).wait()
}

/// Opens a shared store, counts the visit, and closes it.
fn visit(dir: &Path) -> Result<i64> {
    let client = Client::open_shared(options(dir)).wait()?;
    let visits = increment(&client);
    client.close();
    visits
}

/// Makes RocksDB's threads write tables.
fn compact(node: &Node) {
    let client = node.client().unwrap();
    increment(&client).unwrap();
    client.compact(node.id(), long_timeout()).wait().unwrap();
    eventually("the compaction ends", || {
        let status = client.compaction_status(node.id(), long_timeout()).wait().unwrap();
        assert_eq!(status.error, None);
        !status.running
    });
}

/// The directory that [`run_in_child`] has passed to this process.
fn directory_from_parent() -> Option<PathBuf> {
    std::env::var_os("DISTKV_TEST_DIRECTORY").map(PathBuf::from)
}

/// Runs the calling test in a process of its own, which must end with [`exit_without_close`].
fn run_in_child(dir: &Path) {
    let output = Command::new(std::env::current_exe().unwrap())
        .args([std::thread::current().name().unwrap(), "--exact", "--nocapture"])
        .env("DISTKV_TEST_DIRECTORY", dir)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(42), "{}", String::from_utf8_lossy(&output.stderr));
}

#[allow(unsafe_code)]
fn exit_without_close() -> ! {
    // SAFETY: It has no preconditions.
    unsafe { libc::_exit(42) }
}

#[test]
fn links_in_the_store_lead_to_no_change_outside_it() {
    let Some(machine) = Machine::new() else { return };
    // Anybody can enter this one, and root's group can write to it.
    let outside = directory_of(0, machine.top.path().join("outside"));
    chmod(&outside, 0o775);
    fs::write(outside.join("file"), "text").unwrap();
    chmod(&outside.join("file"), 0o664);
    for (number, (name, target)) in [
        ("LOCK", "new"),
        ("distkv-shared", "new"),
        ("distkv-shared-users", "new"),
        ("identity.new", "file"),
        ("distkv-peers.new", "file"),
        ("state/LOCK", "new"),
        ("state", "."),
        ("snapshots", "."),
    ]
    .into_iter()
    .enumerate()
    {
        let store = directory_of(SERVICE, machine.home.join(number.to_string()));
        chown(&store, None, Some(0)).unwrap();
        visit(&store).unwrap();
        link(&outside.join(target), &store.join(name));
        let result = visit(&store);
        assert_eq!(tree(&outside), [(outside.join("file"), 0), (outside.clone(), 0)], "{name}");
        assert_eq!(fs::read(outside.join("file")).unwrap(), b"text", "{name}");
        if target == "new" {
            let error = result.unwrap_err().to_string();
            let remedy = if name == "LOCK" { "move the file" } else { "where its links lead" };
            assert!(error.contains(remedy), "{name}: {error}");
        }
    }
}

#[test]
fn a_request_to_drain_does_not_follow_a_link() {
    let Some(machine) = Machine::new() else { return };
    let file = machine.private.join("empty");
    fs::write(&file, "").unwrap();
    link(&file, &machine.home.join("distkv-drain"));
    assert_eq!(
        api::drain_directory(&machine.home, |_| ()).unwrap_err().kind(),
        Kind::InvalidArgument
    );
    assert_eq!(fs::read(file).unwrap(), b"");
}

#[test]
fn links_made_during_a_run_do_not_redirect_new_tables() {
    let Some(machine) = Machine::new() else { return };
    let node = Node::start(options(&machine.home)).wait().unwrap();
    for table in (1..200).map(|number| machine.home.join(format!("state/{number:06}.sst"))) {
        if !table.exists() {
            link(&machine.private.join("table"), &table);
        }
    }
    increment(&node.client().unwrap()).unwrap();
    // It flushes.
    drop(node.close());
    assert_eq!(tree(&machine.private).len(), 1);
    let log = fs::read_to_string(machine.home.join("state/LOG")).unwrap();
    assert!(log.contains(".sst: Permission denied"), "{log}");
}

#[test]
fn a_users_link_in_the_path_may_only_lead_to_that_users_directory() {
    let Some(machine) = Machine::new() else { return };
    let path = machine.home.join("data");
    let by_root = machine.top.path().join("data");
    symlink(&path, &by_root).unwrap();
    let foreign = directory_of(SERVICE + 1, machine.top.path().join("foreign"));
    for target in [&machine.private, &foreign] {
        link(target, &path);
        for path in [&path, &by_root, &path.join("new")] {
            let error = visit(path).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument);
            assert!(error.to_string().contains("symbolic link"), "{error}");
        }
        assert_eq!(tree(target).len(), 1);
    }
    let own = directory_of(SERVICE, machine.top.path().join("own"));
    link(Path::new("../own"), &path);
    assert_eq!(visit(&by_root).unwrap(), 1);
    assert_owned(&own, SERVICE);
}

#[test]
fn stores_of_three_users_are_open_at_once() {
    let Some(machine) = Machine::new() else { return };
    let other = directory_of(SERVICE + 1, machine.top.path().join("other"));
    let stores = [(&machine.home, SERVICE), (&machine.private, 0), (&other, SERVICE + 1)];
    let nodes = stores.map(|store| Node::start(options(&store.0.join("new/data"))).wait().unwrap());
    for _ in 0..2 {
        nodes.iter().for_each(compact);
    }
    for (dir, user) in stores {
        assert!(count(dir, "sst") > 0);
        assert_owned(dir, user);
    }
    nodes.iter().for_each(|node| node.close().unwrap());
    eventually("core dumps are on", || dumpable_behavior() == Ok(DumpableBehavior::Dumpable));
}

#[test]
fn a_run_that_ends_abruptly_leaves_its_files_and_backups_to_the_service() {
    if let Some(home) = directory_from_parent() {
        let mut options = options(&home.join("data"));
        options.backup.dir = Some(home.join("backups"));
        options.backup.interval = Duration::from_millis(100);
        let node = Node::start(options).wait().unwrap();
        compact(&node);
        eventually("two backups", || count(&home, "backup") >= 2);
        exit_without_close();
    }
    let Some(machine) = Machine::new() else { return };
    run_in_child(&machine.home);
    assert!(count(&machine.home, "sst") > 0);
    assert_owned(&machine.home, SERVICE);
}

#[test]
fn a_store_that_only_root_has_used_opens_and_other_files_stay_roots() {
    let Some(machine) = Machine::new() else { return };
    let store = directory_of(0, machine.top.path().join("volume"));
    assert_eq!(visit(&store).unwrap(), 1);
    chown(&store, Some(SERVICE), None).unwrap();
    let foreign = ["tls.key", "distkv-key.pem", "state/notes"].map(|name| store.join(name));
    let linked = machine.private.join("linked");
    foreign.iter().chain([&linked]).for_each(|file| fs::write(file, "text").unwrap());
    fs::hard_link(&linked, store.join("state/LOG.old.1")).unwrap();
    assert_eq!(visit(&store).unwrap(), 2);
    for file in foreign.iter().chain([&linked, &store.join("state/LOG.old.1")]) {
        assert_owned(file, 0);
        fs::remove_file(file).unwrap();
    }
    assert_owned(&store, SERVICE);
}

#[test]
fn the_owner_need_not_be_able_to_search_the_parents() {
    let Some(machine) = Machine::new() else { return };
    let volume = directory_of(SERVICE, machine.private.join("volume"));
    let store = volume.join("data");
    assert_eq!([visit(&store).unwrap(), visit(&store).unwrap()], [1, 2]);
    let mut options = options(&store);
    options.backup.dir = Some(volume.join("backups"));
    let node = Node::start(options).wait().unwrap();
    compact(&node);
    eventually("a backup", || count(&volume, "backup") > 0);
    assert_owned(&volume, SERVICE);
}

#[test]
fn callbacks_and_the_files_that_the_host_names_have_roots_permissions() {
    let Some(machine) = Machine::new() else { return };
    let ca = TestCa::new();
    let file = machine.private.join("backup");
    let mut with_tls = ca.node_options();
    chmod(with_tls.tls.dir.as_ref().unwrap(), 0o700);
    with_tls.data_dir = Some(machine.home.join("data"));
    with_tls.backup.dir = Some(machine.private.join("scheduled"));
    let node = Node::start(with_tls).wait().unwrap();
    let client = node.client().unwrap();
    let (record, users) = mpsc::channel();
    let record = Arc::new(move || record.send(geteuid().as_raw()).unwrap());
    let only_root = || assert_eq!(users.try_iter().max(), Some(0));
    let progress = || {
        let record = record.clone();
        Some(Arc::new(move |_| record()) as api::OnProgress)
    };

    let in_update = record.clone();
    let change = move |_| {
        in_update();
        Some(Bytes::from("value"))
    };
    client.update("key".into(), change, long_timeout()).wait().unwrap();
    only_root();

    let mut backup = backup_options();
    let mut restore = restore_options();
    backup.progress = progress();
    restore.progress = progress();
    client.backup(file.clone(), backup).wait().unwrap();
    only_root();
    client.restore_prefix(file.clone(), "k".into(), Default::default()).wait().unwrap();
    api::restore(file, machine.home.join("restored"), restore).wait().unwrap();
    only_root();

    eventually("a scheduled backup", || count(&machine.private, "backup") > 0);
    assert_owned(&machine.private, 0);
    assert_owned(&machine.home, SERVICE);
}

#[test]
fn the_same_user_is_still_root() {
    let Some(machine) = Machine::new() else { return };
    let node = Node::start(options(&machine.home)).wait().unwrap();
    let client = Client::connect(&node.address(), Default::default()).wait().unwrap();
    put(&client, "key", "value").unwrap();
    node.close().unwrap();
    // Without a private file for the key, the client looks up the owner of the node's socket too.
    visit(&machine.home).unwrap();
    chmod(&machine.home.join("distkv-shared"), 0o644);
    assert_eq!(visit(&machine.home).unwrap(), 2);
}

#[test]
#[allow(unsafe_code)]
fn the_host_can_give_up_root_while_the_store_is_open() {
    if let Some(home) = directory_from_parent() {
        // SAFETY: The pointer is valid for one group.
        assert_eq!(unsafe { libc::setgroups(1, &7) }, 0);
        let node = Node::start(options(&home)).wait().unwrap();
        let status = |task: fs::DirEntry| fs::read_to_string(task.path().join("status")).ok();
        eventually("threads without root's groups", || {
            let mut tasks = fs::read_dir("/proc/self/task").unwrap().flatten().filter_map(status);
            tasks.any(|status| {
                status.contains("Uid:\t0\t61000\t0\t61000") && !status.contains("Groups:\t7")
            })
        });
        // SAFETY: The list is empty, and the other calls take no pointers.
        let results = unsafe {
            [libc::setgroups(0, std::ptr::null()), libc::setgid(SERVICE), libc::setuid(SERVICE)]
        };
        assert_eq!(results, [0; 3]);
        compact(&node);
        node.close().unwrap();
        assert_eq!(visit(&home).unwrap(), 2);
        exit_without_close();
    }
    let Some(machine) = Machine::new() else { return };
    run_in_child(&machine.home);
    assert_owned(&machine.home, SERVICE);
}

#[test]
fn root_never_keeps_its_permissions_for_want_of_a_descriptor() {
    if let Some(home) = directory_from_parent() {
        let limit = getrlimit(Resource::Nofile);
        let opened = (0..).find_map(|free| {
            let lowest = fs::File::open("/").unwrap().as_raw_fd();
            let current = Some(u64::try_from(lowest).unwrap() + free);
            setrlimit(Resource::Nofile, Rlimit { current, ..limit }).unwrap();
            let started = Node::start(options(&home.join("data"))).wait();
            setrlimit(Resource::Nofile, limit).unwrap();
            assert_owned(&home, SERVICE);
            started.ok()
        });
        opened.unwrap().close().unwrap();
        exit_without_close();
    }
    let Some(machine) = Machine::new() else { return };
    run_in_child(&machine.home);
}

#[test]
fn a_link_that_the_owner_cannot_follow_is_no_corruption() {
    let Some(machine) = Machine::new() else { return };
    visit(&machine.home).unwrap();
    let state = machine.home.join("state");
    let moved = machine.private.join("state");
    fs::rename(&state, &moved).unwrap();
    link(&moved, &state);
    let error = visit(&machine.home).unwrap_err();
    assert!(
        error.kind() == Kind::InvalidArgument && error.to_string().contains("chown"),
        "{error}"
    );
}

#[test]
fn without_the_capability_root_gives_its_files_to_the_owner_afterwards() {
    if let Some(home) = directory_from_parent() {
        let mut sets = capabilities(None).unwrap();
        sets.effective -= CapabilitySet::SETUID;
        sets.permitted -= CapabilitySet::SETUID;
        set_capabilities(None, sets).unwrap();
        assert_eq!(visit(&home.join("new/data")).unwrap(), 1);
        exit_without_close();
    }
    let Some(machine) = Machine::new() else { return };
    run_in_child(&machine.home);
    assert_owned(&machine.home, SERVICE);
}
