//! Exports to write keys that expire, and to read and change the TTL of a key.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::time::Duration;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Expiry, Op, Result, Ttl};

use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Out;
use crate::many::{self, distkv_batch};
use crate::options::{assign, distkv_options};
use crate::transaction::{self, distkv_transaction};
use crate::{bytes, guard};

/// Call: distkv_client_put writes a key that is deleted after this many milliseconds, from 1 to 100 years. The put
/// validates it, and rejects it together with a lease. So do distkv_client_put_many and distkv_client_update. An increment
/// sets the TTL only if the key has no expiry. Other calls that write values return
/// DISTKV_INVALID_ARGUMENT. Default: the key does not expire, even if it had a TTL before.
///
/// Worker: how long a claim outlasts a worker that has crashed; at least 100. Default: 30 s.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_ttl_ms(
    options: *mut distkv_options,
    ttl_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| options.ttl = Some(Duration::from_millis(ttl_ms)))
}

/// Like distkv_batch_put, for a key that is deleted `ttl_ms` milliseconds after the commit. Only
/// distkv_client_commit accepts such a batch, and it validates the TTL.
///
/// @return As distkv_batch_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_put_ttl(
    batch: *mut distkv_batch,
    key: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
) -> *mut distkv_error {
    many::add_put(batch, key, value, Expiry::After(Duration::from_millis(ttl_ms)))
}

/// Like distkv_transaction_put, for a key that is deleted `ttl_ms` milliseconds after the commit.
///
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_put_ttl(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
) -> *mut distkv_error {
    put_expiring(transaction, key, value, Expiry::After(Duration::from_millis(ttl_ms)))
}

/// Call: whether the key of a put, put_many, update or increment keeps its TTL or lease, or becomes permanent. Keeping
/// cannot be combined with a TTL or lease. Default: true for an update or increment without a TTL, otherwise false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_keep_ttl(
    options: *mut distkv_options,
    keep_ttl: bool,
) -> *mut distkv_error {
    assign(options, |options| options.keep_ttl = Some(keep_ttl))
}

/// Like distkv_batch_put, for a key that keeps its TTL or lease. Only distkv_client_commit accepts such a batch.
///
/// @return As distkv_batch_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_put_keep_ttl(
    batch: *mut distkv_batch,
    key: distkv_slice,
    value: distkv_slice,
) -> *mut distkv_error {
    many::add_put(batch, key, value, Expiry::Keep)
}

/// Like distkv_transaction_put, for a key that keeps its TTL or lease.
///
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_put_keep_ttl(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    value: distkv_slice,
) -> *mut distkv_error {
    put_expiring(transaction, key, value, Expiry::Keep)
}

/// Reads an integer, and buffers its sum with `by`; see distkv_client_increment. The key keeps its TTL or lease unless
/// keep_ttl is false. After a failure the commit fails too.
///
/// @param key     1 byte to 16 KiB. Borrowed for the call.
/// @param options Call options (ttl or keep_ttl), or NULL. Read during the call only.
/// @param value   Receives the sum, 0 on failure. May be NULL.
/// @return As distkv_transaction_get and distkv_client_increment. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_increment(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
    value: *mut i64,
) -> *mut distkv_error {
    guard::scalar_output(value, || guard::wait(|| increment(transaction, key, by, options)))
}

/// Asynchronous form of distkv_transaction_increment. If it has not completed before the commit, or was
/// cancelled, the commit returns DISTKV_INVALID_ARGUMENT and writes nothing.
///
/// @return A future, never NULL; distkv_future_get_integer returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_increment_async(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| increment(transaction, key, by, options), Ok)
}

fn increment(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    by: i64,
    options: *const distkv_options,
) -> Result<Op<i64>> {
    let attempt = distkv_transaction::get(transaction)?;
    bytes::copy(key, "key", KEY_BYTES)
        .and_then(|key| Ok(attempt.increment(key, by, distkv_options::ttl_options(options)?)))
        .inspect_err(|error| attempt.fail(error.duplicate()))
}

pub(crate) fn put_expiring(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    value: distkv_slice,
    expiry: Expiry,
) -> *mut distkv_error {
    transaction::write(transaction, |attempt| {
        let key = bytes::copy(key, "key", KEY_BYTES)?;
        attempt.put(key, bytes::copy(value, "value", VALUE_BYTES)?, expiry)
    })
}

