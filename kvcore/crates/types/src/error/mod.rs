//! The error type.
//!
//! An [`Error`] has a part for programs and a part for people. Programs decide by its [`Kind`], by its [`Reason`] where one kind
//! has causes that need different handling, and by its fields. People read its message, whose wording may change, so no code
//! may search it. All of these cross the wire (`kvcore_rpc::convert`).
//!
//! An error that wraps another with [`because`](Error::because) describes a failure of its own: it has its own kind and reason.

mod kind;
mod reason;

use std::fmt;

pub use kind::Kind;
pub use reason::Reason;

use super::value::Revision;

/// A result with distkv's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error with a kind, a message, fields, and optionally a reason and a source. One pointer wide.
pub struct Error(Box<Inner>);

struct Inner {
    kind: Kind,
    reason: Option<Reason>,
    /// The description, followed by the text of each field.
    message: String,
    fields: Vec<(String, String)>,
    revision: Option<Revision>,
    failed_check: Option<u32>,
    log_time_ms: Option<u64>,
    unreadable: bool,
    blocked: bool,
    partly_applied: bool,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    /// An error of that kind. The message is a lowercase sentence without a full stop.
    pub fn new(kind: Kind, message: impl Into<String>) -> Error {
        Error(Box::new(Inner {
            kind,
            reason: None,
            message: message.into(),
            fields: Vec::new(),
            revision: None,
            failed_check: None,
            log_time_ms: None,
            unreadable: false,
            blocked: false,
            partly_applied: false,
            source: None,
        }))
    }

    /// An `Internal` error, for a violated invariant.
    pub fn internal(message: impl Into<String>) -> Error {
        Error::new(Kind::Internal, message)
    }

    /// An `InvalidArgument` error.
    #[doc(hidden)]
    pub fn invalid_argument(message: impl Into<String>) -> Error {
        Error::new(Kind::InvalidArgument, message)
    }

    /// The error from a node that is starting, stopped or no longer a member.
    #[doc(hidden)]
    pub fn not_serving(cause: &str) -> Error {
        Error::new(Kind::Unavailable, format!("the node is not serving: {cause}"))
            .for_reason(Reason::NotServing)
    }

    /// The same for a node that is starting, with what it waits for.
    #[doc(hidden)]
    pub fn still_starting(awaited: Option<String>) -> Error {
        match awaited {
            Some(awaited) => {
                Error::not_serving(&format!("it is waiting for {awaited}; retry later"))
            }
            None => Error::not_serving("it is still starting; retry later"),
        }
    }

    /// The error for a name that has not been resolved in time.
    #[doc(hidden)]
    pub fn slow_lookup() -> Error {
        Error::new(Kind::Unavailable, "the DNS lookup has not finished; check the name servers")
            .for_reason(Reason::SlowLookup)
    }

    /// A group has no leader, perhaps because it has lost its quorum.
    #[doc(hidden)]
    pub fn no_leader(cause: &str) -> Error {
        Error::new(
            Kind::Unavailable,
            format!(
                "{cause}; if this persists, check that most nodes are up, and see docs/recovery.md#lost-quorum"
            ),
        )
    }

    /// The error for an operation that has waited too long for a transaction.
    #[doc(hidden)]
    pub fn locked() -> Error {
        Error::new(
            Kind::Unavailable,
            "a key is locked by an unfinished transaction; retry, and if it persists check that every partition has a quorum",
        )
        .for_reason(Reason::Locked)
        .blocked()
    }

    /// The error from a partition that is sealed for a split.
    #[doc(hidden)]
    pub fn sealed() -> Error {
        Error::new(Kind::Unavailable, "the partition is being split; retry")
    }

    /// The error of a write to a prefix that a restore is replacing.
    #[doc(hidden)]
    pub fn frozen(prefix: &[u8]) -> Error {
        let message = "a restore is replacing the keys with this prefix; wait for it, or if it was interrupted, run it again with the same prefix";
        Error::new(Kind::Unavailable, message).with("prefix", prefix.escape_ascii()).blocked()
    }

    /// The `Conflict` of a commit whose check has failed. `revision` is the key's, or `None` for a range.
    #[doc(hidden)]
    pub fn check_failed(check: u32, revision: Option<Revision>) -> Error {
        let message = match revision {
            None => "a check failed: the range holds a key that no check names",
            Some(0) => "a check failed: the key does not exist",
            Some(_) => "a check failed: the key exists with another revision",
        };
        let error = Error::new(Kind::Conflict, message).at_check(check);
        match revision {
            Some(revision) => error.at_revision(revision).with("revision", revision),
            None => error,
        }
    }

