//! Setters for the backoff of claims and the options of workers.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::time::Duration;

use kvcore::api::WorkerOptions;

use crate::error::distkv_error;
use crate::options::{assign, distkv_options, get_or_default};

impl distkv_options {
    pub(crate) fn for_worker(options: *const distkv_options) -> WorkerOptions {
        get_or_default(options, |options| {
            let mut worker = options.worker;
            worker.ttl = options.ttl.unwrap_or(worker.ttl);
            worker
        })
    }
}

/// Claim or worker: the delay after a job's first failure. It doubles with each attempt, and jitter takes off up to
/// half. Default: 1 s.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_backoff_ms(
    options: *mut distkv_options,
    backoff_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| {
        options.worker.backoff = Duration::from_millis(backoff_ms);
        options.claim.backoff = options.worker.backoff;
    })
}

/// Claim or worker: the delay at which the backoff stops doubling. Default: 10 minutes.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_max_backoff_ms(
    options: *mut distkv_options,
    max_backoff_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| {
        options.worker.max_backoff = Duration::from_millis(max_backoff_ms);
        options.claim.max_backoff = options.worker.max_backoff;
    })
}

/// Worker: how many handlers run at once, each on its own thread; 1 to 4,096. Default: 1.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_concurrency(
    options: *mut distkv_options,
    concurrency: u32,
) -> *mut distkv_error {
    assign(options, |options| options.worker.concurrency = concurrency)
}

/// Worker: an attempt fails if its handler takes longer. Above 0. Default: 30 minutes.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_time_limit_ms(
    options: *mut distkv_options,
    time_limit_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| options.worker.time_limit = Duration::from_millis(time_limit_ms))
}

/// Worker: how long running handlers get after a stop, before their jobs are released. Default: 10 s.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_stop_timeout_ms(
    options: *mut distkv_options,
    stop_timeout_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| options.worker.stop_timeout = Duration::from_millis(stop_timeout_ms))
}
