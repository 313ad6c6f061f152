//! `distkv_client`: exports for connecting, closing and single-key operations.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Client, DeleteOptions, Entry, Node, Op, PutOptions, Result, Revision, may_wait};

use crate::bytes::{distkv_bytes, distkv_slice};
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Slot;
use crate::options::distkv_options;
use crate::{bytes, guard, handles, version};

/// A client for key-value operations, through an in-process node or over the network. May be used from any
/// number of threads at once.
pub struct distkv_client {
    client: Slot<Client>,
    /// The node that was opened with the client, and is closed with it.
    node: Option<Slot<Node>>,
}

impl distkv_client {
    pub(crate) fn new(client: Client) -> Result<distkv_client> {
        Ok(distkv_client { client: Slot::new("client", client)?, node: None })
    }

    pub(crate) fn owning(node: Node) -> Result<distkv_client> {
        let client = Slot::new("client", node.client()?)?;
        Ok(distkv_client { client, node: Some(Slot::new("client", node)?) })
    }

    pub(crate) fn get(client: *const distkv_client) -> Result<Client> {
        handles::with_ref(client, "client", |handle| handle.client.get())
    }
}

/// Connects a client to a cluster and blocks until a member has answered. Call it as
/// distkv_client_open(endpoints, options, &client), which passes the version.
///
/// @param api_version DISTKV_API_VERSION at compile time.
/// @param endpoints   Member addresses, "HOST:PORT", several separated by commas; NUL-terminated. The client
///                    discovers the other members. Or a URL with settings, "distkv://HOST:PORT?tls_dir=DIR", or a
///                    directory that starts with "/" or "./", which is opened shared. Read during the call only.
/// @param options     The client's settings, NULL for the defaults. Read during the call only.
/// @param client      Receives the client, NULL on failure. Free it with distkv_client_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (an address that does not parse), DISTKV_UNAVAILABLE (no member
/// responded in time), DISTKV_UNAUTHENTICATED (a certificate or token was rejected), DISTKV_PERMISSION_DENIED,
/// DISTKV_UNSUPPORTED (the library is older than the header), DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_v(
    api_version: u32,
    endpoints: *const c_char,
    options: *const distkv_options,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(client, "client", &|| {
        let connected = guard::wait(|| open(api_version, endpoints, options))?;
        distkv_client::new(connected)
    })
}

/// Asynchronous form of distkv_client_open. Call it as distkv_client_open_async(endpoints, options), which
/// passes the version. The arguments are the same.
///
/// @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_async_v(
    api_version: u32,
    endpoints: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| open(api_version, endpoints, options), distkv_client::new)
}

fn open(
    api_version: u32,
    endpoints: *const c_char,
    options: *const distkv_options,
) -> Result<Op<Client>> {
    version::check(api_version)?;
    let endpoints = bytes::text(endpoints, "endpoints")?;
    Ok(distkv_options::for_client(options).connect(&endpoints))
}

/// Takes the result of distkv_client_open_async or distkv_client_snapshot_async. Blocks until the future is complete.
///
/// @param client Receives the client, NULL on failure. Free it with distkv_client_free.
/// @return As distkv_client_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_client(
    future: *const distkv_future,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(client, "client", &|| distkv_future::take(future))
}

/// Sets the value of a key, and blocks until the write is committed by a quorum of the key's replicas.
///
/// @param key      1 byte to 16 KiB. Borrowed for the call.
/// @param value    0 bytes to 8 MiB. Borrowed for the call.
/// @param options  Call options (timeout, if_revision, ttl, lease, fence), NULL for the client's defaults. Read
///                 during the call only.
/// @param revision Receives the value's revision, 0 on failure. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE, DISTKV_UNAVAILABLE,
/// DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_STORAGE_FULL, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED, DISTKV_SESSION_EXPIRED, DISTKV_INTERNAL. Nothing is written with DISTKV_CONFLICT (the key does
/// not have the revision if_revision, or the lock of the fence is lost) and DISTKV_NOT_FOUND (the lease has ended).
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_put(
    client: *const distkv_client,
    key: distkv_slice,
    value: distkv_slice,
    options: *const distkv_options,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::scalar_output(revision, || guard::wait(|| put(client, key, value, options)))
}

/// Asynchronous form of distkv_client_put. Returns as soon as the key and the value are copied. The arguments
/// are the same.
///
/// @return A future, never NULL; distkv_future_get_revision returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_put_async(
    client: *const distkv_client,
    key: distkv_slice,
    value: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| put(client, key, value, options), Ok)
}

