//! Test helpers that use the exports as a C caller would.

use std::ffi::CStr;
use std::ptr;

use crate::bootstrap_options::distkv_options_set_partitions;
use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::{
    DISTKV_INVALID_ARGUMENT, DISTKV_OK, distkv_error, distkv_error_code, distkv_error_free,
    distkv_error_message,
};
use crate::node::{distkv_node, distkv_node_client, distkv_node_open_v};
use crate::options::{distkv_options_free, distkv_options_new};
use crate::version::DISTKV_API_VERSION;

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

/// The [`outcome`] of a call whose argument `name` is null.
pub fn null_error(name: &str) -> (i32, String) {
    (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}`"))
}

/// Borrows a string as a slice.
pub fn slice(text: &str) -> distkv_slice {
    distkv_slice::borrowed(text.as_bytes())
}

/// Starts an in-memory node with eight partitions and creates a client of it.
pub fn node_and_client() -> (*mut distkv_node, *mut distkv_client) {
    let mut node = ptr::null_mut();
    let mut client = ptr::null_mut();
    let options = distkv_options_new();
    ok(distkv_options_set_partitions(options, 8));
    ok(distkv_node_open_v(DISTKV_API_VERSION, options, &raw mut node));
    distkv_options_free(options);
    ok(distkv_node_client(node, &raw mut client));
    (node, client)
}
