//! Exports for cluster administration: status, membership, rebalancing and upgrades.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;
use std::ptr;

use kvcore::api::{Bytes, Error, Kind, Newcomer, NodeId, Op, PartitionId, Plan, Result, Tuning};

use crate::bytes::distkv_bytes;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Out;
use crate::options::distkv_options;
use crate::{bytes, guard, handles};

/// Returns the status of the responding node and its cluster as a JSON object {"node", "cluster", "address",
/// "version", "epoch", "partitions", "replication_factor", "replicas", "leaders", "leaderless", "lagging",
/// "moves", "under_replicated", "durable", "damaged", "full", "leaving", "metadata_leader", "stuck", ..}; later
/// versions may add fields.
///
/// @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_CLOSED, DISTKV_FORKED,
/// DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_status_json(
    client: *const distkv_client,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || Ok(distkv_client::get(client)?.status()))
}

/// Asynchronous form of distkv_client_status_json.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_status_json_async(
    client: *const distkv_client,
) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_client::get(client)?.status()), write)
}

/// Returns the cluster members, as seen by the responding node, as a JSON array of {"id", "address", "state",
/// "weight", "zone", "replicas", "leaders"}, where the state is "up", "down", "leaving" or "dead"; later
/// versions may add fields.
///
/// @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return As distkv_client_status_json. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_members_json(
    client: *const distkv_client,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || Ok(distkv_client::get(client)?.members()))
}

/// Asynchronous form of distkv_client_members_json.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_members_json_async(
    client: *const distkv_client,
) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_client::get(client)?.members()), write)
}

/// Returns replicas and leaders per node and the moves in progress, as seen by the responding node, as a JSON
/// object {"epoch", "partitions", "replication_factor", "nodes": [{"id", "address", "state", "weight", "zone",
/// "replicas", "leaders", "bytes", "target"}], "moves": [{"partition", "from", "to", "bytes", "sent"}],
/// "tuning"}; later versions may add fields.
///
/// @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_CLOSED, DISTKV_FORKED,
/// DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_UNSUPPORTED (the node runs an older version),
/// DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_ring_json(
    client: *const distkv_client,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || Ok(distkv_client::get(client)?.ring()))
}

/// Asynchronous form of distkv_client_ring_json.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_ring_json_async(
    client: *const distkv_client,
) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_client::get(client)?.ring()), write)
}

/// Computes the rebalance plan, assuming that the given nodes join and leave. Changes nothing. Returns a JSON
/// object {"epoch", "moves": [{"partition", "from", "to", "bytes"}], "bytes", "seconds", "nodes": [{"id", "now",
/// "then"}]}; later versions may add fields. The first added node is called "new-1".
///
/// @param with    Comma-separated nodes to add, each WEIGHT (0.01 to 100) or WEIGHT:ZONE, as in "1:rack-2,0.5".
///                Zones that contain a comma are not supported. NULL or "": none. Borrowed for the call.
/// @param without The ids of the members that would leave, separated by commas. NULL or "": none. Borrowed for
///                the call.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param json    Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///                distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_NOT_FOUND (unknown member id), DISTKV_UNAVAILABLE,
/// DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_UNSUPPORTED,
/// DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_plan_json(
    client: *const distkv_client,
    with: *const c_char,
    without: *const c_char,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || plan(client, with, without, options))
}

/// Asynchronous form of distkv_client_plan_json, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_plan_json_async(
    client: *const distkv_client,
    with: *const c_char,
    without: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| plan(client, with, without, options), write)
}

fn plan(
    client: *const distkv_client,
    with: *const c_char,
    without: *const c_char,
    options: *const distkv_options,
) -> Result<Op<Plan>> {
    let client = distkv_client::get(client)?;
    let (with, without) = membership_change(with, without)?;
    Ok(client.plan(with, without, distkv_options::for_call(options)))
}

