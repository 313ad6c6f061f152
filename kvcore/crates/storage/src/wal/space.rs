//! Tracks whether there is disk space for the next segment.
//!
//! A full disk does not fail the log. Writes continue into preallocated space. A writer that needs
//! more keeps its batch and waits here until `maintenance` finds space or the log is closed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvcore_types::Condvar;
use parking_lot::Mutex;

/// The retry interval on a full disk.
pub(super) const RETRY: Duration = Duration::from_millis(250);

/// Disk space state, shared by the writer, the maintenance thread and callers.
#[derive(Debug, Default)]
pub(super) struct DiskSpace {
    state: Mutex<State>,
    changed: Condvar,
    full: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    requested_size: Option<u64>,
    /// Incremented whenever a spare is available.
    generation: u64,
    /// The writer has a file, but no space to rename it.
    rename_failed: bool,
    closed: bool,
}

impl DiskSpace {
    /// Whether the last attempt found the disk full.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// The size of the file that the writer waits for, in bytes.
    pub(crate) fn requested_size(&self) -> Option<u64> {
        self.state.lock().requested_size
    }

    pub(crate) fn set_full(&self) {
        if !self.full.swap(true, Ordering::AcqRel) {
            tracing::warn!("no disk space for the next log segment; free some space");
        }
    }

    /// Reports that a spare of this size is available.
    pub(crate) fn spare_ready(&self, size: u64) {
        let mut state = self.state.lock();
        state.generation += 1;
        if !state.rename_failed
            && state.requested_size.is_none_or(|requested_size| size >= requested_size)
            && self.full.swap(false, Ordering::AcqRel)
        {
            tracing::info!("disk space is available for the log again");
        }
        self.changed.notify_all();
    }

    /// Read this before looking for a spare, to avoid a lost wakeup.
    pub(crate) fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    /// Registers the writer's need for a file of this size or, if `rename_failed`, for space to rename one.
    pub(crate) fn request(&self, size: u64, rename_failed: bool) {
        let mut state = self.state.lock();
        state.requested_size = Some(size);
        state.rename_failed = rename_failed;
        self.set_full();
    }

    /// Waits for the generation to change. Returns whether the log is still open.
    pub(crate) fn wait(&self, generation: u64) -> bool {
        let mut state = self.state.lock();
        while state.generation == generation && !state.closed {
            self.changed.wait(&mut state);
        }
        state.requested_size = None;
        !state.closed
    }

    /// Waits one retry interval, since only a retry shows whether a rename has space. Returns whether the log is open.
    pub(crate) fn wait_to_retry_rename(&self) -> bool {
        let mut state = self.state.lock();
        let end = Instant::now() + RETRY;
        let left = || end.saturating_duration_since(Instant::now());
        while !state.closed && !self.changed.wait_for(&mut state, left()) {}
        state.requested_size = None;
        !state.closed
    }

    pub(crate) fn rename_succeeded(&self) {
        self.state.lock().rename_failed = false;
    }

    /// Cancels current and future waits.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spare_that_is_too_small_leaves_the_disk_full() {
        let space = DiskSpace::default();
        assert!(!space.is_full());
        let generation = space.generation();
        space.request(1000, false);
        assert!(space.is_full());
        space.spare_ready(999);
        assert!(space.is_full());
        assert!(space.wait(generation), "the writer still wakes up");
        space.request(1000, false);
        space.spare_ready(1000);
        assert!(!space.is_full());
    }

    #[test]
    fn a_wakeup_before_the_wait_is_not_lost() {
        let space = DiskSpace::default();
        let generation = space.generation();
        space.spare_ready(10);
        space.request(10, false);
        assert!(space.wait(generation));
    }

    #[test]
    fn the_disk_stays_full_until_the_rename_succeeds() {
        let space = DiskSpace::default();
        space.request(10, true);
        space.spare_ready(10);
        assert!(space.is_full());
        assert!(space.wait_to_retry_rename());
        space.spare_ready(10);
        assert!(space.is_full());
        space.rename_succeeded();
        space.spare_ready(10);
        assert!(!space.is_full());
    }

    #[test]
    fn closing_cancels_every_wait() {
        let space = DiskSpace::default();
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| space.wait(0));
            space.close();
            assert!(!waits.join().unwrap());
        });
        assert!(!space.wait(0) && !space.wait_to_retry_rename());
    }
}
