//! The futures of reads, writes and transactions.

use std::time::Duration;

use kvcore::api::{
    Bytes, CallOptions, Changed, Check, Error, Expiry, Fence, LeaseId, Result, Revision,
    ScanOptions, TtlOptions,
};

use super::Pending;
use crate::lazy::Lazy;
use crate::value::copy;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExpiryOptions {
    pub(crate) ttl: Option<Duration>,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) keep_ttl: bool,
}

impl ExpiryOptions {
    pub(crate) fn resolve(self) -> Result<Expiry> {
        Expiry::new(self.ttl, self.lease)?.keeping(self.keep_ttl)
    }
}

/// Each future has methods for the fields that its call uses.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) call: CallOptions,
    pub(crate) expiry: ExpiryOptions,
    pub(crate) ttl: TtlOptions,
    pub(crate) fence: Option<Fence>,
    pub(crate) checks: Vec<Check>,
    pub(crate) by_partition: bool,
    pub(crate) allow_all: bool,
    pub(crate) keep_locks: bool,
    pub(crate) keep_jobs: bool,
}

macro_rules! revision_option {
    () => {
        options! { self.0.options.call;
            /// Fails with [`Conflict`](crate::Kind::Conflict) unless the key has this revision. An absent key has 0.
            if_revision(revision: Revision) => if_revision = Some(revision);
        }
    };
}

macro_rules! fence_option {
    () => {
        options! { self.0.options;
            /// Fails with [`Conflict`](crate::Kind::Conflict) unless this [`&Lock`](crate::Lock) is still held.
            fence(lock: impl Into<Fence>) => fence = Some(lock.into());
        }
    };
}

macro_rules! keep_ttl_options {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Keeps the TTL or lease that the key has, which is the default without a `ttl`.
            keep_ttl() => keep_ttl = Some(true);
            /// Makes the key permanent.
            clear_ttl() => keep_ttl = Some(false);
        }
    };
}

/// Defines a future that has a result for each key, and fails if any has failed.
macro_rules! multi_key_future {
    ($(#[$doc:meta])* $name:ident -> $item:ty = $all:ident) => {
        future! {
            $(#[$doc])* $name[]('static, Options, Vec<Result<$item>>) -> Result<Vec<$item>> = $all
        }

        impl $name {
            timeout_option!(self.0.options.call);
            options! { self.0.options;
                /// Is atomic only within each partition, which is faster if there are several.
                by_partition() => by_partition = true;
            }

            /// Returns a result for each key, instead of failing with the first error.
            pub fn per_key(self) -> Pending<Vec<Result<$item>>> {
                Pending(Lazy::new(|()| self.0))
            }
        }
    };
}

fn all_read<T>(results: Result<Vec<Result<T>>>) -> Result<Vec<T>> {
    results?.into_iter().collect()
}

/// An error must not imply that nothing was applied if another key may have been.
fn all_written<T>(results: Result<Vec<Result<T>>>) -> Result<Vec<T>> {
    let applied =
        |result: &Result<T>| result.as_ref().err().is_none_or(|error| error.kind().maybe_applied());
    let partly = results.iter().flatten().any(applied);
    all_read(results).map_err(|error| if partly { error.partly_applied() } else { error })
}

future! {
    /// A read with a consistency level.
    Read[T](CallOptions) -> T
}

impl<T> Read<T> {
    read_options!(self.0.options);
    timeout_option!(self.0.options);
}

future! {
    /// See [`Db::put`](crate::Db::put).
    Put(Options) -> Revision
}

impl Put {
    expiry_options!(self.0.options.expiry);
    options! { self.0.options.call;
        /// Fails with [`Conflict`](crate::Kind::Conflict) if the key exists.
        if_absent() => if_absent = true;
    }
    revision_option!();
    fence_option!();
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Db::delete`](crate::Db::delete).
    Delete(Options) -> bool
}

impl Delete {
    revision_option!();
    fence_option!();
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Db::set_ttl`](crate::Db::set_ttl).
    SetTtl(Options) -> bool
}

impl SetTtl {
    revision_option!();
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Db::increment`](crate::Db::increment).
    Increment(Options) -> i64
}

impl Increment {
    options! { self.0.options.ttl;
        /// Sets this TTL if the key has no expiry yet, so later increments do not extend it.
        ttl(ttl: Duration) => ttl = Some(ttl);
    }
    keep_ttl_options!(self.0.options.ttl);
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Db::update`](crate::Db::update).
    Update['a]('a, Options, Option<Revision>) -> Result<Option<Revision>> = std::convert::identity
}

