//! Key groups: rules that give related keys the same token. ADR 0027 describes how a rule is declared.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ranges::{ELECTIONS, LOCKS, prefix_end};
use super::token::Token;
use super::watch::Filter;
use crate::error::{Error, Result};
use crate::ids::Revision;

/// The prefix of the keys of all queues.
pub const QUEUES: &[u8] = b"_queues/";

/// The prefixes of the keys that the library manages, in key order.
pub const RESERVED: [&[u8]; 3] = [ELECTIONS, LOCKS, QUEUES];

/// Whether a key belongs to a lock, an election or a queue.
pub fn is_reserved(key: &[u8]) -> bool {
    RESERVED.iter().any(|prefix| key.starts_with(prefix))
}

/// Limited because every client and partition stores all rules. The rule for queues does not count.
const RULES: usize = 256;
const PREFIX_BYTES: usize = 256;
const SEGMENTS: u32 = 16;

/// A rule that keeps related keys in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Colocation {
    /// The prefix of the keys that it applies to. Its last byte separates the segments.
    pub prefix: Bytes,
    /// How many segments after the prefix name a group. With 0, the whole prefix is one group.
    pub segments: u32,
}

impl Colocation {
    /// The rule that makes each queue a group.
    #[doc(hidden)]
    pub const QUEUES: Colocation = Colocation { prefix: Bytes::from_static(QUEUES), segments: 1 };

    #[doc(hidden)]
    pub fn new(prefix: Bytes, segments: u32) -> Colocation {
        Colocation { prefix, segments }
    }

    /// Checks a rule that a user declares.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        let separates = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
        Err(self.invalid(if self.prefix.is_empty() || self.prefix.len() > PREFIX_BYTES {
            "the prefix of a key group must have 1 to 256 bytes"
        } else if [LOCKS, ELECTIONS, QUEUES].into_iter().any(|reserved| self.overlaps(reserved)) {
            "the prefixes `_locks/`, `_elections/` and `_queues/` are reserved; choose one that does not overlap them"
        } else if self.is_pattern() {
            "the prefix is literal and cannot have `*` or `{`; for keys like `user/{id}/name`, declare `user/` with 1 segment"
        } else if self.segments > SEGMENTS {
            "segments must be 0 to 16"
        } else if self.segments > 0 && !self.prefix.last().is_some_and(separates) {
            "the prefix must end with the separator of the segments, as in `user/` or `user:`"
        } else {
            return Ok(());
        }))
    }

    #[doc(hidden)]
    pub fn invalid(&self, message: &str) -> Error {
        let shown = self.prefix.get(..PREFIX_BYTES).unwrap_or(&self.prefix);
        Error::invalid_argument(message).with("prefix", shown.escape_ascii())
    }

    /// Whether the prefix looks like a glob or a template. Rules are permanent, so such a mistake could not be undone.
    fn is_pattern(&self) -> bool {
        self.prefix.iter().all(u8::is_ascii_graphic)
            && self.prefix.iter().any(|byte| b"*{".contains(byte))
    }

    fn overlaps(&self, prefix: &[u8]) -> bool {
        prefix.starts_with(&self.prefix) || self.prefix.starts_with(prefix)
    }

    /// Whether it applies to a key that a filter matches.
    #[doc(hidden)]
    pub fn affects(&self, filter: Filter<&[u8]>) -> bool {
        filter.key.starts_with(&self.prefix) || filter.matches(&self.prefix)
    }

    /// For a key under the prefix: the bytes that are hashed, and the prefix of its group. `None` if it has too few segments.
    fn group<'a>(&self, key: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let (head, rest) = key.split_at_checked(self.prefix.len())?;
        let Some(skipped) = self.segments.checked_sub(1) else { return Some((head, head)) };
        let mut separators =
            (head.len()..).zip(rest).filter(|(_, byte)| Some(*byte) == head.last());
        let (at, _) = separators.nth(skipped as usize)?;
        key.get(..at).zip(key.get(..=at))
    }
}

/// The active rules, in the order of their declaration. Rules are only added, so their number is a version. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Colocation>", into = "Vec<Colocation>")]
pub struct Rules(Option<Arc<Indexed>>);

#[derive(Debug, PartialEq, Eq)]
struct Indexed {
    all: Vec<Colocation>,
    by_prefix: BTreeMap<Bytes, usize>,
}

impl From<Vec<Colocation>> for Rules {
    fn from(all: Vec<Colocation>) -> Rules {
        let by_prefix = all.iter().map(|rule| rule.prefix.clone()).zip(0..).collect();
        Rules((!all.is_empty()).then(|| Arc::new(Indexed { all, by_prefix })))
    }
}

impl From<Rules> for Vec<Colocation> {
    fn from(rules: Rules) -> Vec<Colocation> {
        rules.all().to_vec()
    }
}

impl Rules {
    /// All rules.
    pub fn all(&self) -> &[Colocation] {
        self.0.as_ref().map_or(&[], |indexed| &indexed.all)
    }

    /// Whether there are no rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The number of rules. Rules are only added, so it identifies the set.
    pub fn version(&self) -> u32 {
        self.all().len() as u32
    }

    /// Adds a rule, which gets the next version.
    pub fn push(&mut self, rule: Colocation) {
        *self = [self.all(), &[rule]].concat().into();
    }

    /// The rule that applies to a key, with its index.
    pub fn find(&self, key: &[u8]) -> Option<(usize, &Colocation)> {
        let Indexed { all, by_prefix } = self.0.as_deref()?;
        let (_, &index) =
            by_prefix.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        Some((index, all.get(index).filter(|rule| key.starts_with(&rule.prefix))?))
    }

