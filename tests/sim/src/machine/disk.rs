//! A simulated disk that loses unsynced writes.
//!
//! It tracks both visible and durable contents; a power failure leaves the durable ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use libc::{EEXIST, EIO, EISDIR, ENOENT, ENOSPC, ENOTDIR, ENOTEMPTY};
use rand::RngExt;
use rand::rngs::SmallRng;

const PAGE: usize = 4096;
const SECTOR: usize = 512;
/// A disk without a limit.
const LARGE: u64 = 1 << 40;

type Page = Box<[u8; PAGE]>;
type Answer<T> = Result<T, i32>;

/// How a disk misbehaves.
#[derive(Clone, Debug)]
pub struct Faults {
    /// How long a sync takes.
    pub sync: Range<Duration>,
    /// How many of a thousand syncs fail.
    pub failing_syncs: u32,
    /// How many of a thousand reads fail.
    pub failing_reads: u32,
    /// Whether syncs wait until this fault ends.
    pub hung: bool,
}

impl Default for Faults {
    fn default() -> Faults {
        let sync = Duration::from_micros(100)..Duration::from_millis(2);
        Faults { sync, failing_syncs: 0, failing_reads: 0, hung: false }
    }
}

/// A disk, and all that is on it.
#[derive(Clone)]
pub struct Disk {
    nodes: BTreeMap<u64, Node>,
    made: u64,
    capacity: u64,
    pub(super) faults: Faults,
}

#[derive(Clone)]
enum Node {
    File(File),
    Folder(Folder),
}

#[derive(Clone, Default)]
struct File {
    size: u64,
    /// What is not there is zeroes.
    pages: BTreeMap<u64, Page>,
    written_size: u64,
    /// What is written of the pages that were changed since.
    stale: BTreeMap<u64, Stale>,
}

#[derive(Clone)]
struct Stale {
    written: Option<Page>,
    /// A sync has failed: the page counts as clean, and is written only when it is changed again.
    given_up: bool,
}

#[derive(Clone, Default)]
struct Folder {
    names: BTreeMap<String, u64>,
    written: BTreeMap<String, u64>,
    /// What was not synced yet.
    changes: Vec<Change>,
}

#[derive(Clone)]
enum Change {
    Add(String, u64),
    Remove(String),
    Rename(String, String),
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Change::Add(name, node) => drop(names.insert(name.clone(), *node)),
            Change::Remove(name) => drop(names.remove(name)),
            Change::Rename(from, to) => {
                if let Some(node) = names.remove(from) {
                    names.insert(to.clone(), node);
                }
            }
        }
    }
}

/// What there is to know of a file or a folder.
pub(super) struct Facts {
    pub(super) folder: bool,
    pub(super) size: u64,
}

impl Default for Disk {
    fn default() -> Disk {
        let nodes = BTreeMap::from([(0, Node::Folder(Folder::default()))]);
        Disk { nodes, made: 0, capacity: LARGE, faults: Faults::default() }
    }
}

impl File {
    fn page(&mut self, number: u64) -> &mut Page {
        let before = || Stale { written: self.pages.get(&number).cloned(), given_up: false };
        self.stale.entry(number).or_insert_with(before).given_up = false;
        self.pages.entry(number).or_insert_with(|| Box::new([0; PAGE]))
    }

    fn truncate(&mut self, size: u64) {
        self.size = size;
        for (number, page) in self.pages.split_off(&size.div_ceil(PAGE as u64)) {
            self.stale.entry(number).or_insert(Stale { written: Some(page), given_up: false });
        }
        let last = size / PAGE as u64;
        if self.pages.contains_key(&last) {
            self.page(last)[size as usize % PAGE..].fill(0);
        }
    }

    fn sync(&mut self, done: bool) {
        if done {
            self.stale.retain(|_, stale| stale.given_up);
            self.written_size = self.size;
        } else {
            self.stale.values_mut().for_each(|stale| stale.given_up = true);
        }
    }

    fn lose_power(&mut self, random: &mut SmallRng, kept: f64) {
        for (number, stale) in std::mem::take(&mut self.stale) {
            let written = stale.written.unwrap_or_else(|| Box::new([0; PAGE]));
            let page = self.pages.entry(number).or_insert_with(|| Box::new([0; PAGE]));
            for (sector, old) in page.chunks_mut(SECTOR).zip(written.chunks(SECTOR)) {
                if stale.given_up || !random.random_bool(kept) {
                    sector.copy_from_slice(old);
                }
            }
        }
        if !random.random_bool(kept) {
            self.size = self.written_size;
        }
        self.written_size = self.size;
        self.pages.retain(|number, _| number * (PAGE as u64) < self.size);
    }
}

impl Disk {
    fn file(&mut self, node: u64) -> Answer<&mut File> {
        match self.nodes.get_mut(&node) {
            Some(Node::File(file)) => Ok(file),
            Some(Node::Folder(_)) => Err(EISDIR),
            None => Err(EIO),
        }
    }

