//! A follower's side of a read lease; [`grants`](super::grants) has the leader's.
//!
//! While the lease is valid, every committed entry precedes the grant or was acknowledged here. So a read that begins then
//! is linearizable once those that may change its keys are applied, however long it takes: the state only gains committed entries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::rpc::message;
use crate::types::{Bug, injected};

/// Keys share this many records of their last change.
const BUCKETS: usize = 4096;

/// The hashes of the keys that a payload may change; `None` for all keys.
pub(crate) type ChangedKeys = fn(&[u8]) -> Option<Vec<u64>>;

/// The read lease of one replica. Clones share it. Its times are boot times, which include suspend.
#[derive(Clone, Default)]
pub(crate) struct ReadLease(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    until: Duration,
    elapsed_us: u64,
    revocations: u64,
    /// The latest term. A new term resets the indexes, because its leader may have a shorter log.
    term: u64,
    /// The index of the grant, and of the last entry that was acknowledged.
    granted: u64,
    received: u64,
    /// The last of those entries that counts for all keys.
    any_key: u64,
    /// While leases are requested: how to find the keys of an entry, and the last entry that may change each bucket.
    by_key: Option<(ChangedKeys, Vec<u64>)>,
}

/// A valid lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ValidReadLease {
    /// A read must wait until this entry is applied.
    pub(crate) index: u64,
    /// The leader's elapsed time at the grant.
    pub(crate) elapsed_us: u64,
}

/// What the entries of an append may change.
pub(super) struct Changes {
    /// The last index up to which the keys are unknown, which includes the entries before the append.
    any_key: u64,
    /// The buckets that later entries change, with their indexes.
    buckets: Vec<(usize, u64)>,
}

fn bucket(hash: u64) -> usize {
    hash as usize % BUCKETS
}

impl State {
    /// False for an earlier term.
    fn enter(&mut self, term: u64) -> bool {
        if term > self.term {
            (self.term, self.granted, self.received, self.any_key) = (term, 0, 0, 0);
            self.by_key.iter_mut().for_each(|(_, buckets)| buckets.fill(0));
        }
        term == self.term
    }
}

impl ReadLease {
    /// Starts or stops recording which keys the entries change.
    pub(crate) fn track_keys(&self, keys: Option<ChangedKeys>) {
        let mut state = self.0.lock();
        state.by_key = keys.map(|keys| (keys, vec![0; BUCKETS]));
        state.any_key = state.received;
    }

    /// Examines the payloads of an append that follows the index `previous`.
    pub(super) fn changes<'a>(
        &self,
        previous: u64,
        payloads: impl Iterator<Item = (u64, &'a [u8])>,
    ) -> Changes {
        let mut changes = Changes { any_key: u64::MAX, buckets: Vec::new() };
        let Some(keys) = self.0.lock().by_key.as_ref().map(|it| it.0) else { return changes };
        changes.any_key = previous;
        for (index, payload) in payloads {
            match keys(payload) {
                Some(keys) => {
                    changes.buckets.extend(keys.into_iter().map(|it| (bucket(it), index)))
                }
                None => changes.any_key = index,
            }
        }
        changes
    }

    /// Records entries before they are acknowledged to the leader of a term. Also needed without a lease: one may be in flight.
    pub(super) fn record_received(&self, term: u64, index: u64, changes: &Changes) {
        let state = &mut *self.0.lock();
        if injected(Bug::UnappliedLocalRead) || !state.enter(term) || index <= state.received {
            return;
        }
        let any_key = match &mut state.by_key {
            Some((_, buckets)) => {
                for (bucket, at) in &changes.buckets {
                    buckets
                        .get_mut(*bucket)
                        .into_iter()
                        .for_each(|it| *it = index.min(*at).max(*it));
                }
                changes.any_key.min(index)
            }
            None => index,
        };
        if any_key > state.received {
            state.any_key = any_key;
        }
        state.received = index;
    }

