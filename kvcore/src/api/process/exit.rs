//! Ends the process before RocksDB's static destructors run, where they would crash it. Uses `unsafe`.
//!
//! `scripts/rocksdb.sh` removes those destructors, but a dependent crate cannot pass flags to the `rocksdb` crate's own
//! build. There, an exit with an open database flushes the C streams and ends with its status. Handlers that were
//! registered after the first open have run by then, and earlier ones are skipped. Only glibc gives a handler the status.
//!
//! [`call_last`] runs a check when the host can no longer close anything.

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;

#[cfg(feature = "rocksdb")]
use kvcore_storage::engine::rocks::threads;

type Handler = extern "C" fn(c_int, *mut c_void);

static LAST: OnceLock<fn()> = OnceLock::new();

// SAFETY: the section holds pointers to functions without arguments. The priority puts it after those without one.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array.00101"))]
#[used]
static DESTRUCTOR: extern "C" fn() = run_last;

/// Calls one function at exit: on Linux after all exit handlers, elsewhere after those that are registered later.
pub(in crate::api) fn call_last(function: fn()) {
    // The reference makes a static link include the section.
    let destructor = *std::hint::black_box(&DESTRUCTOR);
    if LAST.set(function).is_ok() && !cfg!(target_os = "linux") {
        // SAFETY: the handler belongs to this library, which is never unloaded.
        unsafe { libc::atexit(destructor) };
    }
}

extern "C" fn run_last() {
    if let Some(function) = LAST.get() {
        std::panic::catch_unwind(function).unwrap_or(());
    }
}

/// Makes it safe to exit with an open database. Call it before opening one.
pub(in crate::api) fn install_handler() {
    #[cfg(feature = "rocksdb")]
    if has_destructors() {
        extern "C" fn end_if_open(status: c_int, argument: *mut c_void) {
            if threads::begin_exit() {
                end(status, argument);
            }
        }
        static INSTALLED: std::sync::Once = std::sync::Once::new();
        INSTALLED.call_once(|| {
            // Handlers run in reverse order, and that of the pools would wait for running compactions.
            threads::create_pools();
            register(end_if_open);
        });
    }
}

fn has_destructors() -> bool {
    !option_env!("ROCKSDB_LIB_DIR").is_some_and(|dir| dir.contains("-no-destructors"))
}

/// Makes `exit` skip all handlers that are registered so far, if RocksDB's destructors are among them.
pub(super) fn skip_earlier_handlers() {
    if has_destructors() {
        register(end);
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn register(handler: Handler) {
    unsafe extern "C" {
        fn on_exit(handler: Handler, argument: *mut c_void) -> c_int;
    }
    // SAFETY: the handler belongs to this library, which is never unloaded. Nothing can be done if the table is full.
    unsafe { on_exit(handler, std::ptr::null_mut()) };
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn register(_: Handler) {}

extern "C" fn end(status: c_int, _argument: *mut c_void) {
    run_last();
    // SAFETY: a null stream means all of them, and `_exit` takes any status.
    unsafe {
        libc::fflush(std::ptr::null_mut());
        libc::_exit(status)
    }
}
