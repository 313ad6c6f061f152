//! Lease and lock inspection for operators.

use std::time::Duration;

use bytes::Bytes;
use kvcore_storage::engine::{Family, PageLimits, keys};
use kvcore_types::expiry::LeaseId;
use kvcore_types::{Owner, Result, Revision, limits};

use super::LeaseState;
use crate::partition::replica::Replica;

impl Replica {
    /// The number of live leases of the `wanted` owners, and up to `max` of them, latest expiry first.
    pub fn list_leases(
        &self,
        wanted: &dyn Fn(Owner) -> bool,
        max: usize,
    ) -> (usize, Vec<(LeaseId, LeaseState)>) {
        self.sweeper.leases.list(wanted, max)
    }

    /// The number of a lease's keys here, up to `max`, and one of them. It may include keys that were overwritten. Blocks.
    ///
    /// # Errors
    /// As [`get`](Replica::get).
    pub fn lease_keys(&self, lease: LeaseId, max: usize) -> Result<(usize, Option<Bytes>)> {
        let group = self.group_id();
        let range = keys::by_lease(group, [lease.0, 0])..keys::by_lease(group, [lease.0, u64::MAX]);
        let view = self.engine_view()?;
        let page = view.page(Family::Meta, range, false, PageLimits::of(max, limits::PAGE_BYTES));
        let mut items = self.check_read(page)?.items;
        Ok((items.len(), items.pop().map(|item| item.value)))
    }

    /// A lower bound on how long the lock with this token has been held, if known.
    pub fn lock_age(&self, token: Revision) -> Option<Duration> {
        let since = self.sweeper.acquisitions.since(token)?;
        Some(Duration::from_micros(self.sweeper.elapsed_time().saturating_sub(since)))
    }
}
