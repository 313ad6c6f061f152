//! Layer 0: the types that all other layers share.
//!
//! - [`ids`], [`token`] and [`layout`]: identifiers, the token space and its division into partitions.
//! - [`key_groups`]: rules that give related keys one token.
//! - [`command`], `outcome` and [`consistency`]: writes and read consistency levels.
//! - [`transaction`]: checks, and the steps of two-phase commit.
//! - [`expiry`], [`watch`] and [`coordination`]: TTLs, leases, fences, watch filters, and their commands.
//! - `holder`: the value of a lock.
//! - [`queue`]: the keys and states of jobs.
//! - [`error`]: the error type.
//! - [`config`], [`limits`], [`budget`] and `level`: options, limits, memory quotas and feature
//!   levels.
//! - [`share`]: one caller's share of a limit.
//! - `rate_limit`: the rate limiter.
//! - [`clock`]: the injected clock and randomness.
//! - [`condvar`] and `os`: a fork-safe condition variable and operating system helpers.
//! - `copier`: copies of small byte strings.
//! - `injected_bugs`: bugs that test builds can enable.
//!
//! Only `os` does I/O, and nothing here needs an async runtime, so tests can construct these values
//! directly.

pub mod access;
pub mod budget;
pub mod clock;
pub mod command;
pub mod condvar;
pub mod config;
pub mod consistency;
pub mod consumer;
pub mod coordination;
mod copier;
pub mod error;
pub mod expiry;
pub(crate) mod holder;
pub mod ids;
mod injected_bugs;
pub mod key_groups;
pub mod layout;
pub mod level;
pub mod limits;
pub(crate) mod log_limit;
pub(crate) mod os;
mod outcome;
pub mod queue;
pub(crate) mod rate_limit;
pub mod share;
pub mod token;
pub mod transaction;
pub mod watch;

pub use budget::{Budget, Room};
pub use clock::{Clock, Entropy, Seam};
pub use command::{Change, Command, Mutation, Outcome};
pub use condvar::Condvar;
pub use consistency::{Consistency, Freshness};
pub(crate) use copier::Copier;
pub use error::{Error, Kind, Result};
pub use ids::{ClusterId, Epoch, GroupId, NodeId, PartitionId, ReplicaId, Revision, SessionId};
pub use injected_bugs::{Bug, planted};
pub use layout::Layout;
pub use limits::Limits;
pub use share::Owner;
pub(crate) use share::Shares;
pub use token::Token;
