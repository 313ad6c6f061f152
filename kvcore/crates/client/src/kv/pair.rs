//! The item of a scan or of a watch's initial listing.

use bytes::Bytes;
use kvcore_rpc::message;

/// A key with its value and revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// Its value; empty in a keys-only scan.
    pub value: Bytes,
    /// The revision of its partition when it was written.
    pub revision: u64,
}

impl Pair {
    pub(super) fn of(message::Pair { key, value, revision, .. }: message::Pair) -> Pair {
        Pair { key, value, revision }
    }
}
