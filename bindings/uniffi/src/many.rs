//! The arguments and per-key results of multi-key operations.

use kvcore::api;

use crate::error::Failure;
use crate::number;
use crate::record::Entry;

/// One change of a batch.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Change {
    /// Sets a key's value.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: Vec<u8>,
    },
    /// In a commit: adds to a key's integer.
    Add {
        /// The key.
        key: Vec<u8>,
        /// May be negative.
        amount: i64,
    },
}

impl From<Change> for api::Change {
    fn from(change: Change) -> api::Change {
        match change {
            Change::Put { key, value } => api::Change::Put { key: key.into(), value: value.into() },
            Change::Delete { key } => api::Change::Delete { key: key.into() },
            Change::Add { key, amount } => api::Change::Add { key: key.into(), by: amount },
        }
    }
}

/// The result of one change.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Changed {
    /// The key has a new value.
    Put {
        /// Its revision.
        revision: i64,
    },
    /// The key was deleted.
    Deleted {
        /// Whether it existed.
        existed: bool,
    },
    /// The change failed.
    Failed {
        /// The error.
        failure: Failure,
    },
}

impl From<api::Result<api::Changed>> for Changed {
    fn from(result: api::Result<api::Changed>) -> Changed {
        match result {
            Ok(api::Changed::Put { revision }) => {
                Changed::Put { revision: number::to_i64(revision) }
            }
            Ok(api::Changed::Deleted { existed }) => Changed::Deleted { existed },
            Err(error) => Changed::Failed { failure: error.into() },
        }
    }
}

/// The result of reading one key.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Read {
    /// The key exists.
    Found {
        /// The value, with its revision.
        entry: Entry,
    },
    /// There is no such key.
    Absent,
    /// The read failed.
    Failed {
        /// The error.
        failure: Failure,
    },
}

impl From<api::Result<Option<api::Entry>>> for Read {
    fn from(result: api::Result<Option<api::Entry>>) -> Read {
        match result {
            Ok(Some(entry)) => Read::Found { entry: entry.into() },
            Ok(None) => Read::Absent,
            Err(error) => Read::Failed { failure: error.into() },
        }
    }
}
