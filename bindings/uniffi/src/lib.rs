//! `libdistkv_uniffi`: the native library behind the Kotlin and Swift packages.
//!
//! uniffi generates low-level bindings from this crate. Users call the wrappers in `kotlin/` and
//! `swift/`. Conventions:
//!
//! - Handles wrap those of `kvcore::api`. This crate only converts arguments and results.
//! - Single-key reads bypass uniffi for speed (`direct`).
//! - An asynchronous call only awaits one `Op` and does no work itself, because the host language's threads
//!   poll it (`call`).
//! - Every integer is an `i64`, which suits both languages. Arguments out of range are rejected (`number`).
//! - Typed durations are in milliseconds.
//! - Nothing is named `close` or `message`, which would clash with Kotlin's own members.

use distkv_allocator as _;

mod access;
mod backup;
mod call;
mod calls;
mod client;
mod direct;
mod error;
mod expiry;
mod job;
mod key_parts;
mod keys;
mod lease;
mod lock;
mod logs;
mod many;
mod node;
mod number;
mod options;
mod panic;
mod record;
mod ring;
mod scaling;
mod scan;
mod transaction;
mod update;
mod watch;
mod worker;

uniffi::setup_scaffolding!("distkv");

/// The version of this library.
#[uniffi::export]
pub fn version() -> String {
    kvcore::api::VERSION.to_owned()
}
