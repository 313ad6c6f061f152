//! TTLs, leases and fences. ADR 0021 describes the mechanisms.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Kind, Result};
use crate::ids::{PartitionId, Revision};
pub use crate::keyspace::ranges::ELECTIONS;
pub use crate::keyspace::ranges::LOCKS;
use crate::layout::Layout;
use crate::limits::{LEAST_RENEWED_TTL, LONGEST_TTL};
use crate::token::Token;

/// Identifies a lease. The id is sufficient to use, renew and revoke it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct LeaseId(pub u64);

impl LeaseId {
    /// The partition that stores the lease.
    #[doc(hidden)]
    pub fn home(self, layout: &Layout) -> PartitionId {
        layout.leaf_at(Token::of(&self.0.to_be_bytes()))
    }
}

/// When a key that is put will be deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Expiry {
    /// It does not expire.
    #[default]
    Never,
    /// After this TTL.
    After(Duration),
    /// When this lease ends.
    Lease(LeaseId),
    /// The key keeps its TTL or lease. A new key does not expire.
    Keep,
    /// The key keeps its TTL or lease, and gets this TTL if it has neither.
    KeepOr(Duration),
}

impl Expiry {
    /// The expiry for optional arguments.
    ///
    /// # Errors
    /// `InvalidArgument` if both are given, or the TTL is out of range.
    pub fn new(ttl: Option<Duration>, lease: Option<LeaseId>) -> Result<Expiry> {
        match (ttl, lease) {
            (None, None) => Ok(Expiry::Never),
            (Some(ttl), None) => check_ttl(ttl).map(|()| Expiry::After(ttl)),
            (None, Some(lease)) => Ok(Expiry::Lease(lease)),
            (Some(_), Some(_)) => {
                Err(Error::invalid_argument("a key has a ttl or a lease, not both; omit one"))
            }
        }
    }

    /// Adds the argument `keep_ttl` to those of [`new`](Expiry::new).
    ///
    /// # Errors
    /// `InvalidArgument` if it is set together with a TTL or a lease.
    pub fn keeping(self, keep_ttl: bool) -> Result<Expiry> {
        match self {
            _ if !keep_ttl => Ok(self),
            Expiry::Never => Ok(Expiry::Keep),
            _ => Err(Error::invalid_argument(
                "keep_ttl cannot be combined with a ttl or a lease; omit one",
            )),
        }
    }

    /// Whether it depends on the expiry that the key has.
    #[doc(hidden)]
    pub fn keeps(self) -> bool {
        matches!(self, Expiry::Keep | Expiry::KeepOr(_))
    }

    /// Its effect after an earlier write to the key in the same transaction.
    #[doc(hidden)]
    pub fn following(self, earlier: Expiry) -> Expiry {
        match (self, earlier) {
            (Expiry::KeepOr(ttl), Expiry::Never) => Expiry::After(ttl),
            (Expiry::KeepOr(_), Expiry::Keep) => self,
            (Expiry::Keep | Expiry::KeepOr(_), _) => earlier,
            _ => self,
        }
    }
}

/// How an increment or an update treats its key's expiry. Set at most one field.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TtlOptions {
    /// An update sets this TTL each time. An increment sets it only if the key has no expiry, and otherwise keeps that.
    pub ttl: Option<Duration>,
    /// Whether the key keeps its TTL or lease, or becomes permanent. If neither field is set, it keeps it.
    pub keep_ttl: Option<bool>,
}

impl TtlOptions {
    /// Keeps the key's TTL or lease.
    pub const KEEP: TtlOptions = TtlOptions { ttl: None, keep_ttl: Some(true) };

    /// Sets the field `ttl`.
    pub fn ttl(ttl: Duration) -> TtlOptions {
        TtlOptions { ttl: Some(ttl), keep_ttl: None }
    }

    #[doc(hidden)]
    pub fn for_update(self) -> Result<Expiry> {
        Expiry::new(self.ttl, None)?.keeping(self.keep_ttl.unwrap_or(self.ttl.is_none()))
    }

    #[doc(hidden)]
    pub fn for_increment(self) -> Result<Expiry> {
        match (self.ttl, self.keep_ttl) {
            (None, _) => self.for_update(),
            (Some(ttl), None) => check_ttl(ttl).map(|()| Expiry::KeepOr(ttl)),
            (Some(_), Some(_)) => Err(Error::invalid_argument(
                "keep_ttl cannot be combined with a ttl; omit it: an increment sets the ttl once and then keeps it",
            )),
        }
    }
}

/// The expiries of a transaction's writes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Expiries {
    /// By write. Missing ones are `Never`, and it is empty if all are.
    writes: Vec<Expiry>,
    /// The term of the leader that has checked the leases. The writes apply only in that term.
    pub term: u64,
}

impl Expiries {
    /// Whether no write expires.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The expiry of the write with that index.
    pub fn of(&self, write: usize) -> Expiry {
        self.writes.get(write).copied().unwrap_or_default()
    }

    /// Sets the expiry of the write with that index.
    pub fn set(&mut self, write: usize, expiry: Expiry) {
        if expiry != Expiry::Never {
            self.writes.resize(self.writes.len().max(write + 1), Expiry::Never);
        }
        if let Some(slot) = self.writes.get_mut(write) {
            *slot = expiry;
        }
    }

