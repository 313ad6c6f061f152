//! Layer 0: the types that all other layers share.
//!
//! - [`error`], [`ids`], `value`, [`limits`] and [`level`]: errors, identifiers, revisions, limits and feature levels.
//! - [`access`] and [`config`]: access control and options.
//! - `keyspace`: tokens, key groups and partitions.
//! - `primitives`: TTLs, leases, locks and queues.
//! - `operations`: commands, transactions and their outcomes.
//! - `quota`: memory quotas and rate limits.
//! - `support` and `os`: the injected clock, a condition variable and operating system calls.
//!
//! Only `os` does I/O, and nothing here needs an async runtime, so tests can construct these values
//! directly.

pub mod access;
pub mod config;
pub mod error;
pub mod ids;
mod keyspace;
pub mod level;
pub mod limits;
mod operations;
pub(crate) mod os;
mod primitives;
mod quota;
mod support;
mod value;

pub use keyspace::{key_groups, layout, token, watch};
pub(crate) use operations::changed_keys::{QUEUE_KEYS, key_hash};
pub use operations::{command, consistency, coordination, transaction};
pub(crate) use primitives::holder;
pub use primitives::{consumer, expiry, queue};
pub use quota::{budget, share};
pub(crate) use quota::{log_limit, rate_limit};
pub use support::{clock, condvar};

pub use budget::{Budget, MemoryPermit};
pub use clock::{Clock, Entropy, Environment};
pub use command::{Change, Command, Mutation, Outcome};
pub use condvar::Condvar;
pub use consistency::{Consistency, Freshness};
pub use error::{Error, Kind, Result};
pub use ids::{ClusterId, Epoch, GroupId, NodeId, PartitionId, ReplicaId, Revision, SessionId};
pub use layout::Layout;
pub use limits::Limits;
pub use share::Owner;
pub(crate) use share::Shares;
pub(crate) use support::copier::Copier;
pub use support::injected_bugs::{Bug, injected};
pub use token::Token;

// Released names.
pub use self::{Environment as Seam, MemoryPermit as Room, injected as planted};
