//! Key-value operations beyond the basic ones in `client`.
//!
//! - `batched` starts the puts and gets that share a request.
//! - `cached` starts the gets that the read cache answers or keeps.
//! - `results` has the results of reads and writes.
//! - `scan` reads a range.
//! - `transaction` has transactions, counters and operations on prefixes.
//! - `update` is the read-modify-write of one key.

mod batched;
mod cached;
pub(super) mod results;
pub(super) mod scan;
pub(super) mod transaction;
pub(super) mod update;
