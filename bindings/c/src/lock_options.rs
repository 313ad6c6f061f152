//! Setters for the options of locks, elections and leases.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::{LeaseOptions, LockOptions};

use crate::bytes;
use crate::error::distkv_error;
use crate::options::{assign, distkv_options, get_or_default, set};

impl distkv_options {
    pub(crate) fn for_lock(options: *const distkv_options) -> LockOptions {
        get_or_default(options, |options| options.lock.clone())
    }

    pub(crate) fn for_lease(options: *const distkv_options) -> LeaseOptions {
        let mut lease = LeaseOptions::default();
        lease.manual_renewal = distkv_options::for_lock(options).manual_renewal;
        lease.timeout = distkv_options::for_call(options).timeout;
        lease
    }
}

/// Lock: UTF-8 text (copied) that describes the holder to callers whose wait times out. Above 256 bytes, acquiring
/// returns DISTKV_TOO_LARGE. An election rejects it. Default: NULL, for no label.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_label(
    options: *mut distkv_options,
    label: *const c_char,
) -> *mut distkv_error {
    set(options, |options| {
        options.lock.label = bytes::optional_text(label, "label")?;
        Ok(())
    })
}

/// Lock, election, lease or claim: only distkv_lock_renew, distkv_lease_renew or distkv_job_renew renews it, so a
/// holder that hangs loses it. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_manual_renewal(
    options: *mut distkv_options,
    manual: bool,
) -> *mut distkv_error {
    assign(options, |options| options.lock.manual_renewal = manual)
}
