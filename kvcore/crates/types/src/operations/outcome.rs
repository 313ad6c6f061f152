//! The outcomes of commands.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};

use super::change::Written;
use super::transaction::{AttemptId, INTEGER_CHECK, LEASE_CHECK, OVERFLOW_CHECK};
use crate::error::{Error, Kind};
use crate::expiry::lease_ended;
use crate::ids::{PartitionId, Revision};
use crate::key_groups::Counters;
use crate::queue::JobId;

/// The result of applying a command. Errors are cached in the session too, so a retry gets the same response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The key was set, and its value has this revision.
    Put {
        /// The revision of the new value.
        revision: Revision,
    },
    /// The key was removed, or was absent.
    Deleted {
        /// Whether it existed.
        existed: bool,
    },
    /// Nothing was changed.
    Refused {
        /// The error's code, of [`Kind`].
        code: u32,
        /// The current revision for a conflict, or the log time in milliseconds for a rejected deadline.
        revision: Option<Revision>,
    },
    /// The batch was applied.
    Batch {
        /// One `Put` or `Deleted` per change, in order.
        #[serde(deserialize_with = "parts")]
        outcomes: Vec<Outcome>,
    },
    /// The key was incremented.
    Incremented {
        /// The sum.
        value: i64,
        /// The revision of the new value.
        revision: Revision,
    },
    /// The key to increment holds no decimal integer.
    NotAnInteger,
    /// The increment would overflow.
    Overflow,
    /// The transaction was committed or, at a participant, prepared.
    Committed {
        /// The attempt's nonce; 0 if only one partition was involved.
        nonce: u64,
        /// The result of each write, in order.
        results: Vec<Written>,
    },
    /// A check of the transaction failed.
    CheckFailed {
        /// Its index.
        check: u32,
        /// The key's revision; `None` for a range.
        revision: Option<Revision>,
    },
    /// Blocked by other transactions. Nothing was changed, and the outcome is not cached.
    Contended,
    /// The results of `Inquire` steps.
    Decisions {
        /// The attempt, the inquiring participant, and whether it must apply its writes.
        decisions: Vec<(AttemptId, PartitionId, bool)>,
    },
    /// Whether the key or subscription existed.
    Found(bool),
    /// The lease is alive.
    Leased {
        /// Its TTL.
        ttl: Duration,
    },
    /// The partition's lease limit is reached.
    TooManyLeases,
    /// Keys that were due have been deleted.
    Expired {
        /// The number of deleted keys.
        deleted: u32,
        /// Whether a candidate was locked or not due.
        skipped: bool,
    },
    /// The partition has been sealed for a split. Nothing was changed, and the outcome is not cached.
    Sealed,
    /// The prefix of a declaration is empty and fenced.
    Fenced(Counters),
    /// The job was claimed, and its state has this revision.
    Claimed(JobId, Revision),
    /// These jobs were claimed, in this order.
    ClaimedMany(Vec<(JobId, Revision)>),
    /// A restore is replacing this prefix of one of the keys. Nothing was changed, and the outcome is not cached.
    Frozen(Vec<u8>),
}

impl From<Written> for Outcome {
    fn from(written: Written) -> Outcome {
        match written {
            Written::Put { revision } => Outcome::Put { revision },
            Written::Deleted { existed } => Outcome::Deleted { existed },
        }
    }
}

fn parts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Outcome>, D::Error> {
    Ok(Vec::<Written>::deserialize(from)?.into_iter().map(Outcome::from).collect())
}

impl Outcome {
    /// Converts a rejection to an error, and returns other outcomes unchanged.
    ///
    /// # Errors
    /// The kind that the command was refused with.
    pub fn into_result(self) -> Result<Outcome, Error> {
        let invalid = |message| Err(Error::invalid_argument(message));
        let (code, revision) = match self {
            Outcome::Refused { code, .. } if code == Kind::NotFound.code() => {
                return Err(lease_ended());
            }
            Outcome::Refused { code, revision } => (code, revision),
            Outcome::CheckFailed { check: LEASE_CHECK, .. } => return Err(lease_ended()),
            Outcome::TooManyLeases => {
                let message = "the partition has too many leases, in total or of this caller; share a lease among keys, or use TTLs";
                return Err(Error::new(Kind::TooLarge, message));
            }
            Outcome::Contended => return Err(Error::locked()),
            Outcome::Sealed => return Err(Error::sealed()),
            Outcome::NotAnInteger | Outcome::CheckFailed { check: INTEGER_CHECK, .. } => {
                return invalid(
                    "the value is not a decimal integer of 64 bits; put one, or delete the key",
                );
            }
            Outcome::Overflow | Outcome::CheckFailed { check: OVERFLOW_CHECK, .. } => {
                return invalid("the increment would overflow a signed 64-bit integer");
            }
            Outcome::CheckFailed { check, revision } => {
                return Err(Error::check_failed(check, revision));
            }
            Outcome::Frozen(prefix) => return Err(Error::frozen(&prefix)),
            _ => return Ok(self),
        };
        let kind = Kind::from_code(code).unwrap_or(Kind::Internal);
        let error = Error::new(
            kind,
            match kind {
                Kind::Conflict if revision == Some(0) => {
                    "the condition failed: the key does not exist"
                }
                // The revision follows, which explains both `if_absent` and `if_revision`.
                Kind::Conflict => "the condition failed: the key exists with",
                Kind::Overloaded => {
                    "the partition's session table is full, or this caller's share of it; retry later, reuse clients and shorten timeouts"
                }
                Kind::InvalidArgument => {
                    "the command has no sequence number, or its deadline is too far in the future"
                }
                Kind::SessionExpired => {
                    "the retry came too late to be deduplicated; read the key to see whether the write was applied"
                }
                _ => "the command was refused",
            },
        );
        Err(match (revision, kind) {
            (Some(time_ms), Kind::SessionExpired | Kind::InvalidArgument) => {
                error.at_log_time(time_ms).with("log_time_ms", time_ms)
            }
            (Some(revision), _) => error.at_revision(revision).with("revision", revision),
            (None, _) => error,
        })
    }
}
