//! Tests of the administration exports on a single-node cluster.

use std::ffi::{CStr, CString, c_char};
use std::ptr;

use serde_json::Value;

use crate::bytes::distkv_bytes;
use crate::calls::*;
use crate::client::{distkv_client_close, distkv_client_free};
use crate::error::{DISTKV_CLOSED, DISTKV_INVALID_ARGUMENT, DISTKV_NOT_FOUND, distkv_error};
use crate::handles;
use crate::node::{
    distkv_node, distkv_node_close, distkv_node_free, distkv_node_id, distkv_node_leave,
    distkv_node_wait_departed,
};
use crate::options::{
    distkv_options, distkv_options_free, distkv_options_new, distkv_options_set_max_dead_fraction,
    distkv_options_set_moves_per_node, distkv_options_set_paused,
};
use crate::outcome::{code, node_and_client, null_error, ok, outcome};

fn id(node: *const distkv_node) -> CString {
    let mut text = ptr::null();
    ok(distkv_node_id(node, &raw mut text));
    // SAFETY: the node owns the string, which is copied before the node is freed.
    unsafe { CStr::from_ptr(text) }.to_owned()
}

fn read_json(call: impl FnOnce(*mut *mut distkv_bytes) -> *mut distkv_error) -> Value {
    let mut json = ptr::null_mut();
    ok(call(&raw mut json));
    serde_json::from_slice(&handles::from_raw(json).unwrap().0).unwrap()
}

