//! Leases, locks, watches, jobs and workers, each with the `Client` methods that create it.
//!
//! `renewable` has the code that leases, locks and jobs share. `misuse` emits warnings about likely mistakes.

pub mod job;
pub mod lease;
pub mod lock;
pub mod misuse;
mod renewable;
pub mod watch;
mod worker;
