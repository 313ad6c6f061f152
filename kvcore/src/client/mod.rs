//! Layer 3: the client side of key-value operations.
//!
//! - `operations` defines [`Client`], which turns each operation into a request.
//! - `session` numbers writes so that retries are deduplicated.
//! - `router` finds a partition's leader. A client of an in-process node leaves routing to that
//!   node.
//! - `retry` retries until a response or the deadline.
//! - `batcher` and `send_window` batch writes within and across partitions.
//! - `multi_key` splits a call by partition, and `scan` merges pages from all partitions.
//! - `prefix` counts and deletes by prefix, and `increment` adds to counters.
//! - `transaction` collects reads and writes for one commit.
//!
//! Invariant: once an attempt may have been applied, the outcome stays unknown until the partition
//! itself reports it.

mod batcher;
mod increment;
mod multi_key;
mod operations;
mod prefix;
mod retry;
mod router;
mod scan;
mod send_window;
mod session;
mod transaction;

pub use batcher::{Sending, Waiter};
pub use operations::{Attempt, Client, Found, Way, revision};
pub use router::Router;
pub use scan::{Pair, Query, Scan, behind};
pub use transaction::Transaction;
