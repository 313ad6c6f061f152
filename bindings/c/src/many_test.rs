//! Tests of the multi-key exports.

use kvcore::api::Bytes;

use super::*;
use crate::answers::{
    distkv_answers_consistency, distkv_answers_error, distkv_answers_existed, distkv_answers_found,
    distkv_answers_free, distkv_answers_len, distkv_answers_revision, distkv_answers_value,
};
use crate::call_options::{
    DISTKV_CONSISTENCY_LINEARIZABLE, DISTKV_CONSISTENCY_STALE, DISTKV_PREFER_NEAREST,
    distkv_options_set_consistency, distkv_options_set_if_revision, distkv_options_set_prefer,
};
use crate::client::{distkv_client_close, distkv_client_free};
use crate::error::{DISTKV_CLOSED, DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE};
use crate::node::distkv_node_free;
use crate::options::{distkv_options_free, distkv_options_new};
use crate::outcome::{code, node_and_client, null_error, ok, outcome, slice};

/// Asserts that a call succeeds with `count` results.
fn expect_results(
    count: usize,
    call: impl FnOnce(*mut *mut distkv_answers) -> *mut distkv_error,
) -> *mut distkv_answers {
    let mut answers = ptr::null_mut();
    ok(call(&raw mut answers));
    assert_eq!(distkv_answers_len(answers), count);
    for index in 0..count {
        ok(distkv_answers_error(answers, index));
    }
    answers
}

/// Asserts that a failed call clears its output, and returns the error.
fn expect_error(call: impl FnOnce(*mut *mut distkv_answers) -> *mut distkv_error) -> (i32, String) {
    let mut answers = ptr::dangling_mut();
    let outcome = outcome(call(&raw mut answers));
    assert!(answers.is_null());
    outcome
}

fn value(answers: *const distkv_answers, index: usize) -> Option<Bytes> {
    let value = distkv_answers_value(answers, index);
    distkv_answers_found(answers, index).then(|| bytes::copy(value, "value", VALUE_BYTES).unwrap())
}

#[test]
fn put_many_and_get_many_preserve_order() {
    let (node, client) = node_and_client();
    let keys: Vec<String> = (0..500).map(|number| format!("key/{}", number * 7 % 500)).collect();
    let key_slices: Vec<_> = keys.iter().map(|key| slice(key)).collect();
    // The value of each is its key, but the last is empty.
    let mut values = key_slices.clone();
    values[499] = distkv_slice::empty();
    let keys_ptr = key_slices.as_ptr();
    let values_ptr = values.as_ptr();
    let put = expect_results(500, |answers| {
        distkv_client_put_many(client, keys_ptr, values_ptr, 500, ptr::null(), answers)
    });

    let mut requested = key_slices.clone();
    requested.push(slice("absent"));
    requested.push(key_slices[0]);
    let got = expect_results(502, |answers| {
        distkv_client_get_many(client, requested.as_ptr(), 502, ptr::null(), answers)
    });
    // Results outlive the client and node.
    distkv_client_free(client);
    distkv_node_free(node);
    for (index, key) in keys.iter().enumerate() {
        let expected = if index == 499 { "" } else { key };
        assert_eq!(value(got, index).unwrap(), expected);
        assert_ne!(distkv_answers_revision(put, index), 0);
        assert_eq!(distkv_answers_revision(got, index), distkv_answers_revision(put, index));
        assert_eq!(distkv_answers_consistency(got, index), DISTKV_CONSISTENCY_LINEARIZABLE);
        assert!(!distkv_answers_found(put, index) && !distkv_answers_existed(put, index));
    }
    assert_eq!((value(got, 500), distkv_answers_revision(got, 500)), (None, 0));
    assert_eq!(value(got, 501).unwrap(), keys[0]);
    distkv_answers_free(put);
    distkv_answers_free(got);
}

