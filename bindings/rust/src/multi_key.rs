//! The operations on a list of keys.

use std::fmt;
use std::time::Duration;

use kvcore::api::{
    BatchOptions, Bytes, Change, Changed, CommitOptions, Error, Expiry, Kind, Result,
};

use crate::call::{
    Batch, Commit, ExpiryOptions, GetMany, Options, PutMany, expiry_options, options,
};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::{IntoValue, copy};

/// One write of [`Db::commit`] or [`Db::batch`].
#[must_use = "a write does nothing until it is given to `commit` or `batch`"]
pub struct Write {
    key: Bytes,
    action: Action,
    expiry: ExpiryOptions,
}

enum Action {
    Put(Result<Bytes>),
    Delete,
    Add(i64),
}

impl Write {
    /// Sets the value of a key.
    pub fn put(key: impl AsRef<[u8]>, value: impl IntoValue) -> Write {
        Write { action: Action::Put(value.into_value()), ..Write::delete(key) }
    }

    /// Deletes a key.
    pub fn delete(key: impl AsRef<[u8]>) -> Write {
        Write { key: copy(key), action: Action::Delete, expiry: ExpiryOptions::default() }
    }

    /// For a commit: adds to an integer, as [`Transaction::add`](crate::Transaction::add) does.
    pub fn add(key: impl AsRef<[u8]>, by: i64) -> Write {
        Write { action: Action::Add(by), ..Write::delete(key) }
    }

    expiry_options!(self.expiry);

    fn resolve(self) -> Result<(Change, Expiry)> {
        let change = match self.action {
            Action::Put(value) => Change::Put { key: self.key, value: value? },
            Action::Delete => Change::Delete { key: self.key },
            Action::Add(by) => Change::Add { key: self.key, by },
        };
        Ok((change, self.expiry.resolve()?))
    }

    fn without_expiry(self) -> Result<Change> {
        let message = "the writes of a batch cannot expire; use `put_many` or `commit`";
        match self.resolve()? {
            (change, Expiry::Never) => Ok(change),
            _ => Err(Error::new(Kind::InvalidArgument, message)),
        }
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write").field("key", &self.key).finish_non_exhaustive()
    }
}

/// # Several keys
///
/// A call takes up to 10,000 keys and writes up to 16 MiB. Its results are in the order of the keys.
impl Db {
    /// Returns the values of many keys. They are those of one instant, unless the read is stale or by partition.
    pub fn get_many(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> GetMany {
        let keys = keys.into_iter().map(copy).collect();
        GetMany(Lazy::on(self, async move |db, Options { by_partition, call, .. }| {
            let entries = run(match by_partition {
                true => db.raw().get_many_by_partition(keys, call),
                false => db.raw().get_many(keys, call),
            });
            Ok(entries
                .await?
                .into_iter()
                .map(|entry| Ok(entry?.map(|entry| entry.value)))
                .collect())
        }))
    }

    /// Sets the values of many keys, all or none; see [`batch`](Db::batch).
    pub fn put_many(
        &self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]>, impl IntoValue)>,
    ) -> PutMany {
        let puts = pairs.into_iter().map(|(key, value)| Write::put(key, value).without_expiry());
        let puts = puts.collect::<Result<_>>();
        PutMany(Lazy::on(self, async move |db, Options { expiry, by_partition, call, .. }| {
            let results = run(db
                .raw()
                .batch(puts?, BatchOptions { call, expiry: expiry.resolve()?, by_partition }));
            let revision = |changed: Result<_>| match changed? {
                Changed::Put { revision } => Ok(revision),
                Changed::Deleted { .. } => Err(Error::internal("a put returned a delete result")),
            };
            Ok(results.await?.into_iter().map(revision).collect())
        }))
    }

    /// Applies many writes, which cannot have an expiry. It applies all or none, unless it is
    /// [`by_partition`](Batch::by_partition). Then it fails if any key does, and [`per_key`](Batch::per_key) tells which. If others may have been written,
    /// a retryable error becomes [`Kind::Timeout`]. Any other keeps its kind, and is [`maybe_applied`](crate::Error::maybe_applied).
    pub fn batch(&self, writes: impl IntoIterator<Item = Write>) -> Batch {
        let changes = writes.into_iter().map(Write::without_expiry).collect::<Result<_>>();
        Batch(Lazy::on(self, async move |db, Options { by_partition, call, .. }| {
            run(db
                .raw()
                .batch(changes?, BatchOptions { call, by_partition, ..BatchOptions::default() }))
            .await
        }))
    }

    /// Applies all writes atomically, if all conditions hold. Otherwise it fails with [`Kind::Conflict`], and
    /// [`Error::failed_check`] is the index of the condition.
    ///
    /// ```
    /// use distkv::Write;
    ///
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?;
    /// let register = |id: &str| {
    ///     db.commit([Write::put("name/ada", id), Write::put(format!("user/{id}"), "ada")])
    ///         .if_absent("name/ada")
    /// };
    /// register("1").await?;
    /// assert_eq!(register("2").await.unwrap_err().failed_check(), Some(0));
    /// # Ok(()) }
    /// ```
    pub fn commit(&self, writes: impl IntoIterator<Item = Write>) -> Commit {
        let writes = writes.into_iter().map(Write::resolve).collect::<Result<(Vec<_>, Vec<_>)>>();
        Commit(Lazy::on(self, async move |db, Options { checks, fence, call, .. }| {
            let (writes, expiries) = writes?;
            run(db.raw().commit(checks, writes, CommitOptions { call, expiries, fence })).await
        }))
    }
}
