//! Which keys the entries that a follower has received may change, so that a local read waits only for those of its own keys.
//!
//! Invariant: of the entries up to `received`, none after `any_key` and after a bucket's index changes a key of that bucket.

use std::sync::Arc;

use kvcore_raft::{Observer, OnReceived, ValidReadLease};
use kvcore_types::{Bug, injected};
use parking_lot::Mutex;

/// Keys share this many records of their last change.
const BUCKETS: usize = 4096;

/// The hashes of the keys that a payload may change; `None` for all keys.
type ChangedKeys = fn(&[u8]) -> Option<Vec<u64>>;

/// The last received entry that may change each key. It need not see every append: a gap counts as a change of all keys.
pub(super) struct ReceivedKeys {
    changed_keys: ChangedKeys,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The latest term. A new term resets the indexes, because its leader may have a shorter log.
    term: u64,
    received: u64,
    /// The last entry that counts for all keys.
    any_key: u64,
    /// The last entry that may change each bucket. Empty until the first append, because most replicas have no local reads.
    buckets: Vec<u64>,
}

/// What the entries of an append may change.
struct Changes {
    /// The last index up to which the keys are unknown, which includes the entries before the append.
    any_key: u64,
    /// The buckets that later entries change, with their indexes.
    buckets: Vec<(usize, u64)>,
}

fn bucket(hash: u64) -> usize {
    hash as usize % BUCKETS
}

impl ReceivedKeys {
    pub(super) fn new(changed_keys: ChangedKeys) -> Arc<ReceivedKeys> {
        Arc::new(ReceivedKeys { changed_keys, state: Mutex::default() })
    }

    /// Forgets everything, and frees the memory.
    pub(super) fn clear(&self) {
        *self.state.lock() = State::default();
    }

    /// The entry that must be applied before a read of the keys with these hashes, or of any keys if there are none.
    pub(super) fn index_for(
        &self,
        lease: ValidReadLease,
        hashes: impl Iterator<Item = u64>,
    ) -> u64 {
        let state = self.state.lock();
        if state.term != lease.term || state.received < lease.index {
            return lease.index;
        }
        let changed = hashes.filter_map(|hash| state.buckets.get(bucket(hash))).max();
        changed.map_or(lease.index, |changed| state.any_key.max(*changed))
    }

    fn record(&self, term: u64, index: u64, changes: Changes) {
        let state = &mut *self.state.lock();
        if term > state.term {
            *state = State { term, buckets: vec![0; BUCKETS], ..State::default() };
        }
        if injected(Bug::UnappliedLocalRead) || term < state.term || index <= state.received {
            return;
        }
        for (bucket, changed_at) in changes.buckets {
            if let Some(last) = state.buckets.get_mut(bucket) {
                // The follower may have accepted only a part of the append.
                *last = changed_at.min(index).max(*last);
            }
        }
        let unknown_until = changes.any_key.min(index);
        if unknown_until > state.received {
            state.any_key = unknown_until;
        }
        state.received = index;
    }
}

impl Observer for ReceivedKeys {
    fn examine(
        self: Arc<Self>,
        previous: u64,
        payloads: &mut dyn Iterator<Item = (u64, &[u8])>,
    ) -> OnReceived {
        let mut changes = Changes { any_key: previous, buckets: Vec::new() };
        for (index, payload) in payloads {
            match (self.changed_keys)(payload) {
                Some(hashes) => {
                    changes.buckets.extend(hashes.into_iter().map(|hash| (bucket(hash), index)))
                }
                None => changes.any_key = index,
            }
        }
        Box::new(move |term, index| self.record(term, index, changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each byte of a payload is a key, and an empty one changes all keys.
    fn of_bytes() -> Arc<ReceivedKeys> {
        ReceivedKeys::new(|payload| {
            (!payload.is_empty()).then(|| payload.iter().map(|byte| u64::from(*byte)).collect())
        })
    }

    /// Receives the entries after `previous`.
    fn receive(keys: &Arc<ReceivedKeys>, term: u64, previous: u64, payloads: &[&[u8]]) {
        let mut indexed = (previous + 1..).zip(payloads.iter().copied());
        keys.clone().examine(previous, &mut indexed)(term, previous + payloads.len() as u64);
    }

    /// What reads of the keys 1, 2 and 3 wait for under a lease.
    fn waits(keys: &ReceivedKeys, term: u64, index: u64) -> [u64; 3] {
        let lease = ValidReadLease { term, index, elapsed_us: 0 };
        [1, 2, 3].map(|key| keys.index_for(lease, [key].into_iter()))
    }

    #[test]
    fn a_read_waits_only_for_entries_that_may_change_its_keys() {
        let keys = of_bytes();
        receive(&keys, 2, 8, &[&[1]]);
        assert_eq!(waits(&keys, 2, 10), [10; 3], "the keys up to the grant are unknown");
        receive(&keys, 2, 9, &[&[2], &[1]]);
        receive(&keys, 2, 11, &[]);
        assert_eq!(waits(&keys, 2, 11), [11, 10, 8]);
        let lease = ValidReadLease { term: 2, index: 11, elapsed_us: 0 };
        assert_eq!(keys.index_for(lease, std::iter::empty()), 11);
        receive(&keys, 2, 11, &[&[], &[2]]);
        assert_eq!(waits(&keys, 2, 13), [12, 13, 12]);
        receive(&keys, 2, 14, &[&[1]]);
        assert_eq!(waits(&keys, 2, 15), [15, 14, 14], "the keys of a gap are unknown");
        receive(&keys, 3, 12, &[&[3]]);
        assert_eq!(waits(&keys, 3, 13), [12, 12, 13]);
    }

    #[test]
    fn a_read_waits_for_all_entries_that_were_not_examined() {
        let keys = of_bytes();
        assert_eq!(waits(&keys, 2, 5), [5; 3]);
        receive(&keys, 2, 5, &[&[1]]);
        assert_eq!(waits(&keys, 2, 7), [7; 3], "a later append");
        assert_eq!(waits(&keys, 3, 4), [4; 3], "a later term");
        keys.clear();
        assert_eq!(waits(&keys, 2, 6), [6; 3]);
    }
}
