//! The power failure shim keeps exactly what was synced.
//!
//! Each test reruns itself under the shim, writes files and exits abruptly. The parent then cuts the power and
//! checks the files.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster::{FaultyDisk, ensure, eventually};
use tempfile::TempDir;

/// A faulty disk in a scratch directory.
struct Fixture {
    _scratch: TempDir,
    disk: FaultyDisk,
}

impl Fixture {
    fn new() -> Fixture {
        let scratch = tempfile::tempdir().unwrap();
        let disk = FaultyDisk::new(&scratch.path().join("power"));
        Fixture { _scratch: scratch, disk }
    }

    /// Runs the named test again, under the shim.
    fn command(&self, test: &str) -> Command {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            &format!("power_shim::{test}"),
            "--nocapture",
            "--test-threads=1",
        ]);
        command.envs(self.disk.environment()).env("ON_POWER", self.disk.data_dir());
        command.stdout(Stdio::null());
        command
    }

    #[track_caller]
    fn run(&self, test: &str) {
        let output = self.command(test).stderr(Stdio::piped()).output().unwrap();
        assert_eq!(output.status.code(), Some(7), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn read(&self, name: &str) -> Option<Vec<u8>> {
        match fs::read(self.disk.data_dir().join(name)) {
            Ok(bytes) => Some(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => panic!("{name}: {error}"),
        }
    }
}

/// The working directory, if this is the child process under the shim.
fn child_dir() -> Option<PathBuf> {
    std::env::var_os("ON_POWER").map(PathBuf::from)
}

/// Exits the child process with the code that the parent expects.
fn done() -> ! {
    std::process::exit(7)
}

fn sync_dir(dir: &Path) {
    File::open(dir).unwrap().sync_all().unwrap();
}

#[test]
fn synced_data_and_directory_entries_survive() {
    if let Some(dir) = child_dir() {
        let mut file = File::create(dir.join("both")).unwrap();
        file.write_all(b"synced").unwrap();
        file.sync_data().unwrap();
        file.write_all(b" and not").unwrap();
        File::create(dir.join("name alone")).unwrap().write_all(b"bytes").unwrap();
        sync_dir(&dir);
        let mut file = File::create(dir.join("bytes alone")).unwrap();
        file.write_all(b"bytes").unwrap();
        file.sync_all().unwrap();
        done();
    }
    let fixture = Fixture::new();
    fixture.run("synced_data_and_directory_entries_survive");
    fixture.disk.cut_power();
    assert_eq!(fixture.read("both").unwrap(), b"synced");
    assert_eq!(fixture.read("name alone").unwrap(), b"");
    assert_eq!(fixture.read("bytes alone"), None);
}

#[test]
fn every_kind_of_write_is_seen() {
    if let Some(dir) = child_dir() {
        let path = dir.join("file");
        let mut file =
            OpenOptions::new().read(true).write(true).create_new(true).open(&path).unwrap();
        file.write_all(b"0123456789").unwrap();
        file.write_all_at(b"abc", 20).unwrap();
        file.write_all_at(b"xy", 2).unwrap();
        file.seek(SeekFrom::Start(8)).unwrap();
        file.write_all(b"__").unwrap();
        let parts = [std::io::IoSlice::new(b"!!"), std::io::IoSlice::new(b"??")];
        assert_eq!(file.write_vectored(&parts).unwrap(), 4);
        file.sync_data().unwrap();
        // The second sync must copy only the changes since the first.
        file.write_all_at(b"ZZ", 0).unwrap();
        OpenOptions::new().append(true).open(&path).unwrap().write_all(b"end").unwrap();
        File::open(&path).unwrap().sync_all().unwrap();
        fs::copy(&path, dir.join("copy")).unwrap();
        File::open(dir.join("copy")).unwrap().sync_all().unwrap();
        sync_dir(&dir);
        done();
    }
    let fixture = Fixture::new();
    fixture.run("every_kind_of_write_is_seen");
    let written = fixture.read("file").unwrap();
    assert_eq!(written, b"ZZxy4567__!!??\0\0\0\0\0\0abcend");
    fixture.disk.cut_power();
    assert_eq!(fixture.read("file").unwrap(), written);
    assert_eq!(fixture.read("copy").unwrap(), written);
}

#[test]
fn truncated_ranges_are_zero_filled() {
    if let Some(dir) = child_dir() {
        for (name, synced) in [("synced", true), ("not", false)] {
            let file = OpenOptions::new().write(true).open(dir.join(name)).unwrap();
            file.set_len(2).unwrap();
            file.set_len(6).unwrap();
            file.write_all_at(b"!", 4).unwrap();
            if synced {
                file.sync_data().unwrap();
            }
            // Emptied by opening it.
            File::create(dir.join(format!("emptied {name}"))).unwrap().set_len(4).unwrap();
            if synced {
                File::open(dir.join(format!("emptied {name}"))).unwrap().sync_all().unwrap();
            }
        }
        done();
    }
    let fixture = Fixture::new();
    for name in ["synced", "not", "emptied synced", "emptied not"] {
        fs::write(fixture.disk.data_dir().join(name), "abcdefgh").unwrap();
    }
    fixture.run("truncated_ranges_are_zero_filled");
    fixture.disk.cut_power();
    assert_eq!(fixture.read("synced").unwrap(), b"ab\0\0!\0");
    assert_eq!(fixture.read("not").unwrap(), b"abcdefgh");
    assert_eq!(fixture.read("emptied synced").unwrap(), [0; 4]);
    assert_eq!(fixture.read("emptied not").unwrap(), b"abcdefgh");
}

#[test]
fn unsynced_directory_changes_are_reverted() {
    if let Some(dir) = child_dir() {
        // A file keeps its bytes through renames, whenever it was synced.
        let write = |name: &str, text: &str| {
            let mut file = File::create(dir.join(name)).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.sync_all().unwrap();
            file
        };
        let file = write("current.new", "new");
        fs::rename(dir.join("current.new"), dir.join("current")).unwrap();
        fs::create_dir_all(dir.join("deep/deeper")).unwrap();
        write("deep/deeper/file", "below");
        sync_dir(&dir.join("deep/deeper"));
        sync_dir(&dir.join("deep"));
        fs::rename(dir.join("deep"), dir.join("renamed")).unwrap();
        sync_dir(&dir);
        // No directory is synced from here on.
        (&file).write_all(b"er").unwrap();
        file.sync_data().unwrap();
        fs::remove_file(dir.join("current")).unwrap();
        (&file).write_all(b" still").unwrap();
        file.sync_data().unwrap();
        write("current", "of no account");
        fs::rename(dir.join("old"), dir.join("renamed/old")).unwrap();
        fs::create_dir(dir.join("late")).unwrap();
        done();
    }
    let fixture = Fixture::new();
    fs::write(fixture.disk.data_dir().join("current"), "old").unwrap();
    fs::write(fixture.disk.data_dir().join("old"), "there before").unwrap();
    fixture.run("unsynced_directory_changes_are_reverted");
    fixture.disk.cut_power();
    assert_eq!(fixture.read("current").unwrap(), b"newer still");
    assert_eq!(fixture.read("renamed/deeper/file").unwrap(), b"below");
    assert_eq!(fixture.read("old").unwrap(), b"there before");
    assert_eq!(fixture.read("renamed/old"), None);
    let mut names: Vec<_> = fs::read_dir(fixture.disk.data_dir())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    assert_eq!(names, ["current", "old", "renamed"]);
}

#[test]
fn directory_entries_may_persist_out_of_order() {
    if let Some(dir) = child_dir() {
        for name in ["before", "early"] {
            let mut file = File::create(dir.join(name)).unwrap();
            file.write_all(b"synced").unwrap();
            file.sync_all().unwrap();
        }
        done();
    }
    let fixture = Fixture::new();
    fixture.run("directory_entries_may_persist_out_of_order");
    fixture.disk.cut_power_keeping(&fixture.disk.data_dir().join("early"));
    assert_eq!(fixture.read("early").unwrap(), b"synced");
    assert_eq!(fixture.read("before"), None);
}

#[test]
fn unsynced_writes_outlive_their_process() {
    if let Some(dir) = child_dir() {
        let path = dir.join("file");
        if path.exists() {
            // Written by the process before this one, and never synced by it.
            File::open(&path).unwrap().sync_all().unwrap();
        } else {
            let mut file = File::create(&path).unwrap();
            sync_dir(&dir);
            file.write_all(b"by the first").unwrap();
        }
        done();
    }
    let fixture = Fixture::new();
    let test = "unsynced_writes_outlive_their_process";
    fixture.run(test);
    assert_eq!(fixture.read("file").unwrap(), b"by the first", "in the page cache");
    fixture.run(test);
    fixture.disk.cut_power();
    assert_eq!(fixture.read("file").unwrap(), b"by the first");

    let fixture = Fixture::new();
    fixture.run(test);
    fixture.disk.cut_power();
    assert_eq!(fixture.read("file").unwrap(), b"", "the first alone did not sync it");
}

#[test]
fn concurrent_synced_writes_survive() {
    const THREADS: u64 = 8;
    const WRITES: u64 = 400;
    if let Some(dir) = child_dir() {
        let file = File::create(dir.join("file")).unwrap();
        sync_dir(&dir);
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let file = &file;
                scope.spawn(move || {
                    for nth in 1..=WRITES {
                        file.write_all_at(&nth.to_le_bytes(), 512 * thread).unwrap();
                        file.sync_data().unwrap();
                    }
                });
            }
        });
        done();
    }
    let fixture = Fixture::new();
    fixture.run("concurrent_synced_writes_survive");
    fixture.disk.cut_power();
    let bytes = fixture.read("file").unwrap();
    for thread in 0..THREADS as usize {
        let number = u64::from_le_bytes(bytes[512 * thread..][..8].try_into().unwrap());
        assert_eq!(number, WRITES, "thread {thread}");
    }
}

