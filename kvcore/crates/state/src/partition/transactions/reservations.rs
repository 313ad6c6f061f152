//! Reservations, which order contending operations oldest first.
//!
//! The leader holds back a write that conflicts with the reservation of an older operation. Nothing depends on that for
//! safety, so reservations live only in the leader's memory and expire quickly. An operation waits only for older ones
//! and holds no locks meanwhile, so waiting cannot deadlock. After a long wait it becomes exempt.
//!
//! Each operation waits for the youngest one that blocks it, so a release wakes only one waiter per key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::waits::Wait;
use kvcore_types::transaction::{Access, Priority};
use kvcore_types::{Budget, MemoryPermit, Owner};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::footprint::Footprint;
use super::locks::Locks;

/// The longest that one request waits for its turn.
pub const TURN_WAIT: Duration = Duration::from_millis(500);
/// The longest that a reservation lasts after that wait.
const MAX_HOLD: Duration = Duration::from_secs(3);
/// Reservations per partition, and their total bytes. An operation beyond these limits waits without one.
const COUNT: usize = 1024;
const BYTES: usize = 4 * 1024 * 1024;

/// The reservations of one replica.
pub(in crate::partition) struct Reservations {
    locks: Locks,
    budget: Budget,
    all: Mutex<BTreeMap<Priority, Reservation>>,
}

struct Reservation {
    footprint: Arc<Footprint>,
    expires: Instant,
    /// Signalled when it is removed, or is to expire earlier.
    changed: Arc<Notify>,
    _permit: MemoryPermit,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.changed.notify_waiters();
    }
}

/// The youngest reservation that holds back an operation.
fn predecessor(
    all: &mut BTreeMap<Priority, Reservation>,
    priority: Priority,
    footprint: impl FnOnce() -> Arc<Footprint>,
) -> Option<&Reservation> {
    if priority == priority.exempt() || all.range(..priority).next().is_none() {
        return None;
    }
    let footprint = footprint();
    let now = Instant::now();
    while let Some(oldest) = all.first_entry().filter(|entry| entry.get().expires <= now) {
        oldest.remove();
    }
    let mut older = all.range(..priority).rev().map(|(_, older)| older);
    older.find(|reservation| {
        reservation.expires > now && reservation.footprint.conflicts_with(&footprint)
    })
}

/// Releases a reservation when dropped.
pub(in crate::partition) struct Release<'a>(&'a Reservations, Priority);

impl Drop for Release<'_> {
    fn drop(&mut self) {
        self.0.release(self.1);
    }
}

impl Reservations {
    /// The memory budget is multiplied by `2^limit_doublings`.
    pub(in crate::partition) fn new(locks: Locks, limit_doublings: u32) -> Reservations {
        Reservations { locks, budget: Budget::new(BYTES << limit_doublings), all: Mutex::default() }
    }

    /// Adds or replaces a reservation.
    pub(in crate::partition) fn add(
        &self,
        owner: Owner,
        priority: Priority,
        footprint: Arc<Footprint>,
        hold: Duration,
    ) {
        self.locks.mark_used();
        let mut all = self.all.lock();
        let now = Instant::now();
        all.remove(&priority);
        let bytes: usize = footprint.accesses().map(Access::weight).sum();
        let take = || self.budget.take_for(owner, bytes.max(BYTES / COUNT));
        let permit = take().or_else(|_| {
            all.retain(|_, reservation| reservation.expires > now);
            take()
        });
        if let Ok(permit) = permit {
            let expires = now + hold.min(MAX_HOLD);
            all.insert(
                priority,
                Reservation { footprint, expires, changed: Arc::default(), _permit: permit },
            );
        }
    }

    /// Reserves, and waits until no lock and no older reservation conflicts. False if that takes longer than `wait`.
    /// Either way the reservation then lasts for `hold`.
    pub(in crate::partition) async fn take_turn(
        &self,
        owner: Owner,
        priority: Priority,
        footprint: Arc<Footprint>,
        wait: Duration,
        hold: Duration,
    ) -> bool {
        self.add(owner, priority, footprint.clone(), 2 * TURN_WAIT);
        let deadline = Instant::now() + wait.min(TURN_WAIT);
        let granted = self.wait_for_turn(priority, &footprint, deadline).await;
        // It may have been released meanwhile.
        if let Some(own) = self.all.lock().get_mut(&priority) {
            let expires = Instant::now() + hold.min(MAX_HOLD);
            if expires < std::mem::replace(&mut own.expires, expires) {
                own.changed.notify_waiters();
            }
        }
        granted
    }

    async fn wait_for_turn(
        &self,
        priority: Priority,
        footprint: &Arc<Footprint>,
        deadline: Instant,
    ) -> bool {
        let unlocked = || (!self.locks.blocks(footprint.accesses())).then_some(());
        loop {
            let older = predecessor(&mut self.all.lock(), priority, || footprint.clone()).map(
                |reservation| (reservation.changed.clone().notified_owned(), reservation.expires),
            );
            match older {
                None if unlocked().is_some() => return true,
                _ if Instant::now() >= deadline => return false,
                None => _ = self.locks.wait(deadline, unlocked).await,
                Some((changed, expires)) => {
                    let _waiting = Wait::Locks.begin();
                    drop(tokio::time::timeout_at(deadline.min(expires), changed).await);
                }
            }
        }
    }

