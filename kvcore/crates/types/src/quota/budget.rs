//! A quota on bytes in flight. A reservation beyond the limit, or beyond its owner's [share](super::share), fails
//! with `Overloaded`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::share::{Owner, Shares, is_within_share};
use crate::error::{Error, Kind, Result};

/// A quota on bytes in flight. Cheap to clone; clones share the count.
#[derive(Clone, Debug)]
pub struct Budget {
    limit: usize,
    used: Arc<Mutex<Shares>>,
}

/// Bytes reserved from a [`Budget`], released on drop.
#[derive(Debug)]
pub struct MemoryPermit {
    budget: Budget,
    owner: Owner,
    bytes: AtomicUsize,
}

impl Budget {
    /// Creates a budget of `limit` bytes.
    pub fn new(limit: usize) -> Budget {
        Budget { limit, used: Arc::default() }
    }

    /// The limit in bytes.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The bytes in flight.
    pub fn used(&self) -> usize {
        self.used.lock().total()
    }

    /// Reserves bytes.
    ///
    /// # Errors
    /// `Overloaded` with the usage and the limit; nothing is reserved.
    pub fn take(&self, bytes: usize) -> Result<MemoryPermit> {
        self.take_for(Owner::NONE, bytes)
    }

    /// Reserves bytes for an owner. Only its other permits count against its share, so one permit may take all free bytes.
    ///
    /// # Errors
    /// As [`take`](Budget::take).
    pub fn take_for(&self, owner: Owner, bytes: usize) -> Result<MemoryPermit> {
        let permit = MemoryPermit { budget: self.clone(), owner, bytes: AtomicUsize::new(0) };
        permit.grow(bytes)?;
        Ok(permit)
    }
}

impl MemoryPermit {
    /// The reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Acquire)
    }

    /// Reserves more bytes from the same budget.
    ///
    /// # Errors
    /// As [`Budget::take`].
    pub fn grow(&self, bytes: usize) -> Result<()> {
        let mut used = self.budget.used.lock();
        let limit = self.budget.limit;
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

    /// Moves up to `bytes` into a new permit.
    pub fn split(&self, bytes: usize) -> MemoryPermit {
        let rest = |held: usize| Some(held.saturating_sub(bytes));
        let held = self.bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, rest);
        let taken = held.unwrap_or_else(|held| held).min(bytes);
        MemoryPermit {
            budget: self.budget.clone(),
            owner: self.owner,
            bytes: AtomicUsize::new(taken),
        }
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.budget.used.lock().remove(self.owner, *self.bytes.get_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_bytes_can_be_reserved_again() {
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
    fn the_share_limit_applies_only_to_owners_with_several_permits() {
        let budget = Budget::new(80);
        let heavy = Owner(1);
        let light = Owner(2);
        budget.take_for(heavy, 1).unwrap().grow(79).unwrap();
        let held = [60, 10].map(|bytes| budget.take_for(heavy, bytes).unwrap());
        assert!(budget.take_for(heavy, 1).is_err() && held[1].grow(1).is_err());
        budget.take_for(light, 10).unwrap();
        drop(held[0].split(5));
        budget.take_for(heavy, 5).unwrap();
    }

    #[test]
    fn a_permit_grows_within_the_budget_and_is_released_in_parts() {
        let budget = Budget::new(10);
        let permit = budget.take(2).unwrap();
        permit.grow(8).unwrap();
        assert_eq!(permit.grow(1).unwrap_err().kind(), Kind::Overloaded);
        let part = permit.split(4);
        assert!(budget.take(1).is_err(), "the split permit still holds its bytes");
        drop(part);
        assert!(budget.take(4).is_ok());
        let rest = permit.split(100);
        drop(permit);
        assert!(budget.take(5).is_err(), "the remaining 6 bytes are still reserved");
        drop(rest);
        assert!(budget.take(10).is_ok());
    }
}
