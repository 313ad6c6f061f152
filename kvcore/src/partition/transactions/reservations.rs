//! Reservations: they give contending operations their turn, oldest first.
//!
//! The leader holds back a write that conflicts with the reservation of an older operation. Nothing depends on that for
//! safety, so reservations live only in the leader's memory and expire quickly. An operation waits only for older ones
//! and holds no locks meanwhile, so waiting cannot deadlock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::footprint::Footprint;
use super::locks::Locks;
use crate::types::transaction::{Access, Priority};
use crate::types::{Budget, Room};

/// The longest that an operation waits for its turn, and that a reservation lasts after the wait.
pub const TURN_WAIT: Duration = Duration::from_millis(500);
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
    /// It has waited for as long as allowed, so older reservations no longer hold it back.
    exempt: bool,
    _room: Room,
}

/// Releases a reservation when dropped.
pub(in crate::partition) struct Release<'a>(&'a Reservations, Priority);

impl Drop for Release<'_> {
    fn drop(&mut self) {
        self.0.release(self.1);
    }
}

impl Reservations {
    pub(in crate::partition) fn new(locks: Locks) -> Reservations {
        Reservations { locks, budget: Budget::new(BYTES), all: Mutex::default() }
    }

    /// Adds or replaces a reservation.
    pub(in crate::partition) fn add(&self, priority: Priority, footprint: Arc<Footprint>) {
        self.locks.note_used();
        let (mut all, now) = (self.all.lock(), Instant::now());
        all.retain(|owner, reservation| *owner != priority && reservation.expires > now);
        let bytes: usize = footprint.accesses().map(Access::weight).sum();
        if let (Ok(room), true) = (self.budget.take(bytes), all.len() < COUNT) {
            let expires = now + TURN_WAIT;
            all.insert(priority, Reservation { footprint, expires, exempt: false, _room: room });
        }
    }

    /// Reserves, and waits until no lock and no older reservation conflicts, for at most `wait`.
    pub(in crate::partition) async fn take_turn(
        &self,
        priority: Priority,
        footprint: Arc<Footprint>,
        wait: Duration,
    ) {
        self.add(priority, footprint.clone());
        let free = || {
            let blocked = self.locks.blocks(footprint.accesses())
                || self.hold_back(priority, || footprint.clone());
            (!blocked).then_some(())
        };
        let granted = self.locks.wait(Instant::now() + wait.min(TURN_WAIT), free).await.is_some();
        self.add(priority, footprint);
        if let Some(own) = self.all.lock().get_mut(&priority) {
            own.exempt = !granted;
        }
    }

    /// Whether an operation must wait for an older one.
    pub(in crate::partition) fn hold_back(
        &self,
        priority: Priority,
        footprint: impl FnOnce() -> Arc<Footprint>,
    ) -> bool {
        let mut all = self.all.lock();
        if all.range(..priority).next().is_none()
            || all.get(&priority).is_some_and(|own| own.exempt)
        {
            return false;
        }
        let (footprint, now) = (footprint(), Instant::now());
        all.retain(|_, reservation| reservation.expires > now);
        all.range(..priority).any(|(_, older)| older.footprint.conflicts_with(&footprint))
    }

    pub(in crate::partition) fn release(&self, priority: Priority) {
        if self.all.lock().remove(&priority).is_some() {
            self.locks.wake();
        }
    }

    pub(in crate::partition) fn release_on_drop(&self, priority: Priority) -> Release<'_> {
        Release(self, priority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writing(key: &[u8]) -> Arc<Footprint> {
        Arc::new(Footprint::from_iter([Access::Write(key)]))
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_holds_back_younger_conflicting_operations_until_it_expires() {
        let reservations = Reservations::new(Locks::default());
        let [old, middle, young] = [1, 2, 3].map(|began_ms| Priority { began_ms, nonce: 0 });
        reservations.add(middle, writing(b"a"));
        assert!(reservations.hold_back(young, || writing(b"a")));
        assert!(!reservations.hold_back(young, || writing(b"b")));
        assert!(!reservations.hold_back(middle, || writing(b"a")));
        assert!(!reservations.hold_back(old, || writing(b"a")));
        tokio::time::advance(TURN_WAIT).await;
        assert!(!reservations.hold_back(young, || writing(b"a")));
    }

    #[tokio::test(start_paused = true)]
    async fn renewing_a_reservation_cannot_block_others_for_ever() {
        let reservations = Reservations::new(Locks::default());
        let [old, young] = [1, 2].map(|began_ms| Priority { began_ms, nonce: 0 });
        let renew = async {
            loop {
                reservations.add(old, writing(b"a"));
                tokio::time::sleep(TURN_WAIT / 4).await;
            }
        };
        tokio::select! {
            biased;
            () = renew => {}
            () = reservations.take_turn(young, writing(b"a"), Duration::MAX) => {}
        }
        assert!(!reservations.hold_back(young, || writing(b"a")));
    }
}
