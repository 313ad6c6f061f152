//! Tests of the scan exports on an in-process node.

use std::ptr;

use super::*;
use crate::answers::{distkv_answers_free, distkv_answers_len, distkv_answers_revision};
use crate::bytes;
use crate::call_options::{
    DISTKV_CONSISTENCY_STALE, DISTKV_PREFER_NEAREST, distkv_options_set_consistency,
    distkv_options_set_end, distkv_options_set_keys_only, distkv_options_set_limit,
    distkv_options_set_prefer, distkv_options_set_prefix, distkv_options_set_reverse,
    distkv_options_set_start,
};
use crate::client::{distkv_client_close, distkv_client_free};
use crate::error::DISTKV_CLOSED;
use crate::many::distkv_client_put_many;
use crate::node::{distkv_node_client, distkv_node_close, distkv_node_free};
use crate::options::{distkv_options_free, distkv_options_new};
use crate::outcome::{code, node_and_client, null_error, ok, outcome, slice};

fn text(borrowed: distkv_slice) -> String {
    String::from_utf8(bytes::copy(borrowed, "slice", 1 << 20).unwrap().to_vec()).unwrap()
}

/// Puts each key with its uppercase form as the value, and returns the revisions.
fn put(client: *const distkv_client, keys: &[String]) -> Vec<u64> {
    let values: Vec<String> = keys.iter().map(|key| key.to_uppercase()).collect();
    let keys: Vec<_> = keys.iter().map(|key| slice(key)).collect();
    let values: Vec<_> = values.iter().map(|value| slice(value)).collect();
    let keys_ptr = keys.as_ptr();
    let values_ptr = values.as_ptr();
    let count = keys.len();
    let mut answers = ptr::null_mut();
    ok(distkv_client_put_many(client, keys_ptr, values_ptr, count, ptr::null(), &raw mut answers));
    assert_eq!(distkv_answers_len(answers), count);
    let revisions = (0..count).map(|index| distkv_answers_revision(answers, index)).collect();
    distkv_answers_free(answers);
    revisions
}

fn begin(client: *const distkv_client, options: *const distkv_options) -> *mut distkv_scan {
    let mut scan = ptr::null_mut();
    ok(distkv_client_scan(client, options, &raw mut scan));
    scan
}

fn next(scan: *const distkv_scan) -> Option<(String, String, u64)> {
    let mut found = false;
    let mut revision = 0;
    let mut key = distkv_slice::empty();
    let mut value = distkv_slice::empty();
    ok(distkv_scan_next(scan, &raw mut found, &raw mut key, &raw mut value, &raw mut revision));
    if !found {
        assert!(key.data.is_null() && value.data.is_null() && revision == 0);
        return None;
    }
    Some((text(key), text(value), revision))
}

/// Calls `distkv_scan_next` without the optional outputs.
fn advance(scan: *const distkv_scan, found: *mut bool) -> *mut distkv_error {
    distkv_scan_next(scan, found, ptr::null_mut(), ptr::null_mut(), ptr::null_mut())
}

/// Returns the keys of a scan, and frees `options`.
fn keys(client: *const distkv_client, options: *mut distkv_options) -> Vec<String> {
    let scan = begin(client, options);
    distkv_options_free(options);
    let keys = std::iter::from_fn(|| next(scan)).map(|(key, ..)| key).collect();
    // An exhausted scan stays exhausted.
    assert_eq!(next(scan), None);
    distkv_scan_free(scan);
    keys
}

