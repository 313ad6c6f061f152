//! The usual steps of a transaction, for the JVM. Each returns a [`Call`]. An attempt is passed as uniffi's handle of it.

use kvcore::api::Op;

use super::{Answer, Call, PutOptions, copy, start};
use crate::call::guard;
use crate::client::ClientHandle;
use crate::transaction::TransactionHandle;

/// Begins a transaction with the timeout of `options`. The answer's revision is the handle of its first attempt.
///
/// # Safety
/// `client` is the [`ClientHandle::address`] of a live handle, `options` is readable, and `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_begin(
    client: *const ClientHandle,
    options: *const PutOptions,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees both.
    let (client, options) = unsafe { (&(*client).client, &*options) };
    let op = start(|| Ok(Op::ready(Ok(Some(client.begin_transaction(options.call()?)?)))));
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { Call::begin(op, answer) }
}

/// Reads a key. The answer's revision is 1 if it exists.
///
/// # Safety
/// `attempt` is a live handle, `key` has `length` bytes, and `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_read(
    attempt: *const TransactionHandle,
    key: *const u8,
    length: i64,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees all arguments.
    unsafe {
        let op = start(|| Ok((*attempt).0.get(copy("key", key, length)?)));
        Call::begin(op, answer)
    }
}

/// Buffers a put with the expiry of `options`. It completes at once.
///
/// # Safety
/// As for [`distkv_direct_read`]; `value` has `value_length` bytes, and `options` is readable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_write(
    attempt: *const TransactionHandle,
    key: *const u8,
    key_length: i64,
    value: *const u8,
    value_length: i64,
    options: *const PutOptions,
    answer: *mut Answer,
) -> *mut Call {
    let write = || {
        // SAFETY: the caller guarantees all arguments.
        let (attempt, options, key, value) = unsafe {
            (
                &*attempt,
                &*options,
                copy("key", key, key_length)?,
                copy("value", value, value_length)?,
            )
        };
        attempt.0.put(key, value, attempt.convert_or_fail(options.expiry())?)?;
        Ok(Op::ready(Ok(0_u64)))
    };
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { Call::begin(start(write), answer) }
}

/// Commits, or aborts if `commit` is 0. The answer's revision is the handle of the next attempt, or 0 if there is none.
///
/// # Safety
/// `attempt` is a live handle, and `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_finish(
    attempt: *const TransactionHandle,
    commit: i64,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees both pointers.
    unsafe {
        let op = start(|| Ok((*attempt).0.finish(commit != 0)));
        Call::begin(op, answer)
    }
}

/// As [`TransactionHandle::discard`].
///
/// # Safety
/// `attempt` is a live handle.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_discard(attempt: *const TransactionHandle) {
    // SAFETY: the caller holds the handle.
    let attempt = unsafe { &*attempt };
    drop(guard(|| {
        attempt.discard();
        Ok(())
    }));
}
