//! Combines concurrent calls into fewer requests.
//!
//! - `batcher` and `send_window` batch writes within and across partitions. `put_queue` holds the pending puts.
//! - `read_batcher` and `read_window` batch reads per node. `read_queue` holds the pending reads.
//! - `waiter` delivers the results of both batchers.

pub(super) mod batcher;
pub(super) mod put_queue;
mod read_batcher;
pub(super) mod read_queue;
mod read_window;
mod send_window;
pub(super) mod waiter;
