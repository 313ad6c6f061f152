//! The error type and its table of kinds.
//!
//! Every binding is generated from or checked against [`Kind::ALL`]. Invariant: once a command has
//! been proposed, an unknown outcome is always `Timeout`, `Cancelled`, `Internal` or
//! `SessionExpired`. Any other kind means that it was not applied.

use std::fmt;

use super::value::Revision;

/// A result with distkv's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $code:literal, retry: $retry:literal, applied: $applied:literal;)*) => {
        /// The category of an error, for programs to act on.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        #[repr(u32)]
        pub enum Kind {
            $($(#[$doc])* $name = $code,)*
        }

        impl Kind {
            /// Every kind, in the order of the codes.
            pub const ALL: &'static [Kind] = &[$(Kind::$name),*];

            /// The kind's name, the same in every language.
            pub fn name(self) -> &'static str {
                match self { $(Kind::$name => stringify!($name),)* }
            }

            /// Whether the same call may succeed if made again.
            pub fn retryable(self) -> bool {
                match self { $(Kind::$name => $retry,)* }
            }

            /// Whether the command may have been applied although the call failed.
            pub fn maybe_applied(self) -> bool {
                match self { $(Kind::$name => $applied,)* }
            }
        }
    };
}

kinds! {
    /// An argument is invalid; the message names it.
    InvalidArgument = 1, retry: false, applied: false;
    /// An administrative object, a lease or a watch's history does not exist. A missing key is not an error.
    NotFound = 2, retry: false, applied: false;
    /// A write condition failed. The error carries the key's current revision.
    Conflict = 3, retry: false, applied: false;
    /// A size or count exceeds its limit; the message gives both.
    TooLarge = 4, retry: false, applied: false;
    /// No quorum or no leader in time.
    Unavailable = 5, retry: true, applied: false;
    /// The call timed out after the command may have been proposed; the outcome is unknown.
    Timeout = 6, retry: true, applied: true;
    /// A queue or table is full; retry later.
    Overloaded = 7, retry: true, applied: false;
    /// The disk is full. Writes resume when space is freed.
    StorageFull = 8, retry: true, applied: false;
    /// Stored data is corrupt.
    Corruption = 9, retry: false, applied: false;
    /// The caller is not authenticated.
    Unauthenticated = 10, retry: false, applied: false;
    /// The caller is not permitted to make this request.
    PermissionDenied = 11, retry: false, applied: false;
    /// The handle was closed.
    Closed = 12, retry: false, applied: false;
    /// The handle was made before a fork and used in the child.
    Forked = 13, retry: false, applied: false;
    /// A blocking call was made inside a callback.
    WouldDeadlock = 14, retry: false, applied: false;
    /// The peer belongs to another cluster.
    WrongCluster = 15, retry: false, applied: false;
    /// The caller cancelled the call; the outcome is unknown.
    Cancelled = 16, retry: false, applied: true;
    /// The peer's version or the cluster's feature level does not support the request.
    Unsupported = 17, retry: false, applied: false;
    /// A bug in distkv.
    Internal = 18, retry: false, applied: true;
    /// The retry came too late to be deduplicated; the outcome is unknown.
    SessionExpired = 19, retry: false, applied: true;
}

impl Kind {
    /// The kind's stable code; 0 means success.
    pub fn code(self) -> u32 {
        self as u32
    }