    fn folder(&mut self, node: u64) -> Answer<&mut Folder> {
        match self.nodes.get_mut(&node) {
            Some(Node::Folder(folder)) => Ok(folder),
            Some(Node::File(_)) => Err(ENOTDIR),
            None => Err(ENOENT),
        }
    }

    /// What lies at that path.
    pub(super) fn find(&mut self, path: &str) -> Answer<u64> {
        path.split('/')
            .filter(|part| !part.is_empty())
            .try_fold(0, |node, part| self.folder(node)?.names.get(part).copied().ok_or(ENOENT))
    }

    /// Where a folder lies.
    pub(super) fn path_of(&self, wanted: u64) -> Option<String> {
        let mut found = vec![(0, String::new())];
        while let Some((node, path)) = found.pop() {
            if node == wanted {
                return Some(path);
            }
            if let Some(Node::Folder(folder)) = self.nodes.get(&node) {
                found.extend(
                    folder.names.iter().map(|(name, node)| (*node, format!("{path}/{name}"))),
                );
            }
        }
        None
    }

    /// The folder that a path ends in, and the name there.
    fn place<'a>(&mut self, path: &'a str) -> Answer<(u64, &'a str)> {
        let (folder, name) = path.trim_end_matches('/').rsplit_once('/').unwrap_or(("", path));
        Ok((self.find(folder)?, name))
    }

    fn change(&mut self, folder: u64, change: Change) -> Answer<()> {
        let folder = self.folder(folder)?;
        change.apply(&mut folder.names);
        folder.changes.push(change);
        Ok(())
    }

    fn used(&self) -> u64 {
        let files = self.nodes.values().filter_map(|node| match node {
            Node::File(file) => Some(file.size),
            Node::Folder(_) => None,
        });
        files.sum()
    }

    /// How large it is, and what is free, in bytes.
    pub(super) fn room(&self) -> (u64, u64) {
        (self.capacity, self.capacity.saturating_sub(self.used()))
    }

    fn add(&mut self, path: &str, new: Node) -> Answer<u64> {
        let (folder, name) = self.place(path)?;
        if self.folder(folder)?.names.contains_key(name) {
            return Err(EEXIST);
        }
        if self.room().1 == 0 {
            return Err(ENOSPC);
        }
        self.made += 1;
        let node = self.made;
        self.nodes.insert(node, new);
        self.change(folder, Change::Add(name.to_owned(), node))?;
        Ok(node)
    }

    pub(super) fn make_file(&mut self, path: &str) -> Answer<u64> {
        self.add(path, Node::File(File::default()))
    }

    pub(super) fn make_folder(&mut self, path: &str) -> Answer<u64> {
        self.add(path, Node::Folder(Folder::default()))
    }

    pub(super) fn set_length(&mut self, node: u64, size: u64) -> Answer<()> {
        self.grow(node, size)?;
        self.file(node).map(|file| file.truncate(size))
    }

    /// Removes a name. What had it stays for as long as somebody has it open, or the name may come back.
    pub(super) fn remove(&mut self, path: &str, folder: bool) -> Answer<()> {
        let node = self.find(path)?;
        match (&self.nodes[&node], folder) {
            (Node::Folder(inner), true) if !inner.names.is_empty() => return Err(ENOTEMPTY),
            (Node::Folder(_), false) => return Err(EISDIR),
            (Node::File(_), true) => return Err(ENOTDIR),
            _ => {}
        }
        let (inside, name) = self.place(path)?;
        self.change(inside, Change::Remove(name.to_owned()))
    }

    /// # Errors
    /// Those of the file system. Both must lie in one folder: nobody here needs more.
    pub(super) fn rename(&mut self, from: &str, to: &str) -> Answer<()> {
        self.find(from)?;
        let ((folder, old), (other, new)) = (self.place(from)?, self.place(to)?);
        assert_eq!(folder, other, "a rename from one folder into another");
        self.change(folder, Change::Rename(old.to_owned(), new.to_owned()))
    }

    pub(super) fn names(&mut self, node: u64) -> Answer<Vec<(String, bool)>> {
        let names = self.folder(node)?.names.clone();
        let is_folder = |node| matches!(self.nodes.get(&node), Some(Node::Folder(_)));
        Ok(names.into_iter().map(|(name, node)| (name, is_folder(node))).collect())
    }

    pub(super) fn facts(&self, node: u64) -> Facts {
        match self.nodes.get(&node) {
            Some(Node::File(file)) => Facts { folder: false, size: file.size },
            _ => Facts { folder: true, size: PAGE as u64 },
        }
    }

    pub(super) fn read(&mut self, node: u64, buffer: &mut [u8], at: u64) -> Answer<usize> {
        let file = self.file(node)?;
        let length = buffer.len().min(file.size.saturating_sub(at) as usize);
        let mut done = 0;
        while done < length {
            let place = at + done as u64;
            let (number, inside) = (place / PAGE as u64, (place % PAGE as u64) as usize);
            let part = (PAGE - inside).min(length - done);
            match file.pages.get(&number) {
                Some(page) => {
                    buffer[done..done + part].copy_from_slice(&page[inside..inside + part]);
                }
                None => buffer[done..done + part].fill(0),
            }
            done += part;
        }
        Ok(length)
    }

    /// Sees to it that a file has that size at least.
    pub(super) fn grow(&mut self, node: u64, size: u64) -> Answer<()> {
        let more = size.saturating_sub(self.file(node)?.size);
        if more > 0 && self.capacity < LARGE && more > self.room().1 {
            return Err(ENOSPC);
        }
        let file = self.file(node)?;
        file.size = file.size.max(size);
        Ok(())
    }

    pub(super) fn write(&mut self, node: u64, bytes: &[u8], at: u64) -> Answer<usize> {
        self.grow(node, at + bytes.len() as u64)?;
        let file = self.file(node)?;
        let mut done = 0;
        while done < bytes.len() {
            let place = at + done as u64;
            let (number, inside) = (place / PAGE as u64, (place % PAGE as u64) as usize);
            let part = (PAGE - inside).min(bytes.len() - done);
            let new = &bytes[done..done + part];
            // Files are filled with zeroes to make them fast, which costs nothing here.
            if file.pages.contains_key(&number) || new != &[0; PAGE][..part] {
                file.page(number)[inside..inside + part].copy_from_slice(new);
            }
            done += part;
        }
        Ok(done)
    }

    /// The end of a sync of a file or a folder.
    pub(super) fn sync(&mut self, node: u64, random: &mut SmallRng) -> Answer<()> {
        let fails = random.random_range(0..1000) < self.faults.failing_syncs;
        match self.nodes.get_mut(&node) {
            Some(Node::File(file)) => file.sync(!fails),
            Some(Node::Folder(folder)) if !fails => {
                let Folder { changes, written, .. } = folder;
                changes.drain(..).for_each(|change| change.apply(written));
            }
            _ => {}
        }
        if fails { Err(EIO) } else { Ok(()) }
    }

    /// Leaves what is written, and of the rest so much.
    pub(super) fn lose_power(&mut self, random: &mut SmallRng, kept: f64) {
        for node in self.nodes.values_mut() {
            match node {
                Node::File(file) => file.lose_power(random, kept),
                Node::Folder(folder) => {
                    for change in std::mem::take(&mut folder.changes) {
                        // Nobody promises that names reach the disk in order.
                        if random.random_bool(kept) {
                            change.apply(&mut folder.written);
                        }
                    }
                    folder.names = folder.written.clone();
                }
            }
        }
        self.sweep(&[]);
    }

    /// Forgets what has no name any more, on the disk or before, and is not open.
    pub(super) fn sweep(&mut self, open: &[u64]) {
        let mut kept = BTreeSet::new();
        let mut found = [&[0], open].concat();
        while let Some(node) = found.pop() {
            if kept.insert(node)
                && let Some(Node::Folder(folder)) = self.nodes.get(&node)
            {
                // What was removed again may be all that is left of it.
                let coming = folder.changes.iter().filter_map(|change| match change {
                    Change::Add(_, node) => Some(node),
                    _ => None,
                });
                found.extend(folder.names.values().chain(folder.written.values()).chain(coming));
            }
        }
        self.nodes.retain(|node, _| kept.contains(node));
    }

    pub(super) fn leave_room(&mut self, bytes: u64) {
        self.capacity = self.used() + bytes;
    }

    /// Flips a bit of something that is written, in a file whose name ends so.
    pub(super) fn flip(&mut self, random: &mut SmallRng, ending: &str) -> bool {
        let folders = self.nodes.values().filter_map(|node| match node {
            Node::Folder(folder) => Some(&folder.names),
            Node::File(_) => None,
        });
        let named = folders.flatten().filter(|(name, _)| name.ends_with(ending));
        let mut places = Vec::new();
        for node in named.map(|(_, node)| *node) {
            if let Some(Node::File(file)) = self.nodes.get(&node) {
                places.extend(file.pages.keys().map(|page| (node, *page)));
            }
        }
        if places.is_empty() {
            return false;
        }
        let (node, page) = places[random.random_range(0..places.len())];
        if let Ok(file) = self.file(node)
            && let Some(page) = file.pages.get_mut(&page)
        {
            page[random.random_range(0..PAGE)] ^= 1 << random.random_range(0..8);
        }
        true
    }

    pub(super) fn heal(&mut self) {
        (self.capacity, self.faults) = (LARGE, Faults::default());
    }
}
