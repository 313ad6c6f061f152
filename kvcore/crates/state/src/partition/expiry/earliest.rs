//! A lower bound on a partition's deadlines, which lets the sweep and other operations skip searching for due keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

/// A position in the deadline index, as deadline and revision; `None` is after its end.
pub(super) type IndexPosition = Option<[u64; 2]>;

/// The lower bound. Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Earliest(Arc<Shared>);

#[derive(Default)]
struct Shared {
    bounds: Mutex<Bounds>,
    /// The lower deadline of `bounds` plus 1, or 0 for none. Every read loads it.
    deadline: AtomicU64,
    used: AtomicBool,
}

#[derive(Default)]
struct Bounds {
    /// The bound for the records that the running sweep covers.
    sweeping: IndexPosition,
    /// The bound for all other records.
    pending: IndexPosition,
}

/// The part of the index that a sweep has yet to clear. It is handed back when the sweep ends or is cancelled.
pub(super) struct Uncleared<'a>(&'a Earliest, pub(super) IndexPosition);

fn lower(one: IndexPosition, other: IndexPosition) -> IndexPosition {
    one.into_iter().chain(other).min()
}

impl Earliest {
    /// No key has an earlier deadline; `None` if no key has one.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.0.deadline.load(Ordering::Acquire).checked_sub(1)
    }

    /// False if no key has had a TTL or a lease since the replica started.
    pub(super) fn was_used(&self) -> bool {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Records that keys have expiries, and the lowest new index position, if any.
    pub(super) fn record(&self, added: IndexPosition) {
        self.0.used.store(true, Ordering::Relaxed);
        if added.is_some() {
            self.change(|bounds| bounds.pending = lower(bounds.pending, added));
        }
    }

    /// Starts a sweep. Only one may run at a time.
    pub(super) fn sweep(&self) -> Uncleared<'_> {
        self.change(|bounds| {
            bounds.sweeping = bounds.pending.take();
            Uncleared(self, bounds.sweeping)
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut Bounds) -> T) -> T {
        let mut bounds = self.0.bounds.lock();
        let result = change(&mut bounds);
        let lowest = lower(bounds.sweeping, bounds.pending);
        self.0.deadline.store(lowest.map_or(0, |[at, _]| at.saturating_add(1)), Ordering::Release);
        result
    }
}

impl Drop for Uncleared<'_> {
    fn drop(&mut self) {
        self.0.change(|bounds| {
            *bounds = Bounds { sweeping: None, pending: lower(bounds.pending, self.1) }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_holds_during_a_sweep_and_after_a_cancelled_one() {
        let earliest = Earliest::default();
        earliest.record(Some([10, 1]));
        drop(earliest.sweep());
        let mut sweep = earliest.sweep();
        earliest.record(Some([20, 2]));
        sweep.1 = Some([30, 3]);
        assert_eq!(earliest.deadline(), Some(10));
        drop(sweep);
        assert_eq!(earliest.deadline(), Some(20));
        earliest.sweep().1 = None;
        assert_eq!(earliest.deadline(), None);
    }
}
