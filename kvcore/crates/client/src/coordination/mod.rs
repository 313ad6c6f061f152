//! TTLs, leases and locks.
//!
//! - `expiry` writes with TTLs, leases and fences.
//! - `lease` grants leases, and `lock` acquires locks.
//! - `holder` keeps leases, locks and job claims alive, and `renewal` sends its requests.

mod expiry;
pub(super) mod holder;
mod lease;
mod lock;
mod renewal;
