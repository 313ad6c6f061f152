//! Test support for the write-ahead log.

pub(super) mod fake_disk;
pub(super) mod model;
