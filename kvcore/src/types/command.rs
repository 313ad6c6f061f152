//! The write commands that a partition applies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::coordination::Coordination;
use super::expiry::Expiries;
use super::ids::{Revision, SessionId};
pub use super::outcome::{Outcome, Written};
use super::share::Owner;
use super::transaction::{Access, AttemptId, Check, Part, Priority, Step, Votes};

/// Bytes that have most of a message for themselves.
const LARGE: usize = 128 * 1024;
/// The length of the longest 64-bit integer as text.
const INTEGER_BYTES: usize = 20;

/// A change to one key in a batch. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change<B = Bytes> {
    /// Sets the key's value.
    Put {
        /// The key: 1 byte to `limits::KEY_BYTES`.
        key: B,
        /// The value: up to `limits::VALUE_BYTES`, may be empty.
        value: B,
    },
    /// Deletes the key.
    Delete {
        /// The key.
        key: B,
    },
}

impl<B: AsRef<[u8]>> Change<B> {
    /// The key that is changed.
    pub fn key(&self) -> &B {
        match self {
            Change::Put { key, .. } | Change::Delete { key } => key,
        }
    }

    /// About how many bytes it takes in a queue or a log entry.
    pub fn weight(&self) -> usize {
        64 + match self {
            Change::Put { key, value } => key.as_ref().len() + value.as_ref().len(),
            Change::Delete { key } => key.as_ref().len(),
        }
    }
}

/// One change to one key, or several to keys of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mutation<B = Bytes> {
    /// Sets the value of a key.
    Put {
        /// The key: 1 byte to `limits::KEY_BYTES`.
        key: B,
        /// The value: up to `limits::VALUE_BYTES`, may be empty.
        value: B,
        /// Only if the key has this revision, 0 for none; else the answer is `Conflict`.
        if_revision: Option<Revision>,
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: B,
        /// Only if the key has this revision, 0 for none; else the answer is `Conflict`.
        if_revision: Option<Revision>,
    },
    /// Makes all of these changes, one after the other, as one step.
    Batch {
        /// The changes, to keys of one partition.
        changes: Vec<Change<B>>,
    },
    /// Adds to the integer that a key holds as decimal text. This and the later variants need feature level 3.
    Increment {
        /// The key.
        key: B,
        /// What to add.
        by: i64,
    },
    /// Commits a transaction at its home partition.
    Commit {
        /// As a client sends it, the whole transaction. In the log, the home partition's part.
        part: Part<B>,
        /// The votes of its other partitions, if it has any.
        votes: Option<Box<Votes>>,
        /// Its turn among contending operations. Not logged.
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
    /// The same in memory of its own. What came with others in one message keeps all of that alive, for as
    /// long as it waits; what is so large that it takes up most of a message is not copied.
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
    /// The key that the mutation is about; none if there may be several.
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
        let coordinated = if let Mutation::Coordinate(it) = self { it.access() } else { None };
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
        self.accesses().enumerate().filter(move |(index, _)| !plain(*index)).map(|(_, it)| it)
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

    /// What revision the key must have, if that is asked for.
    pub fn if_revision(&self) -> Option<Revision> {
        match self {
            Mutation::Put { if_revision, .. } | Mutation::Delete { if_revision, .. } => {
                *if_revision
            }
            _ => None,
        }
    }

    /// About how many bytes it takes in a queue or a log entry.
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

/// The number in a value that is decimal digits after an optional minus sign, if it fits.
pub(crate) fn integer(value: &[u8]) -> Option<i64> {
    let plausible = value.len() <= INTEGER_BYTES && !value.starts_with(b"+");
    str::from_utf8(plausible.then_some(value)?).ok()?.parse().ok()
}

fn detached(changes: Vec<Change>) -> Vec<Change> {
    let changes = changes.into_iter().map(|change| match change {
        Change::Put { key, value } => Change::Put { key: copied(&key), value: copied(&value) },
        Change::Delete { key } => Change::Delete { key: copied(&key) },
    });
    changes.collect()
}

fn copied(bytes: &Bytes) -> Bytes {
    if bytes.len() < LARGE { Bytes::copy_from_slice(bytes) } else { bytes.clone() }
}

/// A mutation together with what makes it apply exactly once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Command<B = Bytes> {
    /// Who asks.
    pub session: SessionId,
    /// The session's number for this command: larger for each new one, the same for a retry.
    pub sequence: u64,
    /// The lowest sequence the session has no answer to yet: answers below it may be forgotten.
    pub lowest_unanswered: u64,
    /// The log time, in milliseconds since 1970, after which a retry is no longer recognized and is
    /// refused with `SessionExpired`.
    pub not_after_ms: u64,
    /// Who is charged for what it stores. A log entry lists the owners after its commands.
    #[serde(skip)]
    pub owner: Owner,
    /// What to change.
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
    fn what_a_batch_came_to_reads_back_and_does_not_nest() {
        let parts = vec![Outcome::Put { revision: 300 }, Outcome::Deleted { existed: true }];
        let batch = Outcome::Batch { outcomes: parts };
        let bytes = postcard::to_stdvec(&batch).unwrap();
        assert_eq!(postcard::from_bytes::<Outcome>(&bytes).unwrap(), batch);
        // The variant, and one part: again and again.
        let nested = [3, 1].repeat(1 << 20);
        assert!(postcard::from_bytes::<Outcome>(&nested).is_err());
    }

    #[test]
    fn what_is_detached_does_not_keep_the_message_it_came_in() {
        let message = Bytes::from(vec![7; 100_000]);
        let (key, value) = (message.slice(..3), message.slice(3..60_000));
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
