//! Drains ephemeral nodes if the process exits without finalizing Python, as uWSGI's master and its busy workers do.
//!
//! This is a destructor of the library, so it runs after all exit handlers, which may use the nodes or close them.

#![allow(unsafe_code, reason = "registers a destructor with the dynamic linker")]

use std::sync::atomic::{AtomicBool, Ordering};

static ENABLED: AtomicBool = AtomicBool::new(false);

// SAFETY: the section holds pointers to functions without arguments. Apple's linker no longer supports its equivalent.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array"))]
#[used]
static DESTRUCTOR: extern "C" fn() = drain;

/// Other nodes need no close, and an exit from a signal handler is safer without one.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

extern "C" fn drain() {
    if ENABLED.load(Ordering::Relaxed) {
        std::panic::catch_unwind(crate::handle::stop_nodes).unwrap_or(());
    }
}
