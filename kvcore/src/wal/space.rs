//! Tracks whether there is disk space for the next segment.
//!
//! A full disk does not fail the log. Writes continue into preallocated space. A writer that needs
//! more keeps its batch and waits here until `maintenance` finds space or the log is closed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::types::Condvar;

/// How long after finding the disk full to look again.
pub(super) const RETRY: Duration = Duration::from_millis(250);

/// What the writer, the keeper and whoever asks know about it.
#[derive(Debug, Default)]
pub(super) struct Room {
    state: Mutex<State>,
    changed: Condvar,
    full: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    wanted: Option<u64>,
    /// Grows with each find.
    finds: u64,
    /// There was a file, but no room to name it.
    unnamed: bool,
    ended: bool,
}

impl Room {
    /// Whether there was no room when somebody last looked.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// The size of the file that the writer waits for, in bytes.
    pub fn wanted(&self) -> Option<u64> {
        self.state.lock().wanted
    }

    /// There is no room for another file.
    pub fn lack(&self) {
        if !self.full.swap(true, Ordering::AcqRel) {
            tracing::warn!("no disk space for the next log segment; free some space");
        }
    }

    /// There is a file of that size, ready to become a segment.
    pub fn found(&self, size: u64) {
        let mut state = self.state.lock();
        state.finds += 1;
        if !state.unnamed
            && state.wanted.is_none_or(|wanted| size >= wanted)
            && self.full.swap(false, Ordering::AcqRel)
        {
            tracing::info!("disk space is available for the log again");
        }
        self.changed.notify_all();
    }

    /// How many files were found so far. To be asked before looking for one, so that none is missed.
    pub fn finds(&self) -> u64 {
        self.state.lock().finds
    }

    /// The writer will wait for a file of that size, or, if it has one that is `unnamed`, for room to name it.
    pub fn want(&self, size: u64, unnamed: bool) {
        let mut state = self.state.lock();
        (state.wanted, state.unnamed) = (Some(size), unnamed);
        self.lack();
    }

    /// Waits until more files were found than `finds`; whether the log still goes on.
    pub fn wait(&self, finds: u64) -> bool {
        let mut state = self.state.lock();
        while state.finds == finds && !state.ended {
            self.changed.wait(&mut state);
        }
        state.wanted = None;
        !state.ended
    }

    /// Waits for a moment, as there is a file and no room to name it: only trying again tells when there is.
    /// Whether the log still goes on.
    pub fn wait_unnamed(&self) -> bool {
        let mut state = self.state.lock();
        let end = Instant::now() + RETRY;
        let left = || end.saturating_duration_since(Instant::now());
        while !state.ended && !self.changed.wait_for(&mut state, left()) {}
        state.wanted = None;
        !state.ended
    }

    /// The writer has what it waited for.
    pub fn named(&self) {
        self.state.lock().unnamed = false;
    }

    /// Nobody waits any more, nor will.
    pub fn end(&self) {
        self.state.lock().ended = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_for_less_than_is_wanted_is_none() {
        let room = Room::default();
        assert!(!room.is_full());
        let finds = room.finds();
        room.want(1000, false);
        assert!(room.is_full());
        room.found(999);
        assert!(room.is_full());
        assert!(room.wait(finds), "but it is worth a look");
        room.want(1000, false);
        room.found(1000);
        assert!(!room.is_full());
    }

    #[test]
    fn a_find_between_the_look_and_the_wait_is_not_missed() {
        let room = Room::default();
        let finds = room.finds();
        room.found(10);
        room.want(10, false);
        assert!(room.wait(finds));
    }

    #[test]
    fn a_file_that_cannot_be_named_is_no_room() {
        let room = Room::default();
        room.want(10, true);
        room.found(10);
        assert!(room.is_full());
        assert!(room.wait_unnamed());
        room.found(10);
        assert!(room.is_full());
        room.named();
        room.found(10);
        assert!(!room.is_full());
    }

    #[test]
    fn the_end_of_the_log_ends_every_wait() {
        let room = Room::default();
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| room.wait(0));
            room.end();
            assert!(!waits.join().unwrap());
        });
        assert!(!room.wait(0) && !room.wait_unnamed());
    }
}
