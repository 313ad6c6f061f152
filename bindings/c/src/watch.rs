//! `distkv_watch`: exports to open a watch and take its events.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::time::Duration;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Event, Op, Result, Watch, may_wait};

use crate::bytes::{distkv_bytes, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::event::distkv_event;
use crate::future::{self, distkv_future};
use crate::handles::Slot;
use crate::options::{assign, distkv_options, set};
use crate::{bytes, guard, handles};

/// The changes of a key or prefix, in order per key. It reconnects by itself. May be used from any number of threads
/// at once; each event goes to one of them.
pub struct distkv_watch(Slot<Watch>);

impl distkv_watch {
    pub(crate) fn new(watch: Watch) -> Result<distkv_watch> {
        Slot::new("watch", watch).map(distkv_watch)
    }

    fn get(watch: *const distkv_watch) -> Result<Watch> {
        handles::with_ref(watch, "watch", |watch| watch.0.get())
    }
}

/// Watch: the one key to watch (copied, 1 byte to 16 KiB). A watch needs either this or distkv_options_set_prefix.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_key(
    options: *mut distkv_options,
    key: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        options.watch.key = Some(bytes::copy(key, "key", KEY_BYTES)?);
        Ok(())
    })
}

/// Watch: deliver the existing keys in key order first, and then the changes, with no gap. Ignored if a cursor is
/// set. Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_initial(
    options: *mut distkv_options,
    initial: bool,
) -> *mut distkv_error {
    assign(options, |options| options.watch.initial = initial)
}

/// Watch: deliver one extra event (distkv_event_synced) when the watch has caught up with the state at its start.
/// Default: false.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_mark_synced(
    options: *mut distkv_options,
    mark_synced: bool,
) -> *mut distkv_error {
    assign(options, |options| options.watch.mark_synced = mark_synced)
}

/// Watch: resume after this cursor (copied), from distkv_event_cursor or distkv_watch_cursor of a watch on the same
/// key or prefix and cluster. It is validated when the watch is opened. Default: start now.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_cursor(
    options: *mut distkv_options,
    cursor: distkv_slice,
) -> *mut distkv_error {
    set(options, |options| {
        // A cursor is ASCII, so the core rejects one in which bytes were replaced.
        let cursor = bytes::copy(cursor, "cursor", VALUE_BYTES)?;
        options.watch.cursor = Some(String::from_utf8_lossy(&cursor).into_owned());
        Ok(())
    })
}

/// Opens a watch, and blocks until it is active: every later change is delivered.
///
/// @param options The watch's settings: key or prefix; initial, mark_synced, cursor; timeout, which applies only to
///                opening. Read during the call only.
/// @param watch   Receives the watch, NULL on failure. Free it with distkv_watch_free, before or after the client.
/// @return As distkv_client_get; DISTKV_INVALID_ARGUMENT also without exactly one of key and prefix, and for a
/// malformed or foreign cursor; DISTKV_NOT_FOUND if the history after the cursor is no longer kept. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_watch(
    client: *const distkv_client,
    options: *const distkv_options,
    watch: *mut *mut distkv_watch,
) -> *mut distkv_error {
    guard::output(watch, "watch", &|| distkv_watch::new(guard::wait(|| open(client, options))?))
}

/// Asynchronous form of distkv_client_watch, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_watch returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_watch_async(
    client: *const distkv_client,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| open(client, options), distkv_watch::new)
}

fn open(client: *const distkv_client, options: *const distkv_options) -> Result<Op<Watch>> {
    Ok(distkv_client::get(client)?.watch(distkv_options::for_watch(options)))
}

/// Takes the result of distkv_client_watch_async or distkv_client_observe_async. Blocks until the future is
/// complete. A watch that is never taken is closed when the future is freed.
///
/// @param watch Receives the watch, NULL on failure. Free it with distkv_watch_free.
/// @return As distkv_client_watch; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_watch(
    future: *const distkv_future,
    watch: *mut *mut distkv_watch,
) -> *mut distkv_error {
    guard::output(watch, "watch", &|| distkv_future::take(future))
}

/// Takes the next event of a watch, and blocks until there is one.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
/// @param event      Receives the event; NULL on timeout, which is not an error, and on failure. Free it with
///                   distkv_event_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK; or an error that ends the watch
/// and is returned by all later calls: DISTKV_NOT_FOUND (it fell too far behind, and history was lost),
/// DISTKV_PERMISSION_DENIED, DISTKV_CLOSED (the watch or its client was closed). Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_next(
    watch: *const distkv_watch,
    timeout_ms: u32,
    event: *mut *mut distkv_event,
) -> *mut distkv_error {
    /// The length of each wait if there is no limit.
    const INTERVAL: Duration = Duration::from_secs(3600);
    next(watch, event, &|watch| {
        may_wait()?;
        let limit = future::limit(timeout_ms);
        loop {
            let event = watch.recv_timeout(limit.unwrap_or(INTERVAL))?;
            if event.is_some() || limit.is_some() {
                return Ok(event);
            }
        }
    })
}

/// Takes the next event of a watch if one has arrived. Never blocks, and may be called inside a callback.
///
/// @param event Receives the event; NULL if there is none yet, and on failure. Free it with distkv_event_free.
/// @return As distkv_watch_next.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_try_next(
    watch: *const distkv_watch,
    event: *mut *mut distkv_event,
) -> *mut distkv_error {
    next(watch, event, &Watch::try_next)
}

fn next(
    watch: *const distkv_watch,
    event: *mut *mut distkv_event,
    take: &dyn Fn(&Watch) -> Result<Option<Event>>,
) -> *mut distkv_error {
    guard::nullable_output(event, "event", &|| {
        Ok(take(&distkv_watch::get(watch)?)?.map(distkv_event::new))
    })
}

/// Returns a future that completes when distkv_watch_try_next has an event or an error. It takes no event, so
/// cancelling or freeing it loses none.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_ready_async(watch: *const distkv_watch) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_watch::get(watch)?.ready()), Ok)
}

/// Returns the position after the last event that was taken, for distkv_options_set_cursor. It also advances while
/// nothing changes, and can be read after the watch is closed. Never blocks.
///
/// @param cursor Receives printable ASCII, not NUL-terminated, NULL on failure. Free it with distkv_bytes_free.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_cursor(
    watch: *const distkv_watch,
    cursor: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::bytes_output(cursor, "cursor", || Ok(distkv_watch::get(watch)?.cursor()))
}

/// Closes a watch, and wakes the threads and futures that wait for it; distkv_watch_next then returns DISTKV_CLOSED.
/// The handle must still be freed. Closing twice is not an error. Never blocks.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_close(watch: *const distkv_watch) -> *mut distkv_error {
    // The slot is not emptied, so that the cursor stays readable.
    guard::call(|| close(distkv_watch::get(watch)?))
}

/// Frees a watch, and closes it first if it is still open. Its events stay valid. NULL does nothing; neither does a
/// watch opened before a fork, in the child. No other thread may be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_watch_free(watch: *mut distkv_watch) {
    handles::free(watch, |watch| watch.0.destroy(close));
}

fn close(watch: Watch) -> Result<()> {
    watch.close();
    Ok(())
}
