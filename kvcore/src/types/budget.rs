//! A quota on bytes in flight. A reservation beyond the limit, or beyond its owner's [share](super::share), fails
//! with `Overloaded`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::error::{Error, Kind, Result};
use super::share::{Owner, Shares, is_within_share};

/// How many bytes may be under way at once, and how many are. Cheap to clone; clones share the count.
#[derive(Clone, Debug)]
pub struct Budget {
    limit: usize,
    used: Arc<Mutex<Shares>>,
}

/// Some bytes of a [`Budget`], given back when it is dropped.
#[derive(Debug)]
pub struct Room {
    budget: Budget,
    owner: Owner,
    bytes: AtomicUsize,
}

impl Budget {
    /// A budget of that many bytes, all of them free.
    pub fn new(limit: usize) -> Budget {
        Budget { limit, used: Arc::default() }
    }

    /// How many bytes may be under way.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// How many bytes are under way.
    pub fn used(&self) -> usize {
        self.used.lock().total()
    }

    /// Takes bytes out of the budget.
    ///
    /// # Errors
    /// `Overloaded` naming what is used and the limit; nothing is taken then.
    pub fn take(&self, bytes: usize) -> Result<Room> {
        self.take_for(Owner::NONE, bytes)
    }

    /// Takes bytes out of an owner's share. Only its other reservations count as held, so one may take all that is free.
    ///
    /// # Errors
    /// As [`take`](Budget::take).
    pub fn take_for(&self, owner: Owner, bytes: usize) -> Result<Room> {
        let room = Room { budget: self.clone(), owner, bytes: AtomicUsize::new(0) };
        room.grow(bytes)?;
        Ok(room)
    }
}

impl Room {
    /// How many bytes it has.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Acquire)
    }

    /// Takes more out of the same budget.
    ///
    /// # Errors
    /// As [`Budget::take`].
    pub fn grow(&self, bytes: usize) -> Result<()> {
        let (mut used, limit) = (self.budget.used.lock(), self.budget.limit);
        let refuse = |message, bytes| {
            Err(Error::new(Kind::Overloaded, message).with("bytes", bytes).with("limit", limit))
        };
        if used.total().saturating_add(bytes) > limit {
            return refuse("too many bytes in flight", used.total());
        }
        let others = used.held(self.owner).saturating_sub(self.bytes());
        if bytes > 0 && !is_within_share(others, used.total() + bytes, limit) {
            let message = "this caller has too many bytes in flight; make fewer calls at once, and read or close open streams";
            return refuse(message, used.held(self.owner));
        }
        used.add(self.owner, bytes);
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
        Ok(())
    }

    /// Takes so many of its bytes away from it, or all if there are fewer.
    pub fn split(&self, bytes: usize) -> Room {
        let rest = |held: usize| Some(held.saturating_sub(bytes));
        let held = self.bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, rest);
        let taken = held.unwrap_or_else(|held| held).min(bytes);
        Room { budget: self.budget.clone(), owner: self.owner, bytes: AtomicUsize::new(taken) }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.budget.used.lock().remove(self.owner, *self.bytes.get_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_given_back_can_be_taken_again() {
        let budget = Budget::new(10);
        let first = budget.take(6).unwrap();
        let error = budget.clone().take(5).unwrap_err();
        assert_eq!(error.kind(), Kind::Overloaded);
        assert!(error.message().ends_with("bytes=`6` limit=`10`"));
        let second = budget.take(4).unwrap();
        drop(first);
        assert!(budget.take(7).is_err());
        assert!(budget.take(6).is_ok());
        drop(second);
    }

    #[test]
    fn an_owner_is_held_to_its_share_unless_its_reservation_is_alone() {
        let (budget, heavy, light) = (Budget::new(80), Owner(1), Owner(2));
        budget.take_for(heavy, 1).unwrap().grow(79).unwrap();
        let held = [60, 10].map(|bytes| budget.take_for(heavy, bytes).unwrap());
        assert!(budget.take_for(heavy, 1).is_err() && held[1].grow(1).is_err());
        budget.take_for(light, 10).unwrap();
        drop(held[0].split(5));
        budget.take_for(heavy, 5).unwrap();
    }

    #[test]
    fn a_room_grows_within_the_budget_and_gives_back_in_parts() {
        let budget = Budget::new(10);
        let room = budget.take(2).unwrap();
        room.grow(8).unwrap();
        assert_eq!(room.grow(1).unwrap_err().kind(), Kind::Overloaded);
        let part = room.split(4);
        assert!(budget.take(1).is_err(), "the part still holds what was split off");
        drop(part);
        assert!(budget.take(4).is_ok());
        let rest = room.split(100);
        drop(room);
        assert!(budget.take(5).is_err(), "there was no more than 6");
        drop(rest);
        assert!(budget.take(10).is_ok());
    }
}
