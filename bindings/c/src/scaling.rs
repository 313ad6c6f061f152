//! Exports for partition splits and the replication factor.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::{Error, Kind, Op, Result, Scaling, ScalingPlan, ScalingStatus};

use crate::administration::{membership_change, optional_report, partition_id, report, write};
use crate::bytes::distkv_bytes;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::guard;
use crate::options::{distkv_options, set};

/// Call: in distkv_client_batch, distkv_client_put_many and distkv_client_get_many, only the keys of one current
/// partition are atomic. By default the keys of one root partition (one that the cluster was created with) are,
/// which costs a transaction once it has split. Default: false. Since API version 8.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_by_partition(
    options: *mut distkv_options,
    by_partition: bool,
) -> *mut distkv_error {
    set(options, |options| {
        options.by_partition = by_partition;
        Ok(())
    })
}

/// Scaling: the new number of replicas per partition, 1 to 9. distkv_options_set_replication_factor does not
/// affect a running cluster. Default: unchanged. Since API version 8.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_target_replication_factor(
    options: *mut distkv_options,
    replication_factor: u32,
) -> *mut distkv_error {
    set(options, |options| {
        let factor = u8::try_from(replication_factor).map_err(|_| {
            Error::new(Kind::InvalidArgument, "setting out of range")
                .with("setting", "replication_factor")
                .with("value", replication_factor)
        })?;
        options.rescale.replication_factor = Some(factor);
        Ok(())
    })
}

/// Scaling: whether partitions split automatically. Default: unchanged (true in a new cluster, unless it was
/// created with a partition count or below feature level 6). Since API version 8.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_auto_split(
    options: *mut distkv_options,
    auto_split: bool,
) -> *mut distkv_error {
    set(options, |options| {
        options.rescale.auto_split = Some(auto_split);
        Ok(())
    })
}

/// Scaling: the stored bytes above which a partition splits automatically, 1 MiB to 1 TiB. Default: unchanged
/// (1 GiB in a new cluster). Since API version 8.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_split_size(
    options: *mut distkv_options,
    bytes: u64,
) -> *mut distkv_error {
    set(options, |options| {
        options.rescale.split_size = Some(bytes);
        Ok(())
    })
}

/// Returns the scaling settings, each partition with its load, and the running and waiting splits, as a JSON
/// object {"roots", "settings", "partitions": [{"partition", "root", "share", "leader", "nodes", "bytes",
/// "requests_per_second", "hot"}], "splits": [{"partition", "into", "stage", "waiting_for", "bytes", "copied"}]};
/// later versions may add fields. The stage is "waiting", "copying" or "finishing". Since API version 8.
///
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @param json    Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///                distkv_bytes_free.
/// @return As distkv_client_ring_json. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_scaling_json(
    client: *const distkv_client,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || scaling(client, options))
}

/// Asynchronous form of distkv_client_scaling_json, with the same arguments. Since API version 8.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_scaling_json_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| scaling(client, options), write)
}

fn scaling(
    client: *const distkv_client,
    options: *const distkv_options,
) -> Result<Op<ScalingStatus>> {
    Ok(distkv_client::get(client)?.scaling(distkv_options::for_call(options)))
}

/// Changes the replication factor or the settings for splits: whichever of
/// distkv_options_set_target_replication_factor, _auto_split and _split_size was set in the options. Replicas are
/// then added or removed one at a time; distkv_client_ring_json shows progress. Since API version 8.
///
/// @param options What to change, and the call options (timeout); NULL changes nothing. Read during the call
///                only.
/// @param json    Receives the resulting settings, a JSON object {"replication_factor", "auto_split",
///                "split_size"} to which later versions may add fields, in UTF-8 and not NUL-terminated; NULL on
///                failure. Free it with distkv_bytes_free. May be NULL.
/// @return As distkv_client_leave; DISTKV_INVALID_ARGUMENT for a setting out of range, DISTKV_UNSUPPORTED below
/// feature level 6. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_rescale(
    client: *const distkv_client,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    optional_report(json, || rescale(client, options))
}

/// Asynchronous form of distkv_client_rescale, with the same arguments. Since API version 8.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_rescale_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| rescale(client, options), write)
}

fn rescale(client: *const distkv_client, options: *const distkv_options) -> Result<Op<Scaling>> {
    let client = distkv_client::get(client)?;
    Ok(client.rescale(distkv_options::for_rescale(options), distkv_options::for_call(options)))
}

/// Splits a partition in two. Returns once the request is committed; distkv_client_scaling_json shows progress.
/// Does nothing if the partition has split already. Partitions cannot be merged. Since API version 8.
///
/// @param partition The partition's number.
/// @param options   Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return As distkv_client_leave; DISTKV_NOT_FOUND if there is no such partition, DISTKV_INVALID_ARGUMENT if it
/// cannot be split further, DISTKV_UNSUPPORTED below feature level 6. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_split(
    client: *const distkv_client,
    partition: u32,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| split(client, partition, options)))
}

/// Asynchronous form of distkv_client_split, with the same arguments. Since API version 8.
///
/// @return A future, never NULL; distkv_future_error returns its outcome. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_split_async(
    client: *const distkv_client,
    partition: u32,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| split(client, partition, options), Ok)
}

fn split(
    client: *const distkv_client,
    partition: u32,
    options: *const distkv_options,
) -> Result<Op<()>> {
    let client = distkv_client::get(client)?;
    Ok(client.split(partition_id(partition)?, distkv_options::for_call(options)))
}

/// Like distkv_client_plan_json, but also assumes the settings that distkv_client_rescale would apply with these
/// options. Changes nothing. The JSON object has one more field, "splits": [{"partition", "into", "reason",
/// "bytes"}], with the splits that precede the moves. The reason is "requested", "size" or "nodes". Since API
/// version 8.
///
/// @param with    As for distkv_client_plan_json.
/// @param without As for distkv_client_plan_json.
/// @param options The settings to assume, and the call options (timeout). May be NULL. Read during the call only.
/// @param json    Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///                distkv_bytes_free.
/// @return As distkv_client_plan_json and distkv_client_rescale. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_plan_scaling_json(
    client: *const distkv_client,
    with: *const c_char,
    without: *const c_char,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    report(json, || plan(client, with, without, options))
}

/// Asynchronous form of distkv_client_plan_scaling_json, with the same arguments. Since API version 8.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_plan_scaling_json_async(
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
) -> Result<Op<ScalingPlan>> {
    let client = distkv_client::get(client)?;
    let (with, without) = membership_change(with, without)?;
    let change = distkv_options::for_rescale(options);
    Ok(client.plan_scaling(with, without, change, distkv_options::for_call(options)))
}
