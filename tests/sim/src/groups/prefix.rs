//! The history of one prefix around the declaration of its rule, and its checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::{Call, Number, Operation};
use kvcore::api::Revision;

use crate::transactions::Key;

/// One operation on one key. Each write has a unique value, and 0 means absent.
#[derive(Clone, Debug)]
pub struct Access {
    pub key: Key,
    pub operation: Operation,
    /// The revision of the value that it wrote or read, if the call returns one.
    pub revision: Option<Revision>,
}

impl Access {
    fn written(&self) -> Option<Number> {
        match self.operation.call {
            Call::Put(_, value) | Call::Swap { to: value, .. } => Some(value),
            _ => None,
        }
    }

    fn precedes(&self, other: &Access) -> bool {
        self.key == other.key
            && self.operation.returned.is_some_and(|at| at < other.operation.invoked)
    }
}

/// The events that one watch of the prefix delivered.
#[derive(Debug, Default)]
pub struct WatchHistory {
    pub opened: Duration,
    pub events: Vec<(Key, Option<Number>, Revision)>,
    /// Whether it ended with lost history.
    pub lost: bool,
}

#[derive(Default)]
pub struct History {
    /// By id. A write that is reported as not applied is removed.
    pub accesses: BTreeMap<Number, Access>,
    /// All keys that a write was attempted on.
    pub keys: BTreeSet<Key>,
    last_id: Number,
}

impl History {
    /// Adds an operation. A write uses its id as its value.
    pub fn add(
        &mut self,
        key: &Key,
        revision: Option<Revision>,
        operation: impl FnOnce(Number) -> Operation,
    ) -> Number {
        self.last_id += 1;
        self.keys.insert(key.clone());
        let access = Access { key: key.clone(), operation: operation(self.last_id), revision };
        self.accesses.insert(self.last_id, access);
        self.last_id
    }

    /// Checks that each key is linearizable, and that its revisions grow.
    pub fn check(&self) -> Result<(), String> {
        for key in &self.keys {
            let accesses = self.accesses.values().filter(|access| access.key == *key);
            cluster::check(&Vec::from_iter(accesses.map(|access| access.operation)))
                .map_err(|reason| format!("`{key}`: {reason}"))?;
        }
        for later in self.accesses.values().filter(|access| access.revision.is_some()) {
            let mut earlier = self.accesses.values().filter(|access| access.precedes(later));
            let least = |revision| revision + u64::from(later.written().is_some());
            if let Some(earlier) =
                earlier.find(|access| access.revision.map(least) > later.revision)
            {
                return Err(format!("the revision did not grow from {earlier:?} to {later:?}"));
            }
        }
        Ok(())
    }

    /// Checks that a watch delivered each key's writes in order, once and without gaps.
    pub fn check_watch(&self, watch: &WatchHistory) -> Result<(), String> {
        for (at, event @ (key, value, revision)) in watch.events.iter().enumerate() {
            let mut before = watch.events[..at].iter().filter(|event| event.0 == *key);
            if before.any(|event| event.2 >= *revision || value.is_some() && event.1 == *value) {
                return Err(format!("{event:?} is repeated or out of order in {watch:?}"));
            }
            let Some(value) = value else { continue };
            let write = self.accesses.get(value).filter(|access| access.key == *key);
            let write = write.ok_or_else(|| format!("{event:?} was never written"))?;
            if let Some(skipped) = self.missing(watch, at).find(|access| access.precedes(write)) {
                return Err(format!("a watch skipped {skipped:?}: {watch:?}"));
            }
        }
        Ok(())
    }

    /// The acknowledged writes since a watch was opened that are not among its first `events` events.
    pub fn missing(&self, watch: &WatchHistory, events: usize) -> impl Iterator<Item = &Access> {
        self.accesses.values().filter(move |access| {
            access.written().is_some()
                && access.operation.returned.is_some()
                && access.operation.invoked > watch.opened
                && watch.events[..events].iter().all(|event| event.1 != access.written())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::assert_rejected;

    fn sequential(calls: &[(Call, Option<Revision>)]) -> History {
        let mut history = History::default();
        for &(call, revision) in calls {
            history.add(&"k".into(), revision, |id| Operation {
                call,
                invoked: Duration::from_secs(2 * id),
                returned: Some(Duration::from_secs(2 * id + 1)),
            });
        }
        history
    }

    #[test]
    fn rejects_lost_and_repeated_writes_and_reused_revisions() {
        let put = (Call::Put(0, 1), Some(5));
        let delete = (Call::Delete(0, Some(true)), None);
        let then = |call, revision| sequential(&[put, delete, (call, Some(revision))]).check();
        assert_eq!(then(Call::Put(0, 3), 7), Ok(()));
        assert_rejected(then(Call::Put(0, 3), 5), "did not grow");
        assert_rejected(then(Call::Get(0, 1), 7), "`k`");
        assert_rejected(sequential(&[put, (Call::Get(0, 0), None)]).check(), "`k`");
    }

    #[test]
    fn rejects_wrong_events() {
        let history = sequential(&[(Call::Put(0, 1), None), (Call::Put(0, 2), None)]);
        let check = |values: &[Number]| {
            let events = values.iter().map(|value| ("k".into(), Some(*value), *value)).collect();
            history.check_watch(&WatchHistory { events, ..WatchHistory::default() })
        };
        assert_eq!(check(&[1, 2]), Ok(()));
        assert_rejected(check(&[2]), "skipped");
        assert_rejected(check(&[1, 1]), "repeated");
        assert_rejected(check(&[3]), "never written");
    }
}
