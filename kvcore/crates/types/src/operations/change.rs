//! One write of a batch or transaction, and its result.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::Revision;

/// A change to one key in a batch. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change<B = Bytes> {
    /// Sets the key's value.
    Put {
        /// The key: 1 byte to `limits::KEY_BYTES`.
        key: B,
        /// The value: up to `limits::VALUE_BYTES`, may be empty.
        value: B,
    },
    /// Deletes the key.
    Delete {
        /// The key.
        key: B,
    },
    /// Adds to the integer that the key holds as decimal text, and keeps its expiry. An absent key counts as 0. Only a commit
    /// takes it, and its result is that of a put.
    Add {
        /// The key.
        key: B,
        /// The amount, which may be negative.
        by: i64,
    },
}

impl<B: AsRef<[u8]>> Change<B> {
    /// The key that is changed.
    pub fn key(&self) -> &B {
        match self {
            Change::Put { key, .. } | Change::Delete { key } | Change::Add { key, .. } => key,
        }
    }

    /// Whether it is an `Add`.
    #[doc(hidden)]
    pub fn is_add(&self) -> bool {
        matches!(self, Change::Add { .. })
    }

    /// Its approximate size in a queue or a log entry, in bytes.
    pub fn weight(&self) -> usize {
        64 + match self {
            Change::Put { key, value } => key.as_ref().len() + value.as_ref().len(),
            Change::Delete { key } | Change::Add { key, .. } => key.as_ref().len(),
        }
    }
}

/// The result of one write of a batch or transaction. Unlike `Outcome` it cannot nest, so corrupt bytes cannot
/// overflow the stack.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Written {
    /// The key was set.
    Put {
        /// The revision of the new value.
        revision: Revision,
    },
    /// The key was removed, or was absent.
    Deleted {
        /// Whether it existed.
        existed: bool,
    },
}
