//! Layer 3: the client side of key-value operations.
//!
//! - `operations` defines [`Client`], which turns each operation into a request.
//! - `session` numbers writes so that retries are deduplicated.
//! - `router` finds a partition's leader. A client of an in-process node leaves routing to that
//!   node.
//! - `retry` retries until a response or the deadline.
//! - `batcher` and `send_window` batch writes within and across partitions.
//! - `multi_key` splits a call by partition, and `scan` merges pages from all partitions, with `copier`.
//! - `prefix` counts and deletes by prefix, and `increment` adds to counters.
//! - `transaction` collects reads and writes for one commit.
//! - `expiry` writes with TTLs, leases and fences. `lease` and `lock` acquire what `renewal` keeps alive.
//! - `backup` copies a cut of the cluster into a backup, and `restore` a backup into a new cluster.
//! - `watch` delivers changes. `background` owns the tasks of watches and renewals.
//!
//! Invariant: once an attempt may have been applied, the outcome stays unknown until the partition
//! itself reports it.

mod background;
mod backup;
mod batcher;
mod copier;
mod expiry;
mod increment;
mod lease;
mod lock;
mod multi_key;
mod operations;
mod prefix;
mod renewal;
mod restore;
mod retry;
mod router;
mod scan;
mod send_window;
mod session;
mod transaction;
mod watch;
mod way;

pub use batcher::{Sending, Waiter};
pub use operations::{Attempt, Client, Found, revision};
pub use renewal::Holder;
pub use router::Router;
pub use scan::{Pair, Query, Scan, behind, key_range};
pub use transaction::Transaction;
#[doc(hidden)]
pub use watch::rewrite_cursor;
pub use watch::{Event, Watch, WatchQuery};
pub use way::Way;
