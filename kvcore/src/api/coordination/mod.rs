//! TTLs, leases, locks, queues and watches.
//!
//! - `expiry` writes with TTLs, leases and fences.
//! - `lease`, `lock`, `job`, `worker` and `watch` have the long-lived handles. `queue` has the calls on queues.
//! - `handle` is the state that those have in common.
//! - `holder_record` identifies the holder of a lock.

mod expiry;
mod handle;
mod holder_record;
pub(super) mod job;
pub(super) mod lease;
pub(super) mod lock;
mod queue;
mod queue_import;
pub(super) mod watch;
pub(super) mod worker;
