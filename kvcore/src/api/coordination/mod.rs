//! TTLs, leases, locks, queues and watches.
//!
//! - `expiry` reads and renews TTLs.
//! - `lease`, `lock`, `job`, `worker` and `watch` have the long-lived handles. `queue` has the calls on queues.
//! - `handle` is the state that those have in common.
//! - `holder_record` identifies the holder of a lock.
//! - `queue_import` serves programs that write the keys of jobs directly.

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