    /// The kind with that code.
    pub fn from_code(code: u32) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.code() == code)
    }

    /// Whether access control refused the caller.
    pub(crate) fn is_denial(self) -> bool {
        matches!(self, Kind::Unauthenticated | Kind::PermissionDenied)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An error with a kind, a message with key-value context, and an optional source. One pointer
/// wide.
pub struct Error(Box<Inner>);

struct Inner {
    kind: Kind,
    message: String,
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
            message: message.into(),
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
    pub(crate) fn invalid_argument(message: impl Into<String>) -> Error {
        Error::new(Kind::InvalidArgument, message)
    }

    /// The error from a node that is starting, stopped or no longer a member.
    pub(crate) fn not_serving(cause: &str) -> Error {
        Error::new(Kind::Unavailable, format!("the node is not serving: {cause}"))
    }

    /// Whether this is a `not_serving` error, possibly from another node.
    pub(crate) fn is_not_serving(&self) -> bool {
        self.kind() == Kind::Unavailable && self.message().contains("the node is not serving")
    }

    /// A name has not been resolved in time. Unlike a failed lookup, that says nothing about its addresses.
    pub(crate) fn slow_lookup() -> Error {
        Error::new(Kind::Unavailable, "the DNS lookup has not finished; check the name servers")
    }

    /// Whether this is a `slow_lookup` error.
    pub(crate) fn is_slow_lookup(&self) -> bool {
        self.message().starts_with(Error::slow_lookup().message())
    }

    /// A group has no leader, perhaps because it has lost its quorum.
    pub(crate) fn no_leader(cause: &str) -> Error {
        Error::new(
            Kind::Unavailable,
            format!(
                "{cause}; if this persists, check that most nodes are up, and see docs/recovery.md"
            ),
        )
    }

    /// The error for an operation that has waited too long for a transaction.
    pub(crate) fn locked() -> Error {
        Error::new(
            Kind::Unavailable,
            "a key is locked by an unfinished transaction; retry, and if it persists check that every partition has a quorum",
        )
        .blocked()
    }

    /// The error from a partition that is sealed for a split.
    pub(crate) fn sealed() -> Error {
        Error::new(Kind::Unavailable, "the partition is being split; retry")
    }

    /// The `Conflict` of a commit whose check has failed. `revision` is the key's, or `None` for a range.
    pub(crate) fn check_failed(check: u32, revision: Option<Revision>) -> Error {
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

    /// Appends ``name=`value` `` to the message, unless it already has that pair.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl fmt::Display) -> Error {
        let pair = format!(" {name}=`{value}`");
        if !self.0.message.contains(&pair) {
            self.0.message.push_str(&pair);
        }
        self
    }

    /// For bindings: turns the error of one key into that of a multi-key write whose other keys may have been applied. It must
    /// not invite a retry on the grounds that nothing was.
    #[doc(hidden)]
    #[must_use]
    pub fn partly_applied(self) -> Error {
        let message =
            "a write failed, and others may have been applied; the result of each key tells which";
        match self.kind() {
            kind if kind.maybe_applied() => self,
            kind if kind.retryable() => Error::new(Kind::Timeout, message).because(self),
            kind => {
                let mut whole = Error::new(kind, message).because(self);
                whole.0.partly_applied = true;
                whole
            }
        }
    }

    /// As [`Kind::maybe_applied`], and also true for a multi-key write whose other keys may have been applied.
    pub fn maybe_applied(&self) -> bool {
        self.0.partly_applied || self.kind().maybe_applied()
    }

    /// Like [`with`](Error::with), but drops any earlier value of `name` from the message.
    #[must_use]
    pub(crate) fn with_replaced(mut self, name: &str, value: impl fmt::Display) -> Error {
        let prefix = format!(" {name}=`");
        let earlier = pairs(&self.0.message).filter(|pair| pair.starts_with(&prefix));
        self.0.message = without(self.0.message.clone(), earlier);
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
    pub(crate) fn at_check(mut self, check: u32) -> Error {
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
    pub(crate) fn blocked(mut self) -> Error {
        self.0.blocked = true;
        self
    }

    /// Whether the error is marked as [`blocked`](Error::blocked).
    pub(crate) fn is_blocked(&self) -> bool {
        self.0.blocked
    }

    /// Changes the kind, for a caller that has more context than the error's origin.
    #[must_use]
    pub fn into_kind(mut self, kind: Kind) -> Error {
        self.0.kind = kind;
        self
    }

    /// Copies the error. Its source becomes part of the copy's message.
    #[must_use]
    pub fn duplicate(&self) -> Error {
        let mut error = Error::new(self.0.kind, self.to_string());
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

    /// The message with its key-value context, without the source.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Whether the process or the system had no free file descriptor. RocksDB reports that only as text.
    pub(crate) fn is_out_of_descriptors(&self) -> bool {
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

/// The key-value pairs of a message, each with its leading space. They are parsed from the text
/// because errors from other nodes arrive as text.
fn pairs(message: &str) -> impl Iterator<Item = &str> {
    message.match_indices("=`").filter_map(|(at, opening)| {
        let (start, value) = (message[..at].rfind(' ')?, at + opening.len());
        let end = value + message[value..].find('`')?;
        Some(&message[start..=end])
    })
}

fn without<'a>(text: String, pairs: impl Iterator<Item = &'a str>) -> String {
    pairs.fold(text, |text, pair| text.replace(pair, ""))
}

/// The message, then the source without the pairs that the message already shows.
impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        match &self.0.source {
            Some(source) => write!(f, ": {}", without(source.to_string(), pairs(&self.0.message))),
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
    fn codes_are_dense_and_round_trip() {
        for (at, kind) in Kind::ALL.iter().enumerate() {
            assert_eq!(kind.code() as usize, at + 1);
            assert_eq!(Kind::from_code(kind.code()), Some(*kind));
        }
        assert_eq!(Kind::from_code(0), None);
        assert_eq!(Kind::from_code(20), None);
    }

    #[test]
    fn only_unknown_outcomes_may_have_been_applied() {
        let applied: Vec<_> = Kind::ALL.iter().filter(|kind| kind.maybe_applied()).collect();
        assert_eq!(
            applied,
            [&Kind::Timeout, &Kind::Cancelled, &Kind::Internal, &Kind::SessionExpired]
        );
    }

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
    fn only_a_full_disk_maps_to_storage_full() {
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        assert_eq!(Error::from(full).kind(), Kind::StorageFull);
        let other = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
        assert_eq!(Error::from(other).kind(), Kind::Internal);
    }
}
