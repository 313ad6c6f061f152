//! Reads, read-modify-writes, and operations on many keys.
//!
//! - `get` reads one key.
//! - `multi_key` splits a call by partition.
//! - `scan` merges pages from all partitions.
//! - `prefix` counts and deletes by prefix.
//! - `read_modify_write` increments and updates one key.

pub(super) mod get;
pub(super) mod multi_key;
pub(super) mod prefix;
mod read_modify_write;
pub(super) mod scan;
