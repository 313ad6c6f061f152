//! Conversions of commands and their outcomes.

use std::time::Duration;

use kvcore_types::expiry::Expiry;
use kvcore_types::transaction::{Check, Part, Priority};
use kvcore_types::{
    Change, Command, Epoch, Error, Mutation, Outcome, Owner, PartitionId, Result, SessionId,
};

use super::coordination::{self, expiries, expiries_to_wire, millis};
use super::required;
use crate::message::{self, commit_check, execute, executed, outcome};

impl From<execute::Operation> for message::Execute {
    fn from(operation: execute::Operation) -> message::Execute {
        message::Execute { operation: Some(operation), ..message::Execute::default() }
    }
}

impl From<Command> for message::Execute {
    fn from(command: Command) -> message::Execute {
        let operation = match command.mutation {
            Mutation::Put { key, value, if_revision } => {
                Some(execute::Operation::Put(message::Put { key, value, if_revision }))
            }
            Mutation::Delete { key, if_revision } => {
                Some(execute::Operation::Delete(message::Delete { key, if_revision }))
            }
            Mutation::Batch { changes } => Some(execute::Operation::Batch(message::Batch {
                // Set by the sender.
                partition: 0,
                changes: changes.into_iter().map(message::Change::from).collect(),
            })),
            Mutation::Increment { key, by } => {
                Some(execute::Operation::Increment(message::Increment { key, by }))
            }
            Mutation::Commit { part, priority, .. } if part.has_adds() => {
                Some(execute::Operation::CommitAdding(commit(part, priority)))
            }
            Mutation::Commit { part, priority, .. } if part.expiries.is_empty() => {
                Some(execute::Operation::Commit(commit(part, priority)))
            }
            Mutation::Commit { part, priority, .. } if part.expiries.iter().any(Expiry::keeps) => {
                Some(execute::Operation::CommitKeeping(commit(part, priority)))
            }
            Mutation::Commit { part, priority, .. } => {
                Some(execute::Operation::CommitExpiring(commit(part, priority)))
            }
            Mutation::Coordinate(command) => coordination::to_wire(command),
            // Not client commands: these are sent in `Participate`.
            Mutation::Prepare { .. } | Mutation::Complete { .. } => None,
        };
        message::Execute {
            session: command.session.0,
            sequence: command.sequence,
            lowest_unanswered: command.lowest_unanswered,
            not_after_ms: command.not_after_ms,
            owner: command.owner.0,
            operation,
            ..message::Execute::default()
        }
    }
}

/// Fails with `InvalidArgument` for a read or an unknown operation.
impl TryFrom<message::Execute> for Command {
    type Error = Error;

    fn try_from(execute: message::Execute) -> Result<Command> {
        let mutation = match required(execute.operation, "operation")? {
            execute::Operation::Put(message::Put { key, value, if_revision }) => {
                Mutation::Put { key, value, if_revision }
            }
            execute::Operation::Delete(message::Delete { key, if_revision }) => {
                Mutation::Delete { key, if_revision }
            }
            execute::Operation::Batch(message::Batch { changes, .. }) => {
                Mutation::Batch { changes: changes.into_iter().map(Change::from).collect() }
            }
            execute::Operation::Increment(message::Increment { key, by }) => {
                Mutation::Increment { key, by }
            }
            execute::Operation::Coordinate(coordinate) => {
                Mutation::Coordinate(coordination::from_wire(coordinate)?)
            }
            execute::Operation::Commit(commit)
            | execute::Operation::CommitExpiring(commit)
            | execute::Operation::CommitKeeping(commit)
            | execute::Operation::CommitAdding(commit)
            | execute::Operation::BatchExpiring(commit) => Mutation::Commit {
                part: part_of(&commit)?,
                votes: None,
                priority: commit.priority.map(Into::into),
            },
            execute::Operation::Reserve(_)
            | execute::Operation::Validate(_)
            | execute::Operation::Participate(_)
            | execute::Operation::Restore(_)
            | execute::Operation::Get(_)
            | execute::Operation::GetMany(_)
            | execute::Operation::ReadBatch(_)
            | execute::Operation::Scan(_) => {
                return Err(Error::invalid_argument("expected a write operation, got a read"));
            }
        };
        Ok(Command {
            session: SessionId(execute.session),
            sequence: execute.sequence,
            lowest_unanswered: execute.lowest_unanswered,
            not_after_ms: execute.not_after_ms,
            owner: Owner(execute.owner),
            mutation,
        })
    }
}

