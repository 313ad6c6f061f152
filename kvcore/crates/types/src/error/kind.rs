//! The table of error kinds.
//!
//! Every binding is generated from or checked against [`Kind::ALL`]. Invariant: once a command has
//! been proposed, an unknown outcome is always `Timeout`, `Cancelled`, `Internal` or
//! `SessionExpired`. Any other kind means that it was not applied.

use std::fmt;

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
    pub const fn code(self) -> u32 {
        self as u32
    }

    /// The kind with that code.
    pub fn from_code(code: u32) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.code() == code)
    }

    /// Whether access control refused the caller.
    #[doc(hidden)]
    pub fn is_denial(self) -> bool {
        matches!(self, Kind::Unauthenticated | Kind::PermissionDenied)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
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
}
