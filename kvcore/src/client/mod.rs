//! Layer 3: the client side of key-value operations.
//!
//! - `operations` defines [`Client`], which turns each operation into a request.
//! - `session` numbers writes so that retries are deduplicated.
//! - `router` finds a partition's leader. A client of an in-process node leaves routing to that
//!   node. `layout` holds the splits that are known.
//! - `retry` retries until a response or the deadline.
//! - `batcher` and `send_window` batch writes within and across partitions.
//! - `get` reads one key. `read_batcher` and `read_window` batch reads per node. `waiter` serves both batchers.
//! - `multi_key` splits a call by partition, and `scan` merges pages from all partitions.
//! - `prefix` counts and deletes by prefix.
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
mod expiry;
mod get;
mod layout;
mod lease;
mod lock;
mod multi_key;
mod operations;
mod prefix;
mod read_batcher;
mod read_window;
mod renewal;
mod restore;
mod retry;
mod router;
mod scan;
mod send_window;
mod session;
mod transaction;
mod waiter;
mod watch;
mod way;

pub use get::Found;
pub use multi_key::Grouping;
pub use operations::{Attempt, Client, revision};
pub use read_batcher::ReadResult;
pub use renewal::Holder;
pub use router::Router;
pub use scan::{Pair, Query, Scan, behind, key_range};
pub use transaction::Transaction;
pub use waiter::{Sending, Waiter};
pub(crate) use watch::WatchLimits;
#[doc(hidden)]
pub use watch::rewrite_cursor;
pub use watch::{Event, Watch, WatchQuery};
pub use way::Way;
