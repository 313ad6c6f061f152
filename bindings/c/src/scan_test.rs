//! Scans over a node in this process, driven through the exports as C would.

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
use crate::error::{DISTKV_CLOSED, DISTKV_INVALID_ARGUMENT};
use crate::many::distkv_client_put_many;
use crate::node::{
    distkv_node, distkv_node_client, distkv_node_close, distkv_node_free, distkv_node_open_v,
};
use crate::options::{distkv_options_free, distkv_options_new};
use crate::outcome::{code, lent, ok, outcome};
use crate::version::DISTKV_API_VERSION;

fn text(lent: distkv_slice) -> String {
    String::from_utf8(bytes::copy(lent, "lent", 1 << 20).unwrap().to_vec()).unwrap()
}

fn node_and_client() -> (*mut distkv_node, *mut distkv_client) {
    let (mut node, mut client) = (ptr::null_mut(), ptr::null_mut());
    ok(distkv_node_open_v(DISTKV_API_VERSION, ptr::null(), &raw mut node));
    ok(distkv_node_client(node, &raw mut client));
    (node, client)
}

/// Puts keys, each of which has itself in capitals as its value; their revisions.
fn put(client: *const distkv_client, keys: &[String]) -> Vec<u64> {
    let values: Vec<String> = keys.iter().map(|key| key.to_uppercase()).collect();
    let keys: Vec<_> = keys.iter().map(|key| lent(key)).collect();
    let values: Vec<_> = values.iter().map(|value| lent(value)).collect();
    let (keys_at, values_at, count) = (keys.as_ptr(), values.as_ptr(), keys.len());
    let mut answers = ptr::null_mut();
    ok(distkv_client_put_many(client, keys_at, values_at, count, ptr::null(), &raw mut answers));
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
    let (mut found, mut revision) = (false, 0);
    let (mut key, mut value) = (distkv_slice::nothing(), distkv_slice::nothing());
    ok(distkv_scan_next(scan, &raw mut found, &raw mut key, &raw mut value, &raw mut revision));
    if !found {
        assert!(key.data.is_null() && value.data.is_null() && revision == 0);
        return None;
    }
    Some((text(key), text(value), revision))
}

/// The keys that a scan finds with these options, which it frees.
fn keys(client: *const distkv_client, options: *mut distkv_options) -> Vec<String> {
    let scan = begin(client, options);
    distkv_options_free(options);
    let keys = std::iter::from_fn(|| next(scan)).map(|(key, ..)| key).collect();
    // It has ended, and stays so.
    assert_eq!(next(scan), None);
    distkv_scan_free(scan);
    keys
}

#[test]
fn every_pair_comes_once_and_in_order() {
    let (node, client) = node_and_client();
    // More than are read at once.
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
fn options_choose_what_comes() {
    let (node, client) = node_and_client();
    let all = ["a", "b/1", "b/2", "b/3", "c"].map(str::to_owned);
    put(client, &all);

    assert_eq!(keys(client, ptr::null_mut()), all);

    let options = distkv_options_new();
    ok(distkv_options_set_prefix(options, lent("b/")));
    assert_eq!(keys(client, options), ["b/1", "b/2", "b/3"]);

    let options = distkv_options_new();
    ok(distkv_options_set_start(options, lent("b")));
    ok(distkv_options_set_end(options, lent("b/3")));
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
    ok(distkv_options_set_start(options, lent("c")));
    ok(distkv_options_set_end(options, lent("a")));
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
fn what_was_lent_outlasts_all_but_the_scan() {
    let (node, client) = node_and_client();
    put(client, &["key".to_owned()]);
    let scan = begin(client, ptr::null());
    let mut found = false;
    let (mut key, mut value) = (distkv_slice::nothing(), distkv_slice::nothing());
    let (key_at, value_at) = (&raw mut key, &raw mut value);
    ok(distkv_scan_next(scan, &raw mut found, key_at, value_at, ptr::null_mut()));
    assert!(found);
    distkv_client_free(client);
    distkv_node_free(node);
    ok(distkv_scan_close(scan));
    assert_eq!((text(key), text(value)), ("key".to_owned(), "KEY".to_owned()));
    distkv_scan_free(scan);
}

#[test]
fn a_closed_scan_answers_closed_and_empties_its_outputs() {
    let (node, client) = node_and_client();
    put(client, &["a".to_owned(), "b".to_owned()]);
    let scan = begin(client, ptr::null());
    assert_eq!(next(scan).unwrap().0, "a");
    for _ in 0..2 {
        ok(distkv_scan_close(scan));
    }
    let (mut found, mut revision) = (true, 9);
    let (mut key, mut value) = (lent("left"), lent("over"));
    let failed =
        distkv_scan_next(scan, &raw mut found, &raw mut key, &raw mut value, &raw mut revision);
    assert_eq!(outcome(failed), (DISTKV_CLOSED, "the handle was closed handle=`scan`".into()));
    assert!(!found && key.data.is_null() && key.len == 0 && value.len == 0 && revision == 0);
    distkv_scan_free(scan);
    // One that was never begun.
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
    let (none, nothing) = (ptr::null_mut(), ptr::null_mut());
    assert_eq!(code(distkv_scan_next(scan, &raw mut found, nothing, nothing, none)), DISTKV_CLOSED);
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
    assert_eq!(code(distkv_scan_next(scan, &raw mut found, nothing, nothing, none)), DISTKV_CLOSED);
    distkv_node_free(node);
    distkv_client_free(client);
    distkv_scan_free(scan);
}

#[test]
fn what_makes_no_sense_is_refused() {
    let (node, client) = node_and_client();
    let scan = begin(client, ptr::null());
    let (none, nothing, mut found) = (ptr::null_mut(), ptr::null_mut(), true);
    for (name, error) in [
        ("scan", distkv_client_scan(client, ptr::null(), ptr::null_mut())),
        ("scan", distkv_scan_next(ptr::null(), &raw mut found, nothing, nothing, none)),
        ("found", distkv_scan_next(scan, ptr::null_mut(), nothing, nothing, none)),
        ("scan", distkv_scan_close(ptr::null())),
    ] {
        assert_eq!(
            outcome(error),
            (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}`"))
        );
    }
    assert!(!found);
    distkv_scan_free(scan);
    distkv_scan_free(ptr::null_mut());

    let mut scan = scan;
    assert_eq!(
        outcome(distkv_client_scan(ptr::null(), ptr::null(), &raw mut scan)),
        (DISTKV_INVALID_ARGUMENT, "argument is null argument=`client`".to_owned())
    );
    assert!(scan.is_null());
    distkv_client_free(client);
    distkv_node_free(node);
}
