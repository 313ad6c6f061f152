//! The read leases that a leader has granted to its followers (`docs/adr/0033-local-reads.md`).
//!
//! While a lease is valid, no entry commits before its holder has it. A holder is a voter, so every commit needs some
//! follower's acknowledgement, and [`Grants::acknowledged`] keeps those from openraft until all holders have the entry.
//! A leader that makes itself the only voter commits that change alone, so all leases end before the voters change.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, join, join_all};
use kvcore_rpc::{Peer, message};
use kvcore_storage::wal::Position;
use kvcore_types::{Bug, GroupId, injected};
use parking_lot::Mutex;
use prometheus::Histogram;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// A follower that is this far behind the fastest one gets no lease.
const MAX_LAG: Duration = Duration::from_millis(200);
/// For how long a holder that has delayed a write by that much gets no lease.
const BACKOFF: Duration = Duration::from_secs(5);

/// Leases that the owner of a group grants to other processes while the replica leads. They must end before the leadership or
/// the quorum changes, as those of the followers must.
pub trait OwnerLeases: Send + Sync {
    /// Ends all leases granted so far. New ones have been prevented.
    fn revoke_all(&self) -> BoxFuture<'_, ()>;
}

/// The grants of one replica. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Grants(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// A follower has more entries, or a grant was revoked.
    changed: Notify,
    owner: OnceLock<Box<dyn OwnerLeases>>,
    /// No lease is granted in this term under a membership at or before this index.
    suspended: Mutex<Option<Position>>,
}

/// Prevents new leases from before a change of the voters until openraft has published it.
pub(super) struct Suspension<'a> {
    grants: &'a Grants,
    earlier: Option<Position>,
    /// Whether the change may be in the log. If it is not, dropping this allows leases again.
    pub(super) is_submitted: bool,
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        if !self.is_submitted {
            *self.grants.0.suspended.lock() = self.earlier;
        }
    }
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
            // Without `waits`, no follower has asked for a lease in this term, so there is no holder to look for.
            if self.waits.is_some() && !injected(Bug::IgnoredHolder) {
                let behind = self.followers.values().filter(|follower| follower.matched < index);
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
                    for slow in
                        state.followers.values_mut().filter(|follower| follower.matched < index)
                    {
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
            if follower.is_none_or(|follower| follower.refused_until > Some(Instant::now())) {
                return false;
            }
            state.waits.get_or_insert_with(|| waits.clone());
            state.followers.values().map(|follower| follower.matched).max()
        };
        let caught_up = async {
            loop {
                let changed = self.0.changed.notified();
                let matched =
                    self.0.state.lock().follower(term, replica).map(|follower| follower.matched);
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

    /// Only the first call has an effect.
    pub(super) fn set_owner_leases(&self, leases: Box<dyn OwnerLeases>) {
        self.0.owner.get_or_init(|| leases);
    }

    /// Prevents new leases in a term until its leader has a membership after the log's last index.
    pub(super) fn suspend(&self, term: u64, last_index: u64) -> Suspension<'_> {
        let earlier = self.0.suspended.lock().replace(Position { term, index: last_index });
        Suspension { grants: self, earlier, is_submitted: false }
    }

    /// Whether the membership at this index is being replaced.
    pub(super) fn is_suspended(&self, term: u64, membership_index: u64) -> bool {
        let suspended = *self.0.suspended.lock();
        suspended.is_some_and(|last| last.term == term && membership_index <= last.index)
    }

    /// Ends all leases granted so far, also those of the owner. The caller must have prevented new ones.
    pub(super) async fn revoke_all(&self, group: GroupId) {
        if !injected(Bug::UnrevokedReadLease) {
            let followers = Vec::from_iter(self.0.state.lock().followers.keys().copied());
            let followers = followers.into_iter().map(|replica| self.revoke(group, replica));
            let owner = OptionFuture::from(self.0.owner.get().map(|leases| leases.revoke_all()));
            join(join_all(followers), owner).await;
        }
    }

    /// Returns when the follower has confirmed the end of its current lease, or that has expired.
    pub(super) async fn revoke(&self, group: GroupId, to: u64) {
        let (term, renewals, (until, peer)) = {
            let state = self.0.state.lock();
            let holder =
                state.followers.get(&to).filter(|follower| follower.holds_until().is_some());
            let Some(Follower { grant: Some(grant), renewals, .. }) = holder else { return };
            (state.term, *renewals, grant.clone())
        };
        let request = message::RevokeReadLease { group: group.number(), to };
        let left = until.saturating_duration_since(Instant::now());
        if peer.call(request.into(), left).await.is_err() {
            return tokio::time::sleep_until(until).await;
        }
        let mut state = self.0.state.lock();
        // The confirmation does not cover a lease that was granted while the call was in flight.
        if let Some(follower) =
            state.follower(term, to).filter(|follower| follower.renewals == renewals)
        {
            follower.grant = None;
            self.0.changed.notify_waiters();
        }
    }
}
