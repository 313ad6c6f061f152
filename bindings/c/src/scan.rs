//! `distkv_scan`: exports to iterate over a key range. Borrowed pairs stay valid after the scan is closed.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::vec;

use kvcore::api::{Op, Pair, Result, Scan};
use parking_lot::Mutex;

use crate::answers::{Answer, distkv_answers};
use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::{Out, Slot};
use crate::options::distkv_options;
use crate::{guard, handles};

/// An iterator over a key range, in key order, that reads on demand. Use it from one thread at a time, because
/// each call invalidates the slices from the previous one. Only distkv_scan_close may be called concurrently.
pub struct distkv_scan {
    scan: Slot<Scan>,
    /// Outside the slot, because borrowed slices stay valid after the scan is closed.
    page: Mutex<Page>,
}

/// Buffered pairs.
#[derive(Default)]
struct Page {
    /// The pair that the caller borrows.
    current: Option<Pair>,
    rest: vec::IntoIter<Pair>,
}

/// Creates a scan across all partitions, in bytewise key order; iterate with distkv_scan_next. Each page of
/// about a thousand pairs comes from a point-in-time view of a partition; different pages use different views. A
/// value above 1 MiB, or above 128 KiB with 64 partitions, is fetched separately and may be newer than its page.
/// A key that exists throughout the scan is returned exactly once, despite concurrent writes. Does not block:
/// nothing is read before the first distkv_scan_next.
///
/// @param options The scan's settings (prefix, start, end, after, reverse, limit, keys_only; consistency,
///                prefer; timeout, which applies to each distkv_scan_next), NULL for all keys. Read during the call
///                only.
/// @param scan    Receives the scan, NULL on failure. Free it with distkv_scan_free, before or after the client;
///                once that is closed, distkv_scan_next returns DISTKV_CLOSED as soon as it needs another page.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_CLOSED, DISTKV_FORKED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_scan(
    client: *const distkv_client,
    options: *const distkv_options,
    scan: *mut *mut distkv_scan,
) -> *mut distkv_error {
    guard::output(scan, "scan", &|| {
        let client = distkv_client::get(client)?;
        let cursor = client.scan(distkv_options::for_scan(options))?;
        let scan = Slot::new("scan", cursor)?;
        Ok(distkv_scan { scan, page: Mutex::default() })
    })
}

/// Returns the next pair of a scan. Blocks when it must fetch a page.
///
/// The key and value are borrowed; do not free them. They are valid until the next distkv_scan_next on this scan
/// or distkv_scan_free, even if the scan, client or node is closed.
///
/// @param found    Receives whether there was one more pair; false once the scan is exhausted and on failure.
/// @param key      Receives the key, borrowed; empty if there is none. May be NULL.
/// @param value    Receives the value, borrowed; empty if there is no pair, and in a keys-only scan. May be
///                 NULL.
/// @param revision Receives the revision that wrote the value, 0 if there is none. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_UNAVAILABLE, DISTKV_TIMEOUT, DISTKV_OVERLOADED,
/// DISTKV_CLOSED, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_CORRUPTION,
/// DISTKV_INTERNAL. After a failure it may be called again, and resumes at the
/// same position. For one thread at a time; others wait.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_scan_next(
    scan: *const distkv_scan,
    found: *mut bool,
    key: *mut distkv_slice,
    value: *mut distkv_slice,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::call(|| {
        let key = Out::optional(key, distkv_slice::empty());
        let value = Out::optional(value, distkv_slice::empty());
        let revision = Out::optional(revision, 0);
        let found = Out::required(found, "found", false)?;
        handles::with_ref(scan, "scan", |scan| {
            // Check for a fork before locking: in a child, the lock's holder may no longer exist.
            let cursor = scan.scan.get()?;
            let mut page = scan.page.lock();
            page.current = None;
            if page.rest.as_slice().is_empty() {
                page.rest = guard::wait(|| Ok(cursor.next()))?.into_iter();
            }
            let Some(pair) = page.rest.next() else { return Ok(()) };
            found.set(true);
            key.set(distkv_slice::borrowed(&pair.key));
            value.set(distkv_slice::borrowed(&pair.value));
            revision.set(pair.revision);
            page.current = Some(pair);
            Ok(())
        })
    })
}

/// Returns the buffered pairs of a scan, about a thousand, or blocks to fetch the next page. It may be mixed
/// with distkv_scan_next, and invalidates the slices that function returned.
///
/// @param answers Receives the pairs, in order, NULL on failure; empty only at the end of the scan.
///                distkv_answers_key, distkv_answers_value and distkv_answers_revision read them. Free them with
///                distkv_answers_free.
/// @return As distkv_scan_next. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_scan_next_many(
    scan: *const distkv_scan,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| Ok(found(guard::wait(|| next_many(scan))?)))
}

/// Asynchronous form of distkv_scan_next_many. Wait for it to complete before starting another. Pairs that are
/// not taken are returned by the next call.
///
/// @return A future, never NULL; distkv_future_get_answers returns its result. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_scan_next_many_async(scan: *const distkv_scan) -> *mut distkv_future {
    distkv_future::begin(|| next_many(scan), |pairs| Ok(found(pairs)))
}

fn next_many(scan: *const distkv_scan) -> Result<Op<Vec<Pair>>> {
    handles::with_ref(scan, "scan", |scan| {
        // Check for a fork before locking, as in `distkv_scan_next`.
        let cursor = scan.scan.get()?;
        let page = std::mem::take(&mut *scan.page.lock());
        cursor.give_back(page.rest);
        Ok(cursor.next())
    })
}

fn found(pairs: Vec<Pair>) -> distkv_answers {
    distkv_answers::new(pairs.into_iter().map(Ok).collect(), Answer::Scanned)
}

/// Closes a scan early: nothing more is read, and later calls of distkv_scan_next return DISTKV_CLOSED; one in
/// flight completes normally. The handle must still be freed. Closing twice is not an error.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_scan_close(scan: *const distkv_scan) -> *mut distkv_error {
    guard::call(|| {
        handles::with_ref(scan, "scan", |scan| scan.scan.close_callback_safe(|_| Ok(())))
    })
}

/// Frees a scan, and closes it first if it is still open; slices borrowed from it become invalid. NULL does
/// nothing; neither does a scan created before a fork, in the child. No other thread may be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_scan_free(scan: *mut distkv_scan) {
    handles::free(scan, |scan| scan.scan.destroy(|_| Ok(())));
}

#[cfg(test)]
#[path = "scan_test.rs"]
mod tests;
