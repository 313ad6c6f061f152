//! Floor 3: the verbs, from the caller's side.
//!
//! A [`Client`] turns each verb into a request and sees it through: it numbers mutations in its
//! session so that a retry is recognized (`session`), finds who leads the key's partition
//! (`router`; a client over a node in the same process leaves that to the node), and tries again
//! until an answer or the deadline comes (`retry`).
//!
//! A call of `many` keys is split by partition; a `scan` reads all partitions page by page and merges them.
//!
//! An outcome that became unknown on the way stays unknown: once an attempt may have been applied,
//! only an answer from the partition itself can say otherwise.

mod batcher;
mod multi_key;
mod operations;
mod retry;
mod router;
mod scan;
mod send_window;
mod session;

pub use batcher::{Sending, Waiter};
pub use operations::{Attempt, Client, Found, Way, revision};
pub use router::Router;
pub use scan::{Pair, Query, Scan, behind};
