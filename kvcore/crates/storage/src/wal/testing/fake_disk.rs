//! A fake file system. It journals every operation to reconstruct what a power failure at any point
//! could leave, and can delay syncs, fail calls and simulate a full disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::wal::batch::ALIGNMENT;
use crate::wal::disk::{Disk, DiskFile};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// An entry of the journal.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Event {
    Create(PathBuf, usize),
    Write {
        inode: usize,
        offset: u64,
        bytes: Vec<u8>,
    },
    Allocate {
        inode: usize,
        size: u64,
    },
    Sync(usize),
    /// As on Linux, the unsynced data stays readable until power loss, but is never written back.
    FailedSync(usize),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    SyncDir,
    /// An annotation by the test.
    Note(u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FakeDisk {
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Debug, Default)]
struct State {
    inodes: Vec<Vec<u8>>,
    names: BTreeMap<PathBuf, usize>,
    journal: Vec<Event>,
    syncs_paused: bool,
    syncing: usize,
    fail_sync: Option<io::ErrorKind>,
    fail_write: Option<io::ErrorKind>,
    fail_sync_dir: Option<io::ErrorKind>,
    fail_rename: Option<io::ErrorKind>,
    failed_renames: usize,
    /// The limit on the total size of all files.
    capacity: Option<u64>,
}

impl State {
    fn used_bytes(&self) -> u64 {
        self.names.values().map(|at| self.inodes[*at].len() as u64).sum()
    }

    /// Extends a file to `size`, within the capacity.
    fn grow(&mut self, inode: usize, size: u64) -> io::Result<()> {
        let length = self.inodes[inode].len() as u64;
        let more = size.saturating_sub(length);
        if more > 0 && self.capacity.is_some_and(|capacity| self.used_bytes() + more > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inodes[inode].resize(length.max(size) as usize, 0);
        Ok(())
    }
}

impl FakeDisk {
    fn from_state(state: State) -> FakeDisk {
        FakeDisk { shared: Arc::new((Mutex::new(state), Condvar::new())) }
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.shared.0.lock()
    }

    /// Blocks file syncs until `resume_syncs`.
    pub(crate) fn pause_syncs(&self) {
        self.state().syncs_paused = true;
    }

    pub(crate) fn resume_syncs(&self) {
        self.state().syncs_paused = false;
        self.shared.1.notify_all();
    }

    /// Waits until a sync is blocked.
    pub(crate) fn wait_for_sync(&self) {
        let mut state = self.state();
        while state.syncing == 0 {
            assert!(!self.shared.1.wait_for(&mut state, TIMEOUT).timed_out(), "no sync began");
        }
    }

    pub(crate) fn fail_syncs(&self, kind: io::ErrorKind) {
        self.state().fail_sync = Some(kind);
    }

    pub(crate) fn fail_writes(&self, kind: io::ErrorKind) {
        self.state().fail_write = Some(kind);
    }

    pub(crate) fn fail_dir_syncs(&self, kind: io::ErrorKind) {
        self.state().fail_sync_dir = Some(kind);
    }

    pub(crate) fn fail_renames(&self, kind: io::ErrorKind) {
        self.state().fail_rename = Some(kind);
    }

    pub(crate) fn failed_renames(&self) -> usize {
        self.state().failed_renames
    }

    pub(crate) fn clear_faults(&self) {
        let mut state = self.state();
        state.fail_sync = None;
        state.fail_write = None;
        state.fail_sync_dir = None;
        state.fail_rename = None;
    }

    pub(crate) fn set_free_space(&self, bytes: u64) {
        let mut state = self.state();
        state.capacity = Some(state.used_bytes() + bytes);
    }

    pub(crate) fn remove_space_limit(&self) {
        self.state().capacity = None;
    }

    /// Flips a bit in every occurrence of `bytes`.
    pub(crate) fn flip(&self, bytes: &[u8]) {
        let mut state = self.state();
        for inode in &mut state.inodes {
            while let Some(at) = inode.windows(bytes.len()).position(|window| window == bytes) {
                inode[at] ^= 1;
            }
        }
    }

