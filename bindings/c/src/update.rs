//! Exports for atomic read-modify-write with a C callback.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_void;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Bytes, Entry, Result, UpdateOptions};

use crate::bytes::{self, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::{distkv_callback, distkv_future};
use crate::handles::UserData;
use crate::options::distkv_options;
use crate::{guard, handles, unwind};

/// The context passed to a distkv_change callback. Owned by the library and valid until the callback returns.
pub struct distkv_update {
    new_value: Result<Option<Bytes>>,
}

/// Computes a key's new value and sets it with distkv_update_put; without that call nothing is written. It may
/// run several times, and only its last result is written. It must return, and not leave by longjmp or a C++
/// exception. `found` says whether the key has a value, and `value` is that value, borrowed until the function
/// returns, empty if there is none; `user_data` is what was passed to distkv_client_update.
pub type distkv_change = Option<
    extern "C" fn(
        update: *mut distkv_update,
        found: bool,
        value: distkv_slice,
        user_data: *mut c_void,
    ),
>;

/// Sets the new value; the last call within a callback wins. An invalid value, such as one above 8 MiB, makes
/// distkv_client_update fail without writing. Call it only on the callback's thread.
///
/// @param value 0 bytes to 8 MiB. Copied.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_update_put(update: *mut distkv_update, value: distkv_slice) {
    unwind::catch_or((), || {
        let put = handles::with_mut(update, "update", |update| {
            update.new_value = bytes::copy(value, "value", VALUE_BYTES).map(Some);
            Ok(())
        });
        // A null `update` has nowhere to store the error.
        drop(put);
    });
}

/// Atomic read-modify-write: reads a key, calls `change`, and writes the result if the key is unchanged. Retries
/// conflicts within the call's timeout. Blocks until the write is committed by a quorum.
///
/// @param key       1 byte to 16 KiB. Borrowed for the call.
/// @param change    The function. It is called on the calling thread, and may use the client itself.
/// @param user_data Passed to it. May be NULL.
/// @param options   Call options (timeout, ttl or keep_ttl), NULL for the client's defaults.
///                  Read during the call only.
/// @param revision  Receives the revision of the new value; 0 if the function set none, and on failure. May be
///                  NULL.
/// @return As distkv_client_put; DISTKV_CONFLICT after 1000 conflicts, or if conflicts last until the timeout.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_update(
    client: *const distkv_client,
    key: distkv_slice,
    change: distkv_change,
    user_data: *mut c_void,
    options: *const distkv_options,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::scalar_output(revision, || {
        let client = distkv_client::get(client)?;
        let key = bytes::copy(key, "key", KEY_BYTES)?;
        let change = change.ok_or_else(|| handles::null_argument("change"))?;
        let compute = |found| compute_value(change, found, user_data);
        let ttl = distkv_options::ttl_options(options)?;
        let updated = client.update_here(
            key,
            compute,
            UpdateOptions { call: distkv_options::for_call(options), ttl },
        )?;
        Ok(updated.unwrap_or(0))
    })
}

/// Asynchronous form of distkv_client_update, with the additional argument `release`. Copies the key before it
/// returns. `change` runs on the callback thread (see distkv_future_on_ready), where it may block but delays
/// other callbacks. Library calls that would block return DISTKV_WOULD_DEADLOCK there.
///
/// @param release Called exactly once with `user_data` when it is no longer needed, however the call ends;
///                `change` may still be running after distkv_future_cancel. Runs on the same thread as `change`,
///                or on the calling thread before this returns if the call is rejected. May be NULL.
/// @return A future, never NULL; distkv_future_get_revision returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_update_async(
    client: *const distkv_client,
    key: distkv_slice,
    change: distkv_change,
    release: distkv_callback,
    user_data: *mut c_void,
    options: *const distkv_options,
) -> *mut distkv_future {
    // Created first, so that every path releases `user_data`.
    let context = UserDataGuard { user_data: UserData::new(user_data), release };
    let start = move || {
        let client = distkv_client::get(client)?;
        let key = bytes::copy(key, "key", KEY_BYTES)?;
        let change = change.ok_or_else(|| handles::null_argument("change"))?;
        let compute = move |found| compute_value(change, found, context.get());
        let ttl = distkv_options::ttl_options(options)?;
        Ok(client.update_apart(
            key,
            compute,
            UpdateOptions { call: distkv_options::for_call(options), ttl },
        ))
    };
    distkv_future::begin(start, |revision| Ok(revision.unwrap_or(0)))
}

/// Releases a callback's `user_data` on drop.
struct UserDataGuard {
    user_data: UserData,
    release: distkv_callback,
}

impl UserDataGuard {
    fn get(&self) -> *mut c_void {
        self.user_data.get()
    }
}

impl Drop for UserDataGuard {
    fn drop(&mut self) {
        if let Some(release) = self.release {
            release(self.get());
        }
    }
}

/// Calls `change` with the current entry, and returns the new value.
fn compute_value(
    change: extern "C" fn(*mut distkv_update, bool, distkv_slice, *mut c_void),
    found: Option<Entry>,
    user_data: *mut c_void,
) -> Result<Option<Bytes>> {
    let value =
        found.as_ref().map_or(distkv_slice::empty(), |entry| distkv_slice::borrowed(&entry.value));
    let mut update = distkv_update { new_value: Ok(None) };
    change(&raw mut update, found.is_some(), value, user_data);
    update.new_value
}
