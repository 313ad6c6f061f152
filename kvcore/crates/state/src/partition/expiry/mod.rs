//! Per-partition TTLs, leases and locks. ADR 0021 describes the mechanisms.
//!
//! - `apply` keeps each key's expiry `record`, and deletes keys that are due. It is deterministic.
//! - `leases` is the replicated table of the leases whose home is this partition.
//! - `sweep` finds due keys at the leader and proposes their deletion, within the node's `limit`.
//! - `access` does so for the keys of an operation that comes before the sweep.
//! - `downtime` postpones locks, claims and leases by the time in which the partition did not run.
//! - `earliest` tracks whether any key can be due.
//! - `eviction` deletes keys before their time, for size quotas.
//! - `backpressure` slows writers while the sweep is behind.
//! - `waiters` queues requests for a held lock at the leader. It is advisory and not replicated.
//! - `inspect` lists leases for operators, and `acquisitions` tracks the age of locks.
//!
//! Expiries are stored apart from values. Each applies to one revision, so a plain put clears it without reading.

mod access;
mod acquisitions;
pub(super) mod apply;
mod backpressure;
mod downtime;
mod earliest;
mod eviction;
mod inspect;
pub(super) mod leases;
mod limit;
pub(super) mod record;
mod sweep;
mod waiters;

pub use eviction::Evictable;
pub use leases::LeaseState;
pub use limit::ExpiryLimit;
pub use record::Expires;
pub use sweep::Attaching;
pub(super) use sweep::Sweeper;
pub(super) use waiters::Waiters;
