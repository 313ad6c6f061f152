//! The write commands that a partition applies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use super::change::{Change, Written};
use super::coordination::Coordination;
pub use super::outcome::Outcome;
use super::transaction::{Access, AttemptId, Check, Part, Priority, Step, Votes};
use crate::Copier;
use crate::expiry::Expiries;
use crate::ids::{Revision, SessionId};
use crate::share::Owner;
pub use crate::value::integer;

/// A slice of this size makes up most of its message, so `detached` does not copy it.
const LARGE: usize = 128 * 1024;

/// One change to one key, or several to keys of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mutation<B = Bytes> {
    /// Sets the value of a key.
    Put {
        /// The key: 1 byte to `limits::KEY_BYTES`.
        key: B,
        /// The value: up to `limits::VALUE_BYTES`, may be empty.
        value: B,
        /// The required revision, 0 for an absent key. A mismatch is a `Conflict`.
        if_revision: Option<Revision>,
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: B,
        /// The required revision, 0 for an absent key. A mismatch is a `Conflict`.
        if_revision: Option<Revision>,
    },
    /// Applies the changes atomically and in order.
    Batch {
        /// The changes, to keys of one partition.
        changes: Vec<Change<B>>,
    },
    /// Adds to the integer that a key holds as decimal text. This and the later variants need feature level 3.
    Increment {
        /// The key.
        key: B,
        /// The amount to add.
        by: i64,
    },
    /// Commits a transaction at its home partition.
    Commit {
        /// As a client sends it, the whole transaction. In the log, the home partition's part.
        part: Part<B>,
        /// The votes of its other partitions, if it has any.
        votes: Option<Box<Votes>>,
        /// Its priority among contending operations. Not logged.
        #[serde(skip)]
        priority: Option<Priority>,
    },
    /// Checks, locks and stages a participant's part of a transaction.
    Prepare {
        /// The attempt that holds the locks.
        attempt: AttemptId,
        /// This partition's part.
        part: Part<B>,
    },
    /// Completes attempts.
    Complete {
        /// Independent steps.
        steps: Vec<Step>,
    },
    /// A command of feature level 4.
    Coordinate(Coordination<B>),
}

impl Mutation {
    /// Copies small keys and values, so that a queued mutation does not keep its whole receive buffer alive.
    #[must_use]
    pub fn detached(self) -> Mutation {
        match self {
            Mutation::Put { key, value, if_revision } => {
                Mutation::Put { key: copied(&key), value: copied(&value), if_revision }
            }
            Mutation::Delete { key, if_revision } => {
                Mutation::Delete { key: copied(&key), if_revision }
            }
            Mutation::Batch { changes } => Mutation::Batch { changes: detached(changes) },
            Mutation::Increment { key, by } => Mutation::Increment { key: copied(&key), by },
            Mutation::Commit { part: Part { mut checks, writes, expiries }, votes, priority } => {
                for (_, check) in &mut checks {
                    *check = match &*check {
                        Check::Revision { key, revision } => {
                            Check::revision(copied(key), *revision)
                        }
                        Check::Range { start, end } => {
                            Check::range(copied(start), end.as_ref().map(copied))
                        }
                    };
                }
                Mutation::Commit {
                    part: Part { checks, writes: detached(writes), expiries },
                    votes,
                    priority,
                }
            }
            // Decoding has copied these.
            Mutation::Prepare { .. } | Mutation::Complete { .. } | Mutation::Coordinate(_) => self,
        }
    }
}

impl<B: AsRef<[u8]>> Mutation<B> {
    /// The key of a single-key mutation.
    pub fn key(&self) -> Option<&B> {
        match self {
            Mutation::Put { key, .. }
            | Mutation::Delete { key, .. }
            | Mutation::Increment { key, .. } => Some(key),
            _ => None,
        }
    }