#[test]
fn rules_drop_syncs_and_fail_calls() {
    if let Some(dir) = child_dir() {
        let open =
            |name: &str| OpenOptions::new().read(true).write(true).open(dir.join(name)).unwrap();
        let dropped = open("dropped");
        let broken = open("broken");
        let full = open("full");
        dropped.write_all_at(b"new", 0).unwrap();
        dropped.sync_data().unwrap();
        broken.write_all_at(b"new", 0).unwrap();
        assert_eq!(broken.sync_data().unwrap_err().raw_os_error(), Some(5));
        assert_eq!(full.write_all_at(b"new", 0).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!((&full).write(b"new").unwrap_err().kind(), ErrorKind::StorageFull);
        full.sync_data().unwrap();
        let error = File::create(dir.join("full one")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        assert_eq!(
            fs::create_dir(dir.join("full dir")).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
        let error = fs::hard_link(dir.join("broken"), dir.join("apart")).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(5));
        File::create(dir.join("apart")).unwrap();
        assert_eq!(broken.read_at(&mut [0], 0).unwrap_err().raw_os_error(), Some(5));
        assert_eq!(broken.read_at(&mut [0], 1).unwrap(), 1);
        // Remove the rules while the process runs.
        fs::remove_file(dir.join("../../control")).unwrap();
        assert_eq!(broken.read_at(&mut [0], 0).unwrap(), 1);
        broken.write_all_at(b"er", 3).unwrap();
        broken.sync_data().unwrap();
        full.write_all_at(b"new", 0).unwrap();
        full.sync_data().unwrap();
        done();
    }
    let fixture = Fixture::new();
    for name in ["dropped", "broken", "full"] {
        fs::write(fixture.disk.data_dir().join(name), "old").unwrap();
    }
    fixture.disk.set_rules(&[
        "drop sync */dropped",
        "eio sync */broken",
        "eio read */broken@000000000000",
        "enospc write,create */full*",
        "eio link */apart",
    ]);
    fixture.run("rules_drop_syncs_and_fail_calls");
    assert_eq!(fixture.disk.hits(), 8);
    assert_eq!(
        fixture.disk.hit_paths("eio"),
        ["/data/broken", "/data/apart", "/data/broken@000000000000"]
    );
    fixture.disk.cut_power();
    assert_eq!(fixture.read("dropped").unwrap(), b"old");
    // The next sync does not persist the data of the failed one.
    assert_eq!(fixture.read("broken").unwrap(), b"older");
    assert_eq!(fixture.read("full").unwrap(), b"new");
}

#[test]
fn a_stalled_sync_persists_nothing() {
    if let Some(dir) = child_dir() {
        let mut file = File::create(dir.join("file")).unwrap();
        sync_dir(&dir);
        file.write_all(b"written").unwrap();
        file.sync_data().unwrap();
        done();
    }
    let fixture = Fixture::new();
    let test = "a_stalled_sync_persists_nothing";
    fixture.disk.set_rules(&["stall sync */file"]);
    let mut process = fixture.command(test).spawn().unwrap();
    eventually(std::time::Duration::from_secs(30), "the sync", || {
        ensure(fixture.disk.hits() == 1, fixture.disk.hits())
    });
    process.kill().unwrap();
    process.wait().unwrap();
    fixture.disk.cut_power();
    assert_eq!(fixture.read("file").unwrap(), b"");
}

#[test]
fn torn_writes_keep_random_unsynced_sectors() {
    const SECTORS: usize = 64;
    if let Some(dir) = child_dir() {
        let file = OpenOptions::new().write(true).open(dir.join("file")).unwrap();
        file.write_all_at(&[2; 512], 0).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(&[3; 512 * SECTORS], 512).unwrap();
        fs::rename(dir.join("old name"), dir.join("new name")).unwrap();
        done();
    }
    let mut mixed = 0;
    let mut renamed = 0;
    let mut sizes = std::collections::BTreeSet::new();
    for seed in 0..20 {
        let fixture = Fixture::new();
        fs::write(fixture.disk.data_dir().join("file"), [1; 512 * (SECTORS / 2)]).unwrap();
        fs::write(fixture.disk.data_dir().join("old name"), "moved").unwrap();
        fixture.run("torn_writes_keep_random_unsynced_sectors");
        fixture.disk.tear_writes(seed);
        let bytes = fixture.read("file").unwrap();
        assert_eq!(bytes[..512], [2; 512], "synced data survives");
        sizes.insert(bytes.len());
        assert!((512 * SECTORS / 2..=512 * (SECTORS + 1)).contains(&bytes.len()));
        let sectors: Vec<_> = bytes.chunks(512).skip(1).collect();
        assert!(sectors.iter().all(|sector| sector.iter().all(|byte| *byte == sector[0])));
        let kinds: Vec<_> = sectors.iter().map(|sector| sector[0]).collect();
        assert!(kinds.iter().all(|kind| matches!(kind, 0 | 1 | 3)), "{kinds:?}");
        mixed += u32::from(kinds.contains(&1) && kinds.contains(&3));
        let names = (fixture.read("old name"), fixture.read("new name"));
        renamed += u32::from(names.1.is_some());
        assert!(names.0.is_some() != names.1.is_some(), "{names:?}");
    }
    assert!(
        mixed > 5 && (1..20).contains(&renamed) && sizes.len() > 3,
        "{mixed} {renamed} {sizes:?}"
    );
}
