//! A follower's side of a read lease; [`grants`](super::grants) has the leader's.
//!
//! While the lease is valid, every committed entry precedes the grant or was acknowledged here. So a read that begins then
//! is linearizable once those are applied, however long it takes: the state only gains committed entries.
//!
//! The owner of the group knows what the payloads mean. With an [`Observer`], it can let a read skip those that do not affect it.

use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::message;
use kvcore_types::{Bug, injected};
use parking_lot::Mutex;

use crate::listener::Listener;

/// Examines the payloads that a follower receives.
pub trait Observer: Send + Sync {
    /// Gets the payloads of an append that follows the index `previous`, each with its index.
    fn examine(
        self: Arc<Self>,
        previous: u64,
        payloads: &mut dyn Iterator<Item = (u64, &[u8])>,
    ) -> OnReceived;
}

/// Called if the follower accepts the append, with its term and the last index that it is about to acknowledge.
pub type OnReceived = Box<dyn FnOnce(u64, u64) + Send>;

/// The read lease of one replica. Clones share it. Its times are boot times, which include suspend.
#[derive(Clone, Default)]
pub struct ReadLease(Arc<Mutex<State>>);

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
    observer: Option<Arc<dyn Observer>>,
    listener: Option<Arc<dyn Listener>>,
}

/// A valid lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ValidReadLease {
    /// The term of the leader that has granted it.
    pub term: u64,
    /// No later entry can be committed. A read must wait until those up to this one that affect it are applied.
    pub index: u64,
    /// The leader's elapsed time at the grant.
    pub elapsed_us: u64,
}

impl State {
    /// False for an earlier term.
    fn enter(&mut self, term: u64) -> bool {
        if term > self.term {
            self.term = term;
            self.granted = 0;
            self.received = 0;
        }
        term == self.term
    }
}

impl ReadLease {
    pub(super) fn new(listener: Option<Arc<dyn Listener>>) -> ReadLease {
        ReadLease(Arc::new(Mutex::new(State { listener, ..State::default() })))
    }

    /// Shows the appends from now on to an observer, or to none.
    pub fn set_observer(&self, observer: Option<Arc<dyn Observer>>) {
        self.0.lock().observer = observer;
    }

    pub(super) fn observer(&self) -> Option<Arc<dyn Observer>> {
        self.0.lock().observer.clone()
    }

    /// Records entries before they are acknowledged to the leader of a term. Also needed without a lease: one may be in flight.
    pub(super) fn record_received(&self, term: u64, index: u64) {
        let mut state = self.0.lock();
        if !injected(Bug::UnappliedLocalRead) && state.enter(term) {
            state.received = state.received.max(index);
        }
    }

    /// Call this before asking for a lease. The result accepts the grant, unless a revocation has arrived in between.
    pub fn request(&self, now: Duration) -> impl FnOnce(&message::ReadLease) {
        let revocations = self.0.lock().revocations;
        move |&message::ReadLease { term, index, duration_us, elapsed_us }| {
            let mut state = self.0.lock();
            if state.revocations == revocations && state.enter(term) {
                // Counted from before the request, so that a delayed grant cannot outlast the lease that the leader has recorded.
                state.until = now + Duration::from_micros(duration_us.into());
                state.granted = state.granted.max(index);
                state.elapsed_us = elapsed_us;
            }
        }
    }

    pub fn revoke(&self) {
        let mut state = self.0.lock();
        state.until = Duration::ZERO;
        state.revocations += 1;
        if let Some(listener) = &state.listener {
            listener.read_lease_ended();
        }
    }

    /// The boot time at which the lease ends, and the index of its grant. No later entry commits before then unless it has
    /// been appended here.
    pub fn grant(&self) -> (Duration, u64) {
        let state = self.0.lock();
        (state.until, state.granted)
    }

    /// The lease, if it is valid at that time.
    pub fn valid_at(&self, now: Duration) -> Option<ValidReadLease> {
        let state = Some(self.0.lock()).filter(|state| now < state.until)?;
        let index = state.received.max(state.granted);
        Some(ValidReadLease { term: state.term, index, elapsed_us: state.elapsed_us })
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
