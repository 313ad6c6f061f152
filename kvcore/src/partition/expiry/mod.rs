//! A partition's share of TTLs, leases and locks. ADR 0021 describes the mechanisms.
//!
//! - `apply` keeps the expiry records of keys, and deletes keys that are due. It is deterministic.
//! - `leases` is the replicated table of the leases whose home is this partition.
//! - `sweep` finds due keys at the leader and proposes their deletion, within the node's `limit`.
//! - `access` does so for the keys of an operation that comes before the sweep.
//! - `earliest` tells both whether any key can be due.
//! - `backpressure` slows writers while the sweep is behind.
//! - `waiters` queues requests for a held lock at the leader. It is advisory and not replicated.
//! - `inspect` lists leases for operators, and `acquisitions` knows the age of locks.
//!
//! Values are stored as ever. An expiry applies to one revision of a key, so a plain put clears it without reading.

mod access;
mod acquisitions;
pub(super) mod apply;
mod backpressure;
mod earliest;
mod inspect;
pub(super) mod leases;
mod limit;
mod sweep;
mod waiters;

pub use apply::Expires;
pub use leases::LeaseState;
pub use limit::ExpiryLimit;
pub use sweep::Attaching;
pub(super) use sweep::Sweeper;
pub(super) use waiters::Waiters;
