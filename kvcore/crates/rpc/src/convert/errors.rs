//! Errors on a link.

use itertools::Itertools;
use kvcore_types::{Error, Kind, Reason};

use crate::message;

/// The longest error message that is sent, in bytes.
const ERROR_BYTES: usize = 4096;
/// The most fields that are read. Each costs a search of the message.
const MAX_FIELDS: usize = 32;

/// Encodes an error. Its source chain becomes part of the message and the fields.
pub fn failure(error: &Error) -> message::Failure {
    let mut message = error.to_string();
    message.truncate(message.floor_char_boundary(ERROR_BYTES));
    // A field is sent if the message shows it, which bounds their size, and keeps the receiver from appending it again.
    let shown = error
        .fields()
        .unique()
        .filter(|(name, value)| message.contains(&format!(" {name}=`{value}`")));
    let fields =
        shown.map(|(name, value)| message::ErrorField { name: name.into(), value: value.into() });
    message::Failure {
        code: error.kind().code(),
        reason: Some(error.reason().map_or(0, Reason::code)),
        fields: fields.collect(),
        message,
        revision: error.revision(),
        log_time_ms: error.log_time_ms(),
        check: error.failed_check().and_then(|check| check.try_into().ok()),
        blocked: error.is_blocked(),
    }
}

/// Decodes an error. An unknown kind becomes `Internal`, and an unknown reason none.
pub fn error(failure: message::Failure) -> Error {
    let kind = Kind::from_code(failure.code).unwrap_or(Kind::Internal);
    let reason = match failure.reason {
        Some(code) => Reason::from_code(code),
        None => reason_from_previous_release(kind, &failure.message),
    };
    let mut error = Error::new(kind, failure.message).for_reason(reason);
    for field in failure.fields.into_iter().take(MAX_FIELDS) {
        error = error.with(&field.name, field.value);
    }
    if let Some(revision) = failure.revision {
        error = error.at_revision(revision);
    }
    if failure.blocked {
        error = error.blocked();
    }
    if let Some(check) = failure.check {
        error = error.at_check(check);
    }
    if let Some(log_time_ms) = failure.log_time_ms {
        error = error.at_log_time(log_time_ms);
    }
    error
}

/// 0.4.0 sends no reason, and searches messages for these words itself. So they must stay in ours too while it can be a peer.
fn reason_from_previous_release(kind: Kind, message: &str) -> Option<Reason> {
    if kind == Kind::Unavailable && message.contains("the node is not serving") {
        Some(Reason::NotServing)
    } else if message.starts_with("a key is locked by an unfinished transaction") {
        Some(Reason::Locked)
    } else if message.contains("the cluster names differ") {
        Some(Reason::ClusterNamesDiffer)
    } else if kind == Kind::TooLarge && message.contains("size quota") {
        Some(Reason::SizeQuota)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::config::cluster_name;

    use super::*;

    #[test]
    fn every_error_keeps_its_kind_message_and_revision() {
        for kind in Kind::ALL {
            let sent = Error::new(*kind, "something").with("name", "value");
            let sent = sent.at_revision(7).at_log_time(8);
            let arrived = error(failure(&sent));
            assert_eq!(arrived.kind(), *kind);
            assert_eq!(arrived.to_string(), sent.to_string());
            assert_eq!((arrived.revision(), arrived.log_time_ms()), (Some(7), Some(8)));
        }
        let unknown = message::Failure { code: 4711, ..message::Failure::default() };
        assert_eq!(error(unknown).kind(), Kind::Internal);
    }

    #[test]
    fn long_message_is_truncated_at_a_char_boundary() {
        let sent = Error::internal("ä".repeat(ERROR_BYTES));
        assert_eq!(failure(&sent).message.len(), ERROR_BYTES);
        let odd = Error::internal(format!("x{}", "ä".repeat(ERROR_BYTES)));
        assert_eq!(failure(&odd).message.len(), ERROR_BYTES - 1);
    }

    #[test]
    fn the_reason_and_the_fields_arrive() {
        let cause = Error::internal("inner").with("node", 1).with("file", "a` b");
        let sent = Error::slow_lookup().with("node", 1).because(cause);
        let arrived = error(failure(&sent));
        assert_eq!(arrived.to_string(), sent.to_string());
        assert_eq!(arrived.reason(), Some(Reason::SlowLookup));
        assert_eq!(Vec::from_iter(arrived.fields()), [("node", "1"), ("file", "a` b")]);
        let later = message::Failure { reason: Some(4711), ..failure(&sent) };
        assert_eq!(error(later).reason(), None);
    }

    #[test]
    fn a_field_that_the_message_has_lost_is_not_sent() {
        let sent = Error::internal("no").with("node", 1).with("key", "k".repeat(ERROR_BYTES));
        let arrived = error(failure(&sent));
        assert_eq!(arrived.message().len(), ERROR_BYTES);
        assert_eq!(Vec::from_iter(arrived.fields()), [("node", "1")]);
    }

    #[test]
    fn only_the_previous_release_is_judged_by_its_words() {
        let other_name = cluster_name::check(Some("shop"), Some("blog")).unwrap_err();
        for sent in [Error::not_serving("it was stopped"), Error::locked(), other_name] {
            let previous = message::Failure { reason: None, fields: Vec::new(), ..failure(&sent) };
            assert!(sent.reason().is_some(), "{sent}");
            assert_eq!(error(previous).reason(), sent.reason(), "{sent}");
            assert_eq!(error(failure(&sent.for_reason(None))).reason(), None);
        }
    }
}
