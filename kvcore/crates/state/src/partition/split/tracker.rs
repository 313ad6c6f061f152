//! State that apply shares with readers and the split copy: whether the partition is sealed, and which keys changed.
//!
//! A key is recorded after its batch is written. So a copy that starts tracking, then reads, and later rereads each
//! recorded key, misses no change.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore_storage::engine::{Batch, Family, Operation};
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The memory limit for changed keys. A copy that falls further behind starts over.
pub(super) const CHANGED_BYTES: usize = 16 * 1024 * 1024;
/// The memory overhead per changed key.
pub(super) const KEY_OVERHEAD: usize = 64;

/// Changed keys, each with the length of its new value.
type Keys = Vec<(Family, Vec<u8>, usize)>;

/// The tracker of one replica. Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Tracker(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Set when the seal is applied, which is before it is written.
    sealed: AtomicBool,
    /// Set while the leader waits for locks to be released, so that it can seal.
    draining: AtomicBool,
    state: Mutex<State>,
    seal_written: Notify,
}

#[derive(Default)]
struct State {
    seal_written: bool,
    /// The number of the last copy.
    copy: u64,
    /// The keys that copy has yet to take, and their size; `None` if it has ended.
    changed: Option<(Keys, usize)>,
}

/// The subscription of one copy. Dropping it ends the tracking.
pub(super) struct Tracking(Tracker, u64);

/// Ends the draining when it is dropped.
pub(super) struct Draining<'a>(&'a Tracker);

impl Tracker {
    pub(in crate::partition) fn is_sealed(&self) -> bool {
        self.0.sealed.load(Ordering::SeqCst)
    }

    pub(super) fn seal(&self) {
        self.0.sealed.store(true, Ordering::SeqCst);
    }

    /// Whether transactions must not take further locks.
    pub(in crate::partition) fn is_draining(&self) -> bool {
        self.0.draining.load(Ordering::Relaxed)
    }

    pub(super) fn drain(&self) -> Draining<'_> {
        self.0.draining.store(true, Ordering::Relaxed);
        Draining(self)
    }

    /// Records that the whole state has been replaced, which ends a copy.
    pub(in crate::partition) fn loaded(&self, sealed: bool) {
        self.0.sealed.store(sealed, Ordering::SeqCst);
        let mut state = self.0.state.lock();
        state.changed = None;
        state.seal_written = sealed;
        self.0.seal_written.notify_waiters();
    }

    /// Records the keys of a batch that has been written.
    pub(in crate::partition) fn wrote(&self, batch: &Batch) {
        let mut state = self.0.state.lock();
        if let Some((keys, bytes)) = &mut state.changed {
            for operation in batch.operations() {
                let (family, key, length) = match operation {
                    Operation::Put { family, key, value } => (family, key, value.len()),
                    Operation::Delete { family, key } => (family, key, 0),
                    Operation::DeleteRange { .. } => {
                        *bytes = usize::MAX;
                        break;
                    }
                };
                keys.push((family, key.to_vec(), length));
                *bytes = bytes.saturating_add(KEY_OVERHEAD + key.len());
            }
        }
        state.changed.take_if(|(_, bytes)| *bytes > CHANGED_BYTES);
        if self.is_sealed() && !std::mem::replace(&mut state.seal_written, true) {
            self.0.seal_written.notify_waiters();
        }
    }

    /// Completes once the seal is in the engine.
    pub(super) async fn sealed(&self) {
        loop {
            let written = self.0.seal_written.notified();
            if self.0.state.lock().seal_written {
                return;
            }
            written.await;
        }
    }

    /// Starts tracking, and ends any earlier copy.
    pub(super) fn track(&self) -> Tracking {
        let mut state = self.0.state.lock();
        state.copy += 1;
        state.changed = Some(Default::default());
        Tracking(self.clone(), state.copy)
    }
}

impl Tracking {
    /// The keys that have changed since the last call, and whether they are the last.
    pub(super) fn take(&self) -> Result<(Keys, bool)> {
        let state = &mut *self.0.0.state.lock();
        match state.changed.as_mut().filter(|_| state.copy == self.1) {
            Some(changed) => Ok((std::mem::take(changed).0, state.seal_written)),
            None => Err(Error::new(
                Kind::Unavailable,
                "the partition has changed faster than it was copied, or was replaced by a snapshot",
            )),
        }
    }
}

impl Drop for Tracking {
    fn drop(&mut self) {
        let mut state = self.0.0.state.lock();
        if state.copy == self.1 {
            state.changed = None;
        }
    }
}

impl Drop for Draining<'_> {
    fn drop(&mut self) {
        self.0.0.draining.store(false, Ordering::Relaxed);
    }
}
