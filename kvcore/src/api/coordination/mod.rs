//! TTLs, leases, locks and watches.
//!
//! - `expiry` writes with TTLs, leases and fences.
//! - `lease`, `lock` and `watch` are the long-lived handles.
//! - `handle` is the state that those have in common.

mod expiry;
mod handle;
pub(super) mod lease;
pub(super) mod lock;
pub(super) mod watch;