    /// Call this before asking for a lease. The result accepts the grant, unless a revocation has arrived in between.
    pub(crate) fn request(&self, now: Duration) -> impl FnOnce(&message::ReadLease) {
        let revocations = self.0.lock().revocations;
        move |&message::ReadLease { term, index, duration_us, elapsed_us }| {
            let mut state = self.0.lock();
            if state.revocations == revocations && state.enter(term) {
                state.until = now + Duration::from_micros(duration_us.into());
                state.granted = state.granted.max(index);
                state.elapsed_us = elapsed_us;
            }
        }
    }

    pub(crate) fn revoke(&self) {
        let mut state = self.0.lock();
        state.until = Duration::ZERO;
        state.revocations += 1;
    }

    /// The lease for a read of the keys with these hashes, or of any keys if there are none.
    pub(crate) fn valid_at(
        &self,
        now: Duration,
        keys: impl Iterator<Item = u64>,
    ) -> Option<ValidReadLease> {
        let state = Some(self.0.lock()).filter(|state| now < state.until)?;
        let by_key = state.by_key.as_ref().filter(|_| state.received >= state.granted);
        let changed = by_key.and_then(|(_, all)| keys.filter_map(|it| all.get(bucket(it))).max());
        let index = changed.map_or(state.received.max(state.granted), |it| state.any_key.max(*it));
        Some(ValidReadLease { index, elapsed_us: state.elapsed_us })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRANT: message::ReadLease =
        message::ReadLease { term: 2, index: 10, duration_us: 500, elapsed_us: 7 };

    fn index_at(lease: &ReadLease, micros: u64) -> Option<u64> {
        lease.valid_at(Duration::from_micros(micros), std::iter::empty()).map(|valid| valid.index)
    }

    /// Receives the entries after `previous`. Each byte of a payload is a key, and an empty one changes all keys.
    fn receive(lease: &ReadLease, term: u64, previous: u64, payloads: &[&[u8]]) {
        let changes = lease.changes(previous, (previous + 1..).zip(payloads.iter().copied()));
        lease.record_received(term, previous + payloads.len() as u64, &changes);
    }

    #[test]
    fn a_read_waits_only_for_entries_that_may_change_its_keys() {
        let lease = ReadLease::default();
        lease.track_keys(Some(|it| {
            (!it.is_empty()).then(|| it.iter().map(|it| u64::from(*it)).collect())
        }));
        lease.request(Duration::ZERO)(&GRANT);
        let waits = || {
            [1, 2, 3].map(|key| lease.valid_at(Duration::ZERO, [key].into_iter()).unwrap().index)
        };
        receive(&lease, 2, 8, &[&[1]]);
        assert_eq!(waits(), [10; 3], "the keys up to the grant are unknown");
        receive(&lease, 2, 9, &[&[2], &[1]]);
        receive(&lease, 2, 11, &[]);
        assert_eq!((waits(), index_at(&lease, 0)), ([11, 10, 8], Some(11)));
        receive(&lease, 2, 11, &[&[], &[2]]);
        assert_eq!(waits(), [12, 13, 12]);
        receive(&lease, 2, 14, &[&[1]]);
        assert_eq!(waits(), [15, 14, 14], "the keys of a gap are unknown");
        receive(&lease, 3, 12, &[&[3]]);
        assert_eq!(waits(), [12, 12, 13]);
    }

    #[test]
    fn a_lease_counts_from_the_request_and_covers_entries_that_overtake_it() {
        let lease = ReadLease::default();
        let accept = lease.request(Duration::from_micros(100));
        receive(&lease, 2, 11, &[]);
        accept(&GRANT);
        assert_eq!([599, 600].map(|now| index_at(&lease, now)), [Some(11), None]);
    }

    #[test]
    fn uncommitted_entries_of_an_earlier_term_are_not_awaited() {
        let lease = ReadLease::default();
        receive(&lease, 1, 99, &[]);
        lease.request(Duration::ZERO)(&GRANT);
        assert_eq!(index_at(&lease, 0), Some(10));
    }

    #[test]
    fn a_revocation_also_ends_a_grant_that_it_overtakes() {
        let lease = ReadLease::default();
        lease.request(Duration::ZERO)(&GRANT);
        let accept = lease.request(Duration::ZERO);
        lease.revoke();
        accept(&GRANT);
        assert_eq!(index_at(&lease, 0), None);
    }
}
