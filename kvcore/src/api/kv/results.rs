//! The results of reads and writes.

use bytes::Bytes;
use kvcore_client::Found;
use kvcore_types::{Consistency, Error, Outcome, Result, Revision};

/// A value and the revision that wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The value.
    pub value: Bytes,
    /// The revision of its partition when it was written.
    pub revision: Revision,
    /// The consistency level of the read: the requested one or stronger.
    pub consistency: Consistency,
}

impl Entry {
    pub(in crate::api) fn of(found: Found) -> Option<Entry> {
        let (value, revision) = found.value?;
        Some(Entry { value, revision, consistency: found.consistency })
    }
}

/// The result of one change in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    /// The value was written.
    Put {
        /// The revision of the new value.
        revision: Revision,
    },
    /// The key was deleted, or was already absent.
    Deleted {
        /// Whether it existed.
        existed: bool,
    },
}

impl TryFrom<Outcome> for Changed {
    type Error = Error;

    fn try_from(outcome: Outcome) -> Result<Changed> {
        match outcome {
            Outcome::Put { revision } => Ok(Changed::Put { revision }),
            Outcome::Deleted { existed } => Ok(Changed::Deleted { existed }),
            _ => Err(Error::internal("unexpected response type for a write")),
        }
    }
}
