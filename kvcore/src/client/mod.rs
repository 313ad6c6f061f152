//! Layer 3: the client side of key-value operations.
//!
//! - `operations` defines [`Client`], which turns each operation into a request.
//! - `session` numbers writes so that retries are deduplicated.
//! - `retry` retries until a response or the deadline.
//! - `routing` finds the node for a request, and `batching` combines concurrent requests.
//! - `kv` has gets, puts, scans and operations on many keys, and `key_groups` declares rules.
//! - `cache` answers lease reads in a process that has no replica.
//! - `transaction` collects reads and writes for one commit.
//! - `coordination` has TTLs, leases and locks, `queues` jobs and workers, and `recovery` backup and restore.
//! - `watch` delivers changes. `background` owns the tasks of watches and renewals.
//! - `operator` sends the requests of operators.
//! - `misuse` warns about calls that are valid but usually a mistake.
//!
//! Invariant: once an attempt may have been applied, the outcome stays unknown until the partition
//! itself reports it.

mod background;
mod batching;
mod cache;
mod coordination;
mod key_groups;
mod kv;
mod misuse;
mod operations;
mod operator;
mod queues;
mod recovery;
mod retry;
mod routing;
mod session;
mod transaction;
mod watch;

pub use batching::read_queue::ReadResult;
pub use batching::waiter::{BatchTask, Waiter};
pub(crate) use cache::Lookup;
pub use coordination::holder::{Holder, Renewal};
pub use kv::get::Found;
pub use kv::multi_key::Grouping;
pub use kv::pair::Pair;
pub use kv::prefix::Keep;
pub use kv::scan::{Query, Scan, key_range, prefix_end};
pub use misuse::Misuse;
pub use operations::{Attempt, Client, revision};
pub use queues::claim_token::Claim;
pub use queues::job::Job;
pub use queues::run::Run;
pub use queues::worker::Worker;
pub use recovery::{PrefixRestoreOptions, RestoredPrefix};
pub use routing::mode::RoutingMode;
pub use routing::router::Router;
pub(crate) use routing::router::{HostedNode, LocalNode, RouterSeed};
pub use transaction::Transaction;
pub(crate) use watch::WatchLimits;
#[doc(hidden)]
pub use watch::rewrite_cursor;
pub use watch::{Event, Watch, WatchQuery};

// Released names.
pub use self::{BatchTask as Sending, RoutingMode as Way, prefix_end as behind};