/// Reads the time until a key expires. An absent key is not an error.
///
/// @param key          1 byte to 16 KiB. Borrowed for the call.
/// @param options      Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param found        Receives whether the key exists, false on failure. May be NULL.
/// @param remaining_ms Receives the remaining time of the key or of its lease; UINT64_MAX if it does not expire; 0
///                     if it is absent and on failure. May be NULL.
/// @param leased       Receives whether the key is attached to a lease, false on failure. May be NULL.
/// @param revision     Receives the key's revision, 0 if it is absent and on failure. May be NULL.
/// @return As distkv_client_get. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_ttl(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
    found: *mut bool,
    remaining_ms: *mut u64,
    leased: *mut bool,
    revision: *mut u64,
) -> *mut distkv_error {
    report(found, remaining_ms, leased, revision, &|| guard::wait(|| ttl(client, key, options)))
}

/// Asynchronous form of distkv_client_ttl, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_ttl returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_ttl_async(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| ttl(client, key, options), Ok)
}

/// Takes the result of distkv_client_ttl_async. Blocks until the future is complete. The outputs are those of
/// distkv_client_ttl.
///
/// @return As distkv_client_ttl; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_ttl(
    future: *const distkv_future,
    found: *mut bool,
    remaining_ms: *mut u64,
    leased: *mut bool,
    revision: *mut u64,
) -> *mut distkv_error {
    report(found, remaining_ms, leased, revision, &|| distkv_future::take(future))
}

fn ttl(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<Option<Ttl>>> {
    let client = distkv_client::get(client)?;
    Ok(client.ttl(bytes::copy(key, "key", KEY_BYTES)?, distkv_options::for_call(options)))
}

fn report(
    found: *mut bool,
    remaining_ms: *mut u64,
    leased: *mut bool,
    revision: *mut u64,
    read: &dyn Fn() -> Result<Option<Ttl>>,
) -> *mut distkv_error {
    guard::call(|| {
        let found = Out::optional(found, false);
        let leased = Out::optional(leased, false);
        let remaining_ms = Out::optional(remaining_ms, 0);
        let revision = Out::optional(revision, 0);
        if let Some(ttl) = read()? {
            found.set(true);
            remaining_ms.set(ttl.remaining.map_or(u64::MAX, to_ms));
            leased.set(ttl.leased);
            revision.set(ttl.revision);
        }
        Ok(())
    })
}

pub(crate) fn to_ms(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Sets or renews the TTL of a key. Its value and revision stay, and watches get no event. An absent key is not an
/// error.
///
/// @param key     1 byte to 16 KiB. Borrowed for the call.
/// @param ttl_ms  Milliseconds from now, from 1 to 100 years.
/// @param options Call options (timeout, if_revision), NULL for the client's defaults. Read during the call only.
/// @param existed Receives whether the key exists, false on failure. May be NULL.
/// @return As distkv_client_put. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_set_ttl(
    client: *const distkv_client,
    key: distkv_slice,
    ttl_ms: u64,
    options: *const distkv_options,
    existed: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(existed, || guard::wait(|| set_ttl(client, key, Some(ttl_ms), options)))
}

/// Asynchronous form of distkv_client_set_ttl, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_set_ttl_async(
    client: *const distkv_client,
    key: distkv_slice,
    ttl_ms: u64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| set_ttl(client, key, Some(ttl_ms), options), Ok)
}

/// Removes the TTL of a key, so that it does not expire. The arguments are those of distkv_client_set_ttl.
///
/// @return As distkv_client_set_ttl.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_clear_ttl(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
    existed: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(existed, || guard::wait(|| set_ttl(client, key, None, options)))
}

/// Asynchronous form of distkv_client_clear_ttl, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_clear_ttl_async(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| set_ttl(client, key, None, options), Ok)
}

fn set_ttl(
    client: *const distkv_client,
    key: distkv_slice,
    ttl_ms: Option<u64>,
    options: *const distkv_options,
) -> Result<Op<bool>> {
    let client = distkv_client::get(client)?;
    let key = bytes::copy(key, "key", KEY_BYTES)?;
    let options = distkv_options::for_plain_write(options)?;
    Ok(client.set_ttl(key, ttl_ms.map(Duration::from_millis), options))
}
