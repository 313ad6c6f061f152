//! Exports for one-shot atomic commits, and `distkv_checks`.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ptr;

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{Changed, Check, CommitOptions, Op, Result};

use crate::answers::{Answer, distkv_answers};
use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Out;
use crate::many::distkv_batch;
use crate::options::distkv_options;
use crate::{bytes, call_options, guard, handles, unwind};

/// The conditions of distkv_client_commit, indexed from 0 in the order they were added. Owned by the caller, who
/// frees it with distkv_checks_free; it depends on no other handle. Only one thread may modify it at a time.
pub struct distkv_checks(Result<Vec<Check>>);

/// Creates an empty list of checks; never NULL. Free it with distkv_checks_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_new() -> *mut distkv_checks {
    unwind::catch_or(ptr::null_mut(), || handles::into_raw(distkv_checks(Ok(Vec::new()))))
}

/// Adds a check that a key has a revision.
///
/// @param key      1 byte to 16 KiB. Copied.
/// @param revision The expected revision; 0 for an absent key.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE; after a failure, a commit with this list fails too.
/// distkv_client_commit validates the list as a whole. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_revision(
    checks: *mut distkv_checks,
    key: distkv_slice,
    revision: u64,
) -> *mut distkv_error {
    add(checks, || Ok(Check::revision(bytes::copy(key, "key", KEY_BYTES)?, revision)))
}

/// Adds a check that a key is absent.
///
/// @param key 1 byte to 16 KiB. Copied.
/// @return As distkv_checks_revision.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_absent(
    checks: *mut distkv_checks,
    key: distkv_slice,
) -> *mut distkv_error {
    add(checks, || Ok(Check::absent(bytes::copy(key, "key", KEY_BYTES)?)))
}

/// Adds a check that a range holds no keys except those that revision checks of the same commit name.
///
/// @param start Inclusive, at most 16 KiB, empty for unbounded. Copied.
/// @param end   Exclusive, at most 16 KiB, empty for unbounded. Copied.
/// @return As distkv_checks_revision.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_range(
    checks: *mut distkv_checks,
    start: distkv_slice,
    end: distkv_slice,
) -> *mut distkv_error {
    add(checks, || {
        Ok(Check::range(bytes::copy(start, "start", KEY_BYTES)?, call_options::bound(end, "end")?))
    })
}

/// Adds a range check for all keys with a prefix.
///
/// @param prefix At most 16 KiB, empty for all keys. Copied.
/// @return As distkv_checks_revision.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_prefix(
    checks: *mut distkv_checks,
    prefix: distkv_slice,
) -> *mut distkv_error {
    add(checks, || Ok(Check::prefix(bytes::copy(prefix, "prefix", KEY_BYTES)?)))
}

fn add(checks: *mut distkv_checks, check: impl FnOnce() -> Result<Check>) -> *mut distkv_error {
    guard::call(|| {
        handles::with_mut(checks, "checks", |checks| {
            let check = check().inspect_err(|error| checks.0 = Err(error.duplicate()))?;
            checks.0.as_mut().map_err(|error| error.duplicate())?.push(check);
            Ok(())
        })
    })
}

/// Frees a list of checks. NULL does nothing. No other thread may be using it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_checks_free(checks: *mut distkv_checks) {
    handles::free(checks, drop);
}

/// Applies all writes atomically, across partitions, if all checks hold.
///
/// @param checks  Up to 10,000 key checks and 256 range checks; there may be none. Read during the call only.
/// @param writes  The puts, deletes and adds; there may be none. Read during the call only.
/// @param options Call options (timeout, fence), NULL for the client's defaults. Read during the call only.
/// @param answers Receives one result per write, as from distkv_client_batch but without per-key errors; NULL on
///                failure. Free it with distkv_answers_free. May be NULL.
/// @return As distkv_client_put; DISTKV_CONFLICT if a check fails, in
/// which case nothing is written and distkv_error_failed_check has its index. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_commit(
    client: *const distkv_client,
    checks: *const distkv_checks,
    writes: *const distkv_batch,
    options: *const distkv_options,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::optional(answers, ptr::null_mut());
        let changed = guard::wait(|| commit(client, checks, writes, options))?;
        out.set_with(|| handles::into_raw(results(changed)));
        Ok(())
    })
}

/// Asynchronous form of distkv_client_commit, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_commit_async(
    client: *const distkv_client,
    checks: *const distkv_checks,
    writes: *const distkv_batch,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| commit(client, checks, writes, options), |changed| Ok(results(changed)))
}

fn commit(
    client: *const distkv_client,
    checks: *const distkv_checks,
    writes: *const distkv_batch,
    options: *const distkv_options,
) -> Result<Op<Vec<Changed>>> {
    let client = distkv_client::get(client)?;
    let checks = handles::with_ref(checks, "checks", |checks| {
        checks.0.as_ref().cloned().map_err(|error| error.duplicate())
    })?;
    let writes = handles::with_ref(writes, "writes", |writes| Ok(writes.changes.clone()))?;
    distkv_options::reject_expiry(options)?;
    let fence = distkv_options::fence(options)?;
    let call = distkv_options::for_call(options);
    let (writes, expiries) = writes.into_iter().unzip();
    Ok(client.commit(checks, writes, CommitOptions { call, expiries, fence }))
}

fn results(changed: Vec<Changed>) -> distkv_answers {
    distkv_answers::new(changed.into_iter().map(Ok).collect(), Answer::Changed)
}
