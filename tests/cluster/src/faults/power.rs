//! Injects power failures and disk faults.
//!
//! SIGKILL preserves the page cache, so it cannot distinguish synced from unsynced writes. A node with a
//! [`FaultyDisk`] runs under a libc shim (`power/`, in C) that records only synced data and directory entries.
//! [`FaultyDisk::cut_power`] replaces the node's directory with that record; [`FaultyDisk::tear_writes`]
//! adds some unsynced writes.
//!
//! The same shim makes a disk fail: it drops syncs, returns EIO or ENOSPC, or lets a call hang, by
//! [rules](FaultyDisk::set_rules) that a test changes while the node runs.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use tempfile::NamedTempFile;

use super::store::{Store, Tear};

/// A node's directory and the record of its durable contents.
///
/// ```text
/// BASE/live/data   the node's data directory
/// BASE/store/      the durable contents of live/
/// BASE/control     the active rules
/// BASE/met         the log of rule hits
/// ```
#[derive(Clone, Debug)]
pub struct FaultyDisk {
    base: PathBuf,
}

impl FaultyDisk {
    /// Creates `base` with an empty data directory.
    ///
    /// # Panics
    /// On an I/O error.
    pub fn new(base: &Path) -> FaultyDisk {
        fs::create_dir_all(base.join("live/data")).unwrap();
        fs::create_dir(base.join("store")).unwrap();
        // The shim compares canonical paths.
        FaultyDisk { base: base.canonicalize().unwrap() }
    }

    /// The node's data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.live().join("data")
    }

    /// The tracked directory: the parent of the data directory.
    pub fn live(&self) -> PathBuf {
        self.base.join("live")
    }

    /// The environment variables that make a process use this disk.
    ///
    /// # Panics
    /// If the shim does not compile.
    pub fn environment(&self) -> Vec<(&'static str, OsString)> {
        vec![
            ("LD_PRELOAD", shim().into()),
            ("POWER_LIVE", self.live().into()),
            ("POWER_STORE", self.base.join("store").into()),
            ("POWER_CONTROL", self.base.join("control").into()),
            ("POWER_MET", self.base.join("met").into()),
        ]
    }

    /// Replaces the active rules. See `power/rules.c` for the syntax; paths begin with `/data`.
    ///
    /// # Panics
    /// If they cannot be written.
    pub fn set_rules(&self, rules: &[&str]) {
        let file = NamedTempFile::new_in(&self.base).unwrap();
        fs::write(file.path(), rules.join("\n")).unwrap();
        // The file may not exist yet.
        drop(fs::remove_file(self.base.join("met")));
        // An atomic rename prevents partial reads.
        file.persist(self.base.join("control")).unwrap();
    }

    /// How often the rules have matched since they were set.
    pub fn hits(&self) -> usize {
        self.hit_paths("").len()
    }

    /// The paths matched by rules with this action.
    pub fn hit_paths(&self, action: &str) -> Vec<String> {
        // The first hit creates the file.
        let hits = fs::read_to_string(self.base.join("met")).unwrap_or_default();
        let lines = hits.lines().filter(|line| line.starts_with(action));
        lines.filter_map(|line| line.split(' ').nth(2)).map(Into::into).collect()
    }

    /// Whether a process has used this disk since the last power cut.
    pub fn in_use(&self) -> bool {
        self.base.join("store/root").exists()
    }

    /// Discards all unsynced writes. The process must have exited.
    ///
    /// # Panics
    /// If the disk was not in use, or the file system fails.
    pub fn cut_power(&self) {
        self.replace(None, None);
    }

    /// Cuts the power, but keeps the unsynced directory entry of one synced file: entries may reach the disk in
    /// any order.
    ///
    /// # Panics
    /// As [`cut_power`](FaultyDisk::cut_power), and if the parent directory is not durable.
    pub fn cut_power_keeping(&self, entry: &Path) {
        self.replace(None, Some(entry));
    }

    /// Cuts the power, but keeps a seeded random subset of unsynced sectors and directory listings.
    ///
    /// # Panics
    /// As [`cut_power`](FaultyDisk::cut_power).
    pub fn tear_writes(&self, seed: u64) {
        self.replace(Some(&mut Tear::new(&self.live(), seed)), None);
    }

    fn replace(&self, tear: Option<&mut Tear>, entry: Option<&Path>) {
        let store = self.base.join("store");
        let live = self.live();
        let next = self.base.join("next");
        let root = fs::read_to_string(store.join("root")).expect("a process used this disk");
        fs::create_dir(&next).unwrap();
        let mut kept = Store { dir: &store, tear };
        kept.restore(&root, &next);
        if let Some(entry) = entry {
            kept.link(entry, &next.join(entry.strip_prefix(&live).unwrap()));
        }
        fs::remove_dir_all(&live).unwrap();
        fs::rename(&next, &live).unwrap();
        fs::remove_dir_all(&store).unwrap();
        fs::create_dir(&store).unwrap();
    }
}

/// The shim, compiled once per test binary.
fn shim() -> &'static Path {
    static SHIM: OnceLock<PathBuf> = OnceLock::new();
    SHIM.get_or_init(|| {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("power");
        let program = std::env::current_exe().unwrap();
        let dir = program.parent().unwrap();
        // Build under a temporary name: another test binary may be loading the existing library.
        let temporary = NamedTempFile::new_in(dir).unwrap().into_temp_path();
        let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
        let output = Command::new(compiler)
            .args([
                "-std=gnu11",
                "-O2",
                "-g",
                "-fPIC",
                "-shared",
                "-Wall",
                "-Wextra",
                "-Werror",
                "-o",
            ])
            .arg(&temporary)
            .args(["calls.c", "store.c", "rules.c"].map(|name| source.join(name)))
            .args(["-ldl", "-lpthread"])
            .output()
            .expect("there is a C compiler");
        assert!(
            output.status.success(),
            "the libc shim does not compile:\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let shim = dir.join("libpower.so");
        temporary.persist(&shim).unwrap();
        shim
    })
}
