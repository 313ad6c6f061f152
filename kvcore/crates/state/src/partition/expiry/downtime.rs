//! Keeps downtime from ending locks, elections, claims and leases.
//!
//! Only wall clocks measure downtime. If they are wrong, a key that expires early is lost, but a lock would have two holders.

use std::collections::BTreeSet;

use kvcore_runtime::blocking_in_place;
use kvcore_storage::engine::{Batch, keys};
use kvcore_types::Result;
use kvcore_types::expiry::{ELECTIONS, Fence, LOCKS};
use kvcore_types::key_groups::QUEUES;
use kvcore_types::queue::{JobId, JobState};
use kvcore_types::transaction::prefix_end;

use super::record::{self, Expires};
use crate::partition::apply::Partition;
use crate::partition::records;

impl Partition {
    /// Moves the deadlines of all holders back by this many microseconds.
    pub(super) fn postpone_holders(&mut self, downtime: u64, batch: &mut Batch) -> Result<()> {
        self.expiry.leases.postpone(self.group, downtime, batch)?;
        if !self.expiry.used {
            return Ok(());
        }
        // The view lacks the records of the pending batch.
        let pending = BTreeSet::from_iter(self.expiry.records.keys().cloned());
        blocking_in_place(|| {
            for stored_at in &pending {
                self.postpone_if_held(stored_at, downtime, batch)?;
            }
            let view = self.engine.view()?;
            for prefix in [LOCKS, ELECTIONS, QUEUES] {
                let end = prefix_end(prefix).unwrap_or_default();
                let range = keys::expiry(self.group, prefix)..keys::expiry(self.group, &end);
                records::each(view.as_ref(), range, 0, &mut |item| match pending
                    .contains(item.key.as_ref())
                {
                    true => Ok(()),
                    false => self.postpone_if_held(&item.key, downtime, batch),
                })?;
            }
            Ok(())
        })
    }

    /// `stored_at` is the engine key of an expiry record.
    fn postpone_if_held(
        &mut self,
        stored_at: &[u8],
        downtime: u64,
        batch: &mut Batch,
    ) -> Result<()> {
        let key = stored_at.get(keys::expiry(self.group, &[]).len()..).unwrap_or_default();
        let is_lock = Fence::is_lock_key(key);
        if !is_lock && JobId::of_state_key(key).is_none() {
            return Ok(());
        }
        let stored = self.stored(key, batch)?;
        let is_held =
            is_lock || stored.integer.and_then(JobState::decode).is_some_and(JobState::is_claimed);
        let expires = record::find(&self.record(stored_at)?, stored.revision);
        if is_held && let Some(Expires::At(deadline)) = expires {
            let postponed = (stored.revision, Expires::At(deadline.saturating_add(downtime)));
            self.edit(key, &|(revision, _)| revision != stored.revision, Some(postponed), batch)?;
        }
        Ok(())
    }
}
