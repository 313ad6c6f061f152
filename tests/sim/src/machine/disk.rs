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
/// The capacity of a disk without a limit.
const UNLIMITED: u64 = 1 << 40;

type Page = Box<[u8; PAGE]>;
type SysResult<T> = Result<T, i32>;

/// The faults of a disk.
#[derive(Clone, Debug)]
pub struct Faults {
    /// How long a sync takes.
    pub sync: Range<Duration>,
    /// Failures per 1000 syncs.
    pub failing_syncs: u32,
    /// Failures per 1000 reads.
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

/// A disk and its file system.
#[derive(Clone)]
pub struct Disk {
    inodes: BTreeMap<u64, Inode>,
    last_id: u64,
    capacity: u64,
    pub(super) faults: Faults,
}

#[derive(Clone)]
enum Inode {
    File(File),
    Directory(Directory),
}

#[derive(Clone, Default)]
struct File {
    size: u64,
    /// Missing pages read as zeros.
    pages: BTreeMap<u64, Page>,
    durable_size: u64,
    /// The durable contents of the pages modified since the last sync.
    dirty: BTreeMap<u64, DirtyPage>,
}

#[derive(Clone)]
struct DirtyPage {
    durable: Option<Page>,
    /// A sync has failed: the page counts as clean, and is written only when it is changed again.
    sync_failed: bool,
}

#[derive(Clone, Default)]
struct Directory {
    names: BTreeMap<String, u64>,
    durable: BTreeMap<String, u64>,
    /// Unsynced changes.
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
            Change::Add(name, inode) => drop(names.insert(name.clone(), *inode)),
            Change::Remove(name) => drop(names.remove(name)),
            Change::Rename(from, to) => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
        }
    }
}

pub(super) struct Metadata {
    pub(super) is_dir: bool,
    pub(super) size: u64,
}

impl Default for Disk {
    fn default() -> Disk {
        let inodes = BTreeMap::from([(0, Inode::Directory(Directory::default()))]);
        Disk { inodes, last_id: 0, capacity: UNLIMITED, faults: Faults::default() }
    }
}

impl File {
    fn page(&mut self, number: u64) -> &mut Page {
        let before = || DirtyPage { durable: self.pages.get(&number).cloned(), sync_failed: false };
        self.dirty.entry(number).or_insert_with(before).sync_failed = false;
        self.pages.entry(number).or_insert_with(|| Box::new([0; PAGE]))
    }

    fn truncate(&mut self, size: u64) {
        self.size = size;
        for (number, page) in self.pages.split_off(&size.div_ceil(PAGE as u64)) {
            self.dirty
                .entry(number)
                .or_insert(DirtyPage { durable: Some(page), sync_failed: false });
        }
        let last = size / PAGE as u64;
        if self.pages.contains_key(&last) {
            self.page(last)[size as usize % PAGE..].fill(0);
        }
    }

    fn sync(&mut self, done: bool) {
        if done {
            self.dirty.retain(|_, dirty| dirty.sync_failed);
            self.durable_size = self.size;
        } else {
            self.dirty.values_mut().for_each(|dirty| dirty.sync_failed = true);
        }
    }

    fn lose_power(&mut self, random: &mut SmallRng, kept: f64) {
        for (number, dirty) in std::mem::take(&mut self.dirty) {
            let durable = dirty.durable.unwrap_or_else(|| Box::new([0; PAGE]));
            let page = self.pages.entry(number).or_insert_with(|| Box::new([0; PAGE]));
            for (sector, old) in page.chunks_mut(SECTOR).zip(durable.chunks(SECTOR)) {
                if dirty.sync_failed || !random.random_bool(kept) {
                    sector.copy_from_slice(old);
                }
            }
        }
        if !random.random_bool(kept) {
            self.size = self.durable_size;
        }
        self.durable_size = self.size;
        self.pages.retain(|number, _| number * (PAGE as u64) < self.size);
    }
}