    /// Adds a field, and appends ``name=`value` `` to the message unless it already shows that.
    #[must_use]
    pub fn with(self, name: &str, value: impl fmt::Display) -> Error {
        self.with_field(name, &value)
    }

    /// Not generic, so that it is compiled only once.
    fn with_field(mut self, name: &str, value: &dyn fmt::Display) -> Error {
        let field = (name.to_owned(), value.to_string());
        let text = text_of(&field);
        if !self.0.message.contains(&text) {
            self.0.message.push_str(&text);
        }
        if !self.0.fields.contains(&field) {
            self.0.fields.push(field);
        }
        self
    }

    /// Sets the reason.
    #[must_use]
    #[doc(hidden)]
    pub fn for_reason(mut self, reason: impl Into<Option<Reason>>) -> Error {
        self.0.reason = reason.into();
        self
    }

    /// For bindings: turns the error of one key into that of a multi-key write whose other keys may have been applied. It must
    /// not invite a retry on the grounds that nothing was.
    #[doc(hidden)]
    #[must_use]
    pub fn partly_applied(self) -> Error {
        let message =
            "a write failed, and others may have been applied; the result of each key tells which";
        let reason = self.reason();
        match self.kind() {
            kind if kind.maybe_applied() => self,
            // `Timeout` is the only kind that allows a retry and also says that the outcome is unknown.
            kind if kind.retryable() => Error::new(Kind::Timeout, message).because(self),
            kind => {
                let mut whole = Error::new(kind, message).for_reason(reason).because(self);
                whole.0.partly_applied = true;
                whole
            }
        }
    }

    /// As [`Kind::maybe_applied`], and also true for a multi-key write whose other keys may have been applied.
    pub fn maybe_applied(&self) -> bool {
        self.0.partly_applied || self.kind().maybe_applied()
    }

    /// Like [`with`](Error::with), but drops any earlier value of `name`.
    #[must_use]
    #[doc(hidden)]
    pub fn with_replaced(mut self, name: &str, value: impl fmt::Display) -> Error {
        let earlier: Vec<_> = self.0.fields.extract_if(.., |(known, _)| known == name).collect();
        self.0.message = without(self.0.message.clone(), &earlier);
        self.with(name, value)
    }

    /// Sets the underlying cause.
    #[must_use]
    pub fn because(mut self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        self.0.source = Some(source.into());
        self
    }

    /// Sets the key's current revision, for `Conflict`.
    #[must_use]
    pub fn at_revision(mut self, revision: Revision) -> Error {
        self.0.revision = Some(revision);
        self
    }

    /// Sets the index of the check that failed, for `Conflict`.
    #[must_use]
    #[doc(hidden)]
    pub fn at_check(mut self, check: u32) -> Error {
        self.0.failed_check = Some(check);
        self
    }

    /// Sets the log time of a partition that rejected a command's deadline because of clock skew.
    #[must_use]
    pub fn at_log_time(mut self, log_time_ms: u64) -> Error {
        self.0.log_time_ms = Some(log_time_ms);
        self
    }

    /// Clears the log time: an earlier attempt may have been applied, so the command must keep its
    /// deadline.
    #[must_use]
    pub fn without_log_time(mut self) -> Error {
        self.0.log_time_ms = None;
        self
    }

    /// Marks the error as a failed disk read, which may be transient or permanent.
    #[must_use]
    pub fn unreadable(mut self) -> Error {
        self.0.unreadable = true;
        self
    }

    /// Marks the error as coming from a healthy leader that had to wait for a transaction or another partition.
    #[must_use]
    #[doc(hidden)]
    pub fn blocked(mut self) -> Error {
        self.0.blocked = true;
        self
    }

    /// Whether the error is marked as [`blocked`](Error::blocked).
    #[doc(hidden)]
    pub fn is_blocked(&self) -> bool {
        self.0.blocked
    }

    /// Changes the kind, for a caller that has more context than the error's origin.
    #[must_use]
    pub fn into_kind(mut self, kind: Kind) -> Error {
        self.0.kind = kind;
        self
    }

    /// Copies the error. Its source becomes part of the copy's message and fields.
    #[must_use]
    pub fn duplicate(&self) -> Error {
        let mut error = Error::new(self.0.kind, self.to_string());
        error.0.reason = self.0.reason;
        error.0.fields = self.fields().map(|(name, value)| (name.into(), value.into())).collect();
        error.0.revision = self.0.revision;
        error.0.failed_check = self.0.failed_check;
        error.0.log_time_ms = self.0.log_time_ms;
        error.0.unreadable = self.0.unreadable;
        error.0.blocked = self.0.blocked;
        error.0.partly_applied = self.0.partly_applied;
        error
    }

