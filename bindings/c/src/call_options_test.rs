use std::ptr;
use std::time::Duration;

use super::*;
use crate::error::{DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE};
use crate::options::{distkv_options_free, distkv_options_new, distkv_options_set_timeout_ms};
use crate::outcome::{null_error, ok, outcome};

#[test]
fn setters_apply_to_calls_and_scans() {
    let options = distkv_options_new();
    ok(distkv_options_set_if_revision(options, 7));
    ok(distkv_options_set_consistency(options, DISTKV_CONSISTENCY_STALE));
    ok(distkv_options_set_prefer(options, DISTKV_PREFER_NEAREST));
    ok(distkv_options_set_timeout_ms(options, 1500));
    ok(distkv_options_set_start(options, distkv_slice::borrowed(b"a")));
    ok(distkv_options_set_end(options, distkv_slice::borrowed(b"b")));
    ok(distkv_options_set_reverse(options, true));
    ok(distkv_options_set_limit(options, 9));
    ok(distkv_options_set_keys_only(options, true));

    let call = distkv_options::for_call(options);
    assert_eq!(call.if_revision, Some(7));
    assert_eq!(call.consistency, Consistency::Stale);
    assert_eq!(call.prefer, Prefer::Nearest);
    assert_eq!(call.timeout, Some(Duration::from_millis(1500)));

    let scan = distkv_options::for_scan(options);
    assert_eq!(scan.prefix, None);
    assert_eq!(scan.start.as_deref(), Some(b"a".as_slice()));
    assert_eq!(scan.end.as_deref(), Some(b"b".as_slice()));
    assert!(scan.reverse && scan.keys_only);
    assert_eq!(scan.limit, Some(9));
    assert_eq!(scan.consistency, Consistency::Stale);
    assert_eq!(scan.prefer, Prefer::Nearest);
    assert_eq!(scan.timeout, Some(Duration::from_millis(1500)));
    distkv_options_free(options);
}

#[test]
fn constants_map_to_core_variants() {
    let options = distkv_options_new();
    for (constant, consistency) in [
        (DISTKV_CONSISTENCY_LEASE, Consistency::Lease),
        (DISTKV_CONSISTENCY_STALE, Consistency::Stale),
        (DISTKV_CONSISTENCY_LINEARIZABLE, Consistency::Linearizable),
    ] {
        ok(distkv_options_set_consistency(options, constant));
        assert_eq!(distkv_options::for_call(options).consistency, consistency);
    }
    for (constant, prefer) in
        [(DISTKV_PREFER_NEAREST, Prefer::Nearest), (DISTKV_PREFER_LEADER, Prefer::Leader)]
    {
        ok(distkv_options_set_prefer(options, constant));
        assert_eq!(distkv_options::for_call(options).prefer, prefer);
    }
    distkv_options_free(options);
}

#[test]
fn an_empty_bound_is_none() {
    let options = distkv_options_new();
    ok(distkv_options_set_prefix(options, distkv_slice::borrowed(b"city/")));
    let prefix = distkv_options::for_scan(options).prefix;
    assert_eq!(prefix.as_deref(), Some(b"city/".as_slice()));
    ok(distkv_options_set_start(options, distkv_slice::borrowed(b"a")));
    ok(distkv_options_set_end(options, distkv_slice::borrowed(b"b")));
    ok(distkv_options_set_prefix(options, distkv_slice::empty()));
    ok(distkv_options_set_start(options, distkv_slice::borrowed(b"")));
    ok(distkv_options_set_end(options, distkv_slice::empty()));
    let scan = distkv_options::for_scan(options);
    assert_eq!((scan.prefix, scan.start, scan.end), (None, None, None));
    distkv_options_free(options);
}

#[test]
fn invalid_values_are_rejected_and_change_nothing() {
    let options = distkv_options_new();
    assert_eq!(
        outcome(distkv_options_set_consistency(options, 3)),
        (
            DISTKV_INVALID_ARGUMENT,
            "setting out of range setting=`consistency` value=`3`".to_owned()
        )
    );
    assert_eq!(
        outcome(distkv_options_set_prefer(options, -1)),
        (DISTKV_INVALID_ARGUMENT, "setting out of range setting=`prefer` value=`-1`".to_owned())
    );
    let null_slice = distkv_slice { data: ptr::null(), len: 3 };
    let long = vec![b'k'; KEY_BYTES + 1];
    let long = distkv_slice::borrowed(&long);
    for (name, set) in [
        ("prefix", distkv_options_set_prefix as extern "C" fn(_, _) -> _),
        ("start", distkv_options_set_start),
        ("end", distkv_options_set_end),
    ] {
        assert_eq!(
            outcome(set(options, null_slice)),
            (DISTKV_INVALID_ARGUMENT, format!("argument is null argument=`{name}` len=`3`"))
        );
        assert_eq!(
            outcome(set(options, long)),
            (DISTKV_TOO_LARGE, format!("{name} is too large bytes=`16385` limit=`16384`"))
        );
        assert_eq!(outcome(set(ptr::null_mut(), long)), null_error("options"));
    }
    let call = distkv_options::for_call(options);
    assert_eq!((call.consistency, call.prefer), (Consistency::Linearizable, Prefer::Leader));
    let scan = distkv_options::for_scan(options);
    assert_eq!((scan.prefix, scan.start, scan.end, scan.limit), (None, None, None, None));
    distkv_options_free(options);
}
