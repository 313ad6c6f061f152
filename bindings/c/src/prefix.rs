//! Exports that count or delete the keys with a prefix.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{Op, Result};

use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::{Count, distkv_future};
use crate::handles::Out;
use crate::options::distkv_options;
use crate::{bytes, guard};

/// Counts the keys with a prefix. Like a scan, it does not read from a single point in time. Since API version 4.
///
/// @param prefix  At most 16 KiB, empty for all keys. Borrowed for the call.
/// @param options Call options (consistency, prefer; timeout, which applies to each page), NULL for the client's
///                defaults. Read during the call only.
/// @param count   Receives the number of keys, 0 on failure.
/// @return As distkv_client_get. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_count(
    client: *const distkv_client,
    prefix: distkv_slice,
    options: *const distkv_options,
    count: *mut u64,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(count, "count", 0)?;
        out.set(guard::wait(|| count_keys(client, prefix, options))?);
        Ok(())
    })
}

/// Asynchronous form of distkv_client_count, with the same arguments. Since API version 4.
///
/// @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_count_async(
    client: *const distkv_client,
    prefix: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| count_keys(client, prefix, options), |count| Ok(Count(count)))
}

fn count_keys(
    client: *const distkv_client,
    prefix: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<u64>> {
    let client = distkv_client::get(client)?;
    let prefix = bytes::copy(prefix, "prefix", KEY_BYTES)?;
    Ok(client.count(prefix, distkv_options::for_call(options)))
}

/// Deletes the keys with a prefix. Not atomic: after a failure, some of them may be deleted. Since API version 4.
///
/// @param prefix    At most 16 KiB. Borrowed for the call.
/// @param allow_all Whether the prefix may be empty, which deletes every key.
/// @param options   Call options (timeout, which applies to each page), NULL for the client's defaults. Read
///                  during the call only.
/// @param count     Receives the number of deleted keys, 0 on failure. May be NULL.
/// @return As distkv_client_put; DISTKV_INVALID_ARGUMENT also for an empty prefix without `allow_all`.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_delete_prefix(
    client: *const distkv_client,
    prefix: distkv_slice,
    allow_all: bool,
    options: *const distkv_options,
    count: *mut u64,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::optional(count, 0);
        out.set(guard::wait(|| delete_prefix(client, prefix, allow_all, options))?);
        Ok(())
    })
}

/// Asynchronous form of distkv_client_delete_prefix, with the same arguments. Since API version 4.
///
/// @return A future, never NULL; distkv_future_get_count returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_delete_prefix_async(
    client: *const distkv_client,
    prefix: distkv_slice,
    allow_all: bool,
    options: *const distkv_options,
) -> *mut distkv_future {
    let start = || delete_prefix(client, prefix, allow_all, options);
    distkv_future::begin(start, |count| Ok(Count(count)))
}

fn delete_prefix(
    client: *const distkv_client,
    prefix: distkv_slice,
    allow_all: bool,
    options: *const distkv_options,
) -> Result<Op<u64>> {
    let client = distkv_client::get(client)?;
    let prefix = bytes::copy(prefix, "prefix", KEY_BYTES)?;
    Ok(client.delete_prefix(prefix, allow_all, distkv_options::for_plain_write(options)?))
}