    /// The expiries in the order of the writes, up to the last write that has one.
    pub fn iter(&self) -> impl Iterator<Item = Expiry> + '_ {
        self.writes.iter().copied()
    }

    /// The leases, with duplicates.
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> + '_ {
        self.iter().filter_map(|expiry| match expiry {
            Expiry::Lease(lease) => Some(lease),
            _ => None,
        })
    }
}

impl FromIterator<Expiry> for Expiries {
    fn from_iter<I: IntoIterator<Item = Expiry>>(all: I) -> Expiries {
        let mut expiries = Expiries::default();
        all.into_iter().enumerate().for_each(|(write, expiry)| expiries.set(write, expiry));
        expiries
    }
}

/// A key's revision and time to live.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ttl {
    /// The revision of its value.
    pub revision: Revision,
    /// The time until it expires, or until its lease does unless that is renewed. `None` if it does not expire.
    pub remaining: Option<Duration>,
    /// Whether it belongs to a lease.
    pub leased: bool,
}

/// A condition on a write: the lock is still held with this token. It may be passed to other processes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fence {
    /// The lock's key.
    pub key: Bytes,
    /// The fencing token, which is the revision of that key.
    pub token: Revision,
}

impl Fence {
    /// The fence of a lock.
    pub fn of_lock(name: &[u8], token: Revision) -> Fence {
        Fence { key: [LOCKS, name].concat().into(), token }
    }

    /// The fence of an election's leader.
    pub fn of_election(name: &[u8], token: Revision) -> Fence {
        Fence { key: [ELECTIONS, name].concat().into(), token }
    }

    /// Whether a key is of the kind that locks and elections use.
    pub fn is_lock_key(key: &[u8]) -> bool {
        key.starts_with(LOCKS) || key.starts_with(ELECTIONS)
    }
}

/// The key of a lock or an election.
pub fn lock_key(prefix: &[u8], name: &[u8]) -> Result<Bytes> {
    if name.is_empty() {
        return Err(Error::invalid_argument("the name of the lock or election is empty"));
    }
    Ok([prefix, name].concat().into())
}

/// A TTL given in seconds.
///
/// # Errors
/// `InvalidArgument` unless it is positive and at most 100 years.
pub fn ttl_from_seconds(seconds: f64) -> Result<Duration> {
    match Duration::try_from_secs_f64(seconds) {
        Ok(ttl) if seconds > 0.0 && ttl <= LONGEST_TTL => Ok(ttl.max(Duration::from_millis(1))),
        _ => Err(ttl_out_of_range(seconds)),
    }
}

/// Checks the expiry of a put, or else of a delete.
pub fn check_expiry(expiry: Expiry, put: bool) -> Result<()> {
    match expiry {
        Expiry::Never => Ok(()),
        _ if !put => Err(Error::invalid_argument("only a put can have a ttl or a lease")),
        Expiry::After(ttl) | Expiry::KeepOr(ttl) => check_ttl(ttl),
        Expiry::Lease(_) | Expiry::Keep => Ok(()),
    }
}

/// Checks the TTL of a key.
pub fn check_ttl(ttl: Duration) -> Result<()> {
    match ttl.is_zero() || ttl > LONGEST_TTL {
        true => Err(ttl_out_of_range(ttl.as_secs_f64())),
        false => Ok(()),
    }
}

/// Checks the TTL of a lease or a lock.
pub fn check_renewed_ttl(ttl: Duration) -> Result<()> {
    check_ttl(ttl)?;
    if ttl < LEAST_RENEWED_TTL {
        let message = "the ttl of a lease, lock or claim must be at least 0.1 seconds";
        return Err(Error::invalid_argument(message).with("seconds", ttl.as_secs_f64()));
    }
    Ok(())
}

fn ttl_out_of_range(seconds: f64) -> Error {
    Error::invalid_argument("ttl is out of range (above zero, up to 100 years)")
        .with("seconds", format_args!("{seconds:?}"))
}

/// The error for a write or a renewal whose lease has ended.
pub fn lease_ended() -> Error {
    Error::new(Kind::NotFound, "the lease has expired or was revoked; get a new lease")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_must_be_a_positive_finite_number() {
        for seconds in [0.0, -0.0, -1.0, f64::NAN, f64::INFINITY, f64::MAX, 3.2e9] {
            let error = ttl_from_seconds(seconds).unwrap_err();
            assert_eq!(error.kind(), Kind::InvalidArgument, "{seconds}");
            assert!(error.message().contains("ttl"), "{error}");
        }
        assert_eq!(ttl_from_seconds(1e-12).unwrap(), Duration::from_millis(1));
        assert_eq!(ttl_from_seconds(1.5).unwrap(), Duration::from_millis(1500));
    }

    #[test]
    fn writes_that_never_expire_have_no_expiries() {
        assert!(Expiries::from_iter([Expiry::Never; 3]).is_empty());
        let lease = Expiry::Lease(LeaseId(7));
        let some = Expiries::from_iter([Expiry::Never, lease, Expiry::Never]);
        assert_eq!([some.of(0), some.of(1), some.of(2)], [Expiry::Never, lease, Expiry::Never]);
    }
}
