//! Fork detection and safe exit of a forked child. Uses `unsafe`.
//!
//! A fork copies memory but not threads, so nothing started before it works in the child. The child increments a
//! generation counter that identifies inherited handles: they return `Forked`, and their resources are leaked
//! instead of dropped.
//!
//! At exit a RocksDB with static destructors joins background threads that the child does not have, which is undefined behaviour and
//! crashes in practice. The child therefore installs an exit handler that flushes the C streams and ends the
//! process with its exit status before RocksDB's handler runs. Handlers that the child registered have run by
//! then; those registered before the fork belong to the parent and do not run.

use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kvcore_runtime::os::NotInherited;
#[cfg(feature = "rocksdb")]
use kvcore_storage::engine::rocks::threads;
use kvcore_types::{Error, Kind, Result};

static INSTALLED: Once = Once::new();
static GENERATION: AtomicU64 = AtomicU64::new(0);
/// Whether this process or an ancestor has opened a file-based engine.
static ENGINE: AtomicBool = AtomicBool::new(false);

/// Installs the fork handlers, once per process.
pub(in crate::api) fn install_handlers() {
    INSTALLED.call_once(|| {
        // SAFETY: the child's handler only touches atomics and descriptors, unlocks a mutex that its thread holds and
        // registers an exit handler, all allowed there. The handlers belong to this library, which is never unloaded.
        let failed = unsafe { libc::pthread_atfork(Some(before), Some(in_parent), Some(in_child)) };
        if failed != 0 {
            tracing::warn!(
                error = failed,
                "cannot register the fork handler; forks will not be detected"
            );
        }
    });
}

/// Records that a file-based engine is opened in this process.
///
/// # Errors
/// `Forked` if a parent had one open when it forked.
pub(in crate::api) fn register_engine() -> Result<()> {
    ENGINE.store(true, Ordering::Release);
    #[cfg(feature = "rocksdb")]
    threads::check()?;
    Ok(())
}

/// Identifies the process that created a value, to detect use in a forked child without a system call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process(u64);

impl Process {
    /// The current process.
    pub fn current() -> Process {
        install_handlers();
        Process(generation())
    }

    /// Whether this is the current process; false in a forked child.
    pub fn is_current(self) -> bool {
        self.0 == generation()
    }
}

/// The number of forks between the first process that used the library and this one.
pub(in crate::api) fn generation() -> u64 {
    GENERATION.load(Ordering::Acquire)
}

/// Checks that a handle was created in this process, not inherited through a fork.
pub(in crate::api) fn check(created_in: u64) -> Result<()> {
    if created_in == generation() {
        return Ok(());
    }
    Err(Error::new(
        Kind::Forked,
        "the handle was made before the process was forked; open a new one",
    ))
}

extern "C" fn before() {
    #[cfg(feature = "rocksdb")]
    threads::before_fork();
}

extern "C" fn in_parent() {
    #[cfg(feature = "rocksdb")]
    threads::after_fork(false);
}

extern "C" fn in_child() {
    #[cfg(feature = "rocksdb")]
    threads::after_fork(true);
    GENERATION.fetch_add(1, Ordering::AcqRel);
    release_descriptors();
    if ENGINE.load(Ordering::Acquire) {
        super::exit::skip_earlier_handlers();
    }
}

/// Points the inherited lock files and sockets at `/dev/null`, so that they end with the parent.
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