#[test]
fn batch_applies_in_order_and_is_reusable() {
    let (node, client) = node_and_client();
    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, slice("a"), slice("1")));
    ok(distkv_batch_put(batch, slice("b"), slice("2")));
    ok(distkv_batch_delete(batch, slice("a")));
    ok(distkv_batch_delete(batch, slice("absent")));
    for _ in 0..2 {
        let results =
            expect_results(4, |answers| distkv_client_batch(client, batch, ptr::null(), answers));
        assert_ne!(distkv_answers_revision(results, 0), 0);
        assert_ne!(distkv_answers_revision(results, 1), 0);
        // Written earlier in the same batch.
        assert!(distkv_answers_existed(results, 2));
        assert!(!distkv_answers_existed(results, 3));
        distkv_answers_free(results);
    }
    distkv_batch_free(batch);
    let requested = [slice("a"), slice("b")];
    let got = expect_results(2, |answers| {
        distkv_client_get_many(client, requested.as_ptr(), 2, ptr::null(), answers)
    });
    assert_eq!(value(got, 0), None);
    assert_eq!(value(got, 1).unwrap(), "2");
    distkv_answers_free(got);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn results_report_their_consistency_level() {
    let (node, client) = node_and_client();
    let key = slice("key");
    let key_ptr = &raw const key;
    let none = ptr::null();
    let put = expect_results(1, |answers| {
        distkv_client_put_many(client, key_ptr, key_ptr, 1, none, answers)
    });
    distkv_answers_free(put);
    let options = distkv_options_new();
    ok(distkv_options_set_prefer(options, DISTKV_PREFER_NEAREST));
    for consistency in [DISTKV_CONSISTENCY_LINEARIZABLE, DISTKV_CONSISTENCY_STALE] {
        ok(distkv_options_set_consistency(options, consistency));
        let got = expect_results(1, |answers| {
            distkv_client_get_many(client, key_ptr, 1, options, answers)
        });
        // On a single node, even a stale read sees every acknowledged write.
        assert_eq!(value(got, 0).unwrap(), "key");
        assert_eq!(distkv_answers_consistency(got, 0), consistency);
        distkv_answers_free(got);
    }
    distkv_options_free(options);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn empty_requests_succeed() {
    let (node, client) = node_and_client();
    let none = ptr::null();
    let options = ptr::null();
    let batch = distkv_batch_new();
    for answers in [
        expect_results(0, |answers| distkv_client_get_many(client, none, 0, options, answers)),
        expect_results(0, |answers| {
            distkv_client_put_many(client, none, none, 0, options, answers)
        }),
        expect_results(0, |answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert!(!answers.is_null());
        distkv_answers_free(answers);
    }
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn invalid_argument_fails_the_whole_call() {
    let (node, client) = node_and_client();
    let one = slice("k");
    let empty = slice("");
    let key = &raw const one;
    let none = ptr::null();
    let no_options = ptr::null();
    let batch = distkv_batch_new();
    let null_array = |name: &str| {
        (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}` count=`1`"))
    };
    let no_client = ptr::null();
    let no_answers = ptr::null_mut();
    let get = |client, keys, answers| distkv_client_get_many(client, keys, 1, no_options, answers);
    let put = |client, keys, values, answers| {
        distkv_client_put_many(client, keys, values, 1, no_options, answers)
    };
    let apply = |client, batch, answers| distkv_client_batch(client, batch, no_options, answers);
    assert_eq!(outcome(get(client, key, no_answers)), null_error("answers"));
    assert_eq!(outcome(put(client, key, key, no_answers)), null_error("answers"));
    assert_eq!(outcome(apply(client, batch, no_answers)), null_error("answers"));
    assert_eq!(expect_error(|answers| get(no_client, key, answers)), null_error("client"));
    assert_eq!(expect_error(|answers| put(no_client, key, key, answers)), null_error("client"));
    assert_eq!(expect_error(|answers| apply(no_client, batch, answers)), null_error("client"));
    assert_eq!(expect_error(|answers| apply(client, ptr::null(), answers)), null_error("batch"));
    assert_eq!(expect_error(|answers| get(client, none, answers)), null_array("keys"));
    assert_eq!(expect_error(|answers| put(client, none, key, answers)), null_array("keys"));
    assert_eq!(expect_error(|answers| put(client, key, none, answers)), null_array("values"));
    assert_eq!(outcome(distkv_batch_put(ptr::null_mut(), one, one)), null_error("batch"));
    assert_eq!(outcome(distkv_batch_delete(ptr::null_mut(), one)), null_error("batch"));
    distkv_batch_free(ptr::null_mut());

    let two = [one, empty];
    let (error_code, message) = expect_error(|answers| {
        distkv_client_put_many(client, two.as_ptr(), two.as_ptr(), 2, no_options, answers)
    });
    assert_eq!(error_code, DISTKV_INVALID_ARGUMENT);
    assert!(message.starts_with("key is empty"), "{message}");
    let (error_code, message) = expect_error(|answers| {
        distkv_client_get_many(client, two.as_ptr(), 2, no_options, answers)
    });
    assert_eq!(error_code, DISTKV_INVALID_ARGUMENT);
    assert!(message.starts_with("key is empty"), "{message}");
    for error in [distkv_batch_put(batch, empty, one), distkv_batch_delete(batch, empty)] {
        assert_eq!(code(error), DISTKV_INVALID_ARGUMENT);
    }

    let options = distkv_options_new();
    ok(distkv_options_set_if_revision(options, 7));
    ok(distkv_batch_put(batch, one, one));
    for (code, message) in [
        expect_error(|answers| distkv_client_get_many(client, key, 1, options, answers)),
        expect_error(|answers| distkv_client_put_many(client, key, key, 1, options, answers)),
        expect_error(|answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert_eq!(code, DISTKV_INVALID_ARGUMENT);
        assert!(message.contains("condition"), "{message}");
    }
    distkv_options_free(options);

    // The rejected calls wrote nothing.
    let got =
        expect_results(1, |answers| distkv_client_get_many(client, key, 1, no_options, answers));
    assert_eq!(value(got, 0), None);
    distkv_answers_free(got);
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn oversized_arguments_are_rejected_unread() {
    let (node, client) = node_and_client();
    let one = slice("k");
    let key = &raw const one;
    let options = ptr::null();
    let count = usize::MAX;
    for error in [
        expect_error(|answers| distkv_client_get_many(client, key, count, options, answers)),
        expect_error(|answers| distkv_client_put_many(client, key, key, count, options, answers)),
    ] {
        assert_eq!(
            error,
            (DISTKV_TOO_LARGE, format!("too many keys count=`{count}` limit=`10000`"))
        );
    }
    let oversized = distkv_slice { data: b"k".as_ptr(), len: usize::MAX };
    let (error_code, message) = expect_error(|answers| {
        distkv_client_get_many(client, [one, oversized].as_ptr(), 2, options, answers)
    });
    assert_eq!(error_code, DISTKV_TOO_LARGE);
    assert!(message.ends_with("limit=`16384` index=`1`"), "{message}");

    // 3 x 8 MiB exceeds the total limit.
    let large = vec![0; VALUE_BYTES];
    let large = distkv_slice::borrowed(&large);
    let keys = [slice("a"), slice("b"), slice("c")];
    let values = [large; 3];
    assert_eq!(
        expect_error(|answers| {
            distkv_client_put_many(client, keys.as_ptr(), values.as_ptr(), 3, options, answers)
        }),
        (DISTKV_TOO_LARGE, "values are too large in total limit=`16777216`".to_owned())
    );

    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, one, large));
    let (error_code, message) = outcome(distkv_batch_put(batch, one, large));
    assert_eq!(error_code, DISTKV_TOO_LARGE);
    assert!(message.starts_with("batch is too large bytes="), "{message}");
    assert_eq!(code(distkv_batch_put(batch, oversized, one)), DISTKV_TOO_LARGE);
    assert_eq!(code(distkv_batch_put(batch, one, oversized)), DISTKV_TOO_LARGE);
    // The batch is unchanged, and still accepts smaller changes.
    for _ in 1..BATCH_OPERATIONS {
        ok(distkv_batch_delete(batch, one));
    }
    assert_eq!(
        outcome(distkv_batch_delete(batch, one)),
        (
            DISTKV_TOO_LARGE,
            "batch has too many operations operations=`10001` limit=`10000`".to_owned()
        )
    );
    let results = expect_results(BATCH_OPERATIONS, |answers| {
        distkv_client_batch(client, batch, options, answers)
    });
    assert!(distkv_answers_existed(results, 1) && !distkv_answers_existed(results, 2));
    distkv_answers_free(results);
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn closed_client_returns_closed() {
    let (node, client) = node_and_client();
    let one = slice("k");
    let key = &raw const one;
    let options = ptr::null();
    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, one, one));
    ok(distkv_client_close(client));
    for (code, _) in [
        expect_error(|answers| distkv_client_get_many(client, key, 1, options, answers)),
        expect_error(|answers| distkv_client_put_many(client, key, key, 1, options, answers)),
        expect_error(|answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert_eq!(code, DISTKV_CLOSED);
    }
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}
