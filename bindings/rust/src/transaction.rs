//! `Transaction`, and the calls that run one.

use std::fmt;

use kvcore::api::{self, Bytes, Error, Fence, Result, ScanOptions};

use crate::call::{
    EnqueueOptions, ExpiryOptions, Pending, Transact, TxEnqueue, TxIncrement, TxPut, TxScan,
};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::queue::Job;
use crate::value::{IntoValue, copy};

/// One attempt of a strictly serializable transaction, given to the closure of [`Db::transact`].
///
/// Writes are buffered until the closure returns `Ok`, and its reads see them. Like all calls, they must be awaited:
/// if the closure has made a call and not awaited it, the transaction fails and commits nothing.
/// Reads take no locks and may be inconsistent with each other. Such an attempt runs again, and its result, error or panic
/// is discarded.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?; db.put("draft/7", "text").await?;
/// let renamed = db
///     .transact(async |tx| {
///         let Some(text) = tx.get("draft/7").await? else { return Ok(false) };
///         tx.put("post/7", text).await?;
///         tx.delete("draft/7").await?;
///         Ok(true)
///     })
///     .await?;
/// assert!(renamed);
/// # Ok(()) }
/// ```
pub struct Transaction(api::Transaction);

/// # Transactions
impl Db {
    /// Runs a closure as a [`Transaction`], and commits if it returns `Ok`. Blocking code passes the same async closure,
    /// and calls `.wait()`.
    ///
    /// After a conflict a clone of the closure runs again, so it cannot capture `&mut`, and should have no effect outside
    /// `tx`. Return what it computes. Conflicts until the timeout are [`Conflict`](crate::Kind::Conflict).
    ///
    /// After an error that is [`maybe_applied`](crate::Kind::maybe_applied), the commit may have happened. To repeat it
    /// safely, have the transaction check and write a key with the id of the request.
    pub fn transact<'a, T, F>(
        &self,
        body: impl FnOnce(Transaction) -> F + Clone + Send + 'a,
    ) -> Transact<'a, T, Error>
    where
        F: Future<Output = Result<T>> + Send + 'a,
        T: Send + 'a,
    {
        self.try_transact(body)
    }

    /// As [`transact`](Db::transact), for a closure with your own error type. Any `Err` discards the writes.
    ///
    /// ```
    /// #[derive(Debug)]
    /// enum OrderError { SoldOut, Store(distkv::Error) }
    ///
    /// impl From<distkv::Error> for OrderError {
    ///     fn from(error: distkv::Error) -> Self { OrderError::Store(error) }
    /// }
    ///
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?;
    /// let ordered = db.try_transact(async |tx| {
    ///     if tx.increment("stock/tea", -1).await? < 0 {
    ///         return Err(OrderError::SoldOut);
    ///     }
    ///     Ok(tx.enqueue("orders", "tea").await?)
    /// });
    /// assert!(matches!(ordered.await, Err(OrderError::SoldOut)));
    /// assert_eq!(db.get("stock/tea").await?, None);
    /// # Ok(()) }
    /// ```
    // With `AsyncFnMut`, stable Rust could not require that the future is `Send`.
    pub fn try_transact<'a, T, E, F>(
        &self,
        body: impl FnOnce(Transaction) -> F + Clone + Send + 'a,
    ) -> Transact<'a, T, E>
    where
        F: Future<Output = Result<T, E>> + Send + 'a,
        T: Send + 'a,
        E: From<Error> + Send + 'a,
    {
        Transact(Lazy::on(self, async move |db, options| {
            Ok(db.raw().transact_async(move |tx| body.clone()(Transaction(tx)), options).await)
        }))
    }
}

impl Transaction {
    /// Returns the value of a key, or `None` if it is absent.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Pending<Option<Bytes>> {
        let key = copy(key);
        Pending(self.call(|tx, ()| run(tx.get(key))))
    }

    /// Returns the values of many keys, in order.
    pub fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Pending<Vec<Option<Bytes>>> {
        let keys = keys.into_iter().map(copy).collect();
        Pending(self.call(|tx, ()| run(tx.get_many(keys))))
    }

    /// Returns the keys with a prefix, and their values. A key that is added there before the commit is a conflict too.
    /// A transaction reads at most 10,000 keys.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> TxScan {
        let prefix = Some(copy(prefix));
        TxScan(self.call(|tx, options| run(tx.scan(ScanOptions { prefix, ..options }))))
    }

    /// Sets the value of a key. Without an option of [`TxPut`], the key becomes permanent.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> TxPut {
        let key = copy(key);
        let value = value.into_value();
        TxPut(self.write(|tx, expiry: ExpiryOptions| tx.put(key, value?, expiry.resolve()?)))
    }

    /// Deletes a key.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Pending<()> {
        let key = copy(key);
        Pending(self.write(|tx, ()| tx.delete(key)))
    }

    /// As [`Db::increment`], but concurrent increments conflict. Use [`add`](Transaction::add) unless you need the sum.
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> TxIncrement {
        let key = copy(key);
        TxIncrement(self.call(move |tx, ttl| run(tx.increment(key, by, ttl))))
    }

    /// Adds to an integer at the commit, without reading it. Transactions that only add to a key do not conflict. An absent
    /// key counts as 0, and the key keeps its TTL or lease.
    pub fn add(&self, key: impl AsRef<[u8]>, by: i64) -> Pending<()> {
        let key = copy(key);
        Pending(self.write(move |tx, ()| tx.add(key, by)))
    }

    /// Makes the commit fail with [`Conflict`](crate::Kind::Conflict), without a retry, unless this
    /// [`&Lock`](crate::Lock) is still held.
    pub fn fence(&self, lock: impl Into<Fence>) -> Pending<()> {
        let fence = lock.into();
        Pending(self.write(|tx, ()| tx.fence(fence)))
    }

    /// Adds a job to the queue with this name, and returns its id.
    pub fn enqueue(&self, queue: impl AsRef<[u8]>, value: impl IntoValue) -> TxEnqueue {
        let queue = copy(queue);
        let value = value.into_value();
        TxEnqueue(self.write(|tx, EnqueueOptions { delay, .. }| tx.enqueue(queue, value?, delay)))
    }

    /// Acknowledges a job. The commit fails with [`Conflict`](crate::Kind::Conflict), without a retry, if its claim is lost.
    pub fn ack(&self, job: &Job) -> Pending<()> {
        let job = job.job.clone();
        Pending(self.write(move |tx, ()| tx.ack(&job)))
    }

    /// A refused write fails the commit even if its error is ignored, so that the others cannot commit without it.
    fn write<T: Send + 'static, O: Default>(
        &self,
        write: impl FnOnce(&api::Transaction, O) -> Result<T> + Send + 'static,
    ) -> Lazy<'static, T, O> {
        self.call(|tx, options| {
            std::future::ready(write(tx, options).inspect_err(|error| tx.fail(error.duplicate())))
        })
    }

    /// A call that fails the commit unless it is polled.
    fn call<T: Send + 'static, O: Default, F>(
        &self,
        start: impl FnOnce(&api::Transaction, O) -> F + Send + 'static,
    ) -> Lazy<'static, T, O>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.0.begin_call();
        Lazy::on(&self.0, |tx, options| {
            let started = start(&tx, options);
            tx.end_call();
            started
        })
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
