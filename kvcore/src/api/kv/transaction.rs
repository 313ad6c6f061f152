//! Transactions, increments and prefix operations.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use futures::FutureExt;

use crate::api::client::{Changed, Client};
use crate::api::config::options::{CallOptions, ScanOptions};
use crate::api::execution::op::{self, Op};
use crate::api::execution::scoped::Scoped;
use crate::client::{self, Keep};
use crate::types::expiry::{Expiry, Fence, TtlOptions};
use crate::types::transaction::{Check, Part};
use crate::types::{Change, Consistency, Error, Kind, Result};

/// One attempt of a strictly serializable transaction.
///
/// Writes are buffered until the commit, and reads see them. Reads take no locks and may be inconsistent with each other;
/// an attempt that saw such reads does not commit. Cheap to clone and usable from any thread. Dropping it commits nothing.
#[derive(Clone)]
pub struct Transaction {
    pub(in crate::api) client: Client,
    pub(in crate::api) attempt: client::Transaction,
}

impl Client {
    /// Runs `function` as a transaction on the calling thread and returns its result. After a conflict the function runs
    /// again, until the timeout. If it fails or panics, nothing is committed, and that reaches the caller only if its
    /// reads were consistent.
    ///
    /// # Errors
    /// The function's error; `WouldDeadlock` inside a callback; as [`begin_transaction`](Client::begin_transaction) and
    /// [`Transaction::try_commit`].
    pub fn transact<T, E: From<Error>>(
        &self,
        mut function: impl FnMut(&Transaction) -> Result<T, E>,
        options: CallOptions,
    ) -> Result<T, E> {
        op::may_wait()?;
        let mut transaction = self.begin_transaction(options)?;
        loop {
            let result = catch_unwind(AssertUnwindSafe(|| function(&transaction)));
            match transaction.finish(matches!(result, Ok(Ok(_)))).wait()? {
                Some(next) => transaction = next,
                None => return result.unwrap_or_else(|panic| resume_unwind(panic)),
            }
        }
    }

    /// The asynchronous form of [`transact`](Client::transact). It works on any executor. Dropping the future cancels it,
    /// but a commit that was sent may still take effect.
    ///
    /// # Errors
    /// As [`transact`](Client::transact).
    pub async fn transact_async<T, E: From<Error>, F: Future<Output = Result<T, E>>>(
        &self,
        mut function: impl FnMut(Transaction) -> F,
        options: CallOptions,
    ) -> Result<T, E> {
        let mut transaction = self.begin_transaction(options)?;
        loop {
            let run = async { function(transaction.clone()).await };
            let result = AssertUnwindSafe(run).catch_unwind().await;
            match Scoped::new(transaction.finish(matches!(result, Ok(Ok(_))))).await? {
                Some(next) => transaction = next,
                None => return result.unwrap_or_else(|panic| resume_unwind(panic)),
            }
        }
    }

    /// Starts a transaction that the caller ends with [`Transaction::try_commit`] or [`Transaction::abort`]. The timeout
    /// covers all its attempts.
    ///
    /// # Errors
    /// `InvalidArgument` for a condition or a weaker consistency level among the options; `Closed`, `Forked`.
    pub fn begin_transaction(&self, options: CallOptions) -> Result<Transaction> {
        options.unconditional()?;
        linearizable(options.consistency)?;
        let attempt = self.opened()?.begin_transaction(self.timeout(&options));
        Ok(Transaction { client: self.clone(), attempt })
    }

    /// Applies all writes atomically, in order and exactly once, if all checks hold. Returns one result per write.
    ///
    /// # Errors
    /// `Conflict`, with [`Error::failed_check`] and, for a key, [`Error::revision`]; `InvalidArgument` for an empty range; `TooLarge` above 10,000 writes, 10,000
    /// checked keys, 256 ranges or 16 MiB; `Unsupported` below feature level 3; otherwise as [`put`](Client::put).
    pub fn commit(
        &self,
        checks: Vec<Check>,
        writes: Vec<Change>,
        options: CallOptions,
    ) -> Op<Vec<Changed>> {
        self.commit_part(Part::new(checks, writes), None, options)
    }