    /// The kind.
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// The reason, if the kind has several that need different handling.
    pub fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    /// Whether the error has that reason.
    #[doc(hidden)]
    pub fn is_for(&self, reason: Reason) -> bool {
        self.0.reason == Some(reason)
    }

    /// The name and value of each field, followed by those of the errors that caused this one.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        let chain =
            std::iter::successors(Some(self), |error| error.0.source.as_ref()?.downcast_ref());
        chain.flat_map(|error| &error.0.fields).map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of the first field with that name, such as `limit` for a key that is too large.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields().find(|field| field.0 == name).map(|field| field.1)
    }

    /// The message with its fields, without the source.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Whether the process or the system had no free file descriptor. RocksDB reports that only as text.
    #[doc(hidden)]
    pub fn is_out_of_descriptors(&self) -> bool {
        let text = self.to_string();
        // The second is musl's.
        text.contains("Too many open files") || text.contains("No file descriptors available")
    }

    /// Whether the error is a failed disk read.
    pub fn is_unreadable(&self) -> bool {
        self.0.unreadable
    }

    /// The key's current revision, for `Conflict`.
    pub fn revision(&self) -> Option<Revision> {
        self.0.revision
    }

    /// The index of the check that failed, for the `Conflict` of a commit.
    pub fn failed_check(&self) -> Option<usize> {
        self.0.failed_check.map(|check| check as usize)
    }

    /// The log time of the partition, in milliseconds since 1970, if the command was refused for its deadline alone and
    /// nothing of it was applied.
    pub fn log_time_ms(&self) -> Option<u64> {
        self.0.log_time_ms
    }
}

/// A field as a message shows it, with its leading space.
fn text_of((name, value): &(String, String)) -> String {
    format!(" {name}=`{value}`")
}

fn without(text: String, fields: &[(String, String)]) -> String {
    fields.iter().fold(text, |text, field| text.replace(&text_of(field), ""))
}

/// The message, then the source without the fields that the message already shows.
impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        match &self.0.source {
            Some(source) => write!(f, ": {}", without(source.to_string(), &self.0.fields)),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {self}", self.0.kind)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.0.source {
            Some(source) => Some(source.as_ref()),
            None => None,
        }
    }
}

/// Maps a full disk to `StorageFull` and any other I/O error to `Internal`. Callers may refine the
/// kind.
impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        let kind = match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
                Kind::StorageFull
            }
            _ => Kind::Internal,
        };
        Error::new(kind, "an I/O operation failed").because(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_ends_with_its_pairs() {
        let error = Error::invalid_argument("address does not parse").with("value", "x:y");
        assert_eq!(error.to_string(), "address does not parse value=`x:y`");
        assert_eq!(format!("{error:?}"), "InvalidArgument: address does not parse value=`x:y`");
    }

    #[test]
    fn a_pair_is_printed_once() {
        let cause = Error::internal("inner").with("file", "ä b").with("node", 2);
        let error = Error::internal("outer").with("file", "ä b").with("node", 1).with("node", 1);
        assert_eq!(error.because(cause).to_string(), "outer file=`ä b` node=`1`: inner node=`2`");
    }

    #[test]
    fn a_copy_keeps_the_reason_and_the_fields_of_the_whole_chain() {
        let cause = Error::internal("inner").with("file", "a` b=`c").with("timeout_ms", 1);
        let copy = Error::locked().with("node", 1).because(cause).duplicate();
        assert_eq!(copy.reason(), Some(Reason::Locked));
        assert_eq!(
            Vec::from_iter(copy.fields()),
            [("node", "1"), ("file", "a` b=`c"), ("timeout_ms", "1")]
        );
        let replaced = copy.with_replaced("timeout_ms", 2);
        assert_eq!(replaced.field("timeout_ms"), Some("2"));
        assert!(replaced.message().ends_with("inner file=`a` b=`c` timeout_ms=`2`"), "{replaced}");
    }

    #[test]
    fn text_that_quotes_a_cause_gives_no_reason() {
        let error = Error::new(Kind::Unavailable, "no").with("key", Error::not_serving("stopped"));
        assert_eq!(error.reason(), None);
    }

    #[test]
    fn a_write_that_failed_in_part_keeps_the_reason_of_its_key() {
        let refused = Error::new(Kind::TooLarge, "full").for_reason(Reason::SizeQuota);
        assert_eq!(refused.partly_applied().reason(), Some(Reason::SizeQuota));
    }

    #[test]
    fn only_a_full_disk_maps_to_storage_full() {
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        assert_eq!(Error::from(full).kind(), Kind::StorageFull);
        let other = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
        assert_eq!(Error::from(other).kind(), Kind::Internal);
    }
}