impl Update<'_> {
    options! { self.0.options.ttl;
        /// Makes the key expire after this time.
        ttl(ttl: Duration) => ttl = Some(ttl);
    }
    keep_ttl_options!(self.0.options.ttl);
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Db::delete_prefix`](crate::Db::delete_prefix).
    DeletePrefix(Options) -> u64
}

impl DeletePrefix {
    options! { self.0.options;
        /// Accepts an empty prefix, which deletes every key except those of locks, elections and queues.
        allow_all() => allow_all = true;
        /// Leaves the keys of locks and elections even if the prefix names them.
        keep_locks() => keep_locks = true;
        /// Leaves the keys of queues, locks and elections even if the prefix names them.
        keep_jobs() => keep_jobs = true;
    }
    timeout_option!(self.0.options.call);
}

multi_key_future! {
    /// See [`Db::get_many`](crate::Db::get_many).
    GetMany -> Option<Bytes> = all_read
}

impl GetMany {
    read_options!(self.0.options.call);
}

multi_key_future! {
    /// See [`Db::put_many`](crate::Db::put_many).
    PutMany -> Revision = all_written
}

impl PutMany {
    expiry_options!(self.0.options.expiry);
}

multi_key_future! {
    /// See [`Db::batch`](crate::Db::batch).
    Batch -> Changed = all_written
}

future! {
    /// See [`Db::commit`](crate::Db::commit). Each `if_` method adds a condition.
    Commit(Options) -> Vec<Changed>
}

impl Commit {
    /// The key must have this revision.
    pub fn if_revision(self, key: impl AsRef<[u8]>, revision: Revision) -> Self {
        self.check(Check::revision(copy(key), revision))
    }

    /// The key must not exist.
    pub fn if_absent(self, key: impl AsRef<[u8]>) -> Self {
        self.check(Check::absent(copy(key)))
    }

    /// No key may have this prefix, except those that other conditions name.
    pub fn if_no_others(self, prefix: impl AsRef<[u8]>) -> Self {
        self.check(Check::prefix(copy(prefix)))
    }

    /// No key may be at least `start` and below `end`, except those that other conditions name.
    pub fn if_no_others_between<K: AsRef<[u8]>>(self, start: K, end: Option<K>) -> Self {
        self.check(Check::range(copy(start), end.map(copy)))
    }

    fence_option!();
    timeout_option!(self.0.options.call);

    fn check(mut self, check: Check) -> Self {
        self.0.options.checks.push(check);
        self
    }
}

future! {
    /// See [`Db::transact`](crate::Db::transact).
    Transact['a, T, E]('a, CallOptions, Result<T, E>) -> Result<T, E> = flatten, where E: From<Error>
}

fn flatten<T, E: From<Error>>(result: Result<Result<T, E>>) -> Result<T, E> {
    result?
}

impl<T, E> Transact<'_, T, E> {
    options! { self.0.options;
        /// Limits all attempts together; 5 s by default. It does not interrupt the closure, but later reads and the commit fail
        /// with [`Unavailable`](crate::Kind::Unavailable), or after a conflict with [`Conflict`](crate::Kind::Conflict).
        timeout(timeout: Duration) => timeout = Some(timeout);
    }
}

future! {
    /// See [`Transaction::put`](crate::Transaction::put).
    TxPut(ExpiryOptions) -> ()
}

impl TxPut {
    expiry_options!(self.0.options);
}

future! {
    /// See [`Transaction::increment`](crate::Transaction::increment).
    TxIncrement(TtlOptions) -> i64
}

impl TxIncrement {
    options! { self.0.options;
        /// Sets this TTL if the key has no expiry yet.
        ttl(ttl: Duration) => ttl = Some(ttl);
    }
    keep_ttl_options!(self.0.options);
}

future! {
    /// See [`Transaction::scan`](crate::Transaction::scan).
    TxScan(ScanOptions) -> Vec<(Bytes, Bytes)>
}

impl TxScan {
    range_options!(self.0.options);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn a_partly_applied_batch_is_not_reported_as_unapplied() {
        let failed = |kind| Err(Error::new(kind, ""));
        let kind =
            |other| all_written(Ok(vec![failed(Kind::Unavailable), other])).unwrap_err().kind();
        assert_eq!(kind(Ok(())), Kind::Timeout);
        assert_eq!(kind(failed(Kind::Timeout)), Kind::Timeout);
        assert_eq!(kind(failed(Kind::Overloaded)), Kind::Unavailable);
    }
}
