//! Setters and constants for call and scan options.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_int;

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{Bytes, Consistency, Prefer, Result};

use crate::bytes::{self, distkv_slice};
use crate::error::distkv_error;
use crate::options::{assign, distkv_options, out_of_range, set};

/// A read sees every write that was acknowledged before it began: the leader confirms its leadership with a
/// quorum (ReadIndex).
pub const DISTKV_CONSISTENCY_LINEARIZABLE: c_int = 0;
/// The leader relies on its lease and skips the quorum check. Linearizable as long as the nodes' clocks run at
/// nearly the same rate.
pub const DISTKV_CONSISTENCY_LEASE: c_int = 1;
/// Reads a replica's local state, which may lag; a later read may return older data. Needs no quorum.
pub const DISTKV_CONSISTENCY_STALE: c_int = 2;

/// The leader serves reads.
pub const DISTKV_PREFER_LEADER: c_int = 0;
/// The in-process replica, or any connected replica, serves reads. It gets the read index from the leader, so
/// the requested consistency level still holds.
pub const DISTKV_PREFER_NEAREST: c_int = 1;

/// Call: a put or delete is done only if the key has this revision; an absent key has revision 0. Otherwise it
/// returns DISTKV_CONFLICT, with the current revision (distkv_error_revision). A multi-key call returns
/// DISTKV_INVALID_ARGUMENT. Default: unconditional.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_if_revision(
    options: *mut distkv_options,
    revision: u64,
) -> *mut distkv_error {
    assign(options, |options| options.call.if_revision = Some(revision))
}

/// Call: a put is done only if the key is absent; the same as distkv_options_set_if_revision with 0. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_if_absent(
    options: *mut distkv_options,
    if_absent: bool,
) -> *mut distkv_error {
    assign(options, |options| options.call.if_absent = if_absent)
}

/// Call or scan: the consistency level of reads, one of the DISTKV_CONSISTENCY_ constants. Default:
/// DISTKV_CONSISTENCY_LINEARIZABLE.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_consistency(
    options: *mut distkv_options,
    consistency: c_int,
) -> *mut distkv_error {
    set(options, |options| {
        options.call.consistency = match consistency {
            DISTKV_CONSISTENCY_LINEARIZABLE => Consistency::Linearizable,
            DISTKV_CONSISTENCY_LEASE => Consistency::Lease,
            DISTKV_CONSISTENCY_STALE => Consistency::Stale,
            _ => return Err(out_of_range("consistency", consistency)),
        };
        Ok(())
    })
}

/// Call or scan: which replica serves reads, one of the DISTKV_PREFER_ constants. Any replica may serve a stale
/// read. Default: DISTKV_PREFER_LEADER.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_prefer(
    options: *mut distkv_options,
    prefer: c_int,
) -> *mut distkv_error {
    set(options, |options| {
        options.call.prefer = match prefer {
            DISTKV_PREFER_LEADER => Prefer::Leader,
            DISTKV_PREFER_NEAREST => Prefer::Nearest,
            _ => return Err(out_of_range("prefer", prefer)),
        };
        Ok(())
    })
}

/// Scan or watch: only keys with this prefix (copied, at most 16 KiB, empty for all keys). The start and end of a
/// scan narrow it further. Cannot be combined with the key of a watch. Default for a scan: all keys.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_prefix(
    options: *mut distkv_options,
    prefix: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        options.scan.prefix = bound(prefix, "prefix")?;
        options.watch.prefix = Some(options.scan.prefix.clone().unwrap_or_default());
        Ok(())
    })
}

/// Scan: inclusive start of the range (copied, at most 16 KiB, empty for unbounded). The key need not exist.
/// Default: unbounded.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_start(
    options: *mut distkv_options,
    start: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        options.scan.start = bound(start, "start")?;
        Ok(())
    })
}

/// Scan: exclusive end of the range (copied, at most 16 KiB, empty for unbounded). The key need not exist. The
/// range is empty unless the end is greater than the start. Default: unbounded.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_end(
    options: *mut distkv_options,
    end: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        options.scan.end = bound(end, "end")?;
        Ok(())
    })
}

/// Scan: continue after this key, in the direction of the scan (copied, at most 16 KiB, empty for none). Give the
/// last key of one page to get the next. Default: none.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_after(
    options: *mut distkv_options,
    after: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        options.scan.after = bound(after, "after")?;
        Ok(())
    })
}

/// Scan: use descending key order. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_reverse(
    options: *mut distkv_options,
    reverse: bool,
) -> *mut distkv_error {
    assign(options, |options| options.scan.reverse = reverse)
}

/// Scan: maximum number of pairs; 0 for none, UINT64_MAX for no limit. Default: no limit.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_limit(
    options: *mut distkv_options,
    limit: u64,
) -> *mut distkv_error {
    assign(options, |options| options.scan.limit = Some(limit))
}

/// Scan: return keys only, with empty values. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_keys_only(
    options: *mut distkv_options,
    keys_only: bool,
) -> *mut distkv_error {
    assign(options, |options| options.scan.keys_only = keys_only)
}

/// Copies a range bound. Keys are never empty, so an empty bound can mean unbounded.
pub(crate) fn bound(from: distkv_slice, name: &'static str) -> Result<Option<Bytes>> {
    Ok(Some(bytes::copy(from, name, KEY_BYTES)?).filter(|bound| !bound.is_empty()))
}

#[cfg(test)]
#[path = "call_options_test.rs"]
mod tests;
