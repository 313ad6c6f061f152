//! Validates a partition's part of a read-only transaction without a log entry. ADR 0026 has the argument.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{Family, View, keys};
use kvcore_types::transaction::{Access, Check, Part, within};
use kvcore_types::{Bug, Consistency, GroupId, Result, Revision, injected};

use super::checks::{self, CheckedKeys, CheckedState};
use crate::partition::prefetch::Stored;
use crate::partition::readers::Readers;
use crate::partition::replica::Replica;

impl CheckedState for (Arc<dyn View>, GroupId) {
    fn revision(&mut self, key: &[u8]) -> Result<Revision> {
        Ok(Stored::of(self.0.get(Family::Data, &keys::data(self.1, key))?)?.revision)
    }

    fn has_other_key(&mut self, range: Range<Vec<u8>>, named: &CheckedKeys) -> Result<bool> {
        checks::has_other_key(self.0.as_ref(), range, named, &|_| false)
    }
}

impl Replica {
    /// The argument for a later [`validate`](Replica::validate) at this replica.
    pub fn deletion_count(&self) -> u64 {
        self.deletions.count()
    }

    /// True if the checks held when the caller began to validate, which was after its reads and after it got the deletion
    /// count `since`. False if they hold now, but a key that they require to be absent may have existed then.
    ///
    /// # Errors
    /// `Conflict` with a check that does not hold; as [`read`](Replica::read).
    pub async fn validate(
        &self,
        part: Part,
        since: Option<u64>,
        readers: &Readers,
    ) -> Result<bool> {
        self.ensure_fresh(Consistency::Linearizable).await?;
        self.wait_for(part.accesses().flat_map(|read| self.locks.writers(read)).collect()).await?;
        self.expire_accessed(part.accesses()).await?;
        let view = self.engine_view()?;
        let group = self.group_id();
        if self.check_placed(part.accesses().filter_map(Access::key)).is_err() {
            return Ok(false);
        }
        // After the view, so that it has every deletion that the view has.
        let deleted = match injected(Bug::NoDeletionList) {
            true => Some(Vec::new()),
            false => since.and_then(|count| self.deletions.since(count)),
        };
        let read = readers.read(move || {
            match checks::first_failed(&mut (view, group), group, &part.checks)? {
                Some(failed) => Ok(Err(failed)),
                None => Ok(Ok(stayed_absent(&part, deleted.map(BTreeSet::from_iter).as_ref()))),
            }
        });
        self.check_read(read.await)?.or_else(|failed| failed.into_result().map(|_| false))
    }
}

/// Whether no key that the checks require to be absent is among the deleted ones, which may be unknown.
fn stayed_absent(part: &Part, deleted: Option<&BTreeSet<Bytes>>) -> bool {
    part.checks.iter().all(|(_, check)| match (check, deleted) {
        // A revision never recurs, so an unchanged one held all along.
        (Check::Revision { revision: 1.., .. }, _) => true,
        (_, None) => false,
        (Check::Revision { key, .. }, Some(deleted)) => !deleted.contains(key),
        (Check::Range { start, end }, Some(deleted)) => {
            let first = deleted.range::<Bytes, _>(start..).next();
            first.is_none_or(|key| !within(key, start, end.as_deref()))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deletion_among_the_keys_found_absent_matters() {
        let stayed = |check: &Check, deleted: Option<&'static str>| {
            let deleted = deleted.map(|key| BTreeSet::from([key.into()]));
            stayed_absent(&Part::new([check.clone()], Vec::new()), deleted.as_ref())
        };
        for (check, expected) in [
            (Check::revision("b", 7), [true; 5]),
            (Check::absent("b"), [false, true, false, true, true]),
            (Check::prefix("b"), [false, true, false, false, true]),
        ] {
            let deleted = [None, Some("a"), Some("b"), Some("bb"), Some("c")];
            assert_eq!(deleted.map(|key| stayed(&check, key)), expected, "{check:?}");
        }
    }
}
