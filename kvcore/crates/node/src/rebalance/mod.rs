//! The tasks that carry out the planner's decisions.
//!
//! - `scheduler` runs the planner on the metadata leader, and commits its changes. `copying` measures their progress.
//! - `executor` runs each move on its partition's leader.
//! - `leadership` transfers leadership.
//! - `catch_up` abandons moves whose target does not catch up.

pub(super) mod catch_up;
mod copying;
pub(super) mod executor;
pub(super) mod leadership;
pub(super) mod scheduler;
