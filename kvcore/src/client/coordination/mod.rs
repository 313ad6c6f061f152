//! TTLs, leases, locks and queues.
//!
//! - `expiry` writes with TTLs, leases and fences.
//! - `lease` grants leases, and `lock` acquires locks.
//! - `queue` adds, ends and lists jobs, and `claim` claims them. `claim_callers` reuses cancelled claims.
//! - `renewal` keeps leases, locks and claims alive.

pub(super) mod claim;
pub(super) mod claim_callers;
mod commit_jobs;
mod expiry;
mod lease;
mod lock;
pub(super) mod queue;
pub(super) mod renewal;
