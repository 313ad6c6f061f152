//! Exports for leader elections. A leader holds a `distkv_lock`, and an observer a `distkv_watch`.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ptr;
use std::time::Duration;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Entry, Lock, Op, Result, Watch};

use crate::bytes::{distkv_bytes, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::{self, distkv_future};
use crate::lock::distkv_lock;
use crate::options::distkv_options;
use crate::watch::distkv_watch;
use crate::{bytes, guard};

/// Blocks until the caller is the leader of an election. Resign with distkv_lock_release. `ttl_ms`, `wait_ms` and
/// `lock` are as for distkv_client_lock.
///
/// @param name  The election is stored in the key "_elections/NAME". Borrowed for the call.
/// @param value What others read while the caller leads, such as its address. Borrowed for the call.
/// @return As distkv_client_lock.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_campaign(
    client: *const distkv_client,
    name: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    distkv_client_campaign_with(client, name, value, ttl_ms, wait_ms, ptr::null(), lock)
}

/// Asynchronous form of distkv_client_campaign, with the same arguments. Cancel the future to stop waiting; freeing
/// it does not.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_campaign_async(
    client: *const distkv_client,
    name: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
) -> *mut distkv_future {
    distkv_client_campaign_with_async(client, name, value, ttl_ms, wait_ms, ptr::null())
}

/// Like distkv_client_campaign, with options.
///
/// @param options Options (manual renewal), NULL for the defaults. Read during the call only.
/// @return As distkv_client_campaign.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_campaign_with(
    client: *const distkv_client,
    name: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    guard::nullable_output(lock, "lock", &|| {
        distkv_lock::new(guard::wait(|| campaign(client, name, value, ttl_ms, wait_ms, options))?)
    })
}

/// Asynchronous form of distkv_client_campaign_with, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_campaign_with_async(
    client: *const distkv_client,
    name: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(
        || campaign(client, name, value, ttl_ms, wait_ms, options),
        distkv_lock::new,
    )
}

fn campaign(
    client: *const distkv_client,
    name: distkv_slice,
    value: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
) -> Result<Op<Lock>> {
    let client = distkv_client::get(client)?;
    let name = bytes::copy(name, "name", KEY_BYTES)?;
    let value = bytes::copy(value, "value", VALUE_BYTES)?;
    let options = distkv_options::for_lock(options);
    let ttl = Duration::from_millis(ttl_ms);
    let wait = future::limit(wait_ms);
    Ok(client.campaign(name, value, ttl, wait, options))
}

/// Reads the current leader of an election. An election without a leader is not an error.
///
/// @param name    Borrowed for the call.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param value   Receives the leader's value, NULL if there is no leader and on failure. Free it with
///                distkv_bytes_free.
/// @param token   Receives the leader's fencing token, 0 if there is no leader and on failure. May be NULL.
/// @return As distkv_client_get.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_leader(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
    value: *mut *mut distkv_bytes,
    token: *mut u64,
) -> *mut distkv_error {
    let read = || guard::wait(|| leader(client, name, options));
    guard::entry_output(ptr::null_mut(), value, token, read)
}

/// Asynchronous form of distkv_client_leader, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_value returns its result, with the token as the revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_leader_async(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| leader(client, name, options), Ok)
}

fn leader(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<Option<Entry>>> {
    let client = distkv_client::get(client)?;
    Ok(client.leader(bytes::copy(name, "name", KEY_BYTES)?, distkv_options::for_call(options)))
}

/// Watches an election. The events are the current leader, if there is one, and then each change. An event has the
/// leader's value, and its token as the revision; distkv_event_deleted means that there is no leader.
///
/// @param name    Borrowed for the call.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param watch   Receives the watch, NULL on failure. Free it with distkv_watch_free.
/// @return As distkv_client_watch.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_observe(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
    watch: *mut *mut distkv_watch,
) -> *mut distkv_error {
    guard::output(watch, "watch", &|| {
        distkv_watch::new(guard::wait(|| observe(client, name, options))?)
    })
}

/// Asynchronous form of distkv_client_observe, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_watch returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_observe_async(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| observe(client, name, options), distkv_watch::new)
}

fn observe(
    client: *const distkv_client,
    name: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<Watch>> {
    let client = distkv_client::get(client)?;
    Ok(client.observe(bytes::copy(name, "name", KEY_BYTES)?, distkv_options::for_call(options)))
}
