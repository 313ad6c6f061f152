//! Transactions and commits.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use futures::FutureExt;
use kvcore_types::expiry::{Expiry, Fence, TtlOptions};
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Consistency, Error, Kind, Result, limits};

use crate::api::client::{Changed, Client};
use crate::api::config::options::{CallOptions, ScanOptions};
use crate::api::config::write_options::CommitOptions;
use crate::api::execution::op::{self, Op};
use crate::api::execution::scoped::Scoped;

/// One attempt of a strictly serializable transaction.
///
/// Writes are buffered until the commit, and reads see them. Reads take no locks and may be inconsistent with each other;
/// an attempt that saw such reads does not commit. Cheap to clone and usable from any thread. Dropping it commits nothing.
#[derive(Clone)]
pub struct Transaction {
    pub(in crate::api) client: Client,
    pub(in crate::api) attempt: kvcore_client::Transaction,
}

impl Client {
    /// Runs `function` as a transaction on the calling thread and returns its result. After a conflict the function runs
    /// again, until the timeout. If it fails or panics, nothing is committed, and that reaches the caller only if its
    /// reads were consistent.
    ///
    /// # Errors
    /// The function's error; `WouldDeadlock` inside a callback; as [`begin_transaction`](Client::begin_transaction) and
    /// [`Transaction::commit`].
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

