//! Tests of the client and node exports.

use std::ffi::CStr;
use std::ptr;

use super::*;
use crate::error::{DISTKV_CLOSED, DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE, DISTKV_UNSUPPORTED};
use crate::node::{
    distkv_node, distkv_node_address, distkv_node_client, distkv_node_close, distkv_node_cluster,
    distkv_node_free, distkv_node_id, distkv_node_open_v,
};
use crate::outcome::{code, node_and_client, null_error, ok, outcome, slice};
use crate::version::DISTKV_API_VERSION;

/// Reads the key `k` without the optional outputs.
fn get_into(client: *const distkv_client, value: *mut *mut distkv_bytes) -> *mut distkv_error {
    distkv_client_get(client, slice("k"), ptr::null(), ptr::null_mut(), value, ptr::null_mut())
}

fn get(client: *const distkv_client, key: &str) -> (bool, Option<Vec<u8>>, u64) {
    let mut found = false;
    let mut value = ptr::null_mut();
    let mut revision = 0;
    let found_ptr = &raw mut found;
    let value_ptr = &raw mut value;
    let revision_ptr = &raw mut revision;
    ok(distkv_client_get(client, slice(key), ptr::null(), found_ptr, value_ptr, revision_ptr));
    (found, handles::from_raw(value).map(|value| value.0.to_vec()), revision)
}

#[test]
fn puts_gets_and_deletes() {
    let (node, client) = node_and_client();
    assert_eq!(get(client, "city"), (false, None, 0));

    let mut revision = 0;
    ok(distkv_client_put(client, slice("city"), slice("Vienna"), ptr::null(), &raw mut revision));
    assert_ne!(revision, 0);
    assert_eq!(get(client, "city"), (true, Some(b"Vienna".to_vec()), revision));

    let empty = distkv_slice { data: ptr::null(), len: 0 };
    ok(distkv_client_put(client, slice("empty"), empty, ptr::null(), ptr::null_mut()));
    let (found, value, _) = get(client, "empty");
    assert_eq!((found, value), (true, Some(Vec::new())));

    for expected in [true, false] {
        let mut existed = !expected;
        ok(distkv_client_delete(client, slice("city"), ptr::null(), &raw mut existed));
        assert_eq!(existed, expected);
    }
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn rejected_call_returns_an_error_and_clears_outputs() {
    let (node, client) = node_and_client();
    let mut revision = 99;
    let put = distkv_client_put(client, slice(""), slice(""), ptr::null(), &raw mut revision);
    let (code, message) = outcome(put);
    assert_eq!(code, DISTKV_INVALID_ARGUMENT);
    assert!(message.starts_with("key is empty"), "{message}");
    assert_eq!(revision, 0);

    let long = "k".repeat(KEY_BYTES + 1);
    let mut existed = true;
    let done = distkv_client_delete(client, slice(&long), ptr::null(), &raw mut existed);
    assert_eq!(
        outcome(done),
        (DISTKV_TOO_LARGE, "key is too large bytes=`16385` limit=`16384`".into())
    );
    assert!(!existed);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn errors_name_the_null_argument() {
    let (node, client) = node_and_client();
    let key = slice("k");
    let mut out: *mut distkv_client = ptr::null_mut();
    let mut value: *mut distkv_bytes = ptr::null_mut();
    let v = DISTKV_API_VERSION;
    for (name, error) in [
        ("node", distkv_node_open_v(v, ptr::null(), ptr::null_mut())),
        ("node", distkv_node_client(ptr::null(), &raw mut out)),
        ("client", distkv_node_client(node, ptr::null_mut())),
        ("id", distkv_node_id(node, ptr::null_mut())),
        ("node", distkv_node_close(ptr::null())),
        ("endpoints", distkv_client_open_v(v, ptr::null(), ptr::null(), &raw mut out)),
        ("client", distkv_client_open_v(v, c"a:1".as_ptr(), ptr::null(), ptr::null_mut())),
        ("client", distkv_client_put(ptr::null(), key, key, ptr::null(), ptr::null_mut())),
        ("client", distkv_client_delete(ptr::null(), key, ptr::null(), ptr::null_mut())),
        ("client", distkv_client_close(ptr::null())),
        ("client", get_into(ptr::null(), &raw mut value)),
        ("value", get_into(client, ptr::null_mut())),
    ] {
        assert_eq!(outcome(error), null_error(name));
    }
    distkv_client_free(client);
    distkv_client_free(ptr::null_mut());
    distkv_node_free(node);
    distkv_node_free(ptr::null_mut());
}

#[test]
fn closed_handles_return_closed() {
    let (node, client) = node_and_client();
    let key = slice("k");
    for _ in 0..2 {
        ok(distkv_client_close(client));
    }
    let mut value = ptr::null_mut();
    for error in [
        distkv_client_put(client, key, key, ptr::null(), ptr::null_mut()),
        distkv_client_delete(client, key, ptr::null(), ptr::null_mut()),
        get_into(client, &raw mut value),
    ] {
        assert_eq!(code(error), DISTKV_CLOSED);
    }

    for _ in 0..2 {
        ok(distkv_node_close(node));
    }
    let mut text = ptr::null();
    let mut another = ptr::null_mut();
    for error in [
        distkv_node_id(node, &raw mut text),
        distkv_node_cluster(node, &raw mut text),
        distkv_node_address(node, &raw mut text),
        distkv_node_client(node, &raw mut another),
    ] {
        assert_eq!(code(error), DISTKV_CLOSED);
    }
    assert!(text.is_null() && another.is_null());
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn node_reports_its_ids_and_address() {
    let (node, client) = node_and_client();
    let text =
        |getter: extern "C" fn(*const distkv_node, *mut *const c_char) -> *mut distkv_error| {
            let mut text = ptr::null();
            ok(getter(node, &raw mut text));
            // SAFETY: the node owns the string, and is freed below.
            unsafe { CStr::from_ptr(text) }.to_str().unwrap().to_owned()
        };
    assert_eq!(text(distkv_node_id).len(), 16);
    assert_eq!(text(distkv_node_cluster).len(), 32);
    assert!(text(distkv_node_address).starts_with("127.0.0.1:"));
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn newer_api_version_is_rejected() {
    let newer = DISTKV_API_VERSION + 1;
    let mut node = ptr::null_mut();
    let mut client = ptr::null_mut();
    assert_eq!(code(distkv_node_open_v(newer, ptr::null(), &raw mut node)), DISTKV_UNSUPPORTED);
    let endpoints = c"127.0.0.1:1".as_ptr();
    assert_eq!(
        code(distkv_client_open_v(newer, endpoints, ptr::null(), &raw mut client)),
        DISTKV_UNSUPPORTED
    );
    assert!(node.is_null() && client.is_null());
}

#[test]
fn endpoints_must_parse() {
    let mut client = ptr::null_mut();
    let opened =
        distkv_client_open_v(DISTKV_API_VERSION, c"nowhere".as_ptr(), ptr::null(), &raw mut client);
    let (code, message) = outcome(opened);
    assert_eq!(code, DISTKV_INVALID_ARGUMENT);
    assert!(message.contains("address=`nowhere`"), "{message}");
}