    /// Adds to the signed 64-bit integer that a key holds as decimal text, and returns the sum. An absent key counts as 0.
    /// The key becomes permanent; [`increment_with`](Client::increment_with) keeps its expiry.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not such an integer or the sum overflows, in which case nothing changes;
    /// `Unsupported` below feature level 3; otherwise as [`put`](Client::put).
    pub fn increment(&self, key: Bytes, by: i64, options: CallOptions) -> Op<i64> {
        self.increment_with(key, by, TtlOptions::default(), options)
    }

    /// As [`increment`](Client::increment), for a key that expires.
    ///
    /// # Errors
    /// `InvalidArgument` if both TTL options are set; `Unsupported` below feature level 8; as [`increment`](Client::increment).
    pub fn increment_with(
        &self,
        key: Bytes,
        by: i64,
        ttl: TtlOptions,
        options: CallOptions,
    ) -> Op<i64> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            if options.condition()?.is_some() {
                return Err(Error::invalid_argument(
                    "increment does not accept a condition (if_revision, if_absent)",
                ));
            }
            Ok(client.increment(None, key, by, ttl, timeout).await?.0)
        })
    }

    /// Counts the keys with a prefix. Like a scan it is not a snapshot, and the timeout applies to each page.
    ///
    /// # Errors
    /// As [`Scan::next`](crate::api::Scan::next).
    pub fn count(&self, prefix: Bytes, options: CallOptions) -> Op<u64> {
        let freshness = options.freshness();
        self.start_unconditional(options, move |client, timeout| async move {
            client.count(prefix, freshness, timeout).await
        })
    }

    /// Deletes the keys with a prefix and returns their number. It is not atomic: keys that are written meanwhile may
    /// remain. The timeout applies to each page.
    ///
    /// # Errors
    /// `InvalidArgument` for an empty prefix without `allow_all`; `Timeout` if it failed after deleting some keys;
    /// otherwise as [`batch`](Client::batch).
    pub fn delete_prefix(&self, prefix: Bytes, allow_all: bool, options: CallOptions) -> Op<u64> {
        self.delete_prefix_except(Keep::Nothing, prefix, allow_all, options)
    }

    pub(in crate::api) fn delete_prefix_except(
        &self,
        keep: Keep,
        prefix: Bytes,
        allow_all: bool,
        options: CallOptions,
    ) -> Op<u64> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.delete_prefix(prefix, allow_all, keep, timeout).await
        })
    }
}

impl Transaction {
    /// The value of a key, or `None` if it is absent.
    ///
    /// # Errors
    /// `Closed` after the attempt has ended; `TooLarge` above 10,000 keys or 256 MiB read; as [`Client::get`], but with
    /// `Unavailable` instead of `Timeout`; `Conflict` if the attempt keeps repeating reads that are out of date.
    pub fn get(&self, key: Bytes) -> Op<Option<Bytes>> {
        let attempt = self.attempt.clone();
        self.client.start(|_| async move { Ok(attempt.get_many(&[key]).await?.pop().flatten()) })
    }

    /// The values of many keys, in order.
    ///
    /// # Errors
    /// As [`get`](Transaction::get).
    pub fn get_many(&self, keys: Vec<Bytes>) -> Op<Vec<Option<Bytes>>> {
        let attempt = self.attempt.clone();
        self.client.start(|_| async move { attempt.get_many(&keys).await })
    }

    /// The keys and values of a range. The transaction conflicts if a key in the part that was read is added, changed or
    /// deleted before it commits. The timeout is the transaction's, not that of the options.
    ///
    /// # Errors
    /// `InvalidArgument` for a weaker consistency level; `TooLarge` above 256 ranges; as [`get`](Transaction::get).
    pub fn scan(&self, options: ScanOptions) -> Op<Vec<(Bytes, Bytes)>> {
        let attempt = self.attempt.clone();
        self.client.start(|_| async move {
            linearizable(options.consistency)?;
            attempt.scan(options.query(std::time::Duration::ZERO)).await
        })
    }

