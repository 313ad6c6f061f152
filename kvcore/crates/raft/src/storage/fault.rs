//! Records a replica's panics and storage faults, distinguishing corruption from other failures.
//!
//! openraft passes errors on as text. But a replica with a corrupt log or state must not simply
//! restart, and one whose disk fails reads must not remain leader, so both conditions are recorded
//! before the error reaches openraft.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use kvcore_types::{Error, Kind};

use crate::types::to_io;

/// The first corruption and the first read error of a replica's storage. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Fault(Arc<Inner>);

#[derive(Default)]
struct Inner {
    corruption: OnceLock<String>,
    unreadable: OnceLock<String>,
    panicked: AtomicBool,
}

/// Held by each task of a replica. If the task panics, the replica counts as stopped, and its node restarts it.
pub(crate) struct PanicGuard(Fault);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.0.panicked.store(true, Ordering::Release);
        }
    }
}

impl Fault {
    /// Records an error and converts it for openraft.
    pub(crate) fn record_io(&self, error: Error) -> io::Error {
        self.record(&error);
        to_io(error)
    }

    /// Records corruption or a read error; ignores other errors.
    pub(crate) fn record(&self, error: &Error) {
        // Later errors are probably consequences of the first.
        if error.kind() == Kind::Corruption {
            self.0.corruption.get_or_init(|| error.to_string());
        } else if error.is_unreadable() {
            self.0.unreadable.get_or_init(|| error.to_string());
        }
    }

    pub(crate) fn panic_guard(&self) -> PanicGuard {
        PanicGuard(self.clone())
    }

    pub(crate) fn has_panicked(&self) -> bool {
        self.0.panicked.load(Ordering::Acquire)
    }

    pub(crate) fn corruption(&self) -> Option<Error> {
        self.0.corruption.get().map(|what| Error::new(Kind::Corruption, what.clone()))
    }

    pub(crate) fn unreadable(&self) -> Option<Error> {
        self.0.unreadable.get().map(|what| Error::internal(what.clone()).unreadable())
    }
}
