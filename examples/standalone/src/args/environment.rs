//! The `DISTKV_*` variables that stand in for flags.
//!
//! They are read here because clap takes an empty variable for a value, and prints values in `--help`.

use std::ffi::OsString;

/// The variable for a setting: `DISTKV_DATA_DIR` for `data_dir`.
pub fn variable(setting: &str) -> String {
    format!("DISTKV_{}", setting.to_ascii_uppercase())
}

/// The value of a setting's variable, unless it is unset or empty.
pub fn get(setting: &str) -> Option<OsString> {
    std::env::var_os(variable(setting)).filter(|value| !value.is_empty())
}
