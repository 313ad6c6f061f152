//! A follower's side of a read lease; [`grants`](super::grants) has the leader's.
//!
//! While the lease is valid, every committed entry precedes the grant or was acknowledged here. So a read that begins then
//! is linearizable once those are applied, however long it takes: the state only gains committed entries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::rpc::message;
use crate::types::{Bug, injected};
use crate::wal::Position;

/// The read lease of one replica. Clones share it. Its times are boot times, which include suspend.
#[derive(Clone, Default)]
pub(crate) struct ReadLease(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    until: Duration,
    /// A later term replaces it, because its leader may have a shorter log.
    required: Option<Position>,
    elapsed_us: u64,
    revocations: u64,
}

/// A valid lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ValidReadLease {
    /// A read must wait until this entry is applied.
    pub(crate) index: u64,
    /// The leader's elapsed time at the grant.
    pub(crate) elapsed_us: u64,
}

impl ReadLease {
    /// Records an entry before it is acknowledged to the leader of a term. Also needed without a lease: one may be in flight.
    pub(super) fn record_received(&self, term: u64, index: u64) {
        if !injected(Bug::UnappliedLocalRead) {
            let mut state = self.0.lock();
            state.required = state.required.max(Some(Position { term, index }));
        }
    }

    /// Call this before asking for a lease. The result accepts the grant, unless a revocation has arrived in between.
    pub(crate) fn request(&self, now: Duration) -> impl FnOnce(&message::ReadLease) {
        let revocations = self.0.lock().revocations;
        move |&message::ReadLease { term, index, duration_us, elapsed_us }| {
            let mut state = self.0.lock();
            if state.revocations == revocations {
                state.until = now + Duration::from_micros(duration_us.into());
                state.required = state.required.max(Some(Position { term, index }));
                state.elapsed_us = elapsed_us;
            }
        }
    }

    pub(crate) fn revoke(&self) {
        let mut state = self.0.lock();
        state.until = Duration::ZERO;
        state.revocations += 1;
    }

    pub(crate) fn valid_at(&self, now: Duration) -> Option<ValidReadLease> {
        let state = self.0.lock();
        let index = state.required.filter(|_| now < state.until)?.index;
        Some(ValidReadLease { index, elapsed_us: state.elapsed_us })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRANT: message::ReadLease =
        message::ReadLease { term: 2, index: 10, duration_us: 500, elapsed_us: 7 };

    fn index_at(lease: &ReadLease, micros: u64) -> Option<u64> {
        lease.valid_at(Duration::from_micros(micros)).map(|valid| valid.index)
    }

    #[test]
    fn a_lease_counts_from_the_request_and_covers_entries_that_overtake_it() {
        let lease = ReadLease::default();
        let accept = lease.request(Duration::from_micros(100));
        lease.record_received(2, 11);
        accept(&GRANT);
        assert_eq!([599, 600].map(|now| index_at(&lease, now)), [Some(11), None]);
    }

    #[test]
    fn uncommitted_entries_of_an_earlier_term_are_not_awaited() {
        let lease = ReadLease::default();
        lease.record_received(1, 99);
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