    /// Sets the value of a key when the transaction commits. Does not block.
    ///
    /// # Errors
    /// `Closed`; `InvalidArgument` and `TooLarge`, after which the commit fails too.
    pub fn put(&self, key: Bytes, value: Bytes) -> Result<()> {
        self.client.opened()?;
        self.attempt.write(key, Some(value))
    }

    /// As [`put`](Transaction::put), with a TTL or a lease. The commit fails with `NotFound` if the lease has ended.
    ///
    /// # Errors
    /// As [`put`](Transaction::put).
    pub fn put_with(&self, key: Bytes, value: Bytes, expiry: Expiry) -> Result<()> {
        self.client.opened()?;
        self.attempt.write_with(key, Some(value), expiry)
    }

    /// Reads an integer, buffers its sum with `by` and returns that; see [`Client::increment_with`]. The key keeps its expiry
    /// unless `keep_ttl` is false. Unlike outside a transaction, concurrent increments of a key conflict.
    ///
    /// # Errors
    /// As [`get`](Transaction::get) and [`Client::increment_with`], after which the commit fails too.
    pub fn increment(&self, key: Bytes, by: i64, ttl: TtlOptions) -> Op<i64> {
        let attempt = self.attempt.clone();
        self.client.start(|_| async move { attempt.increment(key, by, ttl).await })
    }

    /// Makes the commit fail with `Conflict`, without a retry, if the lock is lost by then. Does not block.
    ///
    /// # Errors
    /// `Closed`.
    pub fn fence(&self, fence: Fence) -> Result<()> {
        self.client.opened()?;
        self.attempt.fence(fence)
    }

    /// Deletes a key when the transaction commits. Does not block.
    ///
    /// # Errors
    /// As [`put`](Transaction::put).
    pub fn delete(&self, key: Bytes) -> Result<()> {
        self.client.opened()?;
        self.attempt.write(key, None)
    }

    /// Makes the commit fail with this error. For wrappers that reject a write before it reaches [`put`](Transaction::put)
    /// or [`delete`](Transaction::delete), so that the other writes cannot commit without it.
    pub fn fail(&self, error: Error) {
        if self.client.opened().is_ok() {
            self.attempt.fail(error);
        }
    }

    /// Commits, or fails. Unlike [`Client::transact`], it does not retry.
    ///
    /// # Errors
    /// `Conflict` if something that the transaction read has changed; otherwise as [`Client::commit`].
    pub fn try_commit(&self) -> Op<()> {
        self.client.start(|_| self.attempt.commit_once())
    }

    /// Commits, and returns `None`. After a conflict it returns the next attempt, on which the work must be repeated.
    ///
    /// # Errors
    /// `Conflict` if there is no time for another attempt; otherwise as [`Client::commit`].
    #[deprecated(
        note = "after a conflict this returns `Ok(Some(_))` and has written nothing; use `Client::transact`, which retries, or `try_commit`, which fails"
    )]
    pub fn commit(&self) -> Op<Option<Transaction>> {
        self.finish(true)
    }

    /// Ends an attempt whose work has failed, without writing. Returns `None` if its reads were consistent, so that the
    /// failure stands. Otherwise it returns the next attempt.
    ///
    /// # Errors
    /// As [`commit`](Transaction::commit), if the reads could not be validated.
    pub fn abort(&self) -> Op<Option<Transaction>> {
        self.finish(false)
    }

    /// Ends the attempt at once, without validating its reads. Idempotent.
    pub fn close(&self) {
        if !self.client.opened().is_err_and(|error| error.kind() == Kind::Forked) {
            self.attempt.close();
        }
    }

    /// For the retry loops of bindings: commits or aborts, and returns the next attempt after a conflict.
    #[doc(hidden)]
    pub fn finish(&self, commit: bool) -> Op<Option<Transaction>> {
        let client = self.client.clone();
        self.client.start(|_| {
            let finished = self.attempt.finish(commit);
            async move { Ok(finished.await?.map(|attempt| Transaction { client, attempt })) }
        })
    }
}

fn linearizable(consistency: Consistency) -> Result<()> {
    match consistency {
        Consistency::Linearizable => Ok(()),
        _ => Err(Error::invalid_argument(
            "reads in a transaction are always linearizable; omit the consistency level",
        )),
    }
}
