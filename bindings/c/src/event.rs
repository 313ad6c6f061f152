//! `distkv_event`: one change that a watch delivered, and its accessors.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::sync::OnceLock;

use kvcore::api::Event;

use crate::bytes::distkv_slice;
use crate::handles;

/// A put or delete that a watch delivered. Owned by the caller, who frees it with distkv_event_free; it depends on
/// no other handle. May be read from any thread.
pub struct distkv_event {
    event: Event,
    /// Computed on first use, because most callers do not need it.
    cursor: OnceLock<String>,
}

impl distkv_event {
    pub(crate) fn new(event: Event) -> distkv_event {
        distkv_event { event, cursor: OnceLock::new() }
    }
}

/// Returns the key that changed; empty for the synced marker, and if `event` is NULL. Borrowed, and valid until
/// distkv_event_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_key(event: *const distkv_event) -> distkv_slice {
    handles::read(event, distkv_slice::empty(), |handle| distkv_slice::borrowed(&handle.event.key))
}

/// Returns the new value; empty for a delete, for the synced marker, and if `event` is NULL. Borrowed, and valid
/// until distkv_event_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_value(event: *const distkv_event) -> distkv_slice {
    let none = distkv_slice::empty();
    handles::read(event, none, |handle| {
        handle.event.value.as_deref().map_or(none, distkv_slice::borrowed)
    })
}

/// Returns whether the key was deleted or has expired. false for the synced marker, and if `event` is NULL.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_deleted(event: *const distkv_event) -> bool {
    handles::read(event, false, |handle| handle.event.value.is_none() && !handle.event.synced)
}

/// Returns whether this is the marker that distkv_options_set_mark_synced asks for, and not a change. false if
/// `event` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_synced(event: *const distkv_event) -> bool {
    handles::read(event, false, |handle| handle.event.synced)
}

/// Returns the revision of the change; 0 if `event` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_revision(event: *const distkv_event) -> u64 {
    handles::read(event, 0, |handle| handle.event.revision)
}

/// Returns the position after this event, for distkv_options_set_cursor: printable ASCII, not NUL-terminated; empty
/// if `event` is NULL. Borrowed, and valid until distkv_event_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_cursor(event: *const distkv_event) -> distkv_slice {
    handles::read(event, distkv_slice::empty(), |handle| {
        distkv_slice::borrowed(handle.cursor.get_or_init(|| handle.event.cursor()).as_bytes())
    })
}

/// Frees an event and invalidates the slices borrowed from it. NULL does nothing. No other thread may be using it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_event_free(event: *mut distkv_event) {
    handles::free(event, drop);
}
