//! TTLs, leases and locks.
//!
//! - `expiry` writes with TTLs, leases and fences.
//! - `lease` grants leases, and `lock` acquires locks.
//! - `renewal` keeps leases, locks and the claims of jobs alive.

mod expiry;
mod lease;
mod lock;
pub(super) mod renewal;
