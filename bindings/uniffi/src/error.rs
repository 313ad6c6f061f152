//! The error types exported to Kotlin and Swift.

use std::fmt;

use kvcore::api::{self, Kind};

use crate::number;

/// What went wrong. The packages make their own exceptions of it.
#[derive(Clone, Debug, PartialEq, Eq, uniffi::Record)]
pub struct Failure {
    /// The code of its kind, fixed for ever; see [`kinds`].
    pub code: i32,
    /// A lowercase sentence that names the thing, its value and the limit.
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
            revision: error.revision().map(number::shown),
            failed_check: error.failed_check().map(number::shown),
        }
    }
}

/// What a call throws.
#[derive(Debug, uniffi::Error)]
pub enum CallError {
    /// The call failed.
    Failed {
        /// How.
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
    /// Its code.
    pub code: i32,
    /// Its name.
    pub name: String,
    /// See [`Failure::retryable`].
    pub retryable: bool,
    /// See [`Failure::maybe_applied`].
    pub maybe_applied: bool,
}

/// Every kind, in the order of the codes: for the tests that hold each language's own classes against it.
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