    /// A start time for a new operation that is later than every reservation's, regardless of clock skew.
    pub(in crate::partition) fn next_start_ms(&self, now_ms: u64) -> u64 {
        let all = self.all.lock();
        let later = all.range(Priority { began_ms: now_ms, nonce: 0 }..);
        let youngest = later.rev().find(|(_, reservation)| reservation.expires > Instant::now());
        youngest.map_or(now_ms, |(priority, _)| priority.began_ms.saturating_add(1))
    }

    /// Whether an operation must wait for an older one.
    pub(in crate::partition) fn must_wait(
        &self,
        priority: Priority,
        footprint: impl FnOnce() -> Arc<Footprint>,
    ) -> bool {
        predecessor(&mut self.all.lock(), priority, footprint).is_some()
    }

    pub(in crate::partition) fn release(&self, priority: Priority) {
        self.all.lock().remove(&priority);
    }

    pub(in crate::partition) fn release_on_drop(&self, priority: Priority) -> Release<'_> {
        Release(self, priority)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::stream::FuturesUnordered;
    use futures::{FutureExt, StreamExt, future};

    use super::*;

    fn writing(key: &[u8]) -> Arc<Footprint> {
        Arc::new(Footprint::from_iter([Access::Write(key)]))
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_holds_back_younger_conflicting_operations_until_it_expires() {
        let reservations = Reservations::new(Locks::default(), 0);
        let [old, middle, young] = [1, 2, 3].map(|began_ms| Priority { began_ms, nonce: 0 });
        reservations.add(Owner::NONE, middle, writing(b"a"), Duration::MAX);
        assert!(reservations.must_wait(young, || writing(b"a")));
        assert!(!reservations.must_wait(young, || writing(b"b")));
        assert!(!reservations.must_wait(middle, || writing(b"a")));
        assert!(!reservations.must_wait(old, || writing(b"a")));
        tokio::time::advance(MAX_HOLD).await;
        assert!(!reservations.must_wait(young, || writing(b"a")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_operation_waits_for_a_reservation_that_is_dated_in_the_future() {
        let reservations = Reservations::new(Locks::default(), 0);
        let future = Priority { began_ms: 11_000, nonce: u64::MAX };
        reservations.add(Owner::NONE, future, writing(b"a"), Duration::MAX);
        let new = Priority { began_ms: reservations.next_start_ms(1_000), nonce: 0 };
        assert!(reservations.must_wait(new, || writing(b"a")));
        assert_eq!(reservations.next_start_ms(12_000), 12_000);
        tokio::time::advance(MAX_HOLD).await;
        assert_eq!(reservations.next_start_ms(4_000), 4_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_wakes_a_bounded_number_of_waiters() {
        const WAITERS: u64 = 500;
        let reservations = &Reservations::new(Locks::default(), 0);
        let polls = &Cell::new(0);
        let nth = |began_ms| Priority { began_ms, nonce: 0 };
        let mut waiters = FuturesUnordered::from_iter((1..=WAITERS).map(|age| {
            let turn =
                reservations.take_turn(Owner::NONE, nth(age), writing(b"a"), TURN_WAIT, TURN_WAIT);
            let mut turn = turn.map(move |granted| (age, granted)).boxed();
            future::poll_fn(move |context| {
                polls.set(polls.get() + 1);
                turn.poll_unpin(context)
            })
        }));
        for age in 1..=WAITERS {
            assert_eq!(waiters.next().await, Some((age, true)));
            assert_eq!(waiters.next().now_or_never().flatten(), None);
            reservations.release(nth(age));
        }
        assert!(polls.get() < 5 * WAITERS, "{}", polls.get());
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_gets_its_turn_when_a_reservation_expires() {
        let reservations = Reservations::new(Locks::default(), 0);
        let start_time = Instant::now();
        let turn = |began_ms| {
            let priority = Priority { began_ms, nonce: 0 };
            reservations.take_turn(Owner::NONE, priority, writing(b"a"), TURN_WAIT, TURN_WAIT / 5)
        };
        assert_eq!(future::join_all([1, 2, 3].map(turn)).await, [true; 3]);
        assert_eq!(start_time.elapsed(), 2 * TURN_WAIT / 5);
    }

    #[tokio::test(start_paused = true)]
    async fn oldest_goes_first_and_exempt_operations_never_wait() {
        let reservations = Reservations::new(Locks::default(), 0);
        let [old, young] = [0, 2].map(|began_ms| Priority { began_ms, nonce: began_ms });
        let turn =
            |of| reservations.take_turn(Owner::NONE, of, writing(b"a"), Duration::MAX, MAX_HOLD);
        assert!(turn(old).await);
        assert!(!turn(young).await);
        assert!(!reservations.must_wait(young.exempt(), || writing(b"a")));
        reservations.release(old);
        assert!(turn(young).await);
    }
}
