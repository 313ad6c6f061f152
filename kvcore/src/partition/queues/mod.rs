//! Queues. ADR 0028 describes the mechanism.
//!
//! - `apply` keeps an index of the jobs' states, and applies claims.
//! - `claim` makes consumers wait at the leader, in the wait lists of `waiting`.
//! - `inspect` reads counts and the dead-letter list.

pub(super) mod apply;
mod claim;
mod inspect;
pub(super) mod waiting;
