//! A quota on bytes in flight. A reservation beyond the limit fails with `Overloaded`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::error::{Error, Kind, Result};

/// How many bytes may be under way at once, and how many are. Cheap to clone; clones share the count.
#[derive(Clone, Debug)]
pub struct Budget {
    limit: usize,
    used: Arc<AtomicUsize>,
}

/// Some bytes of a [`Budget`], given back when it is dropped.
#[derive(Debug)]
pub struct Room {
    budget: Budget,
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
        self.used.load(Ordering::Acquire)
    }

    /// Takes bytes out of the budget.
    ///
    /// # Errors
    /// `Overloaded` naming what is used and the limit; nothing is taken then.
    pub fn take(&self, bytes: usize) -> Result<Room> {
        let room = Room { budget: self.clone(), bytes: AtomicUsize::new(0) };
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
        // Counted first, so that no two callers pass on the same bytes.
        let used = self.budget.used.fetch_add(bytes, Ordering::AcqRel);
        if used.saturating_add(bytes) > self.budget.limit {
            self.budget.used.fetch_sub(bytes, Ordering::AcqRel);
            return Err(Error::new(Kind::Overloaded, "too many bytes in flight")
                .with("bytes", used)
                .with("limit", self.budget.limit));
        }
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
        Ok(())
    }

    /// Takes so many of its bytes away from it, or all if there are fewer.
    pub fn split(&self, bytes: usize) -> Room {
        let rest = |held: usize| Some(held.saturating_sub(bytes));
        let held = self.bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, rest);
        let taken = held.unwrap_or_else(|held| held).min(bytes);
        Room { budget: self.budget.clone(), bytes: AtomicUsize::new(taken) }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(*self.bytes.get_mut(), Ordering::AcqRel);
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
