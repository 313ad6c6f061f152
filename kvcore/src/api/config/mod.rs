//! Options, as structs and by name.
//!
//! - `client_options` defines the options of clients, `options` those of calls and scans, and `write_options` those of writes.
//! - `settings` sets an option by its name in `settings_table`, and `peers` derives others from one of them.
//! - `input` parses paths, durations and endpoints, and `location` the argument of `connect`.
//! - `digest` compares the settings of the processes that share a store.

pub(super) mod client_options;
pub(super) mod digest;
pub(super) mod input;
pub(super) mod location;
pub(super) mod options;
mod peers;
pub(super) mod settings;
mod settings_table;
pub(super) mod write_options;
