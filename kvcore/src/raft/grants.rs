//! The read leases that a leader has granted to its followers (`docs/adr/0033-local-reads.md`).
//!
//! While a lease is valid, no entry commits before its holder has it. A holder is a voter, so every commit needs some
//! follower's acknowledgement, and [`Grants::acknowledged`] keeps those from openraft until all holders have the entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, join, join_all};
use parking_lot::Mutex;
use prometheus::Histogram;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::cache_leases::CacheLeases;
use crate::rpc::{Peer, message};
use crate::types::{Bug, GroupId, injected};

/// A follower that is this far behind the fastest one gets no lease.
const MAX_LAG: Duration = Duration::from_millis(200);
/// For how long a holder that has delayed a write by that much gets no lease.
const BACKOFF: Duration = Duration::from_secs(5);

/// The grants of one replica. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Grants(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// A follower has more entries, or a grant was revoked.
    changed: Notify,
    caches: CacheLeases,
}

/// A replica leads a later term only after the grants of the earlier one have ended.
#[derive(Default)]
struct State {
    term: u64,
    /// The highest index whose acknowledgement openraft has been given.
    released: u64,
    followers: BTreeMap<u64, Follower>,
    /// Records how long acknowledgements wait. `None` until a follower asks for a lease.
    waits: Option<Histogram>,
}

#[derive(Default)]
struct Follower {
    matched: u64,
    /// When its lease has expired on every clock, and the peer to call for an earlier revocation.
    grant: Option<(Instant, Peer)>,
    /// The number of its grants.
    renewals: u64,
    refused_until: Option<Instant>,
}

impl Follower {
    fn holds_until(&self) -> Option<Instant> {
        self.grant.as_ref().map(|grant| grant.0).filter(|until| Instant::now() < *until)
    }
}

impl State {
    /// `None` for an earlier term.
    fn follower(&mut self, term: u64, replica: u64) -> Option<&mut Follower> {
        if term > self.term {
            *self = State { term, ..State::default() };
        }
        (term == self.term).then(|| self.followers.entry(replica).or_default())
    }

    /// Releases the acknowledgements up to an index, or returns when the leases that prevent it end.
    fn release(&mut self, index: u64) -> Result<(), Instant> {
        if index > self.released {
            if self.waits.is_some() && !injected(Bug::IgnoredHolder) {
                let behind = self.followers.values().filter(|it| it.matched < index);
                behind.filter_map(Follower::holds_until).max().map_or(Ok(()), Err)?;
            }
            self.released = index;
        }
        Ok(())
    }
}

impl Grants {
    /// Records a follower's acknowledgement. Await the result before passing it on to openraft.
    pub(super) fn acknowledged(
        &self,
        term: u64,
        replica: u64,
        index: u64,
    ) -> OptionFuture<BoxFuture<'_, ()>> {
        let mut state = self.0.state.lock();
        let Some(follower) = state.follower(term, replica) else { return None.into() };
        if index > follower.matched {
            follower.matched = index;
            if state.waits.is_some() {
                self.0.changed.notify_waiters();
            }
        }
        state.release(index).is_err().then(|| self.await_holders(term, index).boxed()).into()
    }

    async fn await_holders(&self, term: u64, index: u64) {
        let started = Instant::now();
        loop {
            let changed = self.0.changed.notified();
            let deadline = {
                let mut state = self.0.state.lock();
                if state.term != term {
                    return;
                }
                let Err(until) = state.release(index) else {
                    let waited = started.elapsed().as_secs_f64();
                    return state.waits.iter().for_each(|waits| waits.observe(waited));
                };
                if started.elapsed() < MAX_LAG {
                    until.min(started + MAX_LAG)
                } else {
                    for slow in state.followers.values_mut().filter(|it| it.matched < index) {
                        slow.refused_until = Some(Instant::now() + BACKOFF);
                    }
                    until
                }
            };
            drop(timeout_at(deadline, changed).await);
        }
    }

    /// Whether a follower may get a lease. Waits briefly for it to catch up with the fastest follower.
    pub(super) async fn admits(&self, term: u64, replica: u64, waits: &Histogram) -> bool {
        let highest = {
            let mut state = self.0.state.lock();
            let follower = state.follower(term, replica);
            if follower.is_none_or(|it| it.refused_until > Some(Instant::now())) {
                return false;
            }
            state.waits.get_or_insert_with(|| waits.clone());
            state.followers.values().map(|it| it.matched).max()
        };
        let caught_up = async {
            loop {
                let changed = self.0.changed.notified();
                let matched = self.0.state.lock().follower(term, replica).map(|it| it.matched);
                if matched >= highest {
                    return;
                }
                changed.await;
            }
        };
        timeout(MAX_LAG, caught_up).await.is_ok()
    }

    /// Makes commits wait for an [admitted](Grants::admits) follower for a time.
    pub(super) fn register(&self, term: u64, replica: u64, peer: Peer, duration: Duration) {
        if let Some(follower) = self.0.state.lock().follower(term, replica) {
            follower.grant = Some((Instant::now() + duration, peer));
            follower.renewals += 1;
        }
    }

    pub(super) fn is_holder(&self, replica: u64) -> bool {
        self.0.state.lock().followers.get(&replica).and_then(Follower::holds_until).is_some()
    }

    pub(super) fn caches(&self) -> &CacheLeases {
        &self.0.caches
    }

    /// Ends all leases granted so far, also those of caches. The caller must have prevented new ones.
    pub(super) async fn revoke_all(&self, group: GroupId) {
        if !injected(Bug::UnrevokedReadLease) {
            let followers = Vec::from_iter(self.0.state.lock().followers.keys().copied());
            let followers = followers.into_iter().map(|replica| self.revoke(group, replica));
            join(join_all(followers), self.0.caches.revoke_all()).await;
        }
    }

    /// Returns when the follower has confirmed the end of its current lease, or that has expired.
    pub(super) async fn revoke(&self, group: GroupId, to: u64) {
        let (term, renewals, (until, peer)) = {
            let state = self.0.state.lock();
            let holder = state.followers.get(&to).filter(|it| it.holds_until().is_some());
            let Some(Follower { grant: Some(grant), renewals, .. }) = holder else { return };
            (state.term, *renewals, grant.clone())
        };
        let request = message::RevokeReadLease { group: group.number(), to };
        let left = until.saturating_duration_since(Instant::now());
        if peer.call(request.into(), left).await.is_err() {
            return tokio::time::sleep_until(until).await;
        }
        let mut state = self.0.state.lock();
        if let Some(follower) = state.follower(term, to).filter(|it| it.renewals == renewals) {
            follower.grant = None;
            self.0.changed.notify_waiters();
        }
    }
}
