//! Checks batches, transactions and watch filters against the [`Limits`].

use super::change::Change;
use super::transaction::{Check, Part};
use crate::error::{Error, Kind, Result};
use crate::expiry::{Expiry, check_expiry};
use crate::limits::{
    BATCH_BYTES, BATCH_OPERATIONS, Limits, check_transaction_ranges, check_transaction_reads,
    check_transaction_writes, too_large,
};
use crate::watch::Filter;

impl Limits {
    /// Checks the changes of a batch.
    ///
    /// # Errors
    /// As [`check_key`](Limits::check_key) and [`check_value`](Limits::check_value) for each; `TooLarge` for
    /// more than `BATCH_OPERATIONS` of them or more than `BATCH_BYTES` in all.
    pub fn check_changes(&self, changes: &[Change]) -> Result<()> {
        self.check_any_changes(changes)
    }

    /// Like `check_changes`, for borrowed keys and values too.
    #[doc(hidden)]
    pub fn check_any_changes<B: AsRef<[u8]>>(&self, changes: &[Change<B>]) -> Result<()> {
        if changes.iter().any(Change::is_add) {
            return Err(Error::invalid_argument("a batch cannot add; use a commit, or increment"));
        }
        self.check_sizes(changes)
    }

    fn check_sizes<B: AsRef<[u8]>>(&self, changes: &[Change<B>]) -> Result<()> {
        if changes.len() > BATCH_OPERATIONS {
            return Err(Error::new(Kind::TooLarge, "batch has too many operations")
                .with("operations", changes.len())
                .with("limit", BATCH_OPERATIONS));
        }
        for change in changes {
            self.check_key(change.key().as_ref())?;
            if let Change::Put { value, .. } = change {
                self.check_value(value.as_ref())?;
            }
        }
        too_large("batch is too large", changes.iter().map(Change::weight).sum(), BATCH_BYTES)
    }

    /// Checks the key or prefix of a watch.
    #[doc(hidden)]
    pub fn check_filter(&self, filter: &Filter) -> Result<()> {
        if filter.exact { self.check_key(&filter.key) } else { self.check_prefix(&filter.key) }
    }

    /// Checks the keys, values, counts and total size of a transaction.
    #[doc(hidden)]
    pub fn check_transaction(&self, part: &Part) -> Result<()> {
        let mut ranges = 0;
        for (_, check) in &part.checks {
            match check {
                Check::Revision { key, .. } => self.check_key(key)?,
                Check::Range { start, end } => {
                    self.check_range(start, end.as_deref())?;
                    ranges += 1;
                }
            }
        }
        check_transaction_ranges(ranges)?;
        check_transaction_reads(part.checks.len() - ranges, 0)?;
        check_transaction_writes(part.writes.len(), part.weight())?;
        for (index, expiry) in part.expiries.iter().enumerate() {
            match part.writes.get(index) {
                Some(Change::Add { .. }) if matches!(expiry, Expiry::Never | Expiry::Keep) => {}
                Some(Change::Add { .. }) => {
                    let message = "an add keeps the key's expiry; omit the ttl or the lease";
                    return Err(Error::invalid_argument(message));
                }
                write => check_expiry(expiry, matches!(write, Some(Change::Put { .. })))?,
            }
        }
        self.check_sizes(&part.writes)
    }
}
