//! Key-value operations.
//!
//! - `get` reads one key, and `put` writes or deletes one.
//! - `multi_key` splits a call by partition.
//! - `scan` merges pages from all partitions, and `pair` defines its items.
//! - `prefix` counts and deletes by prefix.
//! - `read_modify_write` increments and updates one key.

pub(super) mod get;
pub(super) mod multi_key;
pub(super) mod pair;
pub(super) mod prefix;
mod put;
mod read_modify_write;
pub(super) mod scan;
