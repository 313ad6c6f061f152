//! The quotas that operators have set, and the time of the last backup. Both exist from feature level 10 on.

use std::collections::BTreeMap;
use std::sync::Arc;

use itertools::Itertools;
use kvcore_types::{Error, Kind, Result, level};

use super::change::Decision;
use super::records::Quotas;
use super::state::{State, refused};

/// These keep the metadata small, and bound the cost of checking a write.
const MAX_USERS: usize = 256;
const MAX_PREFIXES: usize = 64;
const PREFIX_BYTES: usize = 256;
/// Any writer may set a quota that evicts, so those have a limit of their own.
const MAX_EVICTING: usize = 64;
const MAX_KEPT: usize = 16;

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
            check_length(&prefix)?;
            let others = quotas.evicting.len() - usize::from(quotas.evicting.contains_key(&prefix));
            set(&mut quotas.sizes, prefix.clone(), bytes, MAX_PREFIXES + others)?;
            quotas.evicting.remove(&prefix);
            Ok(())
        })
    }

    pub(super) fn set_evicting_quota(
        &mut self,
        prefix: Vec<u8>,
        bytes: u64,
        keep: Vec<Vec<u8>>,
        replace: bool,
    ) -> Decision {
        if let Err(error) = level::require(self.level, level::EVICTION, "a quota that evicts") {
            return refused(error.kind(), error.message());
        }
        self.change_quotas(|quotas| quotas.set_evicting(prefix, bytes, keep, replace))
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

impl Quotas {
    /// Changes nothing if it fails.
    pub fn set_evicting(
        &mut self,
        prefix: Vec<u8>,
        bytes: u64,
        keep: Vec<Vec<u8>>,
        replace: bool,
    ) -> Result<()> {
        keep.iter().chain([&prefix]).try_for_each(|exemption| check_length(exemption))?;
        if prefix.first().is_none_or(|byte| *byte == b'_') {
            return Err(Error::invalid_argument(
                "a quota that evicts needs a prefix that does not begin with `_`, as locks and jobs do",
            ));
        }
        if keep.iter().any(|exemption| !exemption.starts_with(&prefix) || *exemption == prefix) {
            return Err(Error::invalid_argument(
                "a prefix to keep must begin with the quota's prefix, and be longer",
            ));
        }
        let earlier = self.evicting.get(&prefix);
        if earlier.is_none() && self.sizes.contains_key(&prefix) && !replace {
            let message = "the prefix has a quota that refuses writes; remove it with `distkv quota size PREFIX off`";
            return Err(Error::new(Kind::PermissionDenied, message));
        }
        check_count(&keep)?;
        let mut kept = earlier.cloned().unwrap_or_default();
        // The proposer lists all that must stay, so only those that `exemptions_with` has left out can exceed the limit.
        if !keep.iter().all(|exemption| kept.contains(exemption)) {
            kept.retain(|exemption| !keep.contains(exemption));
            kept.extend(keep);
            kept.drain(..kept.len().saturating_sub(MAX_KEPT));
        }
        set(&mut self.evicting, prefix.clone(), Some(kept), MAX_EVICTING)?;
        self.sizes.insert(prefix, bytes);
        Ok(())
    }

    /// Whether the prefix has a quota that evicts, of this size and with at least these exemptions.
    pub fn has_evicting(&self, prefix: &[u8], bytes: u64, keep: &[Vec<u8>]) -> bool {
        let Some(kept) = self.evicting.get(prefix) else { return false };
        self.sizes.get(prefix) == Some(&bytes) && keep.iter().all(|exempt| kept.contains(exempt))
    }

    /// The exemptions to propose for a quota that gains those in `keep`, oldest first.
    ///
    /// The prefix of Django's sessions contains a version, which a site may raise with every deploy. So if a cache adapter
    /// finds the list full, the oldest versions of its own prefixes give way.
    ///
    /// # Errors
    /// `TooLarge` if they do not fit.
    pub fn exemptions_with(
        &self,
        prefix: &[u8],
        keep: &[Vec<u8>],
        by_adapter: bool,
    ) -> Result<Vec<Vec<u8>>> {
        check_count(keep)?;
        let earlier = self.evicting.get(prefix).into_iter().flatten();
        let others = earlier.filter(|exempt| !keep.contains(*exempt));
        let mut all = Vec::from_iter(others.chain(keep).unique().cloned());
        let is_superseded = |exempt: &Vec<u8>| {
            !keep.contains(exempt) && keep.iter().any(|new| differ_only_in_version(exempt, new))
        };
        while all.len() > MAX_KEPT {
            let oldest = all.iter().position(|exempt| by_adapter && is_superseded(exempt));
            let Some(oldest) = oldest else {
                let message = "the quota would have too many exempt prefixes; remove it with `distkv quota size PREFIX off`, and set it with fewer, shorter ones";
                return Err(Error::new(Kind::TooLarge, message).with("limit", MAX_KEPT));
            };
            all.remove(oldest);
        }
        Ok(all)
    }

    /// Checks that a quota that refuses writes, which has no exemptions, may replace the prefix's quota.
    ///
    /// # Errors
    /// `InvalidArgument` if that would drop exemptions.
    pub fn check_no_exemptions(&self, prefix: &[u8]) -> Result<()> {
        if self.evicting.get(prefix).is_none_or(Vec::is_empty) {
            return Ok(());
        }
        let message = "the prefix has a quota that evicts, whose exemptions this would drop; change its size with --evict, or remove it first with `distkv quota size PREFIX off`";
        Err(Error::new(Kind::InvalidArgument, message).with("prefix", prefix.escape_ascii()))
    }

    /// The size quotas that refuse writes.
    pub fn refusing(&self) -> impl Iterator<Item = (&Vec<u8>, &u64)> {
        self.sizes.iter().filter(|(prefix, _)| !self.evicting.contains_key(*prefix))
    }
}

/// Whether two prefixes have the same words, apart from those with a digit.
fn differ_only_in_version(first: &[u8], second: &[u8]) -> bool {
    fn words(prefix: &[u8]) -> impl Iterator<Item = &[u8]> {
        let all = prefix.split(|byte| !byte.is_ascii_alphanumeric());
        all.filter(|word| !word.iter().any(u8::is_ascii_digit))
    }
    words(first).eq(words(second))
}

fn check_count(keep: &[Vec<u8>]) -> Result<()> {
    if keep.len() > MAX_KEPT {
        let message = "a quota has too many prefixes to keep; use fewer, shorter ones";
        return Err(Error::new(Kind::TooLarge, message).with("limit", MAX_KEPT));
    }
    Ok(())
}

fn check_length(prefix: &[u8]) -> Result<()> {
    if prefix.len() > PREFIX_BYTES {
        let message = "the prefix of a quota is too long; use a shorter one";
        return Err(Error::new(Kind::TooLarge, message).with("limit", PREFIX_BYTES));
    }
    Ok(())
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
    use kvcore_types::access::AccessChange;

    use super::*;
    use crate::metadata::Change;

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
    fn a_quota_that_evicts_is_stored_with_its_latest_exempt_prefixes() {
        let mut state = State { level: level::EVICTION, ..State::default() };
        let set = |state: &mut State, prefix: &str, keep: &[&str], replace| {
            let keep = keep.iter().map(|exemption| exemption.as_bytes().into()).collect();
            kind(state.set_evicting_quota(prefix.into(), 9, keep, replace))
        };
        for (prefix, keep) in
            [("", "a"), ("_", "_a"), ("_locks/", "_locks/a"), ("a", "b"), ("a", "a")]
        {
            assert_eq!(set(&mut state, prefix, &[keep], true), Some(Kind::InvalidArgument));
        }
        state.set_size_quota(b"a".into(), Some(1));
        assert_eq!(set(&mut state, "a", &[], false), Some(Kind::PermissionDenied));
        assert_eq!(set(&mut state, "a", &["abc", "ad"], true), None);
        assert_eq!(set(&mut state, "a", &["ab"], false), None);
        let kept = ["abc", "ad", "ab"].map(Vec::from).into();
        assert_eq!(state.quotas.evicting, [(b"a".to_vec(), kept)].into());
        assert_eq!(State::decode(&state.encode().unwrap()).unwrap().quotas, state.quotas);
        for version in 0..2 * MAX_KEPT {
            assert_eq!(set(&mut state, "a", &["ad", &format!("a{version}")], false), None);
        }
        let kept = &state.quotas.evicting[b"a".as_slice()];
        assert_eq!((kept.len(), kept.contains(&b"ad".into())), (MAX_KEPT, true));

        let accepted = (0..100).filter(|n| set(&mut state, &n.to_string(), &[], false).is_none());
        assert_eq!(accepted.count(), MAX_EVICTING - 1);
        assert_eq!(kind(state.set_size_quota(b"b".into(), Some(1))), None);
        assert_eq!(kind(state.set_size_quota(b"a".into(), Some(1))), None);
        assert_eq!(state.quotas.refusing().count(), 2);
        state.level -= 1;
        assert_eq!(set(&mut state, "a", &[], true), Some(Kind::Unsupported));
    }

    /// Proposes a quota for `a/` as a node does, and applies it.
    fn exempt(quotas: &mut Quotas, keep: &[&str], by_adapter: bool) -> Result<()> {
        let keep = Vec::from_iter(keep.iter().map(|prefix| prefix.as_bytes().to_vec()));
        let all = quotas.exemptions_with(b"a/", &keep, by_adapter)?;
        quotas.set_evicting(b"a/".to_vec(), 9, all, !by_adapter)
    }

    #[test]
    fn a_change_that_would_drop_an_exemption_is_refused() {
        let mut quotas = Quotas::default();
        exempt(&mut quotas, &[], false).unwrap();
        quotas.check_no_exemptions(b"a/").unwrap();
        for tenant in 0..MAX_KEPT {
            let prefix = format!("a/{tenant}/");
            exempt(&mut quotas, &[prefix.as_str(), prefix.as_str()], false).unwrap();
        }
        let full = quotas.clone();
        assert_eq!(full.evicting[b"a/".as_slice()].len(), MAX_KEPT);
        assert_eq!(quotas.check_no_exemptions(b"a/").unwrap_err().kind(), Kind::InvalidArgument);
        for (prefix, by_adapter) in [("a/99/", false), ("a/:1:session", true)] {
            let error = exempt(&mut quotas, &[prefix], by_adapter).unwrap_err();
            assert_eq!(error.kind(), Kind::TooLarge);
        }
        exempt(&mut quotas, &[], false).unwrap();
        exempt(&mut quotas, &["a/3/"], true).unwrap();
        assert_eq!(quotas, full);
    }

    #[test]
    fn an_adapter_replaces_only_the_oldest_versions_of_its_own_exemptions() {
        let mut quotas = Quotas::default();
        let session = |version: usize| format!("a/:{version}:session");
        exempt(&mut quotas, &["a/:1:cart"], false).unwrap();
        for version in 0..3 * MAX_KEPT {
            exempt(&mut quotas, &[session(version).as_str()], true).unwrap();
        }
        let mut expected = vec![b"a/:1:cart".to_vec()];
        expected.extend((2 * MAX_KEPT + 1..3 * MAX_KEPT).map(session).map(String::into_bytes));
        assert_eq!(quotas.evicting[b"a/".as_slice()], expected);
        assert!(quotas.has_evicting(b"a/", 9, &expected));
        assert!(!quotas.has_evicting(b"a/", 10, &expected));
        assert!(!quotas.has_evicting(b"a/", 9, &[session(0).into_bytes()]));
    }

    #[test]
    fn nothing_is_accepted_below_the_level() {
        let mut state = State { level: level::KEY_GROUPS, ..State::default() };
        assert_eq!(kind(state.set_size_quota(vec![1], Some(1))), Some(Kind::Unsupported));
        assert_eq!(kind(state.record_backup(7)), Some(Kind::Unsupported));
        assert_eq!(state, State { level: level::KEY_GROUPS, ..State::default() });
    }
}
