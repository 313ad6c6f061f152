//! The arguments and per-key results of multi-key operations.

use kvcore::api;

use crate::client::Entry;
use crate::error::Failure;
use crate::number;

/// One change of a batch.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Change {
    /// The key gets that value.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// The key is removed.
    Delete {
        /// The key.
        key: Vec<u8>,
    },
}

impl From<Change> for api::Change {
    fn from(change: Change) -> api::Change {
        match change {
            Change::Put { key, value } => api::Change::Put { key: key.into(), value: value.into() },
            Change::Delete { key } => api::Change::Delete { key: key.into() },
        }
    }
}

/// What one change came to.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Changed {
    /// The key has a new value.
    Put {
        /// Its revision.
        revision: i64,
    },
    /// The key is gone.
    Deleted {
        /// Whether it existed.
        existed: bool,
    },
    /// The change failed.
    Failed {
        /// How.
        failure: Failure,
    },
}

impl From<api::Result<api::Changed>> for Changed {
    fn from(answer: api::Result<api::Changed>) -> Changed {
        match answer {
            Ok(api::Changed::Put { revision }) => {
                Changed::Put { revision: number::shown(revision) }
            }
            Ok(api::Changed::Deleted { existed }) => Changed::Deleted { existed },
            Err(error) => Changed::Failed { failure: error.into() },
        }
    }
}

/// What reading one key came to.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Read {
    /// It has a value.
    Found {
        /// The value, with its revision.
        entry: Entry,
    },
    /// There is no such key.
    Absent,
    /// It could not be read.
    Failed {
        /// How.
        failure: Failure,
    },
}

impl From<api::Result<Option<api::Entry>>> for Read {
    fn from(answer: api::Result<Option<api::Entry>>) -> Read {
        match answer {
            Ok(Some(entry)) => Read::Found { entry: entry.into() },
            Ok(None) => Read::Absent,
            Err(error) => Read::Failed { failure: error.into() },
        }
    }
}
