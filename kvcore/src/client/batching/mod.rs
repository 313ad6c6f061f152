//! Combines concurrent calls into fewer requests.
//!
//! - `batcher` and `send_window` batch writes within and across partitions.
//! - `read_batcher` and `read_window` batch reads per node.
//! - `waiter` delivers the results of both batchers.

pub(super) mod batcher;
pub(super) mod read_batcher;
mod read_window;
mod send_window;
pub(super) mod waiter;
