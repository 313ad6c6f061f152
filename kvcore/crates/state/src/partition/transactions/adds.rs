//! Turns the adds of a transaction into puts of their sums. Deterministic, like the rest of apply.
//!
//! A participant does so when it prepares, and its lock then keeps the key as it is. So no stored record has an add.

use std::collections::BTreeMap;

use kvcore_storage::engine::Batch;
use kvcore_types::command::integer;
use kvcore_types::transaction::{INTEGER_CHECK, OVERFLOW_CHECK, Part};
use kvcore_types::{Change, Outcome, Result};

use crate::partition::apply::Partition;

impl Partition {
    /// Passes a part without adds to `write`, unless an add cannot be applied.
    pub(super) fn with_sums(
        &mut self,
        part: &Part<&[u8]>,
        batch: &mut Batch,
        write: impl FnOnce(&mut Partition, &Part<&[u8]>, &mut Batch) -> Result<Outcome>,
    ) -> Result<Outcome> {
        if !part.has_adds() {
            return write(self, part, batch);
        }
        let failed = |check| Ok(Outcome::CheckFailed { check, revision: None });
        // The integers that the part's earlier writes leave.
        let mut written = BTreeMap::new();
        let mut sums = Vec::new();
        for (index, change) in part.writes.iter().enumerate() {
            let value = match *change {
                Change::Put { value, .. } => integer(value),
                Change::Delete { .. } => Some(0),
                Change::Add { key, by } => {
                    let current = match written.get(key) {
                        Some(earlier) => *earlier,
                        None => self.stored(key, batch)?.integer,
                    };
                    let Some(current) = current else { return failed(INTEGER_CHECK) };
                    let Some(sum) = by.checked_add(current) else { return failed(OVERFLOW_CHECK) };
                    sums.push((index, sum.to_string()));
                    Some(sum)
                }
            };
            written.insert(*change.key(), value);
        }
        let mut summed = part.clone();
        for (index, sum) in &sums {
            if let Some(change) = summed.writes.get_mut(*index) {
                *change = Change::Put { key: *change.key(), value: sum.as_bytes() };
            }
        }
        write(self, &summed, batch)
    }
}