    /// Starts a transaction that the caller ends with [`Transaction::commit`] or [`Transaction::abort`]. The timeout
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
    /// `Conflict`, with [`Error::failed_check`] and, for a key, [`Error::revision`]; `InvalidArgument` for an empty range;
    /// `TooLarge` above 10,000 writes, 10,000 checked keys, 256 ranges or 16 MiB; otherwise as [`put`](Client::put).
    pub fn commit(
        &self,
        checks: Vec<Check>,
        writes: Vec<Change>,
        options: impl Into<CommitOptions>,
    ) -> Op<Vec<Changed>> {
        let CommitOptions { call, expiries, fence } = options.into();
        if !expiries.is_empty() && expiries.len() != writes.len() {
            let error = Error::invalid_argument("a commit needs an expiry for each write, or none");
            return Op::ready(Err(error
                .with("writes", writes.len())
                .with("expiries", expiries.len())));
        }
        let part = Part { expiries: expiries.into_iter().collect(), ..Part::new(checks, writes) };
        self.start_unconditional(call, move |client, timeout| async move {
            let outcomes = client.commit_fenced(None, part, fence, timeout).await?;
            outcomes.into_iter().map(Changed::try_from).collect()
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
        self.client
            .start_read(|_| async move { Ok(attempt.get_many(&[key]).await?.pop().flatten()) })
    }

    /// The values of many keys, in order.
    ///
    /// # Errors
    /// As [`get`](Transaction::get).
    pub fn get_many(&self, keys: Vec<Bytes>) -> Op<Vec<Option<Bytes>>> {
        let attempt = self.attempt.clone();
        let is_small = keys.len() <= limits::READ_BATCH;
        let get = |_| async move { attempt.get_many(&keys).await };
        if is_small { self.client.start_read(get) } else { self.client.start(get) }
    }

    /// The keys and values of a range. The transaction conflicts if a key in the part that was read is added, changed or
    /// deleted before it commits. The timeout is the transaction's, not that of the options.
    ///
    /// # Errors
    /// `InvalidArgument` for a weaker consistency level; `TooLarge` above 256 ranges; as [`get`](Transaction::get).
    pub fn scan(&self, options: ScanOptions) -> Op<Vec<(Bytes, Bytes)>> {
        let attempt = self.attempt.clone();
        self.client.start_read(|_| async move {
            linearizable(options.consistency)?;
            attempt.scan(options.query(std::time::Duration::ZERO)).await
        })
    }

    /// Sets the value of a key, and its TTL or lease, when the transaction commits. Does not block. The commit fails with
    /// `NotFound` if the lease has ended.
    ///
    /// # Errors
    /// `Closed`; `InvalidArgument` and `TooLarge`, after which the commit fails too.
    pub fn put(&self, key: Bytes, value: Bytes, expiry: Expiry) -> Result<()> {
        self.client.opened()?;
        self.attempt.write_with(key, Some(value), expiry)
    }

    /// As [`put`](Transaction::put), if the key is absent. It reads the key.
    ///
    /// # Errors
    /// `Conflict` if the key exists, after which the transaction can go on; otherwise as [`increment`](Transaction::increment).
    pub fn put_if_absent(&self, key: Bytes, value: Bytes, expiry: Expiry) -> Op<()> {
        let attempt = self.attempt.clone();
        self.client.start_read(|_| {
            attempt.begin_call();
            async move {
                let put = attempt.put_if_absent(key, value, expiry).await;
                attempt.end_call();
                put
            }
        })
    }

    /// Reads an integer, buffers its sum with `by` and returns that; see [`Client::increment`]. The key keeps its expiry
    /// unless `keep_ttl` is false. Concurrent increments of a key conflict, unlike those outside a transaction, and unlike
    /// [`add`](Transaction::add).
    ///
    /// # Errors
    /// As [`get`](Transaction::get) and [`Client::increment`], after which the commit fails too. So it does if
    /// this call is cancelled, or has not completed by then.
    pub fn increment(&self, key: Bytes, by: i64, ttl: TtlOptions) -> Op<i64> {
        let attempt = self.attempt.clone();
        self.client.start_read(|_| {
            attempt.begin_call();
            async move {
                let sum = attempt.increment(key, by, ttl).await;
                attempt.end_call();
                sum
            }
        })
    }

    /// Adds to a key's integer when the transaction commits, without reading it, so transactions that only add to a key do not
    /// conflict. An absent key counts as 0, and the key keeps its expiry. A later read of the key sees the sum, and can
    /// conflict like any read. Does not block.
    ///
    /// # Errors
    /// As [`put`](Transaction::put). The commit fails with `InvalidArgument` if the value is no integer or the sum overflows.
    pub fn add(&self, key: Bytes, by: i64) -> Result<()> {
        self.client.opened()?;
        self.attempt.add(key, by)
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

    /// For wrappers whose calls start only when they are awaited: makes the commit fail until
    /// [`end_call`](Transaction::end_call) has been called as often.
    #[doc(hidden)]
    pub fn begin_call(&self) {
        if self.client.opened().is_ok() {
            self.attempt.begin_call();
        }
    }

    /// Undoes one [`begin_call`](Transaction::begin_call).
    #[doc(hidden)]
    pub fn end_call(&self) {
        if self.client.opened().is_ok() {
            self.attempt.end_call();
        }
    }

    /// Commits, or fails. Unlike [`Client::transact`], it does not retry.
    ///
    /// # Errors
    /// `Conflict` if something that the transaction read has changed; otherwise as [`Client::commit`].
    pub fn commit(&self) -> Op<()> {
        self.start_end(|_| self.attempt.commit_once())
    }

    /// Another name for [`commit`](Transaction::commit).
    ///
    /// # Errors
    /// As [`commit`](Transaction::commit).
    pub fn try_commit(&self) -> Op<()> {
        self.commit()
    }

    /// Ends an attempt whose work has failed, without writing. Returns `None` if its reads were consistent, so that the
    /// failure stands. Otherwise it returns the next attempt.
    ///
    /// # Errors
    /// `Conflict` if there is no time for another attempt; as [`Client::commit`] if the reads could not be validated.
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
        self.start_end(|_| {
            let finished = self.attempt.finish(commit);
            async move { Ok(finished.await?.map(|attempt| Transaction { client, attempt })) }
        })
    }

    /// Starts the end of the attempt. Preparing that of a large one would hold up an asynchronous caller.
    fn start_end<T, F>(&self, end: impl FnOnce(kvcore_client::AsyncClient) -> F) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        // A forked child must not take the attempt's lock.
        match self.client.opened().is_ok() && self.attempt.is_small() {
            true => self.client.start_write(end),
            false => self.client.start(end),
        }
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
