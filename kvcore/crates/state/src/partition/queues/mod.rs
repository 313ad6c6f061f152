//! Queues. ADR 0028 describes the mechanism.
//!
//! - `apply` keeps an index of the jobs' states, and applies claims.
//! - `claim` makes consumers wait at the leader, in the wait lists of `waiting`.
//! - `expired` remembers the claims that have expired.
//! - `inspect` reads counts and the dead-letter list.

pub(super) mod apply;
mod claim;
pub(super) mod expired;
mod inspect;
pub(super) mod waiting;
