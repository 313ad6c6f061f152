//! Leases, locks, watches, jobs and workers, each with the `Client` methods that create it.
//!
//! `renewable` has the code that leases, locks and jobs share.

pub mod job;
pub mod lease;
pub mod lock;
mod renewable;
pub mod watch;
mod worker;
