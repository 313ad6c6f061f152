//! Key-value operations.
//!
//! - `get` reads one key, and `put` writes or deletes one. `found` is the result of a get.
//! - `multi_key` reads or writes many keys, atomically or by partition.
//! - `scan` merges pages from all partitions, and `pair` defines its items.
//! - `prefix` counts and deletes by prefix.
//! - `read_modify_write` increments and updates one key.

pub(crate) mod found;
pub(super) mod get;
pub(super) mod multi_key;
pub(super) mod pair;
pub(super) mod prefix;
mod put;
mod read_modify_write;
pub(super) mod scan;
