//! Building blocks that are independent of the data model.
//!
//! - `clock`: the injected clock and randomness.
//! - `condvar`: a fork-safe condition variable.
//! - `copier`: copies of small byte strings.
//! - `injected_bugs`: bugs that test builds can enable.

pub mod clock;
pub(crate) mod condvar;
pub(super) mod copier;
pub(super) mod injected_bugs;
