//! A fast path for reads, single writes and transactions that bypasses uniffi.
//!
//! uniffi passes structs, which cost microseconds each on the JVM, and polls a future, which Swift and Kotlin resume on
//! another thread even if the result is ready at once. These C functions pass only numbers and arrays:
//!
//! ```text
//! call = distkv_direct_get(client, key, .., answer)   or distkv_direct_put; a get often completes immediately
//! distkv_direct_block(call, milliseconds, answer)     optional: waits on the calling thread
//! distkv_direct_wait(call, callback, context)         otherwise: calls back once, on completion
//! distkv_direct_answer(call, answer)                  fetches the result
//! distkv_direct_end(call)                             always required; also cancels, like distkv_direct_cancel(call)
//! ```
//!
//! `Direct.kt` and `direct.h` declare these functions by hand, so both packages check [`VERSION`] before the first call.
#![allow(unsafe_code, reason = "dereferences pointers from the host language")]

mod operation;
mod reads;
mod transaction;

use std::sync::OnceLock;
use std::{ptr, slice};

use kvcore::api::{self, Bytes, CallOptions, Consistency, Op, Prefer, Result};

use self::operation::{IntoOutcome, Operation, Outcome};
use crate::call::guard;
use crate::client::ClientHandle;
use crate::error::Failure;
use crate::expiry::Expiry;
use crate::number::{narrow, time, to_i64};
use crate::options;

/// The ABI version. Increment it when a signature or its meaning changes; both packages state the version they expect.
const VERSION: i64 = 1;

/// Returns [`VERSION`]. This function's signature never changes.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_direct_version() -> i64 {
    VERSION
}

/// A call in flight, and later its result. Thread-safe.
pub struct Call {
    op: Box<dyn Operation>,
    /// Owns the buffer that the result points to.
    bytes: OnceLock<Bytes>,
}

/// Turns a failure or panic at the start of an operation into its result.
fn start<T: Send + 'static>(work: impl FnOnce() -> Result<Op<T>>) -> Op<T> {
    guard(work).unwrap_or_else(|error| Op::ready(Err(error)))
}

/// The result of a call. All fields have the same size, so the JVM can read them as an array.
#[repr(C)]
pub struct Answer {
    /// -1 if pending, 0 on success, otherwise the error code.
    code: i64,
    /// The revision that wrote the value; 0 if the key is absent. For an error, that of a conflict, or else -1.
    revision: i64,
    /// The number of the read's [`Consistency`].
    consistency: i64,
    /// The value, or the UTF-8 error message. Valid until the call is freed.
    bytes: *const u8,
    /// The length of `bytes`.
    length: i64,
}

/// The options of a put, which the JVM also passes as an array.
#[repr(C)]
pub struct PutOptions {
    /// From the lowest bit: whether each of the following is set, then `if_absent` and `keep_ttl`.
    flags: i64,
    timeout_ms: i64,
    if_revision: i64,
    ttl_ms: i64,
    lease: i64,
}

impl PutOptions {
    fn is_set(&self, bit: u32) -> bool {
        self.flags >> bit & 1 == 1
    }

    fn call(&self) -> Result<CallOptions> {
        let options = options::CallOptions {
            timeout_ms: self.is_set(0).then_some(self.timeout_ms),
            consistency: None,
            prefer: None,
            if_revision: self.is_set(1).then_some(self.if_revision),
            if_absent: self.is_set(4),
        };
        options.options()
    }

    fn expiry(&self) -> Expiry {
        Expiry {
            ttl_ms: self.is_set(2).then_some(self.ttl_ms),
            lease: self.is_set(3).then_some(self.lease),
            keep_ttl: self.is_set(5),
        }
    }
}

impl Call {
    /// Hands a call to the host, with its result if that is ready at once.
    ///
    /// # Safety
    /// `answer` is writable.
    unsafe fn begin(op: Op<impl IntoOutcome>, answer: *mut Answer) -> *mut Call {
        let call = Box::new(Call { op: Box::new(op), bytes: OnceLock::new() });
        // SAFETY: the caller guarantees that `answer` is writable.
        unsafe { answer.write(call.take_result()) };
        Box::into_raw(call)
    }

    fn take_result(&self) -> Answer {
        let (code, revision, consistency, bytes) = match self.op.outcome() {
            None => {
                let bytes = ptr::null();
                return Answer { code: -1, revision: 0, consistency: 0, bytes, length: 0 };
            }
            Some(Ok(Outcome { number, consistency, bytes })) => {
                (0, number.cast_signed(), consistency, bytes)
            }
            Some(Err(error)) => {
                let failure = Failure::from(error);
                (failure.code.into(), failure.revision.unwrap_or(-1), 0, failure.detail.into())
            }
        };
        let bytes = self.bytes.get_or_init(|| bytes);
        let length = to_i64(bytes.len());
        let bytes = bytes.as_ptr();
        Answer { code, revision, consistency, bytes, length }
    }
}

