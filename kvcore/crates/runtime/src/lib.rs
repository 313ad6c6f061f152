//! Threads, tasks and calls to the operating system.
//!
//! The node runs inside its host's process. It shares the host's limits on threads and descriptors, must keep working when one
//! is reached, and changes no setting of the process. [`os`] has the calls to the operating system that several crates share.
//!
//! # Invariants
//!
//! - No async task may block, because the same few threads send the heartbeats of all Raft groups.
//! - Blocking work also runs while no thread can start, because each runtime's [`BlockingPool`] has reserved threads. Work that
//!   waits for other blocking work uses `spawn_long`, which takes at most one of them.
//! - A long-lived task runs under [`Restarts`], which starts it again after a panic and records that for `health` and the metrics.
//!
//! # A read from the disk
//!
//! 1. A task gives the read to [`blocking()`] (`blocking.rs`), which queues it in the pool of its runtime (`blocking_pool.rs`).
//! 2. An idle reserved thread takes it. If all are busy, the pool asks tokio for another, and the first free one runs it.
//! 3. The task gets the result, or an `Internal` error if the work has panicked. Dropping the future does not cancel the work.

mod blocking;
mod blocking_pool;
pub mod os;
mod restarts;

pub use blocking::{blocking, blocking_in_place};
pub use blocking_pool::{BlockingPool, Interrupted, spawn_blocking, spawn_long};
pub use restarts::Restarts;
