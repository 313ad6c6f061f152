//! Start-up, bootstrap, readiness and shutdown.
//!
//! - `start` starts and stops the node, `tasks` starts its background tasks, and `storage` closes its storage.
//! - `bootstrap` joins or creates a cluster.
//! - `readiness` decides when the node has started and when it is ready.
//! - `incarnation` detects rolled-back data directories and duplicate node ids.
//! - `rebuild` replaces a member whose directory is rolled back or corrupt.
//! - `removal` stops serving after removal from the cluster or a fatal failure.

pub(super) mod bootstrap;
pub(super) mod incarnation;
mod listen;
pub(super) mod readiness;
mod rebuild;
pub(super) mod removal;
pub(super) mod start;
mod storage;
mod tasks;
