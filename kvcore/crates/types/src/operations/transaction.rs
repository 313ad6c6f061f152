//! Transactions as clients submit them and partitions log them. ADR 0020 describes the protocol.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::change::{Change, Written};
use crate::expiry::Expiries;
use crate::ids::{PartitionId, Revision};
pub use crate::keyspace::ranges::prefix_end;
pub use crate::keyspace::ranges::within;
use crate::layout::Layout;

/// A condition of a commit. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Check<B = Bytes> {
    /// The key has this revision.
    Revision {
        /// The key.
        key: B,
        /// The revision; 0 requires an absent key.
        revision: Revision,
    },
    /// The range holds no keys except those that `Revision` checks of the same commit name.
    Range {
        /// Inclusive lower bound; empty for none.
        start: B,
        /// Exclusive upper bound, if any.
        end: Option<B>,
    },
}

impl Check {
    /// The key must have this revision; 0 requires an absent key.
    pub fn revision(key: impl Into<Bytes>, revision: Revision) -> Check {
        Check::Revision { key: key.into(), revision }
    }

    /// The key must be absent.
    pub fn absent(key: impl Into<Bytes>) -> Check {
        Check::revision(key, 0)
    }

    /// The range must hold no keys except those that other checks name.
    pub fn range(start: impl Into<Bytes>, end: Option<Bytes>) -> Check {
        Check::Range { start: start.into(), end }
    }

    /// No key may have the prefix, except those that other checks name.
    pub fn prefix(prefix: impl Into<Bytes>) -> Check {
        let start = prefix.into();
        Check::Range { end: prefix_end(&start), start }
    }
}

impl<B: AsRef<[u8]>> Check<B> {
    pub(crate) fn access(&self) -> Access<'_> {
        match self {
            Check::Revision { key, .. } => Access::Read(key.as_ref()),
            Check::Range { start, end } => {
                Access::Range(start.as_ref(), end.as_ref().map(AsRef::as_ref))
            }
        }
    }
}

/// One read or write of an operation, for locking.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Reads a key.
    Read(&'a [u8]),
    /// Writes a key.
    Write(&'a [u8]),
    /// Reads a range: inclusive start, exclusive end.
    Range(&'a [u8], Option<&'a [u8]>),
}

impl<'a> Access<'a> {
    /// Its key, unless it is a range.
    pub fn key(self) -> Option<&'a [u8]> {
        match self {
            Access::Read(key) | Access::Write(key) => Some(key),
            Access::Range(..) => None,
        }
    }

    /// Its approximate size in a queue or a log entry, in bytes.
    pub fn weight(self) -> usize {
        64 + match self {
            Access::Read(key) | Access::Write(key) => key.len(),
            Access::Range(start, end) => start.len() + end.map_or(0, <[u8]>::len),
        }
    }
}

/// The checks and writes of a transaction, or those that concern one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Part<B = Bytes> {
    /// Each check with its index in the whole transaction.
    pub checks: Vec<(u32, Check<B>)>,
    /// Applied in this order.
    pub writes: Vec<Change<B>>,
    /// The TTLs and leases of the writes. A log entry has them in its trailer.
    #[serde(skip)]
    pub expiries: Expiries,
}

impl<B: AsRef<[u8]>> Part<B> {
    /// Everything that it reads and writes.
    pub fn accesses(&self) -> impl Iterator<Item = Access<'_>> {
        let writes = self.writes.iter().map(|write| Access::Write(write.key().as_ref()));
        writes.chain(self.checks.iter().map(|(_, check)| check.access()))
    }

    /// Its approximate size in a queue or a log entry, in bytes.
    pub fn weight(&self) -> usize {
        let checks = self.checks.iter().map(|(_, check)| check.access().weight());
        checks.chain(self.writes.iter().map(Change::weight)).sum()
    }

    /// The weight of the copies of its range checks. Every leaf gets those that are not within a key group.
    pub fn range_weight(&self, layout: &Layout) -> usize {
        let copied = |access: &Access<'_>| matches!(access, Access::Range(start, end) if !layout.rules.is_one_group(start, *end));
        self.accesses().filter(copied).map(Access::weight).sum::<usize>()
            * usize::from(layout.count())
    }

    /// Whether any write is an add.
    pub fn has_adds(&self) -> bool {
        self.writes.iter().any(Change::is_add)
    }

    /// The first add, or else the first write. The home takes no locks, so transactions that add to one key do not wait for
    /// each other.
    pub fn home_write(&self) -> Option<&Change<B>> {
        self.writes.iter().find(|write| write.is_add()).or(self.writes.first())
    }

    /// The partition that coordinates the transaction: that of [`home_write`](Part::home_write), or else of the first check.
    pub fn home(&self, layout: &Layout) -> PartitionId {
        let written = self.home_write().map(|write| Access::Write(write.key().as_ref()));
        match written.or_else(|| self.accesses().next()) {
            Some(Access::Read(key) | Access::Write(key) | Access::Range(key, _)) => {
                layout.leaf_of(key)
            }
            None => PartitionId(0),
        }
    }
}

