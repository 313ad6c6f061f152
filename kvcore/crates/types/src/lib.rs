//! The values that all other crates share: ids, commands and their outcomes, errors, limits and configuration.
//!
//! A client, the node that it calls and each replica must agree on where a key belongs, what a command touches and what an
//! error means. Those rules are defined once, here, as plain data and functions. The crate needs no async runtime and reads no
//! clock, so the deterministic state machines can use it, and tests can construct its values directly. Code that needs the wall
//! clock is given an `Environment` (`support/clock.rs`). The only I/O is that the default of `memory_limit` reads the limit of
//! the process's control group.
//!
//! # Invariants
//!
//! - Commands and outcomes are stored in an encoding that numbers variants and has no field names, so the order of both is part
//!   of the format. Whatever the previous release cannot read needs a feature level ([`level`]).
//! - The `Kind` of an error says whether the call may be retried and whether it may have been applied (`error/kind.rs`). Programs
//!   decide by the kind, the `Reason` (`error/reason.rs`) and the fields. The wording of the message may change.
//! - The limits on replicated tables, such as sessions and leases, are not configurable, because all replicas must refuse the
//!   same commands. `Limits` holds the few that a process may lower for itself.
//! - A partition id always stands for the same range of tokens, so splits can be learned in any order (`keyspace/layout.rs`).
//!
//! # A conditional put
//!
//! 1. The client checks the sizes of the key and the value (`limits.rs`), and builds a `Mutation` (`operations/command.rs`). It
//!    reserves the mutation's size from a `Budget`, which fails with `Overloaded` instead of waiting (`quota/budget.rs`).
//! 2. The key, or the part of it that names its key group (`keyspace/key_groups.rs`), is hashed to a `Token`
//!    (`keyspace/token.rs`). The `Layout` finds the partition that serves that token.
//! 3. A `Command` adds the client's session and a sequence number, by which the partition recognizes a retry. The leader logs it.
//! 4. Each replica applies the command. `Mutation::accesses` tells it which keys to check for locks. The result is an `Outcome`
//!    (`operations/outcome.rs`), even if the condition has failed, so that the session can store it for a retry.
//! 5. `Outcome::into_result` turns that refusal into an `Error` of kind `Conflict` with the key's current revision
//!    (`error/mod.rs`).
//!
//! # Other modules
//!
//! - `primitives` has the types of TTLs, leases, locks and queues, and [`access`] those of users and roles.
//! - [`config`] has the options and their validation, and [`release`] says which releases work together.
//! - `quota` also has rate limits, and the rule that divides a limit among callers.
//! - `support` also has a fork-safe condition variable, and the bugs that test builds can inject.

#[cfg(not(unix))]
compile_error!("distkv needs Linux or macOS; on Windows, use WSL 2, or call a node through gRPC");

pub mod access;
pub mod config;
mod error;
mod ids;
mod keyspace;
pub mod level;
pub mod limits;
mod operations;
mod primitives;
mod quota;
pub mod release;
mod support;
mod value;

pub use keyspace::{key_groups, watch};
pub(crate) use keyspace::{layout, token};
pub use operations::changed_keys::{QUEUE_KEYS, key_hash};
pub(crate) use operations::consistency;
pub use operations::{command, coordination, transaction};
pub use primitives::holder;
pub use primitives::{consumer, expiry, queue};
pub(crate) use quota::budget;
pub use quota::share;
pub use quota::{log_limit, rate_limit};
pub use support::clock;
pub(crate) use support::condvar;

pub use budget::{Budget, MemoryPermit};
pub use clock::{Clock, Entropy, Environment};
pub use command::{Change, Command, Mutation, Outcome};
pub use condvar::Condvar;
pub use consistency::{Consistency, Freshness};
pub use error::{Error, Kind, Reason, Result};
pub use ids::{ClusterId, Epoch, GroupId, NodeId, PartitionId, ReplicaId, Revision, SessionId};
pub use keyspace::parts::{KeyPart, key, key_parts};
pub use layout::Layout;
pub use limits::Limits;
pub use share::Owner;
pub use share::Shares;
pub use support::copier::Copier;
pub use support::injected_bugs::{Bug, injected};
pub use token::Token;
