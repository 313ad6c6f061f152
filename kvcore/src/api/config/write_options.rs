//! The options of each kind of write. A call also accepts plain [`CallOptions`], and then uses the defaults of the rest.

use kvcore_types::expiry::{Expiry, Fence, TtlOptions};

use super::options::CallOptions;

/// The options of a put.
#[derive(Clone, Debug, Default)]
pub struct PutOptions {
    /// The options that every call has.
    pub call: CallOptions,
    /// The key's TTL or lease. Default: none.
    pub expiry: Expiry,
    /// Write only while this lock is held. Default: none.
    pub fence: Option<Fence>,
}

impl From<CallOptions> for PutOptions {
    fn from(call: CallOptions) -> PutOptions {
        PutOptions { call, ..PutOptions::default() }
    }
}

/// The options of a delete.
#[derive(Clone, Debug, Default)]
pub struct DeleteOptions {
    /// The options that every call has.
    pub call: CallOptions,
    /// Write only while this lock is held. Default: none.
    pub fence: Option<Fence>,
}

impl From<CallOptions> for DeleteOptions {
    fn from(call: CallOptions) -> DeleteOptions {
        DeleteOptions { call, ..DeleteOptions::default() }
    }
}

/// The options of a batch.
#[derive(Clone, Debug, Default)]
pub struct BatchOptions {
    /// The options that every call has.
    pub call: CallOptions,
    /// The TTL or lease of all its keys. Default: none.
    pub expiry: Expiry,
    /// Only the changes to one partition are atomic, which avoids a transaction. Default: false.
    pub by_partition: bool,
}

impl From<CallOptions> for BatchOptions {
    fn from(call: CallOptions) -> BatchOptions {
        BatchOptions { call, ..BatchOptions::default() }
    }
}

/// The options of a commit.
#[derive(Clone, Debug, Default)]
pub struct CommitOptions {
    /// The options that every call has.
    pub call: CallOptions,
    /// The TTL or lease of each write, in their order. Default: empty, so that no key expires.
    pub expiries: Vec<Expiry>,
    /// Write only while this lock is held. Default: none.
    pub fence: Option<Fence>,
}

impl From<CallOptions> for CommitOptions {
    fn from(call: CallOptions) -> CommitOptions {
        CommitOptions { call, ..CommitOptions::default() }
    }
}

/// The options of an increment or an update.
#[derive(Clone, Debug, Default)]
pub struct UpdateOptions {
    /// The options that every call has.
    pub call: CallOptions,
    /// Sets or removes the key's expiry. Default: the key keeps it.
    pub ttl: TtlOptions,
}

impl From<CallOptions> for UpdateOptions {
    fn from(call: CallOptions) -> UpdateOptions {
        UpdateOptions { call, ..UpdateOptions::default() }
    }
}