#[test]
fn returns_every_pair_once_in_order() {
    let (node, client) = node_and_client();
    // More than one page.
    let all: Vec<String> = (0..2500).map(|number| format!("key/{number:05}")).collect();
    let revisions = put(client, &all);
    let scan = begin(client, ptr::null());
    for (key, revision) in all.iter().zip(revisions) {
        assert_ne!(revision, 0);
        assert_eq!(next(scan), Some((key.clone(), key.to_uppercase(), revision)));
    }
    assert_eq!(next(scan), None);
    distkv_scan_free(scan);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn options_select_the_results() {
    let (node, client) = node_and_client();
    let all = ["a", "b/1", "b/2", "b/3", "c"].map(str::to_owned);
    put(client, &all);

    assert_eq!(keys(client, ptr::null_mut()), all);

    let options = distkv_options_new();
    ok(distkv_options_set_prefix(options, slice("b/")));
    assert_eq!(keys(client, options), ["b/1", "b/2", "b/3"]);

    let options = distkv_options_new();
    ok(distkv_options_set_start(options, slice("b")));
    ok(distkv_options_set_end(options, slice("b/3")));
    ok(distkv_options_set_reverse(options, true));
    assert_eq!(keys(client, options), ["b/2", "b/1"]);

    let options = distkv_options_new();
    ok(distkv_options_set_limit(options, 2));
    assert_eq!(keys(client, options), ["a", "b/1"]);

    for limit in [0, u64::MAX] {
        let options = distkv_options_new();
        ok(distkv_options_set_limit(options, limit));
        assert_eq!(keys(client, options).len(), if limit == 0 { 0 } else { 5 });
    }

    let options = distkv_options_new();
    ok(distkv_options_set_start(options, slice("c")));
    ok(distkv_options_set_end(options, slice("a")));
    assert_eq!(keys(client, options), Vec::<String>::new());

    let options = distkv_options_new();
    ok(distkv_options_set_consistency(options, DISTKV_CONSISTENCY_STALE));
    ok(distkv_options_set_prefer(options, DISTKV_PREFER_NEAREST));
    assert_eq!(keys(client, options), all);

    let options = distkv_options_new();
    ok(distkv_options_set_keys_only(options, true));
    let scan = begin(client, options);
    distkv_options_free(options);
    let (key, value, revision) = next(scan).unwrap();
    assert_eq!((key.as_str(), value.as_str()), ("a", ""));
    assert_ne!(revision, 0);
    distkv_scan_free(scan);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn borrowed_slices_are_valid_until_the_scan_is_freed() {
    let (node, client) = node_and_client();
    put(client, &["key".to_owned()]);
    let scan = begin(client, ptr::null());
    let mut found = false;
    let mut key = distkv_slice::empty();
    let mut value = distkv_slice::empty();
    let key_ptr = &raw mut key;
    let value_ptr = &raw mut value;
    ok(distkv_scan_next(scan, &raw mut found, key_ptr, value_ptr, ptr::null_mut()));
    assert!(found);
    distkv_client_free(client);
    distkv_node_free(node);
    ok(distkv_scan_close(scan));
    assert_eq!((text(key), text(value)), ("key".to_owned(), "KEY".to_owned()));
    distkv_scan_free(scan);
}

#[test]
fn closed_scan_returns_closed_and_clears_outputs() {
    let (node, client) = node_and_client();
    put(client, &["a".to_owned(), "b".to_owned()]);
    let scan = begin(client, ptr::null());
    assert_eq!(next(scan).unwrap().0, "a");
    for _ in 0..2 {
        ok(distkv_scan_close(scan));
    }
    let mut found = true;
    let mut revision = 9;
    let mut key = slice("left");
    let mut value = slice("over");
    let failed =
        distkv_scan_next(scan, &raw mut found, &raw mut key, &raw mut value, &raw mut revision);
    assert_eq!(outcome(failed), (DISTKV_CLOSED, "the handle was closed handle=`scan`".into()));
    assert!(!found && key.data.is_null() && key.len == 0 && value.len == 0 && revision == 0);
    distkv_scan_free(scan);
    // Frees a scan that was never read.
    distkv_scan_free(begin(client, ptr::null()));
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn a_scan_ends_with_its_client_or_node() {
    let (node, client) = node_and_client();
    put(client, &["a".to_owned()]);
    let scan = begin(client, ptr::null());
    ok(distkv_client_close(client));
    let mut found = true;
    assert_eq!(code(advance(scan, &raw mut found)), DISTKV_CLOSED);
    assert!(!found);
    let mut another = scan;
    assert_eq!(code(distkv_client_scan(client, ptr::null(), &raw mut another)), DISTKV_CLOSED);
    assert!(another.is_null());
    distkv_client_free(client);
    distkv_scan_free(scan);

    let mut client = ptr::null_mut();
    ok(distkv_node_client(node, &raw mut client));
    let scan = begin(client, ptr::null());
    ok(distkv_node_close(node));
    assert_eq!(code(advance(scan, &raw mut found)), DISTKV_CLOSED);
    distkv_node_free(node);
    distkv_client_free(client);
    distkv_scan_free(scan);
}

#[test]
fn null_arguments_are_rejected() {
    let (node, client) = node_and_client();
    let scan = begin(client, ptr::null());
    let mut found = true;
    for (name, error) in [
        ("scan", distkv_client_scan(client, ptr::null(), ptr::null_mut())),
        ("scan", advance(ptr::null(), &raw mut found)),
        ("found", advance(scan, ptr::null_mut())),
        ("scan", distkv_scan_close(ptr::null())),
    ] {
        assert_eq!(outcome(error), null_error(name));
    }
    assert!(!found);
    distkv_scan_free(scan);
    distkv_scan_free(ptr::null_mut());

    let mut scan = scan;
    assert_eq!(
        outcome(distkv_client_scan(ptr::null(), ptr::null(), &raw mut scan)),
        null_error("client")
    );
    assert!(scan.is_null());
    distkv_client_free(client);
    distkv_node_free(node);
}
