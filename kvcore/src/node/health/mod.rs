//! Failure detection and failover.

pub(super) mod check_quorum;
pub(super) mod disk_monitor;
pub(super) mod failover;
pub(super) mod liveness;
pub(super) mod report;
