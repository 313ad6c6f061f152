//! What a node keeps on its disk: the Raft logs in [`wal`], and the applied state in [`engine`].
//!
//! A write is stored twice. It is first appended to the log and synced, which makes it durable. Once Raft has committed it, it
//! is applied to the engine, where it can be read. The engine does not sync, because the log can replay whatever a crash takes
//! from it. So a write costs one sequential sync, which it shares with the concurrent writes of all Raft groups on the node.
//!
//! # Invariants
//!
//! - The log reports a record as done only after `fdatasync` has returned.
//! - The engine applies a batch atomically, and a crash leaves a prefix of its batches.
//! - The two know nothing of each other. Their user, `kvcore_raft`, purges the log only up to what the engine has persisted.
//!
//! # A write
//!
//! 1. A Raft group appends the entry to its [`wal::Log`], which indexes it and queues it for the writer thread.
//! 2. That thread writes all queued records with one call, syncs once, and runs their callbacks.
//! 3. After the commit, the state machine gives [`engine::Engine::write`] one [`engine::Batch`], with the value and the index of
//!    the entry. A memtable takes it, so the call does not wait for the disk.
//! 4. A background thread moves the memtable to RocksDB. When that has flushed it, the entry may be purged from the log.
//!
//! `docs/internals/format.md` specifies the files.

pub mod engine;
pub mod wal;
