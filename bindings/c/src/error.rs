//! `distkv_error`, its accessors, and the error codes, which must equal those of the core.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::{CString, c_char, c_int};

use kvcore::api::{Error, Kind};

use crate::{bytes, handles, unwind};

/// No error.
pub const DISTKV_OK: c_int = 0;
/// An argument is invalid; the message names it.
pub const DISTKV_INVALID_ARGUMENT: c_int = 1;
/// An administrative object does not exist, a lease has ended, or the history that a watch needs is no longer kept.
/// A missing key is not an error.
pub const DISTKV_NOT_FOUND: c_int = 2;
/// A conditional write or a check failed, a transaction conflicted until its timeout, a wait for a lock timed out,
/// or the lock of a fence was lost. See distkv_error_revision and distkv_error_failed_check.
pub const DISTKV_CONFLICT: c_int = 3;
/// A size or count exceeds its limit; the message gives both.
pub const DISTKV_TOO_LARGE: c_int = 4;
/// No quorum or leader was available before the timeout.
pub const DISTKV_UNAVAILABLE: c_int = 5;
/// The call timed out after the command had been proposed: the outcome is unknown.
pub const DISTKV_TIMEOUT: c_int = 6;
/// A queue or table is full; retry later.
pub const DISTKV_OVERLOADED: c_int = 7;
/// The disk is full. Writes resume once space is freed.
pub const DISTKV_STORAGE_FULL: c_int = 8;
/// Stored data is corrupt.
pub const DISTKV_CORRUPTION: c_int = 9;
/// The caller is not authenticated.
pub const DISTKV_UNAUTHENTICATED: c_int = 10;
/// The caller lacks permission for the operation.
pub const DISTKV_PERMISSION_DENIED: c_int = 11;
/// The handle was closed.
pub const DISTKV_CLOSED: c_int = 12;
/// The handle was created before a fork and used in the child.
pub const DISTKV_FORKED: c_int = 13;
/// A blocking function was called inside a callback.
pub const DISTKV_WOULD_DEADLOCK: c_int = 14;
/// The peer belongs to another cluster.
pub const DISTKV_WRONG_CLUSTER: c_int = 15;
/// The caller cancelled the call; the outcome is unknown.
pub const DISTKV_CANCELLED: c_int = 16;
/// The version of the peer or library does not support the operation.
pub const DISTKV_UNSUPPORTED: c_int = 17;
/// A bug in distkv.
pub const DISTKV_INTERNAL: c_int = 18;
/// The client session expired, so a retry could not be deduplicated.
pub const DISTKV_SESSION_EXPIRED: c_int = 19;

/// The error of a failed call. Owned by the caller, who frees it with distkv_error_free; it depends on no other
/// handle. May be read from any thread.
pub struct distkv_error {
    error: Error,
    /// The code of the error's kind, or an application-defined code.
    code: c_int,
    message: CString,
}

impl distkv_error {
    pub(crate) fn new(error: Error) -> distkv_error {
        let message = bytes::to_c_string(error.to_string());
        let code = c_int::try_from(error.kind().code()).unwrap_or(DISTKV_INTERNAL);
        distkv_error { error, code, message }
    }

    pub(crate) fn text(&self) -> String {
        self.message.to_string_lossy().into_owned()
    }
}

impl From<Error> for distkv_error {
    fn from(error: Error) -> distkv_error {
        distkv_error::new(error)
    }
}

/// Creates an application error for a distkv_transaction_body or distkv_worker_handler to return. It is neither
/// retryable nor maybe applied.
///
/// @param code    A negative number. The library never uses those.
/// @param message UTF-8, NUL-terminated. Copied.
/// @return The error, never NULL; one with DISTKV_INVALID_ARGUMENT if an argument is invalid. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_new(code: c_int, message: *const c_char) -> *mut distkv_error {
    let created = unwind::catch(|| {
        if code >= 0 {
            let message = "an application's error code must be negative";
            return Err(Error::new(Kind::InvalidArgument, message).with("code", code));
        }
        let message = bytes::to_c_string(bytes::text(message, "message")?);
        let error = Error::new(Kind::InvalidArgument, "application error");
        Ok(distkv_error { error, code, message })
    });
    handles::into_raw(created.unwrap_or_else(distkv_error::new))
}

/// The error's code, one of the DISTKV_ constants; a newer library may return one that this header does not
/// know. Negative for an error from distkv_error_new. DISTKV_OK if `error` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_code(error: *const distkv_error) -> c_int {
    handles::read(error, DISTKV_OK, |error| error.code)
}

/// Whether the same call may succeed if made again. false if `error` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_retryable(error: *const distkv_error) -> bool {
    read(error, false, |error| error.kind().retryable())
}

/// Whether the change may have been made although the call failed. If false, it was not made and
/// never will be. false if `error` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_maybe_applied(error: *const distkv_error) -> bool {
    read(error, false, Error::maybe_applied)
}

/// The current revision, for DISTKV_CONFLICT (0: the key is absent); 0 for all other errors and if `error` is
/// NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_revision(error: *const distkv_error) -> u64 {
    read(error, 0, |error| error.revision().unwrap_or(0))
}

/// The index of the check that failed, for DISTKV_CONFLICT from distkv_client_commit; -1 for all other errors and
/// if `error` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_failed_check(error: *const distkv_error) -> i64 {
    read(error, -1, |error| error.failed_check().and_then(|at| at.try_into().ok()).unwrap_or(-1))
}

/// Returns the human-readable message: a lowercase sentence in UTF-8 with name=`value` pairs last,
/// NUL-terminated. Belongs to the error and is valid until that is freed; never NULL; empty if `error` is NULL.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_message(error: *const distkv_error) -> *const c_char {
    handles::read(error, c"".as_ptr(), |e| e.message.as_ptr())
}

/// Frees an error, and with it its message. NULL does nothing. No other thread may be using it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_error_free(error: *mut distkv_error) {
    handles::free(error, drop);
}

fn read<T: Copy>(error: *const distkv_error, default: T, read: impl FnOnce(&Error) -> T) -> T {
    handles::read(error, default, |error| read(&error.error))
}

#[cfg(test)]
#[path = "error_test.rs"]
mod tests;
