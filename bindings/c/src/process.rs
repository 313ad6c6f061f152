//! Fork detection and exit handlers.
#![allow(unsafe_code, reason = "registers fork and exit handlers with the C library")]

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kvcore::api::{Error, Result};

/// Registers a function to run in `exit`.
///
/// # Errors
/// `Internal` if the C library refuses it.
pub(crate) fn at_exit(handler: extern "C" fn()) -> Result<()> {
    // SAFETY: the handler is a function of this library, which is never unmapped.
    let failed = unsafe { libc::atexit(handler) };
    if failed == 0 { Ok(()) } else { Err(Error::internal("cannot register an exit handler")) }
}

/// The number of forks since the library was loaded. `getpid` would cost 150 ns per call.
static FORKS: AtomicU64 = AtomicU64::new(0);
static HANDLER_REGISTERED: AtomicBool = AtomicBool::new(false);

/// Identifies a process by its fork generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Process(u64);

impl Process {
    /// Returns the current process, and registers the fork handler on first use.
    ///
    /// # Errors
    /// `Internal` if the C library cannot register a fork handler.
    pub(crate) fn current() -> Result<Process> {
        // No lock, because a fork might happen while it is held. Racing threads may both register; a fork then
        // counts twice, which is harmless.
        if !HANDLER_REGISTERED.load(Ordering::Acquire) {
            // SAFETY: the handler stays valid, because the library is never unmapped. It only increments an atomic,
            // which is allowed between fork and exec.
            let failed = unsafe { libc::pthread_atfork(None, None, Some(count_fork)) };
            if failed != 0 {
                return Err(Error::internal("a fork handler cannot be registered")
                    .because(std::io::Error::from_raw_os_error(failed)));
            }
            HANDLER_REGISTERED.store(true, Ordering::Release);
        }
        Ok(Process(FORKS.load(Ordering::Relaxed)))
    }

    /// Returns false in a forked child.
    pub(crate) fn is_current(self) -> bool {
        self.0 == FORKS.load(Ordering::Relaxed)
    }

    /// A number that is higher in a forked child than in its parent.
    pub(crate) fn generation(self) -> u64 {
        self.0
    }

    /// Simulates the parent of a forked child.
    #[cfg(test)]
    pub(crate) fn other() -> Process {
        Process(u64::MAX)
    }
}

extern "C" fn count_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_process_is_current() {
        let process = Process::current().unwrap();
        assert!(process.is_current());
        assert!(!Process::other().is_current());
    }
}
