//! A lower bound of a partition's deadlines, which spares the sweep and other operations from looking for due keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

/// A place in the deadline index, as deadline and revision; `None` is after its end.
pub(super) type Place = Option<[u64; 2]>;

/// Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Earliest(Arc<Shared>);

#[derive(Default)]
struct Shared {
    bounds: Mutex<Bounds>,
    /// The lower deadline of the two plus 1, or 0 for none. Every read loads it.
    deadline: AtomicU64,
    used: AtomicBool,
}

#[derive(Default)]
struct Bounds {
    /// Of the records that the running sweep has taken over.
    sweeping: Place,
    /// Of all others.
    pending: Place,
}

/// The part of the index that a sweep has yet to clear. It is handed back when the sweep ends or is cancelled.
pub(super) struct Uncleared<'a>(&'a Earliest, pub(super) Place);

fn lower(one: Place, other: Place) -> Place {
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

    /// Notes that keys have expiries, with the lowest new place if there is one.
    pub(super) fn note(&self, added: Place) {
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
        self.0.change(|it| *it = Bounds { sweeping: None, pending: lower(it.pending, self.1) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_holds_during_a_sweep_and_after_a_cancelled_one() {
        let earliest = Earliest::default();
        earliest.note(Some([10, 1]));
        drop(earliest.sweep());
        let mut sweep = earliest.sweep();
        earliest.note(Some([20, 2]));
        sweep.1 = Some([30, 3]);
        assert_eq!(earliest.deadline(), Some(10));
        drop(sweep);
        assert_eq!(earliest.deadline(), Some(20));
        earliest.sweep().1 = None;
        assert_eq!(earliest.deadline(), None);
    }
}
