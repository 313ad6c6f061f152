//! Keeps the exit of a daemon thread from aborting the process. One of the few places with `unsafe`.
//!
//! Before 3.14, CPython calls `pthread_exit` in a thread that wants the GIL during finalization. If that thread runs
//! Python code beneath one of our calls, glibc unwinds into Rust frames, which aborts. During a call we therefore
//! register a cleanup handler that blocks the thread until the process ends, as CPython 3.14 does itself.
//!
//! glibc runs a handler once unwinding has passed its buffer. Ours is on the heap, so it runs before any frame is unwound.
//! Other C libraries end a thread without unwinding.

#![allow(unsafe_code, reason = "registers a thread cleanup handler with the C library")]

use std::cell::{Cell, UnsafeCell};
use std::ffi::{c_int, c_void};

/// `struct _pthread_cleanup_buffer`.
type Buffer = [usize; 4];

unsafe extern "C" {
    fn _pthread_cleanup_push(
        buffer: *mut Buffer,
        handler: extern "C" fn(*mut c_void),
        argument: *mut c_void,
    );
    fn _pthread_cleanup_pop(buffer: *mut Buffer, execute: c_int);
}

#[derive(Default)]
struct Registration {
    /// Calls in progress on this thread. They nest, and with greenlets they end in any order.
    calls: Cell<usize>,
    buffer: Box<UnsafeCell<Buffer>>,
}

thread_local! {
    static REGISTRATION: Registration = Registration::default();
}

/// Runs `call`, which must not unwind, with the handler registered.
pub fn protected<T>(call: impl FnOnce() -> T) -> T {
    // This fails only while the thread's locals are being destroyed; the call then runs unprotected.
    REGISTRATION
        .try_with(|registration| {
            if registration.calls.replace(registration.calls.get() + 1) == 0 {
                // SAFETY: the buffer is not registered, and stays in place until it is popped below.
                unsafe {
                    _pthread_cleanup_push(registration.buffer.get(), block, std::ptr::null_mut())
                };
            }
        })
        .unwrap_or(());
    let result = call();
    REGISTRATION
        .try_with(|registration| {
            if registration.calls.replace(registration.calls.get() - 1) == 1 {
                // SAFETY: this thread pushed the buffer when the first of its calls began.
                unsafe { _pthread_cleanup_pop(registration.buffer.get(), 0) };
            }
        })
        .unwrap_or(());
    result
}

extern "C" fn block(_: *mut c_void) {
    loop {
        std::thread::park();
    }
}
