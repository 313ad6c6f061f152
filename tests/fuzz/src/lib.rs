//! Fuzz targets for untrusted input and on-disk data.
//!
//! A target feeds arbitrary bytes to distkv. It fails on a panic, a wrong error kind or a violated property,
//! such as round-trip encoding. `tests/smoke.rs` runs the targets over `corpus/` and mutations of it; `make
//! fuzz` runs them under libFuzzer.
//!
//! For checksummed formats the input is a list of steps ([`Input`]) that builds a file with valid checksums, so
//! that the fuzzer reaches the code behind them.

// A panic here is a test failure.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod abi;
mod archive;
mod arguments;
mod backup;
mod config;
mod disk;
mod import;
mod input;
mod keys;
mod log;
mod records;
mod segments;
mod settings;
mod wire;

pub use abi::abi;
pub use archive::archive;
pub use backup::backup;
pub use config::config;
pub use import::import;
pub use input::Input;
pub use keys::keys;
pub use log::log;
pub use records::records;
pub use wire::wire;

/// A fuzz target. It panics on failure.
pub type Target = fn(&[u8]);
