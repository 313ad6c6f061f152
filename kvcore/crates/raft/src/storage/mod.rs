//! The Raft log and the state machine, as openraft sees them.
//!
//! - `log_store`: a group's log, in the node's shared WAL or in a `memory_log`.
//! - `state_machine`: applies committed entries atomically with their position (`applied`).
//! - `generation`: lets reads detect a concurrent snapshot install.
//! - `fault`: records corruption and read failures.
//! - `verify`: offline checks. `offline`: creates and replays replicas without running them.
//!
//! May import `snapshot`, but not `replication` or `group`.

pub(super) mod applied;
pub(super) mod fault;
pub(super) mod generation;
pub(crate) mod log_store;
pub(super) mod memory_log;
pub mod offline;
pub(crate) mod state_machine;
pub mod verify;
