//! Exports that take snapshots.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use kvcore::api::{Client, Op, Result};

use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::guard;
use crate::options::distkv_options;

/// Takes a snapshot: a client whose gets, scans and counts read the state of all keys at one instant during this
/// call. It holds no lock, has no limit on the keys that are read, and refuses writes.
///
/// The nodes keep the values that are replaced meanwhile, so free it after its use. It also ends with `client`,
/// after 10 minutes without a read, and if a node that holds a part of it stops. In the last two cases its reads
/// return DISTKV_UNAVAILABLE.
///
/// @param options  Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param snapshot Receives the snapshot, NULL on failure. Free it with distkv_client_free.
/// @return As distkv_client_get; DISTKV_OVERLOADED also if too many snapshots are open. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_snapshot(
    client: *const distkv_client,
    options: *const distkv_options,
    snapshot: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::output(snapshot, "snapshot", &|| {
        distkv_client::new(guard::wait(|| take(client, options))?)
    })
}

/// Asynchronous form of distkv_client_snapshot, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_client returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_snapshot_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| take(client, options), distkv_client::new)
}

fn take(client: *const distkv_client, options: *const distkv_options) -> Result<Op<Client>> {
    Ok(distkv_client::get(client)?.snapshot(distkv_options::for_call(options)))
}
