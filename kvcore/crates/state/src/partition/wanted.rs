//! What a read asks of a replica.

use kvcore_raft::Witness;
use kvcore_types::Consistency;

/// A read's consistency level, and what may save the replica from proving it.
#[derive(Clone, Copy)]
pub struct Wanted {
    /// The level.
    pub consistency: Consistency,
    /// `None` if the replica has to do all the work.
    pub shortcut: Option<Shortcut>,
}

/// Why a read needs no round of confirmations.
#[derive(Clone, Copy, PartialEq)]
pub enum Shortcut {
    /// A follower has reported its term.
    Witness(Witness),
    /// The caller validates the result later.
    Tentative,
    /// The replica has reached the level for these keys since the read began.
    Reached,
}

impl From<Consistency> for Wanted {
    fn from(consistency: Consistency) -> Wanted {
        Wanted { consistency, shortcut: None }
    }
}

impl Wanted {
    pub(super) fn witness(self) -> Option<Witness> {
        match self.shortcut {
            Some(Shortcut::Witness(witness)) => Some(witness),
            _ => None,
        }
    }
}
