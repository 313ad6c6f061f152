//! The reads of many keys, for the JVM. Each returns a [`Call`]. A scan is passed as uniffi's handle of it.

use kvcore::api::{self, Bytes, CallOptions, Consistency, Op, Prefer, Result};

use super::{Answer, Call, copy, start};
use crate::client::ClientHandle;
use crate::number::{narrow, narrow_optional, optional_time};
use crate::scan::ScanHandle;

/// The options of a read, which the JVM passes as an array. The last four apply only to a scan.
#[repr(C)]
pub struct ReadOptions {
    has_timeout: i64,
    timeout_ms: i64,
    consistency: i64,
    nearest: i64,
    has_limit: i64,
    limit: i64,
    reverse: i64,
    keys_only: i64,
}

impl ReadOptions {
    fn call(&self) -> Result<CallOptions> {
        Ok(CallOptions {
            timeout: optional_time("timeout", (self.has_timeout != 0).then_some(self.timeout_ms))?,
            consistency: Consistency::from_number(narrow("consistency", self.consistency)?)?,
            prefer: if self.nearest == 0 { Prefer::Leader } else { Prefer::Nearest },
            ..CallOptions::default()
        })
    }
}

/// Copies keys that are stored one after another. A negative length stands for none.
///
/// # Safety
/// `lengths` has `count` numbers, and `bytes` as many bytes as the positive ones add up to.
unsafe fn copy_keys(
    mut bytes: *const u8,
    lengths: *const i64,
    count: i64,
) -> Result<Vec<Option<Bytes>>> {
    let next = |index| {
        // SAFETY: the caller guarantees the sizes of both arrays.
        unsafe {
            let length = *lengths.add(index);
            if length < 0 {
                return Ok(None);
            }
            let key = copy("key", bytes, length)?;
            bytes = bytes.add(key.len());
            Ok(Some(key))
        }
    };
    (0..narrow("count", count)?).map(next).collect()
}

/// Reads keys at one instant. The answer lists their values.
///
/// # Safety
/// As for [`copy_keys`]; `client` is the [`ClientHandle::address`] of a live handle, `options` is readable, and `answer` is
/// writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_get_many(
    client: *const ClientHandle,
    keys: *const u8,
    lengths: *const i64,
    count: i64,
    options: *const ReadOptions,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees all arguments.
    unsafe {
        let op = start(|| {
            let keys = copy_keys(keys, lengths, count)?.into_iter().flatten().collect();
            Ok((*client).client.get_many(keys, (*options).call()?))
        });
        Call::begin(op, answer)
    }
}

/// Counts the keys with a prefix. The answer's revision is their number.
///
/// # Safety
/// As for [`distkv_direct_get_many`]; `prefix` has `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_count(
    client: *const ClientHandle,
    prefix: *const u8,
    length: i64,
    options: *const ReadOptions,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees all arguments.
    unsafe {
        let count =
            || Ok((*client).client.count(copy("prefix", prefix, length)?, (*options).call()?));
        Call::begin(start(count), answer)
    }
}

/// Opens a scan, which completes at once. The answer's revision is its handle.
///
/// # Safety
/// As for [`distkv_direct_get_many`], with four keys: the prefix, the start, the end and the key to continue after.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_scan(
    client: *const ClientHandle,
    bounds: *const u8,
    lengths: *const i64,
    options: *const ReadOptions,
    answer: *mut Answer,
) -> *mut Call {
    let open = || {
        // SAFETY: the caller guarantees all arguments.
        let (client, given, bounds) =
            unsafe { (&(*client).client, &*options, copy_keys(bounds, lengths, 4)?) };
        let [prefix, start, end, after] = bounds.try_into().unwrap_or_default();
        let CallOptions { timeout, consistency, prefer, .. } = given.call()?;
        let options = api::ScanOptions {
            prefix,
            start,
            end,
            after,
            reverse: given.reverse != 0,
            keys_only: given.keys_only != 0,
            limit: narrow_optional("limit", (given.has_limit != 0).then_some(given.limit))?,
            timeout,
            consistency,
            prefer,
        };
        Ok(Op::ready(client.scan(options)))
    };
    // SAFETY: the caller guarantees that `answer` is writable.
    unsafe { Call::begin(start(open), answer) }
}

/// Reads a scan's next page. The answer lists its pairs.
///
/// # Safety
/// `scan` is a live handle, and `answer` is writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn distkv_direct_next_page(
    scan: *const ScanHandle,
    answer: *mut Answer,
) -> *mut Call {
    // SAFETY: the caller guarantees both pointers.
    unsafe { Call::begin(start(|| Ok((*scan).0.next())), answer) }
}
