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
#![allow(unsafe_code, reason = "the place where pointers of other languages are followed")]

use std::sync::OnceLock;
use std::{ptr, slice};

use kvcore::api::{Bytes, CallOptions, Consistency, Entry, Op, Prefer};

use crate::call::guard;
use crate::client::ClientHandle;
use crate::error::Failure;
use crate::number::{given, shown, time};

/// One more with each change to what the functions here take, return or mean; both packages name the one that they are made
/// for.
const VERSION: i64 = 1;

/// Tells which [`VERSION`] this library has. This function itself never changes.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_direct_version() -> i64 {
    VERSION
}

/// A `get` under way, and later what came of it. Usable from any thread.
pub struct Get {
    op: Op<Option<Entry>>,
    /// What the answer points to.
    bytes: OnceLock<Bytes>,
}

/// What came of a `get`: all of one size, so that a JVM has them in an array.
#[repr(C)]
pub struct Answer {
    /// -1: nothing yet. 0: the key was read. Else the code of the error.
    code: i64,
    /// The revision that wrote the value; 0 if the key is absent.
    revision: i64,
    /// How it was read: the number of a [`Consistency`].
    consistency: i64,
    /// The value, or the error in words, in UTF-8; there until the `get` is ended.
    bytes: *const u8,
    /// How many bytes these are.
    length: i64,
}

impl Get {
    fn answer(&self) -> Answer {
        let (code, revision, consistency, bytes) = match self.op.take() {
            None => {
                let bytes = ptr::null();
                return Answer { code: -1, revision: 0, consistency: 0, bytes, length: 0 };
            }
            Some(Ok(None)) => (0, 0, 0, Bytes::new()),
            Some(Ok(Some(entry))) => {
                (0, shown(entry.revision), entry.consistency.number().into(), entry.value)
            }
            Some(Err(error)) => {
                let failure = Failure::from(error);
                (failure.code.into(), 0, 0, failure.detail.into())
            }
        };
        let bytes = self.bytes.get_or_init(|| bytes);
        let (bytes, length) = (bytes.as_ptr(), shown(bytes.len()));
        Answer { code, revision, consistency, bytes, length }
    }
}

/// Begins to read a key, and answers if that is possible at once. What is returned is ended by
/// [`distkv_direct_end`].
///
/// # Safety
/// `client` is what [`ClientHandle::address`] told, of a handle that is still held; `key` has `length` bytes, and `answer`
/// can be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_get(
    client: *const ClientHandle,
    key: *const u8,
    length: i64,
    timeout_ms: i64,
    consistency: i64,
    nearest: i64,
    answer: *mut Answer,
) -> *mut Get {
    let get = || {
        let key = match given("key", length)? {
            0 => Bytes::new(),
            // SAFETY: the caller lends so many bytes.
            length => Bytes::copy_from_slice(unsafe { slice::from_raw_parts(key, length) }),
        };
        let options = CallOptions {
            timeout: Some(time("timeout", timeout_ms)?),
            consistency: Consistency::from_number(given("consistency", consistency)?)?,
            prefer: if nearest == 0 { Prefer::Leader } else { Prefer::Nearest },
            ..CallOptions::default()
        };
        // SAFETY: the caller holds the handle.
        Ok(unsafe { &*client }.client.get(key, options))
    };
    let op = guard(get).unwrap_or_else(|error| Op::ready(Err(error)));
    let get = Box::new(Get { op, bytes: OnceLock::new() });
    // SAFETY: the caller gives the place.
    unsafe { answer.write(get.answer()) };
    Box::into_raw(get)
}

/// Calls back once, with `context`, when there is an answer: at once if there is, else on a thread of the library. The
/// callback has the form of those that uniffi makes.
///
/// # Safety
/// `get` was returned by [`distkv_direct_get`], and is not ended.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_wait(
    get: *const Get,
    callback: extern "C" fn(u64, i8),
    context: u64,
) {
    // SAFETY: it is not ended.
    unsafe { &*get }.op.on_ready(move || callback(context, 0));
}

/// Tells what came of a `get`, once.
///
/// # Safety
/// As for [`distkv_direct_wait`]; `answer` can be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_answer(get: *const Get, answer: *mut Answer) {
    // SAFETY: it is not ended, and the caller gives the place.
    unsafe { answer.write((*get).answer()) };
}

/// Gives a `get` up: unless it is over, it ends with `Cancelled`, and whoever waits for it is called back.
///
/// # Safety
/// As for [`distkv_direct_wait`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_cancel(get: *const Get) {
    // SAFETY: it is not ended.
    unsafe { &*get }.op.cancel();
}

/// Ends a `get`, and gives it up if it is still under way.
///
/// # Safety
/// As for [`distkv_direct_wait`]; afterwards it is gone.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_end(get: *mut Get) {
    // SAFETY: it was made by `Box::into_raw`, and is not ended.
    let get = unsafe { Box::from_raw(get) };
    get.op.cancel();
}
