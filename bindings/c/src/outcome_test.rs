//! Test helpers that read errors and pass strings as a C caller would.

use std::ffi::CStr;

use crate::bytes::distkv_slice;
use crate::error::{
    DISTKV_OK, distkv_error, distkv_error_code, distkv_error_free, distkv_error_message,
};

/// The code and the message of an error, which is freed.
pub fn outcome(error: *mut distkv_error) -> (i32, String) {
    let code = distkv_error_code(error);
    // SAFETY: NUL-terminated, and copied before the error is freed.
    let message = unsafe { CStr::from_ptr(distkv_error_message(error)) };
    let message = message.to_str().unwrap().to_owned();
    distkv_error_free(error);
    (code, message)
}

/// The code of an error, which is freed.
pub fn code(error: *mut distkv_error) -> i32 {
    outcome(error).0
}

/// Checks that there is no error.
#[track_caller]
pub fn ok(error: *mut distkv_error) {
    assert_eq!(outcome(error), (DISTKV_OK, String::new()));
}

/// Text, lent for as long as it is there.
pub fn lent(text: &str) -> distkv_slice {
    distkv_slice::lent(text.as_bytes())
}
