//! A node's read cache, in memory that the other processes of its shared store can map (`docs/adr/0041-shared-cache.md`).
//!
//! The node is the only writer ([`Cache`]). A [`Reader`] takes no lock and writes nothing, so one that is paused or killed
//! delays nobody. It copies a value, and then checks that the value is still valid.
//!
//! Each value belongs to a [`Section`], whose owner learns of every change of its keys before that can commit: a replica from
//! its log, and a node without a replica from the leader. That holds only during a lease, so each section has a deadline.
//!
//! # Invariants
//!
//! - Before its section's deadline, a value in the cache is the latest committed one.
//! - Readers use the cache for at most [`LIFETIME`] after the node has last renewed it. If the node dies, the next one in its
//!   directory waits that long before it starts.
//!
//! `table` has the layout and all atomic operations. `reader` and `writer` add the memory and the writer's private state.

mod reader;
mod table;
mod writer;

use std::time::Duration;

pub use reader::{Address, Reader};
pub use table::{Hit, Level, SOLE_VOTER, Stored};
pub use writer::{Cache, Revocations, Section};

/// For how long a renewal lets readers use the cache.
pub const LIFETIME: Duration = Duration::from_millis(100);
