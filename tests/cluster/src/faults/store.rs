//! Rebuilds a directory after a power failure from the libc shim's records (format: `power/layer.h`).

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The unit of atomic disk writes, in bytes.
const SECTOR: usize = 512;

/// The durable data, in files named after inodes.
pub(crate) struct Store<'a> {
    pub dir: &'a Path,
    pub tear: Option<&'a mut Tear>,
}

/// Selects the unsynced writes that survive.
pub(crate) struct Tear {
    /// The live path of each inode.
    live: HashMap<String, PathBuf>,
    random: SmallRng,
    /// The probability that a sector reached the disk.
    probability: f64,
}

/// A directory entry.
struct Entry {
    is_dir: bool,
    id: String,
    name: OsString,
}

impl Store<'_> {
    /// Recreates a directory's contents in `target`.
    pub fn restore(&mut self, id: &str, target: &Path) {
        for entry in self.entries(id) {
            let path = target.join(entry.name);
            if entry.is_dir {
                fs::create_dir(&path).unwrap();
                self.restore(&entry.id, &path);
                continue;
            }
            let kept = self.dir.join(format!("f-{}", entry.id));
            if kept.exists() {
                fs::hard_link(kept, &path).unwrap();
            } else {
                File::create(&path).unwrap();
            }
            if let Some(tear) = &mut self.tear {
                tear.add(&entry.id, &path);
            }
        }
    }

    /// Links the durable contents of a live file at `target`.
    pub fn link(&self, live: &Path, target: &Path) {
        let id = id_of(&fs::metadata(live).unwrap());
        fs::hard_link(self.dir.join(format!("f-{id}")), target).unwrap();
    }

    fn entries(&mut self, id: &str) -> Vec<Entry> {
        if let Some(tear) = &mut self.tear
            && tear.random.random()
            && let Some(dir) = tear.live.get(id)
        {
            return list(dir);
        }
        // A directory may be durable while none of its entries is.
        let names = fs::read(self.dir.join(format!("d-{id}"))).unwrap_or_default();
        let lines = names.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        lines.map(Entry::parse).collect()
    }
}

impl Entry {
    fn parse(line: &[u8]) -> Entry {
        let mut parts = line.splitn(3, |byte| *byte == b' ');
        let mut part = || parts.next().expect("a kind, an id and a name").to_vec();
        let is_dir = part() == b"d";
        Entry { is_dir, id: String::from_utf8(part()).unwrap(), name: OsString::from_vec(part()) }
    }
}

impl Tear {
    pub fn new(live: &Path, seed: u64) -> Tear {
        let mut random = SmallRng::seed_from_u64(seed);
        let probability = [0.1, 0.5, 0.9][random.random_range(0..3)];
        let mut tear = Tear { live: HashMap::new(), random, probability };
        tear.find(live);
        tear
    }

    fn find(&mut self, dir: &Path) {
        self.live.insert(id_of(&fs::metadata(dir).unwrap()), dir.into());
        for entry in list(dir) {
            let path = dir.join(&entry.name);
            if entry.is_dir {
                self.find(&path);
            } else {
                self.live.insert(entry.id, path);
            }
        }
    }

    /// Adds some of the sectors that a file has in the live directory, and perhaps its size.
    fn add(&mut self, id: &str, path: &Path) {
        let Some(live) = self.live.get(id) else { return };
        let live = fs::read(live).unwrap();
        let file = File::options().write(true).open(path).unwrap();
        let durable = fs::read(path).unwrap();
        if live == durable {
            return;
        }
        let least = live.len().min(durable.len());
        let most = live.len().max(durable.len());
        let size = match self.random.random_range(0..3) {
            0 => durable.len(),
            1 => live.len(),
            _ => self.random.random_range(least..=most),
        };
        file.set_len(size as u64).unwrap();
        for (nth, sector) in live.chunks(SECTOR).enumerate() {
            let at = nth * SECTOR;
            let sector = &sector[..sector.len().min(size.saturating_sub(at))];
            let same = durable.get(at..at + sector.len()) == Some(sector);
            if !same && self.random.random_bool(self.probability) {
                file.write_all_at(sector, at as u64).unwrap();
            }
        }
    }
}

fn list(dir: &Path) -> Vec<Entry> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| {
        let entry = entry.unwrap();
        let metadata = entry.metadata().unwrap();
        Entry { is_dir: metadata.is_dir(), id: id_of(&metadata), name: entry.file_name() }
    });
    let mut entries: Vec<_> = entries.collect();
    // Keeps seeds reproducible.
    entries.sort_by(|one, other| OsStr::as_bytes(&one.name).cmp(OsStr::as_bytes(&other.name)));
    entries
}

/// The shim's id for an inode.
fn id_of(metadata: &Metadata) -> String {
    let created = metadata.created().unwrap().duration_since(UNIX_EPOCH).unwrap();
    format!("{:x}.{:x}", metadata.ino(), created.as_nanos())
}
