//! Lock acquisition times, for operators. They are neither stored nor replicated, so a replica that missed an
//! acquisition counts from the first renewal that it applies.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvcore_types::Revision;
use parking_lot::Mutex;

/// The table is cut back to this many locks when it has twice as many.
const LOCKS: usize = 1024;

/// The time of acquisition and the deadline by fencing token, in microseconds of elapsed time. Clones share the table.
#[derive(Clone, Default)]
pub(in crate::partition) struct Acquisitions(Arc<Mutex<BTreeMap<Revision, (u64, u64)>>>);

impl Acquisitions {
    /// Records an acquisition or a renewal.
    pub(super) fn record(&self, token: Revision, now: u64, deadline: u64) {
        let locks = &mut *self.0.lock();
        locks.entry(token).or_insert((now, deadline)).1 = deadline;
        if locks.len() > 2 * LOCKS {
            // The oldest that have not expired are of most interest.
            locks.retain(|_, (_, deadline)| *deadline > now);
            while locks.len() > LOCKS {
                locks.pop_last();
            }
        }
    }

    pub(super) fn since(&self, token: Revision) -> Option<u64> {
        self.0.lock().get(&token).map(|(since, _)| *since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_lock_keeps_its_age_among_many_short_ones() {
        let table = Acquisitions::default();
        for now in 1..50_000 {
            table.record(1, now, now + 10_000);
            table.record(now + 1, now, now + 10_000);
        }
        assert_eq!((table.since(1), table.since(2)), (Some(1), None));
        assert!(table.0.lock().len() <= 2 * LOCKS);
    }
}
