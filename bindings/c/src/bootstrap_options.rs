//! Settings for creating a cluster.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use crate::error::distkv_error;
use crate::options::{distkv_options, narrow, set};

/// Node: create a cluster once this many nodes are up, every address to join answers, and none belongs to a
/// cluster. Give all nodes the same value and addresses. Default: not set. Since API version 2.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_bootstrap_expect(
    options: *mut distkv_options,
    nodes: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.bootstrap_expect = Some(narrow("bootstrap_expect", nodes)?);
        Ok(())
    })
}

/// Node: whether to found a cluster although there are addresses to join, if none of them belongs to
/// one. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_bootstrap(
    options: *mut distkv_options,
    bootstrap: bool,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.bootstrap = bootstrap;
        Ok(())
    })
}

/// Node: how many partitions its cluster has, a power of two from 1 to 4096; fixed at the founding.
/// Default: 8 for a founder; a joining node takes what the cluster has.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_partitions(
    options: *mut distkv_options,
    partitions: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.founding.partitions = Some(narrow("partitions", partitions)?);
        Ok(())
    })
}

/// Node: how many nodes hold each partition, 1 to 9; fixed at the founding. Default: 3 for a founder;
/// a joining node takes what the cluster has.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_replication_factor(
    options: *mut distkv_options,
    replication_factor: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.founding.replication_factor =
            Some(narrow("replication_factor", replication_factor)?);
        Ok(())
    })
}

/// Node: how many virtual nodes a node of weight 1 has on the ring, 1 to 4096; fixed at the founding.
/// Default: 64 for a founder; a joining node takes what the cluster has.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_vnodes(
    options: *mut distkv_options,
    vnodes: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.founding.vnodes = Some(vnodes);
        Ok(())
    })
}

/// Node: the feature level of a new cluster; a lower one lets older versions join. Default: the highest
/// supported. Since API version 2.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_feature_level(
    options: *mut distkv_options,
    level: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.node.feature_level = Some(narrow("feature_level", level)?);
        Ok(())
    })
}