    /// Whether exactly this rule exists.
    pub fn contains(&self, rule: &Colocation) -> bool {
        self.find(&rule.prefix).is_some_and(|(_, found)| found == rule)
    }

    /// Checks that a new rule can be added.
    pub fn check_new(&self, rule: &Colocation) -> Result<()> {
        if let Some(other) = self.all().iter().find(|other| other.overlaps(&rule.prefix)) {
            let message = if other.prefix == rule.prefix {
                "the prefix is already declared with another number of segments, and rules are permanent; choose another prefix"
            } else {
                "the prefix overlaps that of another rule, and rules are permanent; choose another prefix"
            };
            let error = rule.invalid(message).with("rule", other.prefix.escape_ascii());
            return Err(error.with("segments", other.segments));
        }
        if *rule == Colocation::QUEUES {
            return Ok(());
        }
        if self.all().len() >= RULES + usize::from(self.contains(&Colocation::QUEUES)) {
            return Err(rule.invalid("the cluster has the maximum of 256 rules; one rule with segments makes many groups"));
        }
        rule.validate()
    }

    /// Whether a rule that came after this version applies to a key that a filter matches.
    pub fn affect_since(&self, version: u32, filter: Filter<&[u8]>) -> bool {
        self.all().iter().skip(version as usize).any(|rule| rule.affects(filter))
    }

    fn group<'a>(&self, key: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        self.find(key)?.1.group(key)
    }

    /// The token of a key.
    pub fn token(&self, key: &[u8]) -> Token {
        Token::of(self.group(key).map_or(key, |(hashed, _)| hashed))
    }

    /// Whether this key, and so all that begin with it, are in one group.
    pub fn is_grouped(&self, key: &[u8]) -> bool {
        self.group(key).is_some()
    }

    /// Whether all keys of a range are in one group.
    pub(crate) fn is_one_group(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let within = |limit: Bytes| end.is_some_and(|end| end <= &*limit);
        self.group(start).is_some_and(|(_, prefix)| prefix_end(prefix).is_none_or(within))
    }
}

/// A partition's counters when it was fenced, or the maximum over all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// The revision counter; 0 if nothing was ever written.
    pub revision: Revision,
    /// Log time.
    pub time_ms: u64,
    /// The last deadline of any session.
    pub sessions_until_ms: u64,
}

impl Counters {
    /// The larger value of each counter.
    pub fn max(self, other: Counters) -> Counters {
        Counters {
            revision: self.revision.max(other.revision),
            time_ms: self.time_ms.max(other.time_ms),
            sessions_until_ms: self.sessions_until_ms.max(other.sessions_until_ms),
        }
    }
}

/// The declaration of a rule. The metadata holds it while it is in progress, and every partition logs its stages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// Increases with each declaration.
    pub id: u64,
    /// The cluster's root partitions, from which a partition derives its tokens.
    pub roots: u16,
    /// The rule.
    pub rule: Colocation,
    /// The current stage.
    pub stage: Stage,
}

/// A stage of a declaration. Each is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// If the prefix is empty, refuse operations on its keys.
    Fence,
    /// Lift the fence.
    Cancel,
    /// Add the rule, and lift the fence.
    Activate(Counters),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(prefix: &str, segments: u32) -> Colocation {
        Colocation { prefix: prefix.to_owned().into(), segments }
    }

    fn rules() -> Rules {
        vec![rule("user/", 1), rule("conf", 0), rule("t:", 2)].into()
    }

    #[test]
    fn the_hashed_part_of_a_key_is_stable() {
        for (key, hashed) in [
            ("user/7/a/b", "user/7"),
            ("user/7/", "user/7"),
            ("user/7", "user/7"),
            ("user//a", "user/"),
            ("users/7/a", "users/7/a"),
            ("config/a", "conf"),
            ("t:1/2:3:4", "t:1/2:3"),
            ("t:1:2", "t:1:2"),
            ("a", "a"),
        ] {
            assert_eq!(rules().token(key.as_bytes()), Token::of(hashed.as_bytes()), "{key}");
        }
    }

    #[test]
    fn only_a_prefix_with_its_separator_is_one_group() {
        let is_one = |prefix: &str| {
            rules().is_one_group(prefix.as_bytes(), prefix_end(prefix.as_bytes()).as_deref())
        };
        assert_eq!(["user/7/", "user/7/a", "conf"].map(is_one), [true; 3]);
        assert_eq!(["user/7", "user/", "con", "t:1:", ""].map(is_one), [false; 5]);
        assert!(!rules().is_one_group(b"user/7/", Some(b"user/70/")));
        assert!(!rules().is_one_group(b"user/7/", None));
    }

    #[test]
    fn a_bad_rule_is_refused_with_its_cause() {
        for (prefix, segments, cause) in [
            ("user/", 2, "already declared"),
            ("g/*", 1, "literal"),
            ("g/{id}/", 1, "literal"),
            ("user/7/", 0, "overlaps"),
            ("u", 0, "overlaps"),
            ("_", 0, "reserved"),
            ("_locks/a/", 1, "reserved"),
            ("order", 1, "separator"),
            ("a/", 17, "0 to 16"),
            (&"a".repeat(257), 0, "256 bytes"),
        ] {
            let error = rules().check_new(&rule(prefix, segments)).unwrap_err();
            assert!(error.message().contains(cause), "{error}");
        }
        let full = Rules::from(Vec::from_iter((0..RULES).map(|n| rule(&format!("{n}/"), 1))));
        assert!(full.check_new(&rule("a/", 1)).is_err());
        full.check_new(&Colocation::QUEUES).unwrap();
    }
}
