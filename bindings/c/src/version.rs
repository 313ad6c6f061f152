//! The library version, and the check that the library supports the caller's ABI version.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::{Error, Kind, Result};

/// The version of the ABI this header describes, incremented with every addition. The macros distkv_node_open
/// and distkv_client_open pass it on, so that a library older than the header returns DISTKV_UNSUPPORTED instead
/// of misbehaving.
// BEGIN GENERATED: c_version
pub const DISTKV_API_VERSION: u32 = 15;
// END GENERATED

/// The version of the library, such as "0.5.0". The string is static; do not free it. This function will never
/// change. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}

/// Refuses a program compiled against an ABI that this library does not have.
pub(crate) fn check(requested: u32) -> Result<()> {
    if (1..=DISTKV_API_VERSION).contains(&requested) {
        return Ok(());
    }
    Err(Error::new(Kind::Unsupported, "the program needs another version of the library")
        .with("asked", requested)
        .with("supported", DISTKV_API_VERSION)
        .with("library", env!("CARGO_PKG_VERSION")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_that_exist_are_accepted() {
        assert!((1..=DISTKV_API_VERSION).all(|version| check(version).is_ok()));
        for invalid in [0, DISTKV_API_VERSION + 1, u32::MAX] {
            assert_eq!(check(invalid).unwrap_err().kind(), Kind::Unsupported);
        }
    }

    #[test]
    fn library_version_matches_the_core() {
        assert_eq!(env!("CARGO_PKG_VERSION"), kvcore::api::VERSION);
    }
}
