//! Settings for creating a cluster.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use crate::error::distkv_error;
use crate::options::{distkv_options, set};

/// Node: create a cluster once this many nodes are up, every address to join answers, and none belongs to a
/// cluster. Give all nodes the same value and addresses. Default: not set.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_bootstrap_expect(
    options: *mut distkv_options,
    nodes: u32,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("bootstrap_expect", nodes))
}

/// Node: whether to bootstrap a new cluster if none of the join addresses belongs to one. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_bootstrap(
    options: *mut distkv_options,
    bootstrap: bool,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("bootstrap", bootstrap))
}

/// Node: the number of partitions at bootstrap, a power of two from 1 to 4096. Setting it turns automatic splits
/// off in a new cluster. Default: auto for a new cluster, otherwise the cluster's value.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_partitions(
    options: *mut distkv_options,
    partitions: u32,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("partitions", partitions))
}

/// Node: the number of replicas per partition at bootstrap, 1 to 9; distkv_client_rescale changes it later.
/// Default: 3 for a new cluster, otherwise the cluster's value.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_replication_factor(
    options: *mut distkv_options,
    replication_factor: u32,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("replication_factor", replication_factor))
}

/// Node: the number of virtual nodes on the ring for a node of weight 1, 1 to 4096; fixed at bootstrap.
/// Default: 64 for a new cluster, otherwise the cluster's value.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_vnodes(
    options: *mut distkv_options,
    vnodes: u32,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("vnodes", vnodes))
}

/// Node: the feature level of a new cluster. 19 by default; 18 admits nodes of 0.4.0.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_feature_level(
    options: *mut distkv_options,
    level: u32,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("feature_level", level))
}
