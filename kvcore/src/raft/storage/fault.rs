//! Records a replica's storage faults, distinguishing corruption from other failures.
//!
//! openraft passes errors on as text. But a replica with a corrupt log or state must not simply
//! restart, and one whose disk fails reads must not remain leader, so both conditions are recorded
//! before the error reaches openraft.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::raft::types::to_io;
use crate::types::{Error, Kind};

/// Notes the first damage that a replica's storage reports, and the first refusal to read. Cheap to clone;
/// clones share it.
#[derive(Clone, Default)]
pub(crate) struct Fault(Arc<Noted>);

#[derive(Default)]
struct Noted {
    damage: OnceLock<String>,
    unreadable: OnceLock<String>,
}

impl Fault {
    /// An error on its way to openraft.
    pub(crate) fn pass(&self, error: Error) -> io::Error {
        self.note(&error);
        to_io(error)
    }

    /// Notes an error, if it is one of these.
    pub(crate) fn note(&self, error: &Error) {
        // Only the first counts: what follows is likely its consequence.
        if error.kind() == Kind::Corruption {
            self.0.damage.get_or_init(|| error.to_string());
        } else if error.is_unreadable() {
            self.0.unreadable.get_or_init(|| error.to_string());
        }
    }

    /// The damage, if there is any.
    pub(crate) fn damage(&self) -> Option<Error> {
        self.0.damage.get().map(|what| Error::new(Kind::Corruption, what.clone()))
    }

    /// What the disk refused to read, if it did.
    pub(crate) fn unreadable(&self) -> Option<Error> {
        self.0.unreadable.get().map(|what| Error::internal(what.clone()).unreadable())
    }
}
