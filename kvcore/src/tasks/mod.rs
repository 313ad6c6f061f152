//! Layer 1: keeps work going through panics and shortages of threads.
//!
//! The host process shares its limits with the node, and must not have to restart after reaching one.
//!
//! - `blocking` runs work that may block, on reserved threads if no other can start.
//! - `restarts` restarts long-lived tasks that panic, and records that for `health` and the metrics.

mod blocking;
mod restarts;

pub(crate) use blocking::{BlockingPool, Interrupted, spawn_blocking, spawn_long};
pub(crate) use restarts::Restarts;
