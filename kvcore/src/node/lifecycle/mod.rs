//! Start-up, bootstrap, readiness and shutdown.
//!
//! - `start` starts and stops the node and its tasks, and `storage` closes its storage.
//! - `bootstrap` joins or creates a cluster.
//! - `readiness` decides when the node has started and when it is ready.
//! - `incarnation` handles rolled-back data directories and duplicate node ids.
//! - `removal` stops serving after removal from the cluster or a fatal failure.

pub(super) mod bootstrap;
pub(super) mod incarnation;
mod listen;
pub(super) mod readiness;
pub(super) mod removal;
pub(super) mod start;
mod storage;