/// Decommissions a member: its replicas move to other nodes, then it is removed. Returns once the request is
/// committed; distkv_client_ring_json shows progress. Idempotent.
///
/// @param node    The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (such as when no node would remain to hold its replicas),
/// DISTKV_NOT_FOUND (unknown member id), DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_CLOSED, DISTKV_FORKED,
/// DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_leave(
    client: *const distkv_client,
    node: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| leave(client, node, options)))
}

/// Asynchronous form of distkv_client_leave, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its outcome. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_leave_async(
    client: *const distkv_client,
    node: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| leave(client, node, options), Ok)
}

fn leave(
    client: *const distkv_client,
    node: *const c_char,
    options: *const distkv_options,
) -> Result<Op<()>> {
    Ok(distkv_client::get(client)?.leave(node_id(node)?, distkv_options::for_call(options)))
}

/// Removes a permanently failed member and rebuilds its replicas elsewhere. Its id can never rejoin.
///
/// @param node    The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
/// @param force   Remove it even if it is up, holds the last copy of any data, or is needed for a partition's
///                quorum. Data that only it holds is lost.
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return As distkv_client_leave; DISTKV_INVALID_ARGUMENT also if the removal requires force. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove(
    client: *const distkv_client,
    node: *const c_char,
    force: bool,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| remove(client, node, force, options)))
}

/// Asynchronous form of distkv_client_remove, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its outcome. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_remove_async(
    client: *const distkv_client,
    node: *const c_char,
    force: bool,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| remove(client, node, force, options), Ok)
}

fn remove(
    client: *const distkv_client,
    node: *const c_char,
    force: bool,
    options: *const distkv_options,
) -> Result<Op<()>> {
    let client = distkv_client::get(client)?;
    Ok(client.remove(node_id(node)?, force, distkv_options::for_call(options)))
}

/// Transfers a partition's leadership to another replica. Returns once the request is committed; the transfer
/// follows once the target has caught up.
///
/// @param partition The partition, counted from 0.
/// @param node      The id of the member, 16 hexadecimal digits, NUL-terminated. Borrowed for the call.
/// @param options   Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return As distkv_client_leave; DISTKV_NOT_FOUND if there is no such partition or the node does not hold it.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_transfer(
    client: *const distkv_client,
    partition: u32,
    node: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| transfer(client, partition, node, options)))
}

/// Asynchronous form of distkv_client_transfer, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its outcome. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_transfer_async(
    client: *const distkv_client,
    partition: u32,
    node: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| transfer(client, partition, node, options), Ok)
}

fn transfer(
    client: *const distkv_client,
    partition: u32,
    node: *const c_char,
    options: *const distkv_options,
) -> Result<Op<()>> {
    let client = distkv_client::get(client)?;
    let partition = partition_id(partition)?;
    Ok(client.transfer(partition, node_id(node)?, distkv_options::for_call(options)))
}

/// Raises the cluster's feature level, after all nodes were upgraded. Older versions can then neither join nor
/// open the data. Calling it again changes nothing. Since API version 2.
///
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return NULL; DISTKV_INVALID_ARGUMENT while a member runs an older version, DISTKV_UNAVAILABLE while one is
/// down. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_finalize_upgrade(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| finalize_upgrade(client, options)))
}

/// Asynchronous form of distkv_client_finalize_upgrade, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its outcome. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_finalize_upgrade_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| finalize_upgrade(client, options), Ok)
}

fn finalize_upgrade(
    client: *const distkv_client,
    options: *const distkv_options,
) -> Result<Op<()>> {
    Ok(distkv_client::get(client)?.finalize_upgrade(distkv_options::for_call(options)))
}

