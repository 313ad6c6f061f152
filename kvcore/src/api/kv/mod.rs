//! The operations on keys.
//!
//! - `keys` reads and writes one key, and `many` several keys or a prefix.
//! - `batched` starts the puts and gets that share a request.
//! - `results` has the results of reads and writes.
//! - `scan` reads a range.
//! - `transaction` has transactions and commits.
//! - `update` is the read-modify-write of one key.

mod batched;
mod keys;
mod many;
pub(super) mod results;
pub(super) mod scan;
pub(super) mod transaction;
pub(super) mod update;
