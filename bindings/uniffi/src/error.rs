//! The error types exported to Kotlin and Swift.

use std::fmt;

use kvcore::api::{self, Kind};

use crate::number;

/// The details of an error, which each package converts to its own exception type.
#[derive(Clone, Debug, PartialEq, Eq, uniffi::Record)]
pub struct Failure {
    /// The stable code of the error kind; see [`kinds`].
    pub code: i32,
    /// The lowercase error message, with the offending value and its limit.
    pub detail: String,
    /// Whether the same call may succeed if made again.
    pub retryable: bool,
    /// Whether the change may have been made although the call failed.
    pub maybe_applied: bool,
    /// For a conflict, the revision that the key has.
    pub revision: Option<i64>,
    /// For a conflict of a one-shot commit, the index of the check that failed.
    #[uniffi(default = None)]
    pub failed_check: Option<i64>,
}

impl From<api::Error> for Failure {
    fn from(error: api::Error) -> Failure {
        let kind = error.kind();
        Failure {
            code: code(kind),
            detail: error.to_string(),
            retryable: kind.retryable(),
            maybe_applied: kind.maybe_applied(),
            revision: error.revision().map(number::to_i64),
            failed_check: error.failed_check().map(number::to_i64),
        }
    }
}

/// The error that calls throw.
#[derive(Debug, uniffi::Error)]
pub enum CallError {
    /// The call failed.
    Failed {
        /// The details.
        failure: Failure,
    },
}

impl From<api::Error> for CallError {
    fn from(error: api::Error) -> CallError {
        CallError::Failed { failure: error.into() }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallError::Failed { failure } = self;
        f.write_str(&failure.detail)
    }
}

impl std::error::Error for CallError {}

/// One kind of error, as in the table that all languages share.
#[derive(Clone, Debug, uniffi::Record)]
pub struct ErrorKind {
    /// The stable code.
    pub code: i32,
    /// The name.
    pub name: String,
    /// See [`Failure::retryable`].
    pub retryable: bool,
    /// See [`Failure::maybe_applied`].
    pub maybe_applied: bool,
}

/// All error kinds, ordered by code. Tests compare each language's error classes with this list.
#[uniffi::export]
pub fn kinds() -> Vec<ErrorKind> {
    let kinds = Kind::ALL.iter().map(|kind| ErrorKind {
        code: code(*kind),
        name: kind.name().to_owned(),
        retryable: kind.retryable(),
        maybe_applied: kind.maybe_applied(),
    });
    kinds.collect()
}

fn code(kind: Kind) -> i32 {
    i32::try_from(kind.code()).unwrap_or(i32::MAX)
}
