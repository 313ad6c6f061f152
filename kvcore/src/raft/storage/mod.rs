//! The Raft log and the state machine, as openraft sees them.

pub(super) mod applied;
pub(super) mod fault;
pub(super) mod generation;
pub mod log_store;
pub(super) mod memory_log;
pub mod state_machine;
pub mod verify;
