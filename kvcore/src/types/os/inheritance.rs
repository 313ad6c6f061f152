//! Descriptors that a forked child must not keep open.
//!
//! A child shares its parent's `flock` locks and listening sockets, so a directory or port would stay in use after its
//! owner has died. The fork handler therefore replaces the descriptors that are registered here.

use std::fs::File;
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicI32, Ordering};

const FREE: RawFd = -1;

/// A fixed table, because a fork handler must not lock or allocate. Descriptors beyond it are inherited as usual.
static REGISTERED: [AtomicI32; 256] = [const { AtomicI32::new(FREE) }; 256];

/// The registration of one descriptor. Drop it before the descriptor is closed.
#[derive(Debug)]
pub(crate) struct NotInherited {
    descriptor: RawFd,
    slot: Option<&'static AtomicI32>,
}

impl NotInherited {
    pub(crate) fn new(owner: &impl AsRawFd) -> NotInherited {
        let descriptor = owner.as_raw_fd();
        NotInherited {
            descriptor,
            slot: REGISTERED.iter().find(|slot| exchange(slot, FREE, descriptor)),
        }
    }

    /// Empties the table in a forked child, and returns what it held.
    pub(crate) fn take_all() -> impl Iterator<Item = RawFd> {
        REGISTERED.iter().map(|slot| slot.swap(FREE, Ordering::AcqRel)).filter(|fd| *fd != FREE)
    }
}

impl Drop for NotInherited {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            exchange(slot, self.descriptor, FREE);
        }
    }
}

fn exchange(slot: &AtomicI32, old: RawFd, new: RawFd) -> bool {
    slot.compare_exchange(old, new, Ordering::AcqRel, Ordering::Acquire).is_ok()
}

/// A file to be locked. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct LockFile {
    _registration: NotInherited,
    file: File,
}

impl LockFile {
    pub(crate) fn new(file: File) -> LockFile {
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
