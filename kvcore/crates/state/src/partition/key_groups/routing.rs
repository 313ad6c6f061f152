//! Rejects requests that were routed by outdated rules.

use kvcore_types::key_groups::Rules;
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Kind, Result};

use crate::partition::replica::Replica;

fn being_declared() -> Error {
    let message = "a key group is being declared for this prefix, or the node has not learned of it yet; retry later";
    Error::new(Kind::Unavailable, message).blocked()
}

impl Replica {
    /// Checks that the keys are neither fenced nor in a group of another leaf. A read must call it after finding one absent.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_placed<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> Result<()> {
        let record = self.key_groups.read();
        match record.is_unused() || keys.all(|key| record.accepts(key)) {
            true => Ok(()),
            false => Err(being_declared()),
        }
    }

    /// The rules, which include all that affect a filter.
    ///
    /// # Errors
    /// `Unavailable` while one that does is being declared.
    pub fn rules_for(&self, filter: Filter<&[u8]>) -> Result<Rules> {
        let record = self.key_groups.read();
        match record.fence.as_ref().is_some_and(|rule| rule.affects(filter)) {
            true => Err(being_declared()),
            false => Ok(record.rules.clone()),
        }
    }

    /// Checks that no rule can be active besides these.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_rules(&self, rules: &Rules) -> Result<()> {
        let record = self.key_groups.read();
        match record.rules.version() + u32::from(record.fence.is_some()) <= rules.version() {
            true => Ok(()),
            false => Err(being_declared()),
        }
    }
}
