//! Raft consensus: gives all replicas of a group the same entries in the same order.
//!
//! A [`Group`] is one replica of one Raft group. A node has one for the cluster metadata and one for each partition it holds.
//! openraft implements the algorithm (Ongaro and Ousterhout, *In Search of an Understandable Consensus Algorithm*, 2014; pre-vote
//! and ReadIndex from Ongaro's thesis), and no other crate uses it. This crate connects it to the log, the engine and the links
//! that all groups of a node share. It adds leases for reads, and stops the heartbeats of idle groups.
//!
//! Payloads are opaque bytes, so all groups have one type: each instantiation of openraft costs a minute of compile time. The
//! owner of a group supplies what depends on their meaning. [`Apply`] is its state machine. An `Observer` sees the payloads that
//! a follower receives, so that a local read can skip those that do not affect it. `OwnerLeases` are leases that the owner grants
//! to other processes, which the group revokes together with those of its followers. A `Listener` keeps the node's cache current.
//!
//! # Invariants
//!
//! - A vote or an entry counts towards a quorum only after the log has synced it, unless the log is in memory.
//! - The effects of entries and the applied position share one engine batch, so a replay after a crash applies no entry twice.
//! - The log is purged no further than the engine has persisted. The owner triggers that ([`Group::compact_log`]). A replica that
//!   needs purged entries gets a snapshot: the group's part of the engine, sent as files and installed atomically.
//! - No other leader is elected during a leader's lease, if the clocks' rates are within the ratio in `vote_hold.rs`.
//! - While a follower holds a read lease, no entry commits before that follower has it (`grants.rs`).
//! - On each node, at most one replica uses a group's log and state at a time (`group_lock.rs`).
//!
//! # A write
//!
//! 1. `Group::propose` gives the payload to openraft (`group/mod.rs`), which appends it to the log (`storage/log_store.rs`).
//! 2. While that syncs, the leader sends the entry to the followers that a quorum needs (`replication/network.rs`). The others
//!    get it later, in a batch (`replication/deferred.rs`).
//! 3. A follower passes the appends to openraft in arrival order (`replication/inbox.rs`), and answers once its log has synced.
//! 4. The answer renews the leader's lease (`lease.rs`). It reaches openraft when all holders of read leases have the entry.
//! 5. Once a quorum has the entry, each replica passes it to `Apply` and writes the batch (`storage/state_machine.rs`). The
//!    leader returns the `Reply` to the proposer. Followers learn of the commit from a later append (`replication/piggyback.rs`).
//!
//! # A linearizable read
//!
//! A read is not logged. The leader must know that it still leads, and have applied every commit that a client may have seen.
//! Under its lease it needs no message for that. Otherwise it asks a majority for their terms, in requests that the node's groups
//! share (`group/confirm.rs`), and falls back to a round of the group's heartbeats (`group/read_index.rs`). A follower with a read
//! lease only waits until it has applied the entries that it has acknowledged, and those before the grant (`read_lease.rs`).
//!
//! # Folders
//!
//! Each may import only those below it.
//!
//! - `group`: the replica handle, reads, membership changes and log compaction.
//! - `replication`: ordered, pipelined Raft RPCs, leadership confirmations, and quiescence of idle groups.
//! - `storage`: the Raft log and the state machine.
//! - `snapshot`: snapshot transfer and staging.

mod config;
mod election_backoff;
pub mod fuzzing;
mod grants;
mod group;
mod group_lock;
#[cfg(test)]
#[path = "journal_test.rs"]
mod journal;
mod lease;
mod listener;
mod membership;
mod read_lease;
mod replication;
mod snapshot;
mod storage;
mod types;
mod vote_hold;

pub use grants::OwnerLeases;
pub use group::confirm::Witness;
pub use group::idle::Idle;
pub use group::voters::Voters;
pub use group::{Group, GroupOptions};
pub use group_lock::GroupLock;
pub use listener::Listener;
pub use read_lease::{Observer, OnReceived, ValidReadLease};
pub use replication::confirmer::Confirmer;
pub use snapshot::staging::Staging;
pub use storage::log_store::{LogStore, Weight};
pub use storage::memory_log::MemoryLog;
pub use storage::offline;
pub use storage::state_machine::Apply;
pub use storage::verify;
pub use types::Reply;
pub use vote_hold::{longest_grant, with_drift, within_drift};