impl Part {
    /// A whole transaction.
    pub fn new(checks: impl IntoIterator<Item = Check>, writes: Vec<Change>) -> Part {
        Part { checks: (0..).zip(checks).collect(), writes, expiries: Expiries::default() }
    }

    /// The part of each partition that is involved.
    pub fn split(&self, layout: &Layout) -> BTreeMap<PartitionId, Part> {
        let mut parts = BTreeMap::<PartitionId, Part>::new();
        for (index, write) in self.writes.iter().enumerate() {
            let part = parts.entry(layout.leaf_of(write.key())).or_default();
            part.expiries.set(part.writes.len(), self.expiries.of(index));
            part.writes.push(write.clone());
        }
        for numbered in &self.checks {
            let mut add = |leaf| parts.entry(leaf).or_default().checks.push(numbered.clone());
            match &numbered.1 {
                Check::Revision { key, .. } => add(layout.leaf_of(key)),
                Check::Range { start, end } => {
                    layout.leaves_for(start, end.as_deref()).into_iter().for_each(add)
                }
            }
        }
        parts
    }
}

/// Identifies one run of two-phase commit. A retry of the transaction gets a new one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AttemptId {
    /// The partition that decides.
    pub home: PartitionId,
    /// A log index of the home partition at the start. Aborting an attempt aborts all with a lower or equal index.
    pub index: u64,
    /// Random.
    pub nonce: u64,
}

/// Orders contending operations, lowest first. It affects only fairness.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Priority {
    /// When the operation began, in Unix milliseconds of cluster time.
    pub began_ms: u64,
    /// Random.
    pub nonce: u64,
}

impl Priority {
    /// The priority of an operation that has waited long enough: no reservation holds it back.
    #[must_use]
    pub fn exempt(self) -> Priority {
        Priority { began_ms: 0, ..self }
    }
}

/// The index of the implicit check that the leases of a transaction's writes are alive.
pub const LEASE_CHECK: u32 = u32::MAX;
/// Those of the implicit checks that each key of an add holds an integer, and that each sum fits.
pub const INTEGER_CHECK: u32 = u32::MAX - 1;
/// See [`INTEGER_CHECK`].
pub const OVERFLOW_CHECK: u32 = u32::MAX - 2;

/// The prepare votes of a transaction's other partitions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Votes {
    /// All have prepared.
    Prepared {
        /// The attempt that holds their locks.
        attempt: AttemptId,
        /// Those with staged writes.
        writers: Vec<PartitionId>,
        /// The result of each write of the transaction; `None` for those of the home partition.
        results: Vec<Option<Written>>,
    },
    /// A check has failed.
    CheckFailed {
        /// Its index.
        check: u32,
        /// The key's revision; `None` for a range.
        revision: Option<Revision>,
    },
}

/// A step that completes an attempt. Each is idempotent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Step {
    /// At a participant: applies or discards the staged writes, and releases the locks.
    Resolve {
        /// The attempt.
        attempt: AttemptId,
        /// Whether to apply them.
        commit: bool,
    },
    /// At the home partition: deletes the commit record of a participant that has resolved.
    Forget(AttemptId, PartitionId),
    /// At the home partition: returns the decision for a participant. Aborts the attempt unless it has committed.
    Inquire(AttemptId, PartitionId),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Token;

    #[test]
    fn a_split_keeps_order_and_indexes_and_sends_ranges_everywhere() {
        let writes: Vec<Change> =
            (0..40).map(|n| Change::Delete { key: format!("k{}", n % 20).into() }).collect();
        let whole = Part::new([Check::absent("a"), Check::prefix("p")], writes.clone());
        let parts = whole.split(&Layout::new(8));
        assert_eq!(parts.len(), 8);
        assert_eq!(whole.home(&Layout::new(8)), Token::of(b"k0").partition(8));
        for (partition, part) in parts {
            let here = |key: &[u8]| Token::of(key).partition(8) == partition;
            assert!(part.writes.iter().eq(writes.iter().filter(|write| here(write.key()))));
            let indexes: Vec<u32> = part.checks.iter().map(|(index, _)| *index).collect();
            assert_eq!(indexes, if here(b"a") { vec![0, 1] } else { vec![1] });
        }
    }
}
