//! The interface to the host process.
//!
//! - `fork` detects forks, and `exit` lets the process exit with an open node.
//! - `stack` checks the room on a caller's stack.
//! - `system` provides its clocks and randomness.
//! - `logs` passes log records to a host in another language.

#[allow(unsafe_code)]
pub(super) mod exit;
#[allow(unsafe_code)]
pub(super) mod fork;
pub(super) mod logs;
#[allow(unsafe_code)]
pub(super) mod stack;
pub(super) mod system;
