//! Reads, and operations on many keys.
//!
//! - `get` reads one key.
//! - `multi_key` splits a call by partition.
//! - `scan` merges pages from all partitions.
//! - `prefix` counts and deletes by prefix.

pub(super) mod get;
pub(super) mod multi_key;
mod prefix;
pub(super) mod scan;
