//! Setters of the options for partition splits and the replication factor.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use crate::error::distkv_error;
use crate::options::{assign, distkv_options, out_of_range, set};

/// Call: in distkv_client_batch, distkv_client_put_many and distkv_client_get_many, only the keys of one
/// partition are atomic, which avoids a transaction. The call then fails only if it has for every key, so check its
/// answers with distkv_answers_check. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_by_partition(
    options: *mut distkv_options,
    by_partition: bool,
) -> *mut distkv_error {
    assign(options, |options| options.by_partition = by_partition)
}

/// Scaling: the new number of replicas per partition, 1 to 9. distkv_options_set_replication_factor does not
/// affect a running cluster. Default: unchanged.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_target_replication_factor(
    options: *mut distkv_options,
    replication_factor: u32,
) -> *mut distkv_error {
    set(options, |options| {
        let factor = u8::try_from(replication_factor)
            .map_err(|_| out_of_range("replication_factor", replication_factor))?;
        options.rescale.replication_factor = Some(factor);
        Ok(())
    })
}

/// Scaling: whether partitions split automatically. Default: unchanged (true in a new cluster, unless it was
/// created with a partition count).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_auto_split(
    options: *mut distkv_options,
    auto_split: bool,
) -> *mut distkv_error {
    assign(options, |options| options.rescale.auto_split = Some(auto_split))
}

/// Scaling: the stored bytes above which a partition splits automatically, 1 MiB to 1 TiB. Default: unchanged
/// (1 GiB in a new cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_split_size(
    options: *mut distkv_options,
    bytes: u64,
) -> *mut distkv_error {
    assign(options, |options| options.rescale.split_size = Some(bytes))
}
