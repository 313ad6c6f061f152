//! Reads and writes, as clients submit them and partitions log them.
//!
//! - `consistency`: read consistency levels.
//! - `change`: a single put or delete.
//! - `transaction`: checks, and the steps of two-phase commit.
//! - `coordination`: the commands that carry elapsed time.
//! - `outcome`: the results of commands.
//! - `command`: all write commands.
//! - `changed_keys`: the keys that a command may change.
//! - `validation`: checks against the limits.

mod change;
pub(super) mod changed_keys;
pub mod command;
pub(crate) mod consistency;
pub mod coordination;
mod outcome;
pub mod transaction;
mod validation;