/// Changes the settings for rebalancing and dead node detection: whichever of distkv_options_set_moves_per_node,
/// _move_rate, _paused, _dead_node_timeout_ms and _max_dead_fraction was set in the options. Other settings are
/// unchanged.
///
/// @param options What to change, and the call options (timeout); NULL changes nothing. Read during the call
///                only.
/// @param json    Receives the resulting settings, a JSON object {"moves_per_node", "move_rate", "paused",
///                "dead_node_timeout_ms", "max_dead_fraction"} to which later versions may add fields, in UTF-8
///                and not NUL-terminated; NULL on failure. Free it with distkv_bytes_free. May be NULL.
/// @return As distkv_client_leave; DISTKV_INVALID_ARGUMENT for a setting out of range. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_tune(
    client: *const distkv_client,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    optional_report(json, || tune(client, options))
}

/// Asynchronous form of distkv_client_tune, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_tune_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| tune(client, options), write)
}

fn tune(client: *const distkv_client, options: *const distkv_options) -> Result<Op<Tuning>> {
    let client = distkv_client::get(client)?;
    Ok(client.tune(distkv_options::for_tuning(options), distkv_options::for_call(options)))
}

/// Waits for a report, and gives it out as JSON.
pub(crate) fn report<T: serde::Serialize + Send + 'static>(
    json: *mut *mut distkv_bytes,
    ask: impl FnOnce() -> Result<Op<T>>,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(json, "json", ptr::null_mut())?;
        out.set(handles::give(distkv_bytes::new(write(guard::wait(ask)?)?)));
        Ok(())
    })
}

/// Like [`report`], but `json` may be null.
pub(crate) fn optional_report<T: serde::Serialize + Send + 'static>(
    json: *mut *mut distkv_bytes,
    ask: impl FnOnce() -> Result<Op<T>>,
) -> *mut distkv_error {
    guard::call(|| {
        let wanted = !json.is_null();
        let out = Out::optional(json, ptr::null_mut());
        let answer = guard::wait(ask)?;
        if wanted {
            out.set(handles::give(distkv_bytes::new(write(answer)?)));
        }
        Ok(())
    })
}

pub(crate) fn write<T: serde::Serialize>(value: T) -> Result<Bytes> {
    serde_json::to_vec(&value)
        .map(Bytes::from)
        .map_err(|error| Error::internal("a report cannot be written as json").because(error))
}

fn node_id(node: *const c_char) -> Result<NodeId> {
    bytes::text(node, "node")?.parse()
}

pub(crate) fn partition_id(partition: u32) -> Result<PartitionId> {
    u16::try_from(partition)
        .map(PartitionId)
        .map_err(|_| Error::new(Kind::NotFound, "no such partition").with("partition", partition))
}

/// Parses the nodes that a plan adds and removes.
pub(crate) fn membership_change(
    with: *const c_char,
    without: *const c_char,
) -> Result<(Vec<Newcomer>, Vec<NodeId>)> {
    let with = list(bytes::text_if_any(with, "with")?, newcomer)?;
    Ok((with, list(bytes::text_if_any(without, "without")?, str::parse)?))
}

/// The parts of a text that are separated by commas.
fn list<T>(text: Option<String>, one: impl Fn(&str) -> Result<T>) -> Result<Vec<T>> {
    match text.as_deref() {
        None | Some("") => Ok(Vec::new()),
        Some(text) => text.split(',').map(one).collect(),
    }
}

/// A node that is not there yet, as "WEIGHT" or "WEIGHT:ZONE".
fn newcomer(text: &str) -> Result<Newcomer> {
    let (weight, zone) = match text.split_once(':') {
        Some((weight, zone)) => (weight, Some(zone.to_owned())),
        None => (text, None),
    };
    let wrong = || {
        Error::new(Kind::InvalidArgument, "a node to add must be WEIGHT or WEIGHT:ZONE")
            .with("newcomer", text)
    };
    if zone.as_deref() == Some("") {
        return Err(wrong());
    }
    Ok(Newcomer { weight: weight.parse().map_err(|_| wrong())?, zone })
}

#[cfg(test)]
#[path = "administration_test.rs"]
mod tests;
