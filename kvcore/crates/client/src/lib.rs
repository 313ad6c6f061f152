//! The client side of every operation: `AsyncClient` turns a call into requests, and retries them until its deadline.
//!
//! A client that gets no reply cannot tell whether its write was applied. So it numbers its writes within a session, and each
//! partition stores the results under those numbers. A retry, through any node, then gets the first result and is not applied
//! again. That makes it safe to retry across a lost link or an election, which the caller sees only as a delay.
//!
//! The same client runs in two modes (`routing/mode.rs`). A thin client keeps a routing table and calls the leader over a link.
//! A client inside a node, such as that of the gRPC gateway, calls that node directly and leaves the routing to it. Transactions,
//! locks, queues and watches are written once, on top of both.
//!
//! # Invariants
//!
//! - All attempts of a command carry the same session and sequence number, so at most one is applied.
//! - A partition keeps a result only until the command's deadline. So the client changes that deadline only while no attempt can
//!   have been applied.
//! - Once an attempt may have been applied, the outcome stays unknown until the partition itself reports it. If a later attempt
//!   finds no leader, for example, the call ends with `Timeout` and not with `Unavailable`.
//! - Routes are hints. Any node forwards a request, so an outdated route costs a hop but never gives a wrong result.
//! - A client belongs to one cluster. After a recovery from the archive, new calls go to another client (`successor.rs`).
//!
//! # A put
//!
//! 1. `kv/put.rs` checks the limits, and reserves the put's size in the client's budget of bytes in flight. If that is used up, the
//!    call fails with `Overloaded`. The hash of the key gives the partition (`routing/layout.rs`).
//! 2. A request costs about the same whatever it carries. So a small unconditional put waits briefly if a batch is in flight to its
//!    partition, and shares the next one with the puts that arrive meanwhile (`batching/batcher.rs`). A lone put goes at once.
//! 3. The batch becomes one command, with a sequence number and a deadline (`session.rs`).
//! 4. `operations.rs` sends it to the partition's last known leader, or else to any node (`routing/router.rs`).
//! 5. If the leader is unavailable or does not answer, the router forgets it and fetches new routes. `retry.rs` backs off and
//!    repeats step 4.
//! 6. The reply has a revision for each put, which goes to its caller (`batching/waiter.rs`). The session's next command to the
//!    partition carries the lowest unanswered number, which lets the partition discard the results below it.
//!
//! A get needs no session, because repeating it is harmless. A thin client batches gets by node (`batching/read_batcher.rs`).
//!
//! # Other modules
//!
//! - `kv` also has scans and operations on many keys, and `transaction` collects reads and writes for one commit.
//! - `snapshot` makes a client that reads one instant.
//! - `coordination` has TTLs, leases and locks, `queues` has jobs and workers, and `watch` delivers changes. `background` owns the
//!   tasks of watches and renewals.
//! - `cache` answers reads from the cache of the client's own node.
//! - `recovery` backs up and restores, `key_groups` declares rules, and `operator` sends the requests of operators.
//! - `misuse` warns about calls that are valid but usually a mistake.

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
mod snapshot;
mod successor;
mod transaction;
mod watch;

pub use batching::read_queue::ReadResult;
pub use batching::waiter::Waiter;
pub use coordination::holder::{Holder, Renewal};
pub use kv::found::Found;
pub use kv::multi_key::Grouping;
pub use kv::pair::Pair;
pub use kv::prefix::Keep;
pub use kv::scan::{Query, Scan, key_after, key_range, prefix_end};
pub use misuse::Misuse;
pub use operations::{AsyncClient, Attempt, revision};
pub use queues::claim_token::Claim;
pub use queues::inspect::{DeadJob, QueueInfo};
pub use queues::job::Job;
pub use queues::run::Run;
pub use queues::worker::Worker;
pub use recovery::{PrefixRestoreOptions, RestoredPrefix};
pub use routing::mode::RoutingMode;
pub use routing::router::Router;
pub use routing::router::{HostedNode, LocalNode, RouterSeed};
pub use snapshot::SnapshotId;
pub use transaction::Transaction;
pub use watch::WatchLimits;
pub use watch::rewrite_cursor;
pub use watch::{Event, Watch, WatchQuery};
