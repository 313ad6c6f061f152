//! The `Client` methods that read and write keys.
//!
//! - One key: `keys`, `update`, `expiry`, and `mapping` for `db[key]`.
//! - Several keys: `scan`, `batch` and `transaction`, with their arguments and results in `many` and `check`.

mod batch;
mod cache;
pub mod check;
pub mod expiry;
pub mod key_parts;
mod keys;
mod many;
mod mapping;
pub mod scan;
pub mod transaction;
mod update;
