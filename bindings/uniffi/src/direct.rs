//! A fast path for `get` that bypasses uniffi.
//!
//! uniffi passes structs, which cost microseconds each on the JVM, and polls a future, which Swift and Kotlin resume on
//! another thread even if the result is ready at once. These C functions pass only numbers and arrays:
//!
//! ```text
//! get = distkv_direct_get(client, key, .., answer)    often completes immediately
//! distkv_direct_wait(get, callback, context)          otherwise: calls back once, on completion
//! distkv_direct_answer(get, answer)                   fetches the result
//! distkv_direct_end(get)                              always required; also cancels, like distkv_direct_cancel(get)
//! ```
//!
//! `Direct.kt` and `direct.h` declare these functions by hand, so both packages check [`VERSION`] before the first call.
#![allow(unsafe_code, reason = "dereferences pointers from the host language")]

use std::sync::OnceLock;
use std::{ptr, slice};

use kvcore::api::{Bytes, CallOptions, Consistency, Entry, Op, Prefer};

use crate::call::guard;
use crate::client::ClientHandle;
use crate::error::Failure;
use crate::number::{narrow, time, to_i64};

/// The ABI version. Increment it when a signature or its meaning changes; both packages state the version they expect.
const VERSION: i64 = 1;

/// Returns [`VERSION`]. This function's signature never changes.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_direct_version() -> i64 {
    VERSION
}

/// A `get` in flight, and later its result. Thread-safe.
pub struct Get {
    op: Op<Option<Entry>>,
    /// Owns the buffer that the result points to.
    bytes: OnceLock<Bytes>,
}

/// The result of a `get`. All fields have the same size, so the JVM can read them as an array.
#[repr(C)]
pub struct GetResult {
    /// -1 if pending, 0 on success, otherwise the error code.
    code: i64,
    /// The revision that wrote the value; 0 if the key is absent.
    revision: i64,
    /// The number of the read's [`Consistency`].
    consistency: i64,
    /// The value, or the UTF-8 error message. Valid until the `get` is freed.
    bytes: *const u8,
    /// The length of `bytes`.
    length: i64,
}

impl Get {
    fn take_result(&self) -> GetResult {
        let (code, revision, consistency, bytes) = match self.op.take() {
            None => {
                let bytes = ptr::null();
                return GetResult { code: -1, revision: 0, consistency: 0, bytes, length: 0 };
            }
            Some(Ok(None)) => (0, 0, 0, Bytes::new()),
            Some(Ok(Some(entry))) => {
                (0, to_i64(entry.revision), entry.consistency.number().into(), entry.value)
            }
            Some(Err(error)) => {
                let failure = Failure::from(error);
                (failure.code.into(), 0, 0, failure.detail.into())
            }
        };
        let bytes = self.bytes.get_or_init(|| bytes);
        let (bytes, length) = (bytes.as_ptr(), to_i64(bytes.len()));
        GetResult { code, revision, consistency, bytes, length }
    }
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
    answer: *mut GetResult,
) -> *mut Get {
    let get = || {
        let key = match narrow("key", length)? {
            0 => Bytes::new(),
            // SAFETY: the caller guarantees that `key` has `length` bytes.
            length => Bytes::copy_from_slice(unsafe { slice::from_raw_parts(key, length) }),
        };
        let options = CallOptions {
            timeout: Some(time("timeout", timeout_ms)?),
            consistency: Consistency::from_number(narrow("consistency", consistency)?)?,
            prefer: if nearest == 0 { Prefer::Leader } else { Prefer::Nearest },
            ..CallOptions::default()
        };
        // SAFETY: the caller holds the handle.
        Ok(unsafe { &*client }.client.get(key, options))
    };
    let op = guard(get).unwrap_or_else(|error| Op::ready(Err(error)));
    let get = Box::new(Get { op, bytes: OnceLock::new() });
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { answer.write(get.take_result()) };
    Box::into_raw(get)
}

/// Calls `callback` once with `context`: immediately if the result is ready, otherwise later on a library thread. The
/// signature is that of uniffi's callbacks.
///
/// # Safety
/// `get` was returned by [`distkv_direct_get`], and has not been freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_wait(
    get: *const Get,
    callback: extern "C" fn(u64, i8),
    context: u64,
) {
    // SAFETY: `get` has not been freed.
    unsafe { &*get }.op.on_ready(move || callback(context, 0));
}

/// Writes the result of a `get` to `answer`. The result can be taken only once.
///
/// # Safety
/// As for [`distkv_direct_wait`]; `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_answer(get: *const Get, answer: *mut GetResult) {
    // SAFETY: `get` has not been freed, and `answer` is writable.
    unsafe { answer.write((*get).take_result()) };
}

/// Cancels a `get`. If still pending, it fails with `Cancelled` and its callback runs.
///
/// # Safety
/// As for [`distkv_direct_wait`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_cancel(get: *const Get) {
    // SAFETY: `get` has not been freed.
    unsafe { &*get }.op.cancel();
}

/// Frees a `get`, and cancels it if it is in flight.
///
/// # Safety
/// As for [`distkv_direct_wait`]; `get` is invalid afterwards.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_end(get: *mut Get) {
    // SAFETY: `get` came from `Box::into_raw` and has not been freed.
    let get = unsafe { Box::from_raw(get) };
    get.op.cancel();
}
