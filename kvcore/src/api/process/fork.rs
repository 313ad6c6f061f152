//! Fork detection and safe exit of a forked child. Uses `unsafe`.
//!
//! A fork copies memory but not threads, so nothing started before it works in the child. The child increments a
//! generation counter that identifies inherited handles: they return `Forked`, and their resources are leaked
//! instead of dropped.
//!
//! At exit RocksDB joins background threads that the child does not have, which is undefined behaviour and
//! crashes in practice. The child therefore installs an exit handler that flushes the C streams and ends the
//! process with its exit status before RocksDB's handler runs. Handlers that the child registered have run by
//! then; those registered before the fork belong to the parent and do not run.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
use std::ffi::{c_int, c_void};
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::types::os::NotInherited;
use crate::types::{Error, Kind, Result};

static WATCHING: Once = Once::new();
static GENERATION: AtomicU64 = AtomicU64::new(0);
/// The generation that first opened a file-based engine, plus one; 0 for none.
static ENGINE: AtomicU64 = AtomicU64::new(0);

/// Begins to notice forks, once in a process.
pub(in crate::api) fn watch() {
    WATCHING.call_once(|| {
        // SAFETY: the handler only touches atomics and descriptors and registers an exit handler, all allowed in the
        // child of a fork; it is a function of this library, which is never unloaded.
        let failed = unsafe { libc::pthread_atfork(None, None, Some(in_child)) };
        if failed != 0 {
            tracing::warn!(
                error = failed,
                "cannot register the fork handler; forks will not be detected"
            );
        }
    });
}

/// Notes that a file-based engine is opened in this process.
///
/// # Errors
/// `Forked` if a parent has opened one. RocksDB has one set of background threads, which it believes to be here; what it
/// leaves to them would never be done.
pub(in crate::api) fn has_engine() -> Result<()> {
    let here = generation() + 1;
    match ENGINE.compare_exchange(0, here, Ordering::AcqRel, Ordering::Acquire) {
        Err(there) if there != here => Err(Error::new(
            Kind::Forked,
            "cannot open a node on disk in a process forked from one that had one; spawn a new process instead, or open the store only after forking (in gunicorn: without --preload, or in post_fork)",
        )),
        _ => Ok(()),
    }
}

/// Identifies the process that created a value, to detect use in a forked child without a system call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process(u64);

impl Process {
    /// The current process.
    pub fn current() -> Process {
        watch();
        Process(generation())
    }

    /// Whether this is the current process; false in a forked child.
    pub fn is_current(self) -> bool {
        self.0 == generation()
    }
}

/// How many forks lie between the first process that used the library and this one.
pub(in crate::api) fn generation() -> u64 {
    GENERATION.load(Ordering::Acquire)
}

/// Checks that a handle was made in this very process.
pub(in crate::api) fn check(made_in: u64) -> Result<()> {
    if made_in == generation() {
        return Ok(());
    }
    Err(Error::new(
        Kind::Forked,
        "the handle was made before the process was forked; open a new one",
    ))
}

extern "C" fn in_child() {
    GENERATION.fetch_add(1, Ordering::AcqRel);
    release_descriptors();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if ENGINE.load(Ordering::Acquire) != 0 {
        // SAFETY: `on_exit` takes a function of this shape and hands it the exit status; there is
        // nothing to be done if its table is full.
        unsafe { on_exit(leave, std::ptr::null_mut()) };
    }
}

/// Points the inherited lock files and listening sockets at `/dev/null`, so that they end with the parent.
fn release_descriptors() {
    for descriptor in NotInherited::take_all() {
        // SAFETY: these calls are allowed in the child of a fork. The descriptor stays open for the value that owns it.
        unsafe {
            let null = libc::open(c"/dev/null".as_ptr(), libc::O_RDONLY);
            if null >= 0 {
                libc::dup2(null, descriptor);
                libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
                libc::close(null);
            }
        }
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
unsafe extern "C" {
    fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
extern "C" fn leave(status: c_int, _argument: *mut c_void) {
    // SAFETY: a null stream means all of them, and `_exit` takes any status.
    unsafe {
        libc::fflush(std::ptr::null_mut());
        libc::_exit(status)
    }
}