fn commit(part: Part, priority: Option<Priority>) -> message::Commit {
    let checks = part.checks.into_iter().map(|(_, check)| message::CommitCheck {
        check: Some(match check {
            Check::Revision { key, revision } => {
                commit_check::Check::Key(message::KeyCheck { key, revision })
            }
            Check::Range { start, end } => {
                commit_check::Check::Range(message::RangeCheck { start, end })
            }
        }),
    });
    let writes = part.writes.into_iter().map(Into::into).collect();
    message::Commit {
        checks: checks.collect(),
        writes,
        priority: priority.map(Into::into),
        expiries: expiries_to_wire(&part.expiries),
        partition: 0,
    }
}

/// Decodes the checks and writes of a commit.
///
/// # Errors
/// As [`checks`].
pub fn part_of(commit: &message::Commit) -> Result<Part> {
    let writes: Vec<Change> = commit.writes.iter().cloned().map(Into::into).collect();
    let mut expiries = expiries(&commit.expiries);
    for (index, write) in writes.iter().enumerate() {
        if write.is_add() && expiries.of(index) == Expiry::Never {
            expiries.set(index, Expiry::Keep);
        }
    }
    Ok(Part { expiries, ..Part::new(checks(&commit.checks)?, writes) })
}

/// Decodes commit checks.
///
/// # Errors
/// `InvalidArgument` for one that is empty or unknown. Ignoring it would commit without the condition.
pub fn checks(checks: &[message::CommitCheck]) -> Result<Vec<Check>> {
    let checks = checks.iter().map(|check| {
        Ok(match required(check.check.clone(), "check")? {
            commit_check::Check::Key(check) => Check::revision(check.key, check.revision),
            commit_check::Check::Range(range) => Check::range(range.start, range.end),
        })
    });
    checks.collect()
}

/// The request that validates a part's checks.
pub fn validate(partition: PartitionId, part: Part, since: Option<u64>) -> execute::Operation {
    let commit = Some(commit(part, None));
    execute::Operation::Validate(message::Validate { partition: partition.0.into(), commit, since })
}

/// The request that reserves what a part reads and writes.
pub fn reserve(
    partition: PartitionId,
    part: &Part,
    priority: Priority,
    hold: Duration,
) -> execute::Operation {
    let mut commit = commit(part.clone(), Some(priority));
    commit.writes.iter_mut().for_each(|write| write.value = None);
    commit.expiries.clear();
    execute::Operation::Reserve(message::Reserve {
        partition: partition.0.into(),
        commit: Some(commit),
        hold_ms: hold.as_millis().try_into().unwrap_or(u32::MAX),
    })
}

impl From<Priority> for message::Priority {
    fn from(Priority { began_ms, nonce }: Priority) -> message::Priority {
        message::Priority { began_ms, nonce }
    }
}

impl From<message::Priority> for Priority {
    fn from(message::Priority { began_ms, nonce }: message::Priority) -> Priority {
        Priority { began_ms, nonce }
    }
}

impl From<Change> for message::Change {
    fn from(change: Change) -> message::Change {
        match change {
            Change::Put { key, value } => message::Change { key, value: Some(value), add: None },
            Change::Delete { key } => message::Change { key, value: None, add: None },
            Change::Add { key, by } => message::Change { key, value: None, add: Some(by) },
        }
    }
}

