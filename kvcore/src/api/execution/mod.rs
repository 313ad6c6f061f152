//! Runs operations and delivers their results. Each file imports only those listed before it.
//!
//! - `callbacks` runs the callbacks of users.
//! - `log_filter` keeps openraft's events out of the host's log.
//! - `runtime` starts and stops the threads.
//! - `op` is the handle of one operation.
//! - `scoped` cancels an operation when it is dropped.
//! - `starts` lets an exit handler cancel the starts of ephemeral nodes.

pub(super) mod callbacks;
mod log_filter;
pub(super) mod op;
pub(super) mod runtime;
pub(super) mod scoped;
pub(super) mod starts;
