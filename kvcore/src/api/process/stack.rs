//! Tells whether the caller's thread has enough stack left to run an operation itself.

use std::cell::Cell;

/// About twice what a commit takes on its way to a node in this process.
const NEEDED_BYTES: usize = 96 * 1024;

/// Replaces the check in the simulation, where a thread may call a node on a host with another clock.
#[cfg(feature = "planted")]
pub static CALLER_MAY_POLL: std::sync::OnceLock<fn() -> bool> = std::sync::OnceLock::new();

/// True also if that is unknown, as on the stack of a coroutine.
pub(in crate::api) fn has_room() -> bool {
    #[cfg(feature = "planted")]
    if let Some(may_poll) = CALLER_MAY_POLL.get() {
        return may_poll();
    }
    thread_local!(static BOTTOM: Cell<Option<usize>> = const { Cell::new(None) });
    let bottom = BOTTOM.get().unwrap_or_else(|| {
        let bottom = bottom().unwrap_or(0);
        BOTTOM.set(Some(bottom));
        bottom
    });
    let here = std::ptr::from_ref(&bottom).addr();
    !(bottom..bottom + NEEDED_BYTES).contains(&here)
}

/// The lowest address of this thread's stack.
#[cfg(not(target_vendor = "apple"))]
fn bottom() -> Option<usize> {
    let mut attributes = std::mem::MaybeUninit::uninit();
    let mut address = std::ptr::null_mut();
    let mut size = 0;
    // SAFETY: The attributes are read and destroyed only after the first call has initialized them.
    unsafe {
        if libc::pthread_getattr_np(libc::pthread_self(), attributes.as_mut_ptr()) != 0 {
            return None;
        }
        libc::pthread_attr_getstack(attributes.as_ptr(), &raw mut address, &raw mut size);
        libc::pthread_attr_destroy(attributes.as_mut_ptr());
    }
    Some(address.addr())
}

#[cfg(target_vendor = "apple")]
fn bottom() -> Option<usize> {
    // SAFETY: The calling thread exists.
    let (top, size) = unsafe {
        let thread = libc::pthread_self();
        (libc::pthread_get_stackaddr_np(thread), libc::pthread_get_stacksize_np(thread))
    };
    top.addr().checked_sub(size)
}