/// Copies an argument.
///
/// # Safety
/// `bytes` has `length` bytes.
unsafe fn copy(name: &str, bytes: *const u8, length: i64) -> Result<Bytes> {
    Ok(match narrow(name, length)? {
        0 => Bytes::new(),
        // SAFETY: the caller guarantees the length.
        length => Bytes::copy_from_slice(unsafe { slice::from_raw_parts(bytes, length) }),
    })
}

/// Starts a read, and writes its result if it is ready at once. Free the returned handle with [`distkv_direct_end`].
///
/// # Safety
/// `client` is the [`ClientHandle::address`] of a live handle, `key` has `length` bytes, and `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_get(
    client: *const ClientHandle,
    key: *const u8,
    length: i64,
    timeout_ms: i64,
    consistency: i64,
    nearest: i64,
    answer: *mut Answer,
) -> *mut Call {
    let get = || {
        // SAFETY: the caller holds the handle, and guarantees that `key` has `length` bytes.
        let (client, key) = unsafe { (&(*client).client, copy("key", key, length)?) };
        let options = CallOptions {
            timeout: Some(time("timeout", timeout_ms)?),
            consistency: Consistency::from_number(narrow("consistency", consistency)?)?,
            prefer: if nearest == 0 { Prefer::Leader } else { Prefer::Nearest },
            ..CallOptions::default()
        };
        Ok(client.get(key, options))
    };
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { Call::begin(start(get), answer) }
}

/// As [`distkv_direct_get`], for a put without a fence.
///
/// # Safety
/// As for [`distkv_direct_get`]; `value` has `value_length` bytes, and `options` is readable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_put(
    client: *const ClientHandle,
    key: *const u8,
    key_length: i64,
    value: *const u8,
    value_length: i64,
    options: *const PutOptions,
    answer: *mut Answer,
) -> *mut Call {
    let put = || {
        // SAFETY: the caller holds the handle, and guarantees the other arguments.
        let (client, given, key, value) = unsafe {
            (
                &(*client).client,
                &*options,
                copy("key", key, key_length)?,
                copy("value", value, value_length)?,
            )
        };
        Ok(client.put(
            key,
            value,
            api::PutOptions {
                expiry: given.expiry().try_into()?,
                call: given.call()?,
                fence: None,
            },
        ))
    };
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { Call::begin(start(put), answer) }
}

/// As [`distkv_direct_put`], for a delete. The answer's revision is 1 if the key existed.
///
/// # Safety
/// As for [`distkv_direct_get`]; `options` is readable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_delete(
    client: *const ClientHandle,
    key: *const u8,
    length: i64,
    options: *const PutOptions,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees all arguments.
    unsafe {
        let op =
            start(|| Ok((*client).client.delete(copy("key", key, length)?, (*options).call()?)));
        Call::begin(op, answer)
    }
}

/// Waits on the calling thread for at most this long, and then does what [`distkv_direct_answer`] does. That saves the
/// wake-ups of a callback.
///
/// # Safety
/// As for [`distkv_direct_answer`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_block(
    call: *const Call,
    milliseconds: i64,
    answer: *mut Answer,
) {
    // SAFETY: `call` has not been freed.
    let call = unsafe { &*call };
    // On a thread that must not wait, the call stays pending.
    drop(guard(|| call.op.block(time("wait", milliseconds)?)));
    // SAFETY: `answer` is writable.
    unsafe { answer.write(call.take_result()) };
}

/// Calls `callback` once with `context`: immediately if the result is ready, otherwise later on a library thread. The
/// signature is that of uniffi's callbacks.
///
/// # Safety
/// `call` was returned by a function of this module, and has not been freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_wait(
    call: *const Call,
    callback: extern "C" fn(u64, i8),
    context: u64,
) {
    // SAFETY: `call` has not been freed.
    unsafe { &*call }.op.call_back(callback, context);
}

/// Writes the result of a call to `answer`. The result can be taken only once.
///
/// # Safety
/// As for [`distkv_direct_wait`]; `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_answer(call: *const Call, answer: *mut Answer) {
    // SAFETY: `call` has not been freed, and `answer` is writable.
    unsafe { answer.write((*call).take_result()) };
}

/// Cancels a call. If still pending, it fails with `Cancelled` and its callback runs.
///
/// # Safety
/// As for [`distkv_direct_wait`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_cancel(call: *const Call) {
    // SAFETY: `call` has not been freed.
    unsafe { &*call }.op.cancel();
}

/// Frees a call, and cancels it if it is in flight.
///
/// # Safety
/// As for [`distkv_direct_wait`]; `call` is invalid afterwards.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_end(call: *mut Call) {
    // SAFETY: `call` came from `Box::into_raw` and has not been freed.
    unsafe { Box::from_raw(call) }.op.cancel();
}