impl From<message::Change> for Change {
    fn from(change: message::Change) -> Change {
        match change {
            message::Change { key, add: Some(by), .. } => Change::Add { key, by },
            message::Change { key, value: Some(value), .. } => Change::Put { key, value },
            message::Change { key, .. } => Change::Delete { key },
        }
    }
}

/// Encodes an outcome with the responding node's epoch.
///
/// # Errors
/// The command's error, if it was rejected.
pub fn executed(outcome: Outcome, epoch: Epoch) -> Result<message::Executed> {
    let result = match outcome.into_result()? {
        Outcome::Put { revision } => executed::Result::Revision(message::Revision { revision }),
        Outcome::Deleted { existed } => executed::Result::Deleted(message::Deleted { existed }),
        Outcome::Batch { outcomes } => executed::Result::Changed(message::Changed {
            outcomes: outcomes.into_iter().map(part).collect::<Result<_>>()?,
        }),
        Outcome::Committed { results, .. } => executed::Result::Changed(message::Changed {
            outcomes: results
                .into_iter()
                .map(|result| part(result.into()))
                .collect::<Result<_>>()?,
        }),
        Outcome::Incremented { value, revision } => {
            executed::Result::Incremented(message::IncrementResponse { value, revision })
        }
        Outcome::Found(found) => executed::Result::Found(found),
        Outcome::Leased { ttl } => executed::Result::LeaseMs(millis(ttl)),
        _ => {
            return Err(Error::internal("a rejected command cannot be encoded as a result"));
        }
    };
    Ok(message::Executed { epoch: epoch.0, result: Some(result), ..Default::default() })
}

fn part(outcome: Outcome) -> Result<message::Outcome> {
    let outcome = match outcome {
        Outcome::Put { revision } => outcome::Outcome::Revision(message::Revision { revision }),
        Outcome::Deleted { existed } => outcome::Outcome::Deleted(message::Deleted { existed }),
        _ => return Err(Error::internal("unexpected outcome type in a batch")),
    };
    Ok(message::Outcome { outcome: Some(outcome) })
}

/// Fails with `Internal` for a read result or a missing result.
impl TryFrom<message::Executed> for Outcome {
    type Error = Error;

    fn try_from(executed: message::Executed) -> Result<Outcome> {
        match executed.result {
            Some(executed::Result::Revision(put)) => Ok(Outcome::Put { revision: put.revision }),
            Some(executed::Result::Deleted(deleted)) => {
                Ok(Outcome::Deleted { existed: deleted.existed })
            }
            Some(executed::Result::Changed(changed)) => {
                let outcomes = changed.outcomes.into_iter().map(Outcome::try_from);
                Ok(Outcome::Batch { outcomes: outcomes.collect::<Result<_>>()? })
            }
            Some(executed::Result::Incremented(message::IncrementResponse { value, revision })) => {
                Ok(Outcome::Incremented { value, revision })
            }
            Some(executed::Result::Found(found)) => Ok(Outcome::Found(found)),
            Some(executed::Result::LeaseMs(ms)) => {
                Ok(Outcome::Leased { ttl: Duration::from_millis(ms) })
            }
            _ => Err(Error::internal("unexpected reply type for a write")),
        }
    }
}

/// Decodes the outcome of one change in a batch. Fails with `Internal` for an unknown type.
impl TryFrom<message::Outcome> for Outcome {
    type Error = Error;

    fn try_from(part: message::Outcome) -> Result<Outcome> {
        match part.outcome {
            Some(outcome::Outcome::Revision(put)) => Ok(Outcome::Put { revision: put.revision }),
            Some(outcome::Outcome::Deleted(deleted)) => {
                Ok(Outcome::Deleted { existed: deleted.existed })
            }
            None => Err(Error::internal("unexpected reply type for a change")),
        }
    }
}

impl message::executed::Result {
    /// The values in the answer to a get or a `get_many`.
    #[doc(hidden)]
    pub fn values(&self) -> &[message::Value] {
        match self {
            Self::Value(value) => std::slice::from_ref(value),
            Self::Values(all) => &all.values,
            _ => &[],
        }
    }
}
