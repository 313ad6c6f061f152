//! Exports for multi-key reads and writes, and `distkv_batch`.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ptr;

use kvcore::api::limits::{BATCH_BYTES, BATCH_OPERATIONS, KEY_BYTES, READ_KEYS, VALUE_BYTES};
use kvcore::api::{
    BatchOptions, Change, Changed, Client, Entry, Error, Expiry, Kind, Limits, Op, Result,
};

use crate::answers::{Answer, distkv_answers};
use crate::bytes::{ArrayLimits, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::options::distkv_options;
use crate::{bytes, guard, handles, unwind};

pub(crate) const KEYS_TO_READ: ArrayLimits = ArrayLimits {
    name: "keys",
    element_name: "key",
    max_len: READ_KEYS,
    max_element_bytes: KEY_BYTES,
    max_total_bytes: READ_KEYS * KEY_BYTES,
};
const KEYS_TO_PUT: ArrayLimits = ArrayLimits {
    name: "keys",
    element_name: "key",
    max_len: BATCH_OPERATIONS,
    max_element_bytes: KEY_BYTES,
    max_total_bytes: BATCH_BYTES,
};
pub(crate) const VALUES_TO_PUT: ArrayLimits = ArrayLimits {
    name: "values",
    element_name: "value",
    max_len: BATCH_OPERATIONS,
    max_element_bytes: VALUE_BYTES,
    max_total_bytes: BATCH_BYTES,
};

/// An ordered list of puts and deletes. Owned by the caller, who frees it with distkv_batch_free; it depends on
/// no other handle. Only one thread may modify it at a time.
pub struct distkv_batch {
    pub(crate) changes: Vec<(Change, Expiry)>,
    /// The total size of the changes, as counted against `BATCH_BYTES`.
    bytes: usize,
}

impl distkv_batch {
    /// Adds a change. Validating here identifies the invalid change, and also bounds a batch that is never sent.
    fn add(&mut self, change: Change, expiry: Expiry) -> Result<()> {
        Limits::default().check_key(change.key())?;
        let too_large = |message, name, value: usize, limit: usize| {
            Error::new(Kind::TooLarge, message).with(name, value).with("limit", limit)
        };
        let operations = self.changes.len() + 1;
        let bytes = self.bytes + change.weight();
        if operations > BATCH_OPERATIONS {
            let message = "batch has too many operations";
            return Err(too_large(message, "operations", operations, BATCH_OPERATIONS));
        }
        if bytes > BATCH_BYTES {
            return Err(too_large("batch is too large", "bytes", bytes, BATCH_BYTES));
        }
        self.changes.push((change, expiry));
        self.bytes = bytes;
        Ok(())
    }
}

/// Reads many keys. They are read at one instant, unless the read is stale or has
/// distkv_options_set_by_partition. Absent and duplicate keys are allowed.
///
/// @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the
///                call. May be NULL if `count` is 0.
/// @param count   How many keys: 0 to 10,000.
/// @param options Call options (timeout, consistency, prefer, by_partition), NULL for the client's defaults. Read
///                during the call only.
/// @param answers Receives one result per key, in order, NULL on failure. Free it with distkv_answers_free.
/// @return NULL; DISTKV_INVALID_ARGUMENT (such as an empty key, or if_revision among the options), DISTKV_TOO_LARGE
/// (also for more than 256 MiB of values), or as distkv_client_get. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_get_many(
    client: *const distkv_client,
    keys: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| {
        read(guard::wait(|| get_many(client, keys, count, options))?)
    })
}

/// Asynchronous form of distkv_client_get_many. Returns as soon as the keys are copied. The arguments are the
/// same.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_get_many_async(
    client: *const distkv_client,
    keys: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| get_many(client, keys, count, options), read)
}

fn get_many(
    client: *const distkv_client,
    keys: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
) -> Result<Op<Vec<Result<Option<Entry>>>>> {
    let client = distkv_client::get(client)?;
    let keys = KEYS_TO_READ.copy(keys, count)?;
    let call = distkv_options::for_call(options);
    Ok(match distkv_options::is_by_partition(options) {
        true => client.get_many_by_partition(keys, call),
        false => client.get_many(keys, call),
    })
}

fn read(found: Vec<Result<Option<Entry>>>) -> Result<distkv_answers> {
    distkv_answers::new(found, Answer::Read).unless_all_failed()
}

fn written(results: Vec<Result<Changed>>) -> Result<distkv_answers> {
    distkv_answers::of_writes(results).unless_all_failed()
}

/// Sets the values of many keys, and blocks until each write is committed by a quorum. Equivalent to
/// distkv_client_batch with only puts. A ttl, lease or keep_ttl in the options applies to every key.
///
/// @param keys    `count` keys, each 1 byte to 16 KiB. The array and what it points to are borrowed for the
///                call. May be NULL if `count` is 0.
/// @param values  The value of each of them, 0 bytes to 8 MiB. Borrowed in the same way.
/// @param count   Number of pairs: 0 to 10,000, and 16 MiB in total, counting 64 bytes of overhead per pair.
/// @param options Call options (timeout, by_partition), NULL for the client's defaults. Read during the call only.
/// @param answers Receives one result per key, in order, NULL on failure: distkv_answers_revision has the
///                revision of its value. Free it with distkv_answers_free.
/// @return As distkv_client_batch; DISTKV_INVALID_ARGUMENT also for an empty key. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_put_many(
    client: *const distkv_client,
    keys: *const distkv_slice,
    values: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| {
        written(guard::wait(|| put_many(client, keys, values, count, options))?)
    })
}