    /// Everything that it reads and writes.
    pub fn accesses(&self) -> impl Iterator<Item = Access<'_>> {
        let (changes, part) = match self {
            Mutation::Batch { changes } => (changes.as_slice(), None),
            Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => (&[][..], Some(part)),
            _ => (&[][..], None),
        };
        let written = self.key().into_iter().chain(changes.iter().map(Change::key));
        let coordinated = if let Mutation::Coordinate(step) = self { step.access() } else { None };
        written
            .map(|key| Access::Write(key.as_ref()))
            .chain(coordinated)
            .chain(part.into_iter().flat_map(Part::accesses))
    }

    /// The single keys that it reads and writes.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.accesses().filter_map(Access::key)
    }

    /// The accesses whose outcome depends on what is stored: all but plain puts.
    pub fn observed(&self) -> impl Iterator<Item = Access<'_>> {
        let writes = match self {
            Mutation::Batch { changes } => changes.as_slice(),
            Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => &part.writes,
            _ => &[],
        };
        // The writes are the first accesses.
        let plain = move |index| match writes.get(index) {
            Some(Change::Put { .. }) => !self.expiries().is_some_and(|all| all.of(index).keeps()),
            _ => matches!(self, Mutation::Put { if_revision: None, .. }),
        };
        self.accesses()
            .enumerate()
            .filter(move |(index, _)| !plain(*index))
            .map(|(_, access)| access)
    }

    /// Whether its outcome is kept in a session. Steps between partitions and read-only commits have none.
    pub fn has_session(&self) -> bool {
        match self {
            Mutation::Prepare { .. } | Mutation::Complete { .. } => false,
            Mutation::Commit { part, votes, .. } => match votes.as_deref() {
                None => !part.writes.is_empty(),
                Some(Votes::Prepared { results, .. }) => !results.is_empty(),
                Some(Votes::CheckFailed { .. }) => true,
            },
            Mutation::Coordinate(command) => command.has_session(),
            _ => true,
        }
    }

    /// The expiries of its writes, if any has one.
    pub fn expiries(&self) -> Option<&Expiries> {
        match self {
            Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => {
                Some(&part.expiries).filter(|expiries| !expiries.is_empty())
            }
            _ => None,
        }
    }

    /// Whether it needs feature level 4, and elapsed time in its log entry.
    pub fn is_timed(&self) -> bool {
        matches!(self, Mutation::Coordinate(_)) || self.expiries().is_some()
    }

    /// The required revision of a conditional write.
    pub fn if_revision(&self) -> Option<Revision> {
        match self {
            Mutation::Put { if_revision, .. } | Mutation::Delete { if_revision, .. } => {
                *if_revision
            }
            _ => None,
        }
    }

    /// Its approximate size in a queue or a log entry, in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Mutation::Put { key, value, .. } => 64 + key.as_ref().len() + value.as_ref().len(),
            Mutation::Delete { key, .. } | Mutation::Increment { key, .. } => {
                64 + key.as_ref().len()
            }
            Mutation::Batch { changes } => changes.iter().map(Change::weight).sum(),
            Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => 64 + part.weight(),
            Mutation::Complete { steps } => 32 * steps.len(),
            Mutation::Coordinate(command) => command.weight(),
        }
    }
}

fn detached(mut changes: Vec<Change>) -> Vec<Change> {
    let mut copier = Copier::default();
    let expected = changes.iter().map(Change::weight).sum();
    let mut copy = |bytes: &mut Bytes| {
        if bytes.len() < LARGE {
            *bytes = copier.copy(bytes, expected);
        }
    };
    for change in &mut changes {
        match change {
            Change::Put { key, value } => [key, value].into_iter().for_each(&mut copy),
            Change::Delete { key } | Change::Add { key, .. } => copy(key),
        }
    }
    changes
}

fn copied(bytes: &Bytes) -> Bytes {
    if bytes.len() < LARGE { Bytes::copy_from_slice(bytes) } else { bytes.clone() }
}

/// A mutation with the session data for exactly-once application.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Command<B = Bytes> {
    /// The client's session.
    pub session: SessionId,
    /// The session's number for this command: larger for each new one, the same for a retry.
    pub sequence: u64,
    /// The lowest sequence that still awaits a response. Cached responses below it may be discarded.
    pub lowest_unanswered: u64,
    /// The log time, in milliseconds since 1970, after which a retry is no longer recognized and is
    /// refused with `SessionExpired`.
    pub not_after_ms: u64,
    /// The caller charged for the stored result. A log entry lists the owners after its commands.
    #[serde(skip)]
    pub owner: Owner,
    /// The mutation.
    pub mutation: Mutation<B>,
}

impl Command {
    /// The command for a mutation that has no session.
    pub fn without_session(mutation: Mutation) -> Command {
        Command {
            session: SessionId(0),
            sequence: 0,
            lowest_unanswered: 0,
            not_after_ms: 0,
            owner: Owner::NONE,
            mutation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_outcome_round_trips_and_cannot_nest() {
        let parts = vec![Outcome::Put { revision: 300 }, Outcome::Deleted { existed: true }];
        let batch = Outcome::Batch { outcomes: parts };
        let bytes = postcard::to_stdvec(&batch).unwrap();
        assert_eq!(postcard::from_bytes::<Outcome>(&bytes).unwrap(), batch);
        // Each pair is the `Batch` tag and a length of one.
        let nested = [3, 1].repeat(1 << 20);
        assert!(postcard::from_bytes::<Outcome>(&nested).is_err());
    }

    #[test]
    fn a_detached_mutation_releases_the_receive_buffer() {
        let message = Bytes::from(vec![7; 100_000]);
        let key = message.slice(..3);
        let value = message.slice(3..60_000);
        let changes = vec![
            Change::Put { key: key.clone(), value: value.clone() },
            Change::Delete { key: key.clone() },
        ];
        let mutations = [
            Mutation::Put { key: key.clone(), value, if_revision: Some(7) },
            Mutation::Delete { key, if_revision: None },
            Mutation::Batch { changes },
        ];
        let detached: Vec<Mutation> = mutations.iter().cloned().map(Mutation::detached).collect();
        assert_eq!(detached, mutations);
        drop(mutations);
        assert!(message.is_unique(), "the message is still held");
    }
}
