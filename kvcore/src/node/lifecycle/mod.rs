//! Start-up, bootstrap, readiness and shutdown.

pub(super) mod bootstrap;
pub(super) mod incarnation;
pub(super) mod readiness;
pub(super) mod removal;
pub(super) mod start;