fn put(
    client: *const distkv_client,
    key: distkv_slice,
    value: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<Revision>> {
    let client = distkv_client::get(client)?;
    let key = bytes::copy(key, "key", KEY_BYTES)?;
    let value = bytes::copy(value, "value", VALUE_BYTES)?;
    let expiry = distkv_options::expiry(options)?;
    let fence = distkv_options::fence(options)?;
    Ok(client.put(
        key,
        value,
        PutOptions { call: distkv_options::for_call(options), expiry, fence },
    ))
}

/// Reads the value of a key. By default the read is linearizable: it sees every write acknowledged before the
/// call. An absent key is not an error.
///
/// @param key      1 byte to 16 KiB. Borrowed for the call.
/// @param options  Call options (timeout, consistency, prefer), NULL for the client's defaults. Read during the
///                 call only.
/// @param found    Receives whether the key has a value, false on failure. May be NULL.
/// @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not NULL.
///                 distkv_bytes_consistency returns its consistency level. Free it with distkv_bytes_free.
/// @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure. May be
///                 NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as an empty key), DISTKV_TOO_LARGE, DISTKV_UNAVAILABLE,
/// DISTKV_TIMEOUT, DISTKV_OVERLOADED, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED,
/// DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_get(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
    found: *mut bool,
    value: *mut *mut distkv_bytes,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::entry_output(found, value, revision, || guard::wait(|| get(client, key, options)))
}

/// Asynchronous form of distkv_client_get, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_value returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_get_async(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| get(client, key, options), Ok)
}

fn get(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<Option<Entry>>> {
    let client = distkv_client::get(client)?;
    let key = bytes::copy(key, "key", KEY_BYTES)?;
    Ok(client.get(key, distkv_options::for_call(options)))
}

/// Removes a key, and blocks until the delete is committed by a quorum of the key's replicas. An absent key is
/// not an error.
///
/// @param key     1 byte to 16 KiB. Borrowed for the call.
/// @param options Call options (timeout, if_revision, fence), NULL for the client's defaults. Read during the
///                call only.
/// @param existed Receives whether the key had a value, false on failure. May be NULL.
/// @return As distkv_client_put. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_delete(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
    existed: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(existed, || guard::wait(|| delete(client, key, options)))
}

/// Asynchronous form of distkv_client_delete, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_existed returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_delete_async(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| delete(client, key, options), Ok)
}

fn delete(
    client: *const distkv_client,
    key: distkv_slice,
    options: *const distkv_options,
) -> Result<Op<bool>> {
    let client = distkv_client::get(client)?;
    let key = bytes::copy(key, "key", KEY_BYTES)?;
    Ok(client.delete(
        key,
        DeleteOptions {
            call: distkv_options::for_call(options),
            fence: distkv_options::fence(options)?,
        },
    ))
}

/// Closes a client: calls in flight end with DISTKV_CLOSED or DISTKV_CANCELLED, later ones on this handle return
/// DISTKV_CLOSED. The handle must still be freed. Its watches end, and its leases and locks are no longer renewed,
/// so they expire. Other clients and the in-process node are unaffected. Closing twice is not an error; a second
/// close waits for the first, except inside a callback.
///
/// Only a client from distkv_client_open_store also closes its node, and returns the result of distkv_node_close.
/// Inside a callback it stays open and returns DISTKV_WOULD_DEADLOCK.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, or in the last process of a shared store the result of
/// distkv_node_close. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_close(client: *const distkv_client) -> *mut distkv_error {
    guard::call(|| {
        handles::with_ref(client, "client", |handle| {
            if handle.node.is_some() {
                may_wait()?;
            }
            handle.client.close_callback_safe(|client| client.try_close())?;
            handle.node.as_ref().map_or(Ok(()), |node| node.close(|node| node.close()))
        })
    })
}

/// Frees a client, and closes it first if it is still open. NULL does nothing; neither does a client created
/// before a fork, in the child. No other thread may be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_free(client: *mut distkv_client) {
    handles::free(client, |handle| {
        handle.client.destroy(|client| {
            client.close();
            Ok(())
        });
        if let Some(node) = handle.node {
            node.destroy(close_or_warn);
        }
    });
}

pub(crate) fn close_or_warn(node: Node) -> Result<()> {
    node.close_or_warn();
    Ok(())
}

#[cfg(test)]
#[path = "client_test.rs"]
mod tests;
