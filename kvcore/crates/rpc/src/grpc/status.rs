//! Maps errors to a gRPC status code with machine-readable details.

use std::collections::HashMap;

use kvcore_types::{Error, Kind};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// The `ErrorInfo` domain.
const DOMAIN: &str = "distkv";

/// Converts an error to a status whose `google.rpc.ErrorInfo` holds its kind.
pub(super) fn status(error: &Error) -> Status {
    let kind = error.kind();
    let mut metadata = HashMap::from([
        ("code".to_owned(), kind.code().to_string()),
        ("retryable".to_owned(), kind.retryable().to_string()),
        ("maybe_applied".to_owned(), kind.maybe_applied().to_string()),
    ]);
    if let Some(reason) = error.reason() {
        metadata.insert("reason".to_owned(), reason.name().to_owned());
    }
    if let Some(revision) = error.revision() {
        metadata.insert("revision".to_owned(), revision.to_string());
    }
    if let Some(check) = error.failed_check() {
        metadata.insert("check".to_owned(), check.to_string());
    }
    if let Some(log_time_ms) = error.log_time_ms() {
        metadata.insert("log_time_ms".to_owned(), log_time_ms.to_string());
    }
    let details = ErrorDetails::with_error_info(reason(kind), DOMAIN, metadata);
    Status::with_error_details(code(kind), error.to_string(), details)
}

fn code(kind: Kind) -> Code {
    match kind {
        Kind::InvalidArgument => Code::InvalidArgument,
        Kind::NotFound => Code::NotFound,
        Kind::Conflict => Code::Aborted,
        Kind::TooLarge => Code::OutOfRange,
        Kind::Unavailable | Kind::Closed => Code::Unavailable,
        Kind::Timeout => Code::DeadlineExceeded,
        Kind::Overloaded | Kind::StorageFull => Code::ResourceExhausted,
        Kind::Corruption => Code::DataLoss,
        Kind::Unauthenticated => Code::Unauthenticated,
        Kind::PermissionDenied => Code::PermissionDenied,
        Kind::WrongCluster | Kind::SessionExpired => Code::FailedPrecondition,
        Kind::Cancelled => Code::Cancelled,
        Kind::Unsupported => Code::Unimplemented,
        _ => Code::Internal,
    }
}

/// The `ErrorInfo` reason of a kind: `SessionExpired` becomes `SESSION_EXPIRED`.
fn reason(kind: Kind) -> String {
    let mut reason = String::new();
    for letter in kind.to_string().chars() {
        if letter.is_uppercase() && !reason.is_empty() {
            reason.push('_');
        }
        reason.extend(letter.to_uppercase());
    }
    reason
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_identify_every_error_kind() {
        for kind in Kind::ALL {
            let status = status(&Error::new(*kind, "something").at_revision(7));
            let details = status.get_error_details();
            let info = details.error_info().unwrap();
            assert_eq!(info.domain, DOMAIN);
            assert_eq!(info.metadata["code"], kind.code().to_string());
            assert_eq!(info.metadata["maybe_applied"], kind.maybe_applied().to_string());
            assert_eq!(info.metadata["revision"], "7");
            assert_ne!(status.code(), Code::Ok);
        }
        let details = status(&Error::locked()).get_error_details();
        assert_eq!(details.error_info().unwrap().metadata["reason"], "Locked");
        assert_eq!(reason(Kind::SessionExpired), "SESSION_EXPIRED");
        assert_eq!(reason(Kind::Conflict), "CONFLICT");
    }
}
