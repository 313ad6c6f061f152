//! Failure detection and failover.
//!
//! - `liveness` tracks which members are reachable, and `outages` warns of those that stay down.
//! - `report` builds this node's health report, with its use of the `cpu` and its `transfer_rate`.
//! - `failover` starts elections when a leader's node is lost.
//! - `check_quorum` makes a leader without a quorum step down.
//! - `clocks` keeps cluster time current.
//! - `disk_monitor` checks free space and the data directory.
//! - `disk_stall` detects a disk that completes no writes.

pub(super) mod check_quorum;
pub(super) mod clocks;
mod cpu;
pub(super) mod disk_monitor;
pub(super) mod disk_stall;
pub(super) mod failover;
pub(super) mod liveness;
mod outages;
pub(super) mod report;
mod transfer_rate;
