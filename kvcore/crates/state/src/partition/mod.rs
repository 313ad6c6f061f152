//! The replicated key-value state of one partition.
//!
//! A [`Replica`] (`replica`) is this node's copy of a partition.
//!
//! - Writes: `propose` batches waiting commands into one log entry, with a timestamp from
//!   `log_time`. Once a quorum has the entry, `apply` turns it deterministically into one engine
//!   batch: values, the revision counter and the cached responses that make retries idempotent
//!   (`sessions`). `prefetch` loads the revisions it needs.
//! - Reads: leadership is confirmed by the node's `raft::Confirmer`, by one ReadIndex request for all waiting reads
//!   (`read_index`) or by the `lease`; then the read goes directly to the engine. Multi-key reads use a
//!   point-in-time `view`. `readers` runs reads that may block on the disk. `local_reads` keeps a follower's read lease,
//!   which the leader grants in `follower_requests`, and `received_keys` tells which entries such a read must wait for.
//!   `demand` decides when a lease is worth having, and `wanted` describes a read.
//! - Caches: `cache_section` keeps that of this node current. `cached_reads` serves those of other nodes, whose leases are in
//!   `cache_leases`.
//! - `transactions` holds the locks. Reads wait for them in `replica`, and writes in `writer`.
//! - `expiry` holds TTLs and leases, which follow `elapsed` time. `watch` journals changes.
//! - `backup` exports a pinned view, and restores keys. `split` seals the partition and builds its children.
//! - `key_groups` holds the rules that place related keys together. `queues` indexes jobs and serves claims.
//! - `entry` and `records` encode log entries and stored records.
//! - `log_history` relates log time to this node's monotonic clock.
//! - `usage` measures keys and bytes by prefix.
//! - `verify` checks the data of a stopped node, and `fuzzing` exposes the decoders.
//!
//! Each key stores an 8-byte revision followed by the value. The partition also stores its revision
//! counter, its log time, and one record per response that a retry may still need.
//!
//! Capacity limits are per partition. A cluster with `partitions="auto"` starts with few partitions, so each
//! multiplies its limits by `2^limit_doublings` to give the cluster the default total capacity.

mod apply;
mod backup;
mod cache_leases;
mod cache_section;
mod cached_reads;
mod demand;
mod elapsed;
mod entry;
mod expiry;
#[cfg(test)]
#[path = "fixtures_test.rs"]
mod fixtures;
mod follower_requests;
#[doc(hidden)]
pub mod fuzzing;
mod key_groups;
mod lease;
mod local_reads;
mod log_history;
mod log_time;
mod prefetch;
mod propose;
mod queues;
mod read_index;
mod readers;
mod received_keys;
mod records;
mod replica;
mod sessions;
mod split;
mod transactions;
mod usage;
mod verify;
mod view;
mod wanted;
mod watch;
mod writer;

pub use apply::state_machine;
pub use backup::{ChangeBudget, SavedChanges, StopSignal};
pub use backup::{Export, Importer, Pinned, Summary, commits};
pub use cache_section::BeforeRead;
pub use demand::{Demand, LEASE_IDLE};
pub use expiry::Evictable;
pub use expiry::{Attaching, Expires, ExpiryLimit, LeaseState};
pub use readers::{ReadPools, Readers};
pub use records::Value;
pub use replica::{Replica, ReplicaOptions};
pub use split::Copied;
pub use transactions::{Coordinating, TURN_WAIT};
pub use usage::{Amount, Breakdown, UsageQuery};
pub use verify::{audit, audit_entry};
pub use view::{Pair, ReadView, Span};
pub use wanted::{Shortcut, Wanted};
pub use watch::{Polled, Subscribed};
