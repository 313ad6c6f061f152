//! Exports that open a client on a data directory.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::{Client, Node, Op, Result, Settings};

use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::options::distkv_options;
use crate::{bytes, guard};

/// Opens a store in a directory: a node in this process, and a client over it. Closing or freeing the client stops
/// the node. Without TLS, on loopback it serves only this OS user and root.
///
/// @param data_dir The directory, which is created if it is missing. NUL-terminated; need not be UTF-8. Borrowed
///                 for the call.
/// @param options  The node's settings, NULL for the defaults. Read during the call only.
/// @param client   Receives the client, NULL on failure. Free it with distkv_client_free.
/// @return As distkv_node_open. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_store(
    data_dir: *const c_char,
    options: *const distkv_options,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(client, "client", &|| {
        let node = guard::wait(|| start_node(data_dir, options))?;
        distkv_client::owning(node)
    })
}

/// Asynchronous form of distkv_client_open_store, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_store_async(
    data_dir: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| start_node(data_dir, options), distkv_client::owning)
}

fn start_node(data_dir: *const c_char, options: *const distkv_options) -> Result<Op<Node>> {
    settings(data_dir, options)?.store_config().map(Node::start)
}

/// Opens a store that other processes of this machine may open in the same way, and blocks until it serves. One
/// of them runs the node, and another takes over when that one closes its client or dies. Without TLS, on
/// loopback it serves only this OS user and root.
///
/// @param data_dir The directory, which is created if it is missing. NUL-terminated; need not be UTF-8. Borrowed
///                 for the call.
/// @param options  The node's settings, which apply while this process runs it; NULL for the defaults. Read
///                 during the call only.
/// @param client   Receives the client, NULL on failure. Free it with distkv_client_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as a directory that is open and not shared), DISTKV_UNAVAILABLE
/// (the host did not answer within the start timeout), or another error of distkv_node_open. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_shared(
    data_dir: *const c_char,
    options: *const distkv_options,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(client, "client", &|| {
        let opened = guard::wait(|| open_shared(data_dir, options))?;
        distkv_client::new(opened)
    })
}

/// Asynchronous form of distkv_client_open_shared, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_open_shared_async(
    data_dir: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| open_shared(data_dir, options), distkv_client::new)
}

fn open_shared(data_dir: *const c_char, options: *const distkv_options) -> Result<Op<Client>> {
    Ok(settings(data_dir, options)?.open_shared())
}

fn settings(data_dir: *const c_char, options: *const distkv_options) -> Result<Settings> {
    let mut settings = distkv_options::for_client(options);
    settings.set("data_dir", bytes::path(data_dir, "data_dir")?)?;
    Ok(settings)
}
