//! `libdistkv_uniffi`: what Kotlin and Swift call.
//!
//! uniffi reads this crate and writes, for each language, the functions and types below; people never see
//! those, but the packages in `kotlin/` and `swift/` that are written by hand over them. Six rules hold for
//! all that stands here:
//!
//! - Handles are those of `kvcore::api`, and nothing is decided here: arguments and answers are converted.
//! - What is called most goes past uniffi (`direct`).
//! - A call that takes its time is a future that waits for one `Op` and does no work itself, since it is polled
//!   on the threads of the other language (`call`).
//! - Every number is an `i64`, because neither language likes others; what does not fit is refused (`number`).
//! - Times are in milliseconds.
//! - Nothing is called `close` or `message`: Kotlin has its own.

mod administration;
mod call;
mod client;
mod direct;
mod error;
mod many;
mod node;
mod number;
mod options;
mod panic;
mod ring;
mod scan;
mod status;
mod update;

uniffi::setup_scaffolding!("distkv");

/// The version of this library.
#[uniffi::export]
pub fn version() -> String {
    kvcore::api::VERSION.to_owned()
}
