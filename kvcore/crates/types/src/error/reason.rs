//! The causes that code has to tell apart within one kind of error.

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $code:literal,)*) => {
        /// Why a call has failed, where its [`Kind`](super::Kind) is not specific enough. Most errors have no reason.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        #[repr(u32)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name = $code,)*
        }

        impl Reason {
            /// The reason's name, the same in every interface.
            pub fn name(self) -> &'static str {
                match self { $(Reason::$name => stringify!($name),)* }
            }

            /// The reason's stable code on the wire. None has 0.
            #[doc(hidden)]
            pub fn code(self) -> u32 {
                self as u32
            }

            /// The reason with that code, unless only a later version knows it.
            #[doc(hidden)]
            pub fn from_code(code: u32) -> Option<Reason> {
                match code {
                    $($code => Some(Reason::$name),)*
                    _ => None,
                }
            }
        }
    };
}

reasons! {
    /// The node is starting, has stopped or is no longer a member.
    NotServing = 1,
    /// A name has not been resolved in time. Unlike a failed lookup, that says nothing about its addresses.
    SlowLookup = 2,
    /// A key stayed locked by an unfinished transaction.
    Locked = 3,
    /// The two sides have different values of `cluster_name`.
    ClusterNamesDiffer = 4,
    /// A prefix has reached its size quota.
    SizeQuota = 5,
    /// A snapshot has ended, so reading it again is futile.
    SnapshotEnded = 6,
}
