//! The keys that a replica has deleted recently. A key that is absent at two reads may have existed in between.
//!
//! Deletions are counted from a random number, so the count of another replica, or of an earlier start, is not in the list.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

/// The list's size limit, and the overhead per key.
const BYTES: usize = 32 * 1024;
const OVERHEAD: usize = 48;

/// Not replicated. Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Deletions(Arc<Shared>);

#[derive(Default)]
struct Shared {
    list: Mutex<List>,
    /// The count without the pending batch.
    written: AtomicU64,
    /// The size limit is multiplied by `2^limit_doublings`.
    limit_doublings: u32,
}

#[derive(Default)]
struct List {
    /// It wraps around.
    count: u64,
    keys: VecDeque<Bytes>,
    bytes: usize,
}

impl Deletions {
    pub(in crate::partition) fn new(limit_doublings: u32) -> Deletions {
        Deletions(Arc::new(Shared { limit_doublings, ..Shared::default() }))
    }

    /// Accounts for deletions whose keys are unknown.
    pub(in crate::partition) fn skip(&self, number: u64) {
        let mut list = self.0.list.lock();
        *list = List { count: list.count.wrapping_add(number), ..List::default() };
        self.0.written.store(list.count, Ordering::Release);
    }

    /// Adds a deletion before it is written.
    pub(in crate::partition) fn push(&self, key: &[u8]) {
        let mut list = self.0.list.lock();
        list.count = list.count.wrapping_add(1);
        list.bytes += OVERHEAD + key.len();
        list.keys.push_back(Bytes::copy_from_slice(key));
        while list.bytes > BYTES << self.0.limit_doublings
            && let Some(oldest) = list.keys.pop_front()
        {
            list.bytes -= OVERHEAD + oldest.len();
        }
    }

    /// Publishes the batch that has just been written.
    pub(in crate::partition) fn written(&self) {
        self.0.written.store(self.0.list.lock().count, Ordering::Release);
    }

    /// Counts the deletions that every later read sees.
    pub(super) fn count(&self) -> u64 {
        self.0.written.load(Ordering::Acquire)
    }

    /// The keys deleted after an earlier count; `None` if the list does not reach back to it.
    pub(super) fn since(&self, count: u64) -> Option<Vec<Bytes>> {
        let list = self.0.list.lock();
        let later = usize::try_from(list.count.wrapping_sub(count)).ok()?;
        Some(list.keys.range(list.keys.len().checked_sub(later)?..).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_returns_all_deletions_or_none() {
        let deletions = Deletions::default();
        deletions.skip(u64::MAX);
        deletions.push(b"a");
        let first = deletions.count();
        assert_eq!(deletions.since(first).unwrap(), ["a"], "it is not written yet");
        deletions.written();
        let second = deletions.count();
        assert_eq!(deletions.since(second), Some(Vec::new()));
        assert_eq!([deletions.since(first - 1), deletions.since(second + 1)], [None, None]);

        deletions.push(&[0; BYTES - OVERHEAD]);
        assert_eq!((deletions.since(first), deletions.since(second).unwrap().len()), (None, 1));
        deletions.written();
        let before_snapshot = deletions.count();
        deletions.skip(1);
        assert_eq!(deletions.since(before_snapshot), None);
    }
}