#[test]
fn ring_and_plan_are_returned_as_json() {
    let (node, client) = node_and_client();
    let ring = read_json(|json| distkv_client_ring_json(client, json));
    assert_eq!(ring["partitions"], 8);
    assert_eq!(ring["nodes"][0]["id"], id(node).to_str().unwrap());
    assert_eq!(ring["nodes"][0]["replicas"], 8);
    assert!(ring["moves"].is_array() && ring["epoch"].is_u64());

    let plan = |with: *const c_char| {
        read_json(|json| distkv_client_plan_json(client, with, ptr::null(), ptr::null(), json))
    };
    assert!(plan(ptr::null())["moves"].as_array().unwrap().is_empty());
    assert!(plan(c"".as_ptr())["moves"].as_array().unwrap().is_empty());
    let moves = plan(c"1:rack-1,2".as_ptr());
    let to: Vec<_> =
        moves["moves"].as_array().unwrap().iter().map(|one| one["to"].as_str().unwrap()).collect();
    assert!(to.contains(&"new-1") && to.contains(&"new-2"), "{to:?}");
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn tune_changes_only_the_given_settings() {
    let (node, client) = node_and_client();
    let tune = |options| read_json(|json| distkv_client_tune(client, options, json));
    let before = tune(ptr::null());
    assert_eq!(before["moves_per_node"], 1);
    assert_eq!(before["paused"], false);

    let options = distkv_options_new();
    ok(distkv_options_set_moves_per_node(options, 7));
    ok(distkv_options_set_paused(options, true));
    ok(distkv_client_tune(client, options, ptr::null_mut()));
    let after = tune(ptr::null());
    assert_eq!((&after["moves_per_node"], &after["paused"]), (&7.into(), &true.into()));
    assert_eq!(after["dead_node_timeout_ms"], before["dead_node_timeout_ms"]);

    ok(distkv_options_set_max_dead_fraction(options, 2.0));
    let mut json = ptr::null_mut();
    let (code, message) = outcome(distkv_client_tune(client, options, &raw mut json));
    assert_eq!(code, DISTKV_INVALID_ARGUMENT);
    assert!(message.contains("setting=`max_dead_milli`"), "{message}");
    assert!(json.is_null());
    distkv_options_free(options);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn unknown_node_is_not_found() {
    let (node, client) = node_and_client();
    let unknown_id = c"00000000000000ff".as_ptr();
    let none = ptr::null();
    let mut json = ptr::null_mut();
    for error in [
        distkv_client_leave(client, unknown_id, none),
        distkv_client_remove(client, unknown_id, true, none),
        distkv_client_transfer(client, 0, unknown_id, none),
        distkv_client_transfer(client, 70_000, unknown_id, none),
        distkv_client_plan_json(client, ptr::null(), unknown_id, none, &raw mut json),
    ] {
        assert_eq!(code(error), DISTKV_NOT_FOUND);
    }
    assert!(json.is_null());
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn the_last_node_can_neither_leave_nor_be_removed() {
    let (node, client) = node_and_client();
    let own_id = id(node);
    for error in [
        distkv_client_leave(client, own_id.as_ptr(), ptr::null()),
        distkv_client_remove(client, own_id.as_ptr(), true, ptr::null()),
        distkv_node_leave(node, 30_000),
    ] {
        assert_eq!(code(error), DISTKV_INVALID_ARGUMENT);
    }
    let mut departed = true;
    ok(distkv_node_wait_departed(node, 1, &raw mut departed));
    assert!(!departed);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn errors_name_the_invalid_argument() {
    let (node, client) = node_and_client();
    let text = c"00000000000000ff".as_ptr();
    let none = ptr::null::<distkv_options>();
    let mut json = ptr::null_mut();
    let mut departed = false;
    let out = &raw mut json;
    for (name, error) in [
        ("client", distkv_client_ring_json(ptr::null(), out)),
        ("json", distkv_client_ring_json(client, ptr::null_mut())),
        ("client", distkv_client_plan_json(ptr::null(), text, text, none, out)),
        ("json", distkv_client_plan_json(client, text, text, none, ptr::null_mut())),
        ("client", distkv_client_leave(ptr::null(), text, none)),
        ("node", distkv_client_leave(client, ptr::null(), none)),
        ("client", distkv_client_remove(ptr::null(), text, false, none)),
        ("node", distkv_client_remove(client, ptr::null(), false, none)),
        ("client", distkv_client_transfer(ptr::null(), 0, text, none)),
        ("node", distkv_client_transfer(client, 0, ptr::null(), none)),
        ("client", distkv_client_tune(ptr::null(), none, out)),
        ("node", distkv_node_leave(ptr::null(), 1)),
        ("node", distkv_node_wait_departed(ptr::null(), 1, &raw mut departed)),
        ("departed", distkv_node_wait_departed(node, 1, ptr::null_mut())),
    ] {
        assert_eq!(outcome(error), null_error(name));
    }
    let call = |with, without| {
        let mut json = ptr::null_mut();
        outcome(distkv_client_plan_json(client, with, without, none, &raw mut json))
    };
    for with in [c"heavy", c"1,", c",", c"1:", c":rack", c"1:a,,2"] {
        let (code, message) = call(with.as_ptr(), ptr::null());
        assert_eq!(code, DISTKV_INVALID_ARGUMENT, "{with:?}");
        assert!(message.contains("newcomer=`"), "{message}");
    }
    for (with, without) in [(c"0", c""), (c"nan", c""), (c"", c"no id"), (c"\xff", c"")] {
        let (code, _) = call(with.as_ptr(), without.as_ptr());
        assert_eq!(code, DISTKV_INVALID_ARGUMENT, "{with:?} {without:?}");
    }
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn closed_handles_return_closed() {
    let (node, client) = node_and_client();
    ok(distkv_client_close(client));
    ok(distkv_node_close(node));
    let text = c"00000000000000ff".as_ptr();
    let none = ptr::null::<distkv_options>();
    let mut json = ptr::null_mut();
    let mut departed = true;
    for error in [
        distkv_client_ring_json(client, &raw mut json),
        distkv_client_plan_json(client, ptr::null(), ptr::null(), none, &raw mut json),
        distkv_client_leave(client, text, none),
        distkv_client_remove(client, text, false, none),
        distkv_client_transfer(client, 0, text, none),
        distkv_client_tune(client, none, &raw mut json),
        distkv_node_leave(node, 0),
        distkv_node_wait_departed(node, 0, &raw mut departed),
    ] {
        assert_eq!(code(error), DISTKV_CLOSED);
    }
    assert!(json.is_null() && !departed);
    distkv_client_free(client);
    distkv_node_free(node);
}
