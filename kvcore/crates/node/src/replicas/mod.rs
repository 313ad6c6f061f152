//! Background tasks for the replicas on this node.
//!
//! - `reconciler` matches the running replicas to the cluster metadata and recovers from disk
//!   failures.
//! - `log_compaction` keeps the logs within their budget.
//! - `reclaim` frees the space of deleted keys on a full disk.
//! - `quiescence` suspends heartbeats and timers in idle groups.
//! - `scrub` reads all stored data slowly, to find corruption.
//! - `usage` measures prefixes, for operators and for the size quotas. `eviction` decides how much to evict for those.
//! - `splitter` drives the splits of replicas, and `split_copy` builds their children.

mod eviction;
pub(super) mod log_compaction;
pub(super) mod quiescence;
pub(super) mod reclaim;
pub(super) mod reconciler;
pub(super) mod scrub;
mod split_copy;
pub(super) mod splitter;
pub(super) mod usage;
