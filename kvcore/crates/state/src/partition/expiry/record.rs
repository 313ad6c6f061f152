//! The stored expiry record of a key.

use kvcore_types::Revision;
use kvcore_types::expiry::LeaseId;
use serde::{Deserialize, Serialize};

/// When a revision of a key expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Expires {
    /// At this elapsed time, in microseconds.
    At(u64),
    /// With this lease.
    With(LeaseId),
}

/// The record of a key: at most the entries of its value and of one staged value.
pub(in crate::partition) type Record = Vec<(Revision, Expires)>;

/// The expiry of one revision in a record.
pub(in crate::partition) fn find(record: &Record, revision: Revision) -> Option<Expires> {
    record.iter().find(|entry| entry.0 == revision).map(|entry| entry.1)
}
