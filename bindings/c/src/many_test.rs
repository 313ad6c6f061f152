//! Many keys in one call, driven through the exports as C would.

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
use crate::node::{distkv_node, distkv_node_client, distkv_node_free, distkv_node_open_v};
use crate::options::{distkv_options_free, distkv_options_new};
use crate::outcome::{code, lent, ok, outcome};
use crate::version::DISTKV_API_VERSION;

fn node_and_client() -> (*mut distkv_node, *mut distkv_client) {
    let (mut node, mut client) = (ptr::null_mut(), ptr::null_mut());
    ok(distkv_node_open_v(DISTKV_API_VERSION, ptr::null(), &raw mut node));
    ok(distkv_node_client(node, &raw mut client));
    (node, client)
}

/// Makes a call that succeeds, and expects that many answers.
fn answered(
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

/// Makes a call that fails, and expects the place for its answers to be emptied.
fn refused(call: impl FnOnce(*mut *mut distkv_answers) -> *mut distkv_error) -> (i32, String) {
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
fn many_are_put_and_read_in_their_order() {
    let (node, client) = node_and_client();
    let keys: Vec<String> = (0..500).map(|number| format!("key/{}", number * 7 % 500)).collect();
    let lent_keys: Vec<_> = keys.iter().map(|key| lent(key)).collect();
    // The value of each is its key, but the last is empty.
    let mut values = lent_keys.clone();
    values[499] = distkv_slice::nothing();
    let (keys_at, values_at) = (lent_keys.as_ptr(), values.as_ptr());
    let put = answered(500, |answers| {
        distkv_client_put_many(client, keys_at, values_at, 500, ptr::null(), answers)
    });

    let mut asked = lent_keys.clone();
    asked.push(lent("absent"));
    asked.push(lent_keys[0]);
    let got = answered(502, |answers| {
        distkv_client_get_many(client, asked.as_ptr(), 502, ptr::null(), answers)
    });
    // What was read stays when what it came from is gone.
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
fn a_batch_makes_its_changes_in_their_order_and_can_be_sent_again() {
    let (node, client) = node_and_client();
    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, lent("a"), lent("1")));
    ok(distkv_batch_put(batch, lent("b"), lent("2")));
    ok(distkv_batch_delete(batch, lent("a")));
    ok(distkv_batch_delete(batch, lent("absent")));
    for _ in 0..2 {
        let made = answered(4, |answers| distkv_client_batch(client, batch, ptr::null(), answers));
        assert_ne!(distkv_answers_revision(made, 0), 0);
        assert_ne!(distkv_answers_revision(made, 1), 0);
        // Put a moment before, by the same batch.
        assert!(distkv_answers_existed(made, 2));
        assert!(!distkv_answers_existed(made, 3));
        distkv_answers_free(made);
    }
    distkv_batch_free(batch);
    let asked = [lent("a"), lent("b")];
    let got = answered(2, |answers| {
        distkv_client_get_many(client, asked.as_ptr(), 2, ptr::null(), answers)
    });
    assert_eq!(value(got, 0), None);
    assert_eq!(value(got, 1).unwrap(), "2");
    distkv_answers_free(got);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn a_stale_read_says_that_it_is_one() {
    let (node, client) = node_and_client();
    let key = lent("key");
    let (at, none) = (&raw const key, ptr::null());
    let put = answered(1, |answers| distkv_client_put_many(client, at, at, 1, none, answers));
    distkv_answers_free(put);
    let options = distkv_options_new();
    ok(distkv_options_set_prefer(options, DISTKV_PREFER_NEAREST));
    for consistency in [DISTKV_CONSISTENCY_LINEARIZABLE, DISTKV_CONSISTENCY_STALE] {
        ok(distkv_options_set_consistency(options, consistency));
        let got = answered(1, |answers| distkv_client_get_many(client, at, 1, options, answers));
        // All that was acknowledged is here, in a cluster of one.
        assert_eq!(value(got, 0).unwrap(), "key");
        assert_eq!(distkv_answers_consistency(got, 0), consistency);
        distkv_answers_free(got);
    }
    distkv_options_free(options);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn nothing_at_all_is_no_error() {
    let (node, client) = node_and_client();
    let (none, options) = (ptr::null(), ptr::null());
    let batch = distkv_batch_new();
    for answers in [
        answered(0, |answers| distkv_client_get_many(client, none, 0, options, answers)),
        answered(0, |answers| distkv_client_put_many(client, none, none, 0, options, answers)),
        answered(0, |answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert!(!answers.is_null());
        distkv_answers_free(answers);
    }
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn what_makes_no_sense_is_refused_as_a_whole() {
    let (node, client) = node_and_client();
    let (one, empty) = (lent("k"), lent(""));
    let (key, none, no_options) = (&raw const one, ptr::null(), ptr::null());
    let batch = distkv_batch_new();
    let null =
        |name: &str| (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}`"));
    let null_array = |name: &str| {
        (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}` count=`1`"))
    };
    let no_answers = ptr::null_mut();
    assert_eq!(
        outcome(distkv_client_get_many(client, key, 1, no_options, no_answers)),
        null("answers")
    );
    assert_eq!(
        outcome(distkv_client_put_many(client, key, key, 1, no_options, no_answers)),
        null("answers")
    );
    assert_eq!(
        outcome(distkv_client_batch(client, batch, no_options, no_answers)),
        null("answers")
    );
    assert_eq!(
        refused(|answers| distkv_client_get_many(ptr::null(), key, 1, no_options, answers)),
        null("client")
    );
    assert_eq!(
        refused(|answers| distkv_client_put_many(ptr::null(), key, key, 1, no_options, answers)),
        null("client")
    );
    assert_eq!(
        refused(|answers| distkv_client_batch(ptr::null(), batch, no_options, answers)),
        null("client")
    );
    assert_eq!(
        refused(|answers| distkv_client_batch(client, ptr::null(), no_options, answers)),
        null("batch")
    );
    assert_eq!(
        refused(|answers| distkv_client_get_many(client, none, 1, no_options, answers)),
        null_array("keys")
    );
    assert_eq!(
        refused(|answers| distkv_client_put_many(client, none, key, 1, no_options, answers)),
        null_array("keys")
    );
    assert_eq!(
        refused(|answers| distkv_client_put_many(client, key, none, 1, no_options, answers)),
        null_array("values")
    );
    assert_eq!(outcome(distkv_batch_put(ptr::null_mut(), one, one)), null("batch"));
    assert_eq!(outcome(distkv_batch_delete(ptr::null_mut(), one)), null("batch"));
    distkv_batch_free(ptr::null_mut());

    let two = [one, empty];
    let (code_of, message) = refused(|answers| {
        distkv_client_put_many(client, two.as_ptr(), two.as_ptr(), 2, no_options, answers)
    });
    assert_eq!(code_of, DISTKV_INVALID_ARGUMENT);
    assert!(message.starts_with("key is empty"), "{message}");
    let (code_of, message) =
        refused(|answers| distkv_client_get_many(client, two.as_ptr(), 2, no_options, answers));
    assert_eq!(code_of, DISTKV_INVALID_ARGUMENT);
    assert!(message.starts_with("key is empty"), "{message}");
    for error in [distkv_batch_put(batch, empty, one), distkv_batch_delete(batch, empty)] {
        assert_eq!(code(error), DISTKV_INVALID_ARGUMENT);
    }

    let options = distkv_options_new();
    ok(distkv_options_set_if_revision(options, 7));
    ok(distkv_batch_put(batch, one, one));
    for (code, message) in [
        refused(|answers| distkv_client_get_many(client, key, 1, options, answers)),
        refused(|answers| distkv_client_put_many(client, key, key, 1, options, answers)),
        refused(|answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert_eq!(code, DISTKV_INVALID_ARGUMENT);
        assert!(message.contains("condition"), "{message}");
    }
    distkv_options_free(options);

    // None of it has left anything.
    let got = answered(1, |answers| distkv_client_get_many(client, key, 1, no_options, answers));
    assert_eq!(value(got, 0), None);
    distkv_answers_free(got);
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn sizes_out_of_all_proportion_are_told_and_not_followed() {
    let (node, client) = node_and_client();
    let one = lent("k");
    let (key, options) = (&raw const one, ptr::null());
    let many =
        |name| (DISTKV_TOO_LARGE, format!("too many {name} count=`{}` limit=`10000`", usize::MAX));
    assert_eq!(
        refused(|answers| distkv_client_get_many(client, key, usize::MAX, options, answers)),
        many("keys")
    );
    assert_eq!(
        refused(|answers| distkv_client_put_many(client, key, key, usize::MAX, options, answers)),
        many("keys")
    );
    let absurd = distkv_slice { data: b"k".as_ptr(), len: usize::MAX };
    let (code_of, message) = refused(|answers| {
        distkv_client_get_many(client, [one, absurd].as_ptr(), 2, options, answers)
    });
    assert_eq!(code_of, DISTKV_TOO_LARGE);
    assert!(message.ends_with("limit=`16384` index=`1`"), "{message}");

    // The same 8 MiB three times are 24.
    let large = vec![0; VALUE_BYTES];
    let large = distkv_slice::lent(&large);
    let (keys, values) = ([lent("a"), lent("b"), lent("c")], [large; 3]);
    assert_eq!(
        refused(|answers| {
            distkv_client_put_many(client, keys.as_ptr(), values.as_ptr(), 3, options, answers)
        }),
        (DISTKV_TOO_LARGE, "values are too large in total limit=`16777216`".to_owned())
    );

    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, one, large));
    let (code_of, message) = outcome(distkv_batch_put(batch, one, large));
    assert_eq!(code_of, DISTKV_TOO_LARGE);
    assert!(message.starts_with("batch is too large bytes="), "{message}");
    assert_eq!(code(distkv_batch_put(batch, absurd, one)), DISTKV_TOO_LARGE);
    assert_eq!(code(distkv_batch_put(batch, one, absurd)), DISTKV_TOO_LARGE);
    // It is as it was, and there is room for smaller ones.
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
    let made =
        answered(BATCH_OPERATIONS, |answers| distkv_client_batch(client, batch, options, answers));
    assert!(distkv_answers_existed(made, 1) && !distkv_answers_existed(made, 2));
    distkv_answers_free(made);
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}

#[test]
fn a_closed_client_answers_closed() {
    let (node, client) = node_and_client();
    let one = lent("k");
    let (key, options) = (&raw const one, ptr::null());
    let batch = distkv_batch_new();
    ok(distkv_batch_put(batch, one, one));
    ok(distkv_client_close(client));
    for (code, _) in [
        refused(|answers| distkv_client_get_many(client, key, 1, options, answers)),
        refused(|answers| distkv_client_put_many(client, key, key, 1, options, answers)),
        refused(|answers| distkv_client_batch(client, batch, options, answers)),
    ] {
        assert_eq!(code, DISTKV_CLOSED);
    }
    distkv_batch_free(batch);
    distkv_client_free(client);
    distkv_node_free(node);
}
