//! Warnings that must reach the user even if the program has not set up logging.

use std::io::Write;

/// Logs a warning under `distkv::usage`, or else writes it to stderr.
pub fn warn_of_usage(message: &str) {
    tracing::warn!(target: "distkv::usage", "{message}");
    if !tracing::dispatcher::has_been_set() {
        print_warning(message);
    }
}

/// As [`warn_of_usage`], but also writes to stderr if logging is off, as during the shutdown of a JVM.
pub fn warn_of_data_at_risk(message: &str) {
    match tracing::event_enabled!(target: "distkv::usage", tracing::Level::WARN) {
        true => tracing::warn!(target: "distkv::usage", "{message}"),
        false => print_warning(message),
    }
}

/// Writes to stderr.
pub fn print_warning(message: &str) {
    drop(std::io::stderr().write_all(format!("distkv: {message}\n").as_bytes()));
}