/// Asynchronous form of distkv_client_put_many. Returns as soon as the keys and values are copied. The arguments
/// are the same.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_put_many_async(
    client: *const distkv_client,
    keys: *const distkv_slice,
    values: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| put_many(client, keys, values, count, options), written)
}

fn put_many(
    client: *const distkv_client,
    keys: *const distkv_slice,
    values: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
) -> Result<Op<Vec<Result<Changed>>>> {
    let client = distkv_client::get(client)?;
    let keys = KEYS_TO_PUT.copy(keys, count)?;
    let values = VALUES_TO_PUT.copy(values, count)?;
    let puts = keys.into_iter().zip(values).map(|(key, value)| Change::Put { key, value });
    apply(&client, puts.collect(), distkv_options::expiry(options)?, options)
}

/// Creates an empty batch; never NULL. Free it with distkv_batch_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_new() -> *mut distkv_batch {
    unwind::catch_or(ptr::null_mut(), || {
        handles::into_raw(distkv_batch { changes: Vec::new(), bytes: 0 })
    })
}

/// Adds a put to a batch. Nothing is sent yet.
///
/// @param key   1 byte to 16 KiB. Copied.
/// @param value 0 bytes to 8 MiB. Copied.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE (the key, the value, or the
/// batch, which holds up to 10,000 changes, and 16 MiB counting 64 bytes of overhead per change); the batch is
/// unchanged on failure. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_put(
    batch: *mut distkv_batch,
    key: distkv_slice,
    value: distkv_slice,
) -> *mut distkv_error {
    add_put(batch, key, value, Expiry::Never)
}

pub(crate) fn add_put(
    batch: *mut distkv_batch,
    key: distkv_slice,
    value: distkv_slice,
    expiry: Expiry,
) -> *mut distkv_error {
    guard::call(|| {
        handles::with_mut(batch, "batch", |batch| {
            let key = bytes::copy(key, "key", KEY_BYTES)?;
            let value = bytes::copy(value, "value", VALUE_BYTES)?;
            batch.add(Change::Put { key, value }, expiry)
        })
    })
}

/// Adds a delete to a batch. Nothing is sent yet.
///
/// @param key 1 byte to 16 KiB. Copied.
/// @return As distkv_batch_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_delete(
    batch: *mut distkv_batch,
    key: distkv_slice,
) -> *mut distkv_error {
    guard::call(|| {
        handles::with_mut(batch, "batch", |batch| {
            let key = bytes::copy(key, "key", KEY_BYTES)?;
            batch.add(Change::Delete { key }, Expiry::Never)
        })
    })
}

/// Appends an addition to a key's integer, as by distkv_transaction_add. Such a batch needs distkv_client_commit,
/// whose result for it is that of a put.
///
/// @param key 1 byte to 16 KiB. Copied.
/// @param by  May be negative.
/// @return As distkv_batch_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_add(
    batch: *mut distkv_batch,
    key: distkv_slice,
    by: i64,
) -> *mut distkv_error {
    guard::call(|| {
        handles::with_mut(batch, "batch", |batch| {
            let key = bytes::copy(key, "key", KEY_BYTES)?;
            batch.add(Change::Add { key, by }, Expiry::Never)
        })
    })
}

/// Frees a batch. NULL does nothing. No other thread may be using it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_free(batch: *mut distkv_batch) {
    handles::free(batch, drop);
}

/// Applies a batch, and blocks until each change is committed by a quorum. The changes are applied in order, all
/// or none, unless the call has distkv_options_set_by_partition. Conditions, TTLs, leases and fences need distkv_client_commit.
///
/// @param batch   The changes; there may be none. Read during the call only, and not changed: it may be added
///                to, sent again, or freed.
/// @param options Call options (timeout, by_partition), NULL for the client's defaults. Read during the call only.
/// @param answers Receives one result per change, in order, NULL on failure: distkv_answers_revision has the
///                revision of a put, distkv_answers_existed whether a deleted key existed. Free it
///                with distkv_answers_free.
/// @return NULL; DISTKV_INVALID_ARGUMENT (such as if_revision among the options), DISTKV_TOO_LARGE, or as
/// distkv_client_put. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_batch(
    client: *const distkv_client,
    batch: *const distkv_batch,
    options: *const distkv_options,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| written(guard::wait(|| send(client, batch, options))?))
}

/// Asynchronous form of distkv_client_batch, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_batch_async(
    client: *const distkv_client,
    batch: *const distkv_batch,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| send(client, batch, options), written)
}

fn send(
    client: *const distkv_client,
    batch: *const distkv_batch,
    options: *const distkv_options,
) -> Result<Op<Vec<Result<Changed>>>> {
    let client = distkv_client::get(client)?;
    let changes = handles::with_ref(batch, "batch", |batch| {
        if batch.changes.iter().any(|(_, expiry)| !matches!(expiry, Expiry::Never)) {
            let message = "a batch with a ttl or lease must be applied with commit";
            return Err(Error::new(Kind::InvalidArgument, message));
        }
        Ok(batch.changes.iter().map(|(change, _)| change.clone()).collect())
    })?;
    distkv_options::reject_expiry(options)?;
    apply(&client, changes, Expiry::Never, options)
}

fn apply(
    client: &Client,
    changes: Vec<Change>,
    expiry: Expiry,
    options: *const distkv_options,
) -> Result<Op<Vec<Result<Changed>>>> {
    let call = distkv_options::for_unfenced_write(options)?;
    Ok(client.batch(
        changes,
        BatchOptions { call, expiry, by_partition: distkv_options::is_by_partition(options) },
    ))
}

#[cfg(test)]
#[path = "many_test.rs"]
mod tests;
