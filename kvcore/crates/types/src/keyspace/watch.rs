//! Watch filters, and the changes that partitions journal for watches.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::Revision;

/// One key, or all keys with a prefix. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Filter<B = Bytes> {
    /// Whether only the key itself matches.
    pub exact: bool,
    /// The key or the prefix.
    pub key: B,
}

impl<B: AsRef<[u8]>> Filter<B> {
    /// Whether it selects a key.
    pub fn matches(&self, key: &[u8]) -> bool {
        if self.exact { key == self.key.as_ref() } else { key.starts_with(self.key.as_ref()) }
    }

    /// The same filter with a borrowed key.
    pub fn borrowed(&self) -> Filter<&[u8]> {
        Filter { exact: self.exact, key: self.key.as_ref() }
    }

    /// A copy that shares no memory.
    pub fn copied(&self) -> Filter {
        Filter { exact: self.exact, key: Bytes::copy_from_slice(self.key.as_ref()) }
    }
}

/// A change in a partition's journal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Journaled<B = Bytes> {
    /// Its number in the journal. Unlike revisions, positions grow in the order in which changes become visible.
    pub position: u64,
    /// The revision of the put or delete.
    pub revision: Revision,
    /// The key.
    pub key: B,
    /// The new value; `None` if the key was deleted.
    pub value: Option<B>,
}
