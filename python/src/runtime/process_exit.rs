//! Closes nodes if the process ends without finalizing Python, as uWSGI's master and its busy workers do.
//!
//! A destructor of the library drains ephemeral nodes. It runs after all exit handlers, which may use the nodes or close them.

#![allow(unsafe_code, reason = "registers callbacks with the dynamic linker and with uWSGI")]

use std::ffi::{CString, c_char, c_int, c_void};
use std::mem::transmute;
use std::sync::atomic::{AtomicBool, Ordering};

use pyo3::prelude::*;

static ENABLED: AtomicBool = AtomicBool::new(false);

// SAFETY: the section holds pointers to functions without arguments. Apple's linker no longer supports its equivalent.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array"))]
#[used]
static DESTRUCTOR: extern "C" fn() = drain;

/// Enables the destructor, for an ephemeral node. Other nodes need no close, and an exit from a signal handler is safer
/// without one.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

extern "C" fn drain() {
    if ENABLED.load(Ordering::Relaxed) {
        std::panic::catch_unwind(crate::runtime::handle::stop_nodes).unwrap_or(());
    }
}

/// Makes uWSGI's master close all clients and nodes before it exits or reloads. A reload would close their file descriptors
/// while they run. Does nothing in other programs.
#[pyfunction]
pub fn close_before_uwsgi_reload() {
    type Hook = extern "C" fn(*mut c_char) -> c_int;
    type RegisterHook = unsafe extern "C" fn(*const c_char, Hook);
    type SetOption = unsafe extern "C" fn(*const c_char, *mut c_char) -> c_int;

    extern "C" fn close(_argument: *mut c_char) -> c_int {
        std::panic::catch_unwind(crate::runtime::handle::stop_nodes).is_err().into()
    }

    // SAFETY: the signatures are those of uwsgi.h. uWSGI keeps the strings, and writes only to the option's value.
    unsafe {
        let find = |name: &std::ffi::CStr| libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr());
        let register = transmute::<*mut c_void, Option<RegisterHook>>(find(c"uwsgi_register_hook"));
        let set = transmute::<*mut c_void, Option<SetOption>>(find(c"uwsgi_manage_opt"));
        if let Some((register, set)) = register.zip(set) {
            register(c"distkv".as_ptr(), close);
            set(c"hook-as-user-atexit".as_ptr(), CString::from(c"distkv:close").into_raw());
        }
    }
}
