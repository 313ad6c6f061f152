//! Test support for the write-ahead log.
//!
//! - `fake_disk`: a file system that injects faults and simulates power failures.
//! - `model`: the expected contents of the logs.
//!
//! Together they check that recovery keeps every acknowledged record.

pub(super) mod fake_disk;
pub(super) mod model;
