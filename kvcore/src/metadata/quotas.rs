//! The quotas that operators have set, and the time of the last backup. Both exist from feature level 10 on.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::Decision;
use super::records::Quotas;
use super::state::{State, refused};
use crate::types::{Error, Kind, Result, level};

/// These keep the metadata small, and bound the cost of checking a write.
const MAX_USERS: usize = 256;
const MAX_PREFIXES: usize = 64;
const PREFIX_BYTES: usize = 256;

impl State {
    pub(super) fn set_rate_quota(&mut self, user: String, per_second: Option<u32>) -> Decision {
        if per_second == Some(0) {
            let message = "a rate must be at least 1; to stop a user, revoke its roles";
            return refused(Kind::InvalidArgument, message);
        }
        if !self.policy.has_user(&user) {
            return refused(Kind::NotFound, "no such user; see `distkv user list`");
        }
        self.change_quotas(|quotas| set(&mut quotas.rates, user, per_second, MAX_USERS))
    }

    pub(super) fn set_size_quota(&mut self, prefix: Vec<u8>, bytes: Option<u64>) -> Decision {
        self.change_quotas(|quotas| {
            if prefix.len() > PREFIX_BYTES {
                let message = "the prefix of a quota is too long; use a shorter one";
                return Err(Error::new(Kind::TooLarge, message).with("limit", PREFIX_BYTES));
            }
            set(&mut quotas.sizes, prefix, bytes, MAX_PREFIXES)
        })
    }

    /// Removes the quotas of users that no longer exist.
    pub(super) fn prune_quotas(&mut self) {
        Arc::make_mut(&mut self.quotas).rates.retain(|user, _| self.policy.has_user(user));
    }

    pub(super) fn record_backup(&mut self, created_ms: u64) -> Decision {
        if let Err(error) = level::require(self.level, level::QUOTAS, "recording a backup") {
            return refused(error.kind(), error.message());
        }
        self.last_backup_ms = Some(created_ms);
        self.bump_epoch();
        Decision::Done
    }

    fn change_quotas(&mut self, change: impl FnOnce(&mut Quotas) -> Result<()>) -> Decision {
        let allowed = level::require(self.level, level::QUOTAS, "a quota");
        if let Err(error) = allowed.and_then(|()| change(Arc::make_mut(&mut self.quotas))) {
            return refused(error.kind(), error.message());
        }
        self.bump_epoch();
        Decision::Done
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>, limit: usize) -> Result<()> {
    let Some(value) = value else {
        let missing = || Error::new(Kind::NotFound, "no such quota; see `distkv quota list`");
        return map.remove(&key).map(drop).ok_or_else(missing);
    };
    if map.len() >= limit && !map.contains_key(&key) {
        let message = "there are too many quotas of this kind; remove one first";
        return Err(Error::new(Kind::TooLarge, message).with("limit", limit));
    }
    map.insert(key, value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Change;
    use crate::types::access::AccessChange;

    fn kind(decision: Decision) -> Option<Kind> {
        decision.into_result().err().map(|error| error.kind())
    }

    #[test]
    fn quotas_are_bounded_stored_and_removed_with_their_user() {
        let mut state = State { level: level::QUOTAS, ..State::default() };
        let access = |change| Change::Access { change, session_key: [0; 16] };
        assert_eq!(kind(state.set_rate_quota("ada".into(), Some(5))), Some(Kind::NotFound));
        state.change(access(AccessChange::AddUser { user: "ada".into() }));
        assert_eq!(kind(state.set_rate_quota("ada".into(), Some(0))), Some(Kind::InvalidArgument));
        assert_eq!(kind(state.set_rate_quota("ada".into(), Some(5))), None);
        let accepted =
            (0..=u8::MAX).filter(|n| kind(state.set_size_quota(vec![*n], Some(1))).is_none());
        assert_eq!(accepted.count(), MAX_PREFIXES);
        state.record_backup(7);

        let stored = State::decode(&state.encode().unwrap()).unwrap();
        assert_eq!((&stored.quotas, stored.last_backup_ms), (&state.quotas, Some(7)));
        state.change(access(AccessChange::RemoveUser { user: "ada".into() }));
        assert!(state.quotas.rates.is_empty());
    }

    #[test]
    fn nothing_is_accepted_below_the_level() {
        let mut state = State { level: level::KEY_GROUPS, ..State::default() };
        assert_eq!(kind(state.set_size_quota(vec![1], Some(1))), Some(Kind::Unsupported));
        assert_eq!(kind(state.record_backup(7)), Some(Kind::Unsupported));
        assert_eq!(state, State { level: level::KEY_GROUPS, ..State::default() });
    }
}
