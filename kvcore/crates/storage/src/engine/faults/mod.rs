//! Faults for the tests of this crate and of those above it.
//!
//! - [`crash`] copies a directory that is in use, as a crash would leave it.
//! - [`FaultyEngine`] delays or rejects writes and imports.
//!
//! Other crates enable the feature `testing` to get them.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

pub mod crash;
mod faulty;

pub use faulty::FaultyEngine;
