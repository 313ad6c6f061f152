//! Per-partition transaction processing.
//!
//! - `apply` checks, stages and commits, deterministically.
//! - `adds` turns adds into puts for it.
//! - `validate` checks a read-only transaction without the log, with the help of recent `deletions`.
//! - `checks` evaluates checks for both.
//! - `locks` is the replicated lock table, which apply changes and readers consult.
//! - `reservations` orders contending operations at the leader. It is advisory and not replicated.
//! - `footprint` is the set of keys and ranges that a lock or a reservation covers.

mod adds;
pub(super) mod apply;
mod checks;
mod deletions;
mod footprint;
mod locks;
mod reservations;
mod validate;

pub(super) use deletions::Deletions;
pub(crate) use footprint::Footprint;
pub use locks::Coordinating;
pub(super) use locks::Locks;
pub(crate) use locks::Overdue;
pub(super) use reservations::Reservations;
pub use reservations::TURN_WAIT;
