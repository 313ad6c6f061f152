//! Layer 3: Raft consensus.
//!
//! A [`Group`] is one replica of one Raft group. A node has one for the cluster metadata and one
//! for each partition it holds. A group replicates a payload to a quorum, passes it to [`Apply`] on
//! every replica in the same order, and returns the result. It also confirms leadership for reads
//! and changes membership.
//!
//! openraft implements the algorithm (Ongaro and Ousterhout, *In Search of an Understandable
//! Consensus Algorithm*, 2014; pre-vote and ReadIndex from Ongaro's thesis). No other layer uses
//! openraft. Each folder may import only the folders listed below it:
//!
//! - `group`: the replica handle, ReadIndex, membership changes and log compaction.
//! - `replication`: ordered, pipelined Raft RPCs, leadership confirmations, and quiescence of idle groups.
//! - `storage`: the Raft log and the state machine.
//! - `snapshot`: snapshot transfer and staging.
//!
//! The folders share `lease` and `vote_hold` (lease reads), `grants` and `read_lease` (those of followers),
//! `cache_leases` (those of caches), `group_lock` (exclusive use of a group's storage), `config`, `types` and
//! `membership` (openraft setup and encodings) and `blocking` (disk I/O). `fuzzing` exposes the decoders.
//!
//! The owner of a group triggers log compaction ([`Group::compact_log`]), which purges no further than the
//! engine has persisted. A replica that needs purged entries gets a snapshot: the group's part of
//! the engine, sent as files separately from the log and installed atomically.
//!
//! Payloads are opaque bytes that the layer above interprets. All groups share one type, because
//! each instantiation of openraft costs a minute of compile time.

mod blocking;
mod cache_leases;
mod config;
mod election_backoff;
#[doc(hidden)]
pub mod fuzzing;
mod grants;
pub mod group;
mod group_lock;
#[cfg(test)]
#[path = "journal_test.rs"]
mod journal;
mod lease;
mod membership;
mod read_lease;
mod replication;
mod snapshot;
mod storage;
mod types;
mod vote_hold;

pub(crate) use blocking::{blocking, blocking_in_place};
pub(crate) use cache_leases::{CacheLeases, PendingWrite};
pub use group::idle::Idle;
pub use group::voters::Voters;
pub use group::{Group, GroupOptions, Health};
pub(crate) use group_lock::GroupLock;
pub(crate) use read_lease::ValidReadLease;
pub use replication::confirmer::Confirmer;
pub use snapshot::staging::Staging;
pub use storage::log_store::{LogStore, Weight};
pub use storage::memory_log::MemoryLog;
pub(crate) use storage::offline;
pub use storage::state_machine::Apply;
pub use types::Reply;
pub(crate) use vote_hold::{longest_grant, within_drift};

// Paths of the released version.
#[doc(hidden)]
pub use snapshot::staging;
#[cfg(feature = "rocksdb")]
pub(crate) use storage::verify;
#[doc(hidden)]
pub use storage::{log_store, state_machine, verify as audit};