    pub(crate) fn note(&self, note: u64) {
        self.state().journal.push(Event::Note(note));
    }

    pub(crate) fn journal(&self) -> Vec<Event> {
        self.state().journal.clone()
    }

    /// The files by name, as a process sees them.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let state = self.state();
        state.names.iter().map(|(path, at)| (path.clone(), state.inodes[*at].clone())).collect()
    }

    /// The name of a file.
    pub(crate) fn path(&self, inode: usize) -> PathBuf {
        let state = self.state();
        state.names.iter().find(|(_, at)| **at == inode).unwrap().0.clone()
    }

    /// A disk with these files, all durable.
    pub(crate) fn with(files: BTreeMap<PathBuf, Vec<u8>>) -> FakeDisk {
        let mut state = State::default();
        for (path, bytes) in files {
            let inode = state.inodes.len();
            state.journal.push(Event::Create(path.clone(), inode));
            state.journal.push(Event::Write { inode, offset: 0, bytes: bytes.clone() });
            state.journal.push(Event::Sync(inode));
            state.inodes.push(bytes);
            state.names.insert(path, inode);
        }
        state.journal.push(Event::SyncDir);
        FakeDisk::from_state(state)
    }

    /// The disk after a process is killed at the end of `journal`: all writes are readable, but not all are durable.
    pub(crate) fn after_kill(journal: &[Event]) -> FakeDisk {
        let mut state = State { journal: journal.to_vec(), ..State::default() };
        for event in journal {
            match event {
                Event::Create(_, inode) => {
                    assert_eq!(*inode, state.inodes.len());
                    state.inodes.push(Vec::new());
                }
                Event::Write { inode, offset, bytes } => {
                    put(&mut state.inodes[*inode], *offset, bytes);
                }
                Event::Allocate { inode, size } => state.grow(*inode, *size).unwrap(),
                _ => {}
            }
            apply_name(&mut state.names, event);
        }
        FakeDisk::from_state(state)
    }

    /// The files after a power failure at the end of `journal`. `survives` gets the event index of each unsynced sector
    /// and directory change, and decides whether it is kept.
    pub(crate) fn after_power_failure(
        journal: &[Event],
        mut survives: impl FnMut(usize) -> bool,
    ) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut files: BTreeMap<usize, Vec<u8>> = BTreeMap::new();
        let mut unsynced: Vec<(usize, usize, u64, Unsynced<'_>)> = Vec::new();
        let mut names: BTreeMap<PathBuf, usize> = BTreeMap::new();
        let mut unsynced_names: Vec<(usize, &Event)> = Vec::new();
        for (number, event) in journal.iter().enumerate() {
            match event {
                Event::Write { inode, offset, bytes } => {
                    for (at, sector) in bytes.chunks(ALIGNMENT).enumerate() {
                        let offset = offset + (at * ALIGNMENT) as u64;
                        unsynced.push((number, *inode, offset, Unsynced::Sector(sector)));
                    }
                }
                Event::Allocate { inode, size } => {
                    unsynced.push((number, *inode, *size, Unsynced::Size))
                }
                Event::Sync(synced) => {
                    unsynced.retain(|(_, inode, offset, what)| {
                        if inode == synced {
                            what.persist(files.entry(*inode).or_default(), *offset);
                        }
                        inode != synced
                    });
                }
                // Unsynced writes may have reached the disk already, but will not later.
                Event::FailedSync(failed) => {
                    unsynced.retain(|(number, inode, offset, what)| {
                        if inode == failed && survives(*number) {
                            what.persist(files.entry(*inode).or_default(), *offset);
                        }
                        inode != failed
                    });
                }
                Event::SyncDir => {
                    unsynced_names.drain(..).for_each(|(_, event)| apply_name(&mut names, event));
                }
                Event::Note(_) => {}
                event => unsynced_names.push((number, event)),
            }
        }
        for (number, event) in unsynced_names {
            // Directory changes may reach the disk out of order.
            if survives(number) {
                apply_name(&mut names, event);
            }
        }
        for (number, inode, offset, what) in unsynced {
            if survives(number) {
                what.persist(files.entry(inode).or_default(), offset);
            }
        }
        let file = |(path, inode)| (path, files.get(&inode).cloned().unwrap_or_default());
        names.into_iter().map(file).collect()
    }
}

