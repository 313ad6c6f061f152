//! Macros that define a future and its option methods.

/// Defines a public future around a `Lazy`. The long form converts the result.
macro_rules! future {
    (
        $(#[$doc:meta])* $name:ident [$($generic:tt)*] ($life:lifetime, $options:ty, $raw:ty)
            -> $output:ty = $convert:expr $(, where $($bound:tt)*)?
    ) => {
        $(#[$doc])*
        #[must_use = "a call does nothing until you `.await` it or call `.wait()`"]
        pub struct $name<$($generic)*>(pub(crate) $crate::lazy::Lazy<$life, $raw, $options>);

        impl<$($generic)*> $name<$($generic)*> $(where $($bound)*)? {
            /// Blocks this thread until the call completes. In async code, use `.await`.
            pub fn wait(self) -> $output {
                $convert($crate::blocking::wait(self.0))
            }

            /// Blocks for at most this long. After `None` the call continues: wait again, or drop it to cancel it.
            #[must_use]
            pub fn wait_for(&mut self, timeout: std::time::Duration) -> Option<$output> {
                $crate::blocking::wait_for(&mut self.0, timeout).map($convert)
            }
        }

        impl<$($generic)*> Future for $name<$($generic)*> $(where $($bound)*)? {
            type Output = $output;

            #[inline]
            fn poll(
                mut self: std::pin::Pin<&mut Self>,
                context: &mut std::task::Context<'_>,
            ) -> std::task::Poll<$output> {
                std::pin::Pin::new(&mut self.0).poll(context).map($convert)
            }
        }

        impl<$($generic)*> std::fmt::Debug for $name<$($generic)*> {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
    ($(#[$doc:meta])* $name:ident $([$($generic:tt)*])? ($options:ty) -> $output:ty) => {
        future! {
            $(#[$doc])* $name[$($($generic)*)?]('static, $options, $output)
                -> kvcore::api::Result<$output> = std::convert::identity
        }
    };
}

/// Defines methods that each assign one field of a struct, whose path from `self` comes first.
macro_rules! options {
    (self $(.$place:tt)*;) => {};
    (
        self $(.$place:tt)*;
        $(#[$doc:meta])* $name:ident($($argument:ident: $type:ty)?) => $field:ident = $value:expr;
        $($rest:tt)*
    ) => {
        $(#[$doc])*
        #[inline]
        pub fn $name(mut self $(, $argument: $type)?) -> Self {
            self $(.$place)*.$field = $value;
            self
        }

        options! { self $(.$place)*; $($rest)* }
    };
}

macro_rules! timeout_option {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Limits the call with its retries. Default: 5 s, or a thin client's setting `timeout`.
            timeout(timeout: Duration) => timeout = Some(timeout);
        }
    };
}

macro_rules! read_options {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Sets how current the result must be. Default: linearizable.
            consistency(level: kvcore::api::Consistency) => consistency = level;
            /// Sets which replica serves the read. Default: the leader.
            prefer(replica: kvcore::api::Prefer) => prefer = replica;
        }
    };
}

macro_rules! expiry_options {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Makes the key expire after this time.
            ttl(ttl: Duration) => ttl = Some(ttl);
            /// Makes the key expire with a [`&Lease`](crate::Lease), in place of a TTL.
            lease(lease: impl Into<kvcore::api::LeaseId>) => lease = Some(lease.into());
            /// Keeps the TTL or lease that the key has.
            keep_ttl() => keep_ttl = true;
        }
    };
}

macro_rules! range_options {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Leaves out the keys below this one. Give the whole key, with its prefix.
            start(key: impl AsRef<[u8]>) => start = Some($crate::value::copy(key));
            /// Leaves out this key and those above it.
            end(key: impl AsRef<[u8]>) => end = Some($crate::value::copy(key));
            /// Continues after this key, in the direction of the scan. Give the last key of one page to get the next.
            after(key: impl AsRef<[u8]>) => after = Some($crate::value::copy(key));
            /// Returns the same range in descending order.
            reverse() => reverse = true;
            /// Returns at most this many keys.
            limit(keys: u64) => limit = Some(keys);
            /// Leaves the values empty.
            keys_only() => keys_only = true;
        }
    };
}

pub(crate) use {expiry_options, options, range_options, read_options};
