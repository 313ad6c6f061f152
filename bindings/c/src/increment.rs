//! Exports for atomic counters.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{Op, Result};

use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Out;
use crate::options::distkv_options;
use crate::{bytes, guard};

/// Atomically adds to the decimal integer stored in a key. An absent key counts as 0. Since API version 4.
///
/// @param key     1 byte to 16 KiB. Borrowed for the call.
/// @param by      The amount to add; may be negative.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param value   Receives the new value, 0 on failure. May be NULL.
/// @return As distkv_client_put; DISTKV_INVALID_ARGUMENT also if the stored value is not a decimal integer or
/// the sum overflows; DISTKV_UNSUPPORTED below feature level 3. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_increment(
    client: *const distkv_client,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
    value: *mut i64,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::optional(value, 0);
        out.set(guard::wait(|| increment(client, key, by, options))?);
        Ok(())
    })
}

/// Asynchronous form of distkv_client_increment, with the same arguments. Since API version 4.
///
/// @return A future, never NULL; distkv_future_get_integer returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_increment_async(
    client: *const distkv_client,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| increment(client, key, by, options), Ok)
}

fn increment(
    client: *const distkv_client,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
) -> Result<Op<i64>> {
    let client = distkv_client::get(client)?;
    let key = bytes::copy(key, "key", KEY_BYTES)?;
    Ok(client.increment(key, by, distkv_options::for_plain_write(options)?))
}