/// A change that may not have reached the disk.
enum Unsynced<'a> {
    Sector(&'a [u8]),
    /// A larger size.
    Size,
}

impl Unsynced<'_> {
    fn persist(&self, file: &mut Vec<u8>, offset: u64) {
        match self {
            Unsynced::Sector(bytes) => put(file, offset, bytes),
            Unsynced::Size => file.resize(file.len().max(offset as usize), 0),
        }
    }
}

fn apply_name(names: &mut BTreeMap<PathBuf, usize>, event: &Event) {
    match event {
        Event::Create(path, inode) => {
            names.insert(path.clone(), *inode);
        }
        Event::Rename(from, to) => {
            if let Some(inode) = names.remove(from) {
                names.insert(to.clone(), inode);
            }
        }
        Event::Remove(path) => {
            names.remove(path);
        }
        _ => {}
    }
}

fn put(file: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let end = offset as usize + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[offset as usize..end].copy_from_slice(bytes);
}

fn absent() -> io::Error {
    io::Error::from(io::ErrorKind::NotFound)
}

impl Disk for FakeDisk {
    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        Ok(self.state().names.keys().map(name).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        let inode = state.inodes.len();
        state.inodes.push(Vec::new());
        state.names.insert(path.to_owned(), inode);
        state.journal.push(Event::Create(path.to_owned(), inode));
        Ok(Arc::new(FakeFile { disk: self.clone(), inode }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let inode = *self.state().names.get(path).ok_or_else(absent)?;
        Ok(Arc::new(FakeFile { disk: self.clone(), inode }))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        if let Some(kind) = state.fail_rename {
            state.failed_renames += 1;
            return Err(kind.into());
        }
        let inode = state.names.remove(from).ok_or_else(absent)?;
        state.names.insert(to.to_owned(), inode);
        state.journal.push(Event::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.names.remove(path).ok_or_else(absent)?;
        state.journal.push(Event::Remove(path.to_owned()));
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        let mut state = self.state();
        if let Some(kind) = state.fail_sync_dir {
            return Err(kind.into());
        }
        state.journal.push(Event::SyncDir);
        Ok(())
    }
}

#[derive(Debug)]
struct FakeFile {
    disk: FakeDisk,
    inode: usize,
}

impl DiskFile for FakeFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let state = self.disk.state();
        let file = &state.inodes[self.inode];
        let end = offset as usize + buffer.len();
        let bytes = file.get(offset as usize..end).ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        if let Some(kind) = state.fail_write {
            return Err(kind.into());
        }
        state.grow(self.inode, offset + bytes.len() as u64)?;
        put(&mut state.inodes[self.inode], offset, bytes);
        let event = Event::Write { inode: self.inode, offset, bytes: bytes.to_vec() };
        state.journal.push(event);
        Ok(())
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        if (state.inodes[self.inode].len() as u64) < size {
            state.grow(self.inode, size)?;
            state.journal.push(Event::Allocate { inode: self.inode, size });
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.syncing += 1;
        self.disk.shared.1.notify_all();
        while state.syncs_paused {
            self.disk.shared.1.wait(&mut state);
        }
        state.syncing -= 1;
        if let Some(kind) = state.fail_sync {
            state.journal.push(Event::FailedSync(self.inode));
            return Err(kind.into());
        }
        state.journal.push(Event::Sync(self.inode));
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.disk.state().inodes[self.inode].len() as u64)
    }
}
