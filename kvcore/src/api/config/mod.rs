//! Options, as structs and by name.
//!
//! - `options` defines the options of clients, calls and scans.
//! - `settings` sets an option by its name in `settings_table`, and `peers` derives others from one of them.
//! - `input` parses paths, durations and endpoints, and `location` the argument of `connect`.

pub(super) mod input;
pub(super) mod location;
pub(super) mod options;
mod peers;
pub(super) mod settings;
mod settings_table;
