//! Descriptors that a forked child must not keep open.
//!
//! A child shares its parent's `flock` locks and sockets, so a directory, port or connection would stay in use after its
//! owner has died. The fork handler therefore replaces the descriptors that are registered here.

use std::fs::File;
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// One bit per descriptor, up to Linux's default maximum. The size is fixed because a fork handler must not lock or
/// allocate. Descriptors beyond it are inherited as usual.
static REGISTERED: [AtomicU64; 1 << 14] = [const { AtomicU64::new(0) }; 1 << 14];
/// The number of leading words that have been used.
static USED: AtomicUsize = AtomicUsize::new(0);

/// The registration of one descriptor. Drop it before the descriptor is closed.
#[derive(Debug)]
pub struct NotInherited {
    word: Option<&'static AtomicU64>,
    bit: u64,
}

impl NotInherited {
    /// Registers the descriptor of `owner`.
    pub fn new(owner: &impl AsRawFd) -> NotInherited {
        let descriptor = owner.as_raw_fd() as usize;
        let word = REGISTERED.get(descriptor / 64);
        let bit = 1 << (descriptor % 64);
        if let Some(word) = word {
            USED.fetch_max(descriptor / 64 + 1, Ordering::AcqRel);
            word.fetch_or(bit, Ordering::AcqRel);
        }
        NotInherited { word, bit }
    }

    /// Empties the table in a forked child, and returns what it held.
    pub fn take_all() -> impl Iterator<Item = RawFd> {
        let words = REGISTERED.iter().take(USED.load(Ordering::Acquire));
        words.zip(0..).flat_map(|(word, index): (_, RawFd)| {
            let bits = word.swap(0, Ordering::AcqRel);
            (0..64).filter(move |bit| bits & (1 << bit) != 0).map(move |bit| index * 64 + bit)
        })
    }
}

impl Drop for NotInherited {
    fn drop(&mut self) {
        if let Some(word) = self.word {
            word.fetch_and(!self.bit, Ordering::AcqRel);
        }
    }
}

/// A file to be locked. Dropping it releases the lock.
#[derive(Debug)]
pub struct LockFile {
    _registration: NotInherited,
    file: File,
}

impl LockFile {
    /// Keeps `file`, and so its lock, out of forked children.
    pub fn new(file: File) -> LockFile {
        LockFile { _registration: NotInherited::new(&file), file }
    }
}

impl Deref for LockFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        // Closing alone would leave it locked by a child that is between `posix_spawn` and `exec`.
        drop(self.file.unlock());
    }
}
