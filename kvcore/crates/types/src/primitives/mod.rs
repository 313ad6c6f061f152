//! The types of the coordination primitives.
//!
//! - `expiry`: TTLs, leases and fences.
//! - `holder`: the value of a lock.
//! - `queue`: the keys and states of jobs.
//! - `consumer`: the options of claims and workers.

pub mod consumer;
pub mod expiry;
pub mod holder;
pub mod queue;