impl Disk {
    fn file(&mut self, inode: u64) -> SysResult<&mut File> {
        match self.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => Ok(file),
            Some(Inode::Directory(_)) => Err(EISDIR),
            None => Err(EIO),
        }
    }

    fn dir(&mut self, inode: u64) -> SysResult<&mut Directory> {
        match self.inodes.get_mut(&inode) {
            Some(Inode::Directory(dir)) => Ok(dir),
            Some(Inode::File(_)) => Err(ENOTDIR),
            None => Err(ENOENT),
        }
    }

    /// Resolves a path to an inode.
    pub(super) fn find(&mut self, path: &str) -> SysResult<u64> {
        path.split('/')
            .filter(|part| !part.is_empty())
            .try_fold(0, |inode, part| self.dir(inode)?.names.get(part).copied().ok_or(ENOENT))
    }

    pub(super) fn path_of(&self, target: u64) -> Option<String> {
        let mut found = vec![(0, String::new())];
        while let Some((inode, path)) = found.pop() {
            if inode == target {
                return Some(path);
            }
            if let Some(Inode::Directory(dir)) = self.inodes.get(&inode) {
                found.extend(
                    dir.names.iter().map(|(name, inode)| (*inode, format!("{path}/{name}"))),
                );
            }
        }
        None
    }

    /// Splits a path into its parent directory's inode and its last component.
    fn split_path<'a>(&mut self, path: &'a str) -> SysResult<(u64, &'a str)> {
        let (dir, name) = path.trim_end_matches('/').rsplit_once('/').unwrap_or(("", path));
        Ok((self.find(dir)?, name))
    }

    fn change(&mut self, dir: u64, change: Change) -> SysResult<()> {
        let dir = self.dir(dir)?;
        change.apply(&mut dir.names);
        dir.changes.push(change);
        Ok(())
    }

    fn used(&self) -> u64 {
        let files = self.inodes.values().filter_map(|inode| match inode {
            Inode::File(file) => Some(file.size),
            Inode::Directory(_) => None,
        });
        files.sum()
    }

    /// The capacity and the free space, in bytes.
    pub(super) fn space(&self) -> (u64, u64) {
        (self.capacity, self.capacity.saturating_sub(self.used()))
    }

    fn add(&mut self, path: &str, new: Inode) -> SysResult<u64> {
        let (dir, name) = self.split_path(path)?;
        if self.dir(dir)?.names.contains_key(name) {
            return Err(EEXIST);
        }
        if self.space().1 == 0 {
            return Err(ENOSPC);
        }
        self.last_id += 1;
        let inode = self.last_id;
        self.inodes.insert(inode, new);
        self.change(dir, Change::Add(name.to_owned(), inode))?;
        Ok(inode)
    }

    pub(super) fn create_file(&mut self, path: &str) -> SysResult<u64> {
        self.add(path, Inode::File(File::default()))
    }

    pub(super) fn create_dir(&mut self, path: &str) -> SysResult<u64> {
        self.add(path, Inode::Directory(Directory::default()))
    }

    pub(super) fn set_length(&mut self, inode: u64, size: u64) -> SysResult<()> {
        self.grow(inode, size)?;
        self.file(inode).map(|file| file.truncate(size))
    }

    /// Unlinks a path. The inode remains while it is open or a power failure could restore the entry.
    pub(super) fn remove(&mut self, path: &str, dir: bool) -> SysResult<()> {
        let inode = self.find(path)?;
        match (&self.inodes[&inode], dir) {
            (Inode::Directory(inner), true) if !inner.names.is_empty() => return Err(ENOTEMPTY),
            (Inode::Directory(_), false) => return Err(EISDIR),
            (Inode::File(_), true) => return Err(ENOTDIR),
            _ => {}
        }
        let (inside, name) = self.split_path(path)?;
        self.change(inside, Change::Remove(name.to_owned()))
    }

    /// Supports only renames within one directory, which is all that the nodes need.
    pub(super) fn rename(&mut self, from: &str, to: &str) -> SysResult<()> {
        self.find(from)?;
        let (dir, old) = self.split_path(from)?;
        let (other, new) = self.split_path(to)?;
        assert_eq!(dir, other, "renames across directories are unsupported");
        self.change(dir, Change::Rename(old.to_owned(), new.to_owned()))
    }

    pub(super) fn names(&mut self, inode: u64) -> SysResult<Vec<(String, bool)>> {
        let names = self.dir(inode)?.names.clone();
        let is_dir = |inode| matches!(self.inodes.get(&inode), Some(Inode::Directory(_)));
        Ok(names.into_iter().map(|(name, inode)| (name, is_dir(inode))).collect())
    }

    pub(super) fn metadata(&self, inode: u64) -> Metadata {
        match self.inodes.get(&inode) {
            Some(Inode::File(file)) => Metadata { is_dir: false, size: file.size },
            _ => Metadata { is_dir: true, size: PAGE as u64 },
        }
    }

    pub(super) fn read(&mut self, inode: u64, buffer: &mut [u8], at: u64) -> SysResult<usize> {
        let file = self.file(inode)?;
        let length = buffer.len().min(file.size.saturating_sub(at) as usize);
        let mut done = 0;
        while done < length {
            let position = at + done as u64;
            let number = position / PAGE as u64;
            let inside = (position % PAGE as u64) as usize;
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

    /// Extends a file to at least `size`.
    pub(super) fn grow(&mut self, inode: u64, size: u64) -> SysResult<()> {
        let growth = size.saturating_sub(self.file(inode)?.size);
        if growth > 0 && self.capacity < UNLIMITED && growth > self.space().1 {
            return Err(ENOSPC);
        }
        let file = self.file(inode)?;
        file.size = file.size.max(size);
        Ok(())
    }

    pub(super) fn write(&mut self, inode: u64, bytes: &[u8], at: u64) -> SysResult<usize> {
        self.grow(inode, at + bytes.len() as u64)?;
        let file = self.file(inode)?;
        let mut done = 0;
        while done < bytes.len() {
            let position = at + done as u64;
            let number = position / PAGE as u64;
            let inside = (position % PAGE as u64) as usize;
            let part = (PAGE - inside).min(bytes.len() - done);
            let new = &bytes[done..done + part];
            // Files are zero-filled for speed. Those pages need no memory here.
            if file.pages.contains_key(&number) || new != &[0; PAGE][..part] {
                file.page(number)[inside..inside + part].copy_from_slice(new);
            }
            done += part;
        }
        Ok(done)
    }

    /// Completes a sync of a file or directory.
    pub(super) fn sync(&mut self, inode: u64, random: &mut SmallRng) -> SysResult<()> {
        let fails = random.random_range(0..1000) < self.faults.failing_syncs;
        match self.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => file.sync(!fails),
            Some(Inode::Directory(dir)) if !fails => {
                let Directory { changes, durable, .. } = dir;
                changes.drain(..).for_each(|change| change.apply(durable));
            }
            _ => {}
        }
        if fails { Err(EIO) } else { Ok(()) }
    }

    /// Keeps the durable data, and each unsynced change with probability `kept`.
    pub(super) fn lose_power(&mut self, random: &mut SmallRng, kept: f64) {
        for inode in self.inodes.values_mut() {
            match inode {
                Inode::File(file) => file.lose_power(random, kept),
                Inode::Directory(dir) => {
                    for change in std::mem::take(&mut dir.changes) {
                        // Directory changes may reach the disk out of order.
                        if random.random_bool(kept) {
                            change.apply(&mut dir.durable);
                        }
                    }
                    dir.names = dir.durable.clone();
                }
            }
        }
        self.sweep(&[]);
    }

    /// Frees the inodes that are not open and have no visible, durable or pending directory entry.
    pub(super) fn sweep(&mut self, open: &[u64]) {
        let mut kept = BTreeSet::new();
        let mut found = [&[0], open].concat();
        while let Some(inode) = found.pop() {
            if kept.insert(inode)
                && let Some(Inode::Directory(dir)) = self.inodes.get(&inode)
            {
                // An unsynced add may survive a power failure without the removal that followed it.
                let pending = dir.changes.iter().filter_map(|change| match change {
                    Change::Add(_, inode) => Some(inode),
                    _ => None,
                });
                found.extend(dir.names.values().chain(dir.durable.values()).chain(pending));
            }
        }
        self.inodes.retain(|inode, _| kept.contains(inode));
    }

    pub(super) fn set_free_space(&mut self, bytes: u64) {
        self.capacity = self.used() + bytes;
    }

    /// Flips a random bit in a file whose name ends with `suffix`.
    pub(super) fn flip_bit(&mut self, random: &mut SmallRng, suffix: &str) -> bool {
        let dirs = self.inodes.values().filter_map(|inode| match inode {
            Inode::Directory(dir) => Some(&dir.names),
            Inode::File(_) => None,
        });
        let named = dirs.flatten().filter(|(name, _)| name.ends_with(suffix));
        let mut candidates = Vec::new();
        for inode in named.map(|(_, inode)| *inode) {
            if let Some(Inode::File(file)) = self.inodes.get(&inode) {
                candidates.extend(file.pages.keys().map(|page| (inode, *page)));
            }
        }
        if candidates.is_empty() {
            return false;
        }
        let (inode, page) = candidates[random.random_range(0..candidates.len())];
        if let Ok(file) = self.file(inode)
            && let Some(page) = file.pages.get_mut(&page)
        {
            page[random.random_range(0..PAGE)] ^= 1 << random.random_range(0..8);
        }
        true
    }

    pub(super) fn heal(&mut self) {
        self.capacity = UNLIMITED;
        self.faults = Faults::default();
    }
}
