//! The operations on one key.

use std::time::Duration;

use kvcore::api::{Bytes, DeleteOptions, Entry, PutOptions, Result, Step, Ttl, UpdateOptions};

use crate::call::{Delete, Increment, Options, Put, Read, SetTtl, Update};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::{IntoValue, copy};

/// # Single keys
///
/// A key has 1 byte to 16 KiB, and a value up to 8 MiB.
impl Db {
    /// Returns the value of a key, or `None` if it is absent.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Read<Option<Bytes>> {
        let key = copy(key);
        Read(Lazy::on(self, async move |db, options| {
            Ok(run(db.raw().get(key, options)).await?.map(|entry| entry.value))
        }))
    }

    /// Returns the value with its revision, for a conditional write.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?; db.put("city", "Vienna").await?;
    /// let seen = db.get_entry("city").await?.unwrap();
    /// db.put("city", "Graz").if_revision(seen.revision).await?;
    ///
    /// let late = db.put("city", "Linz").if_revision(seen.revision).await;
    /// assert_eq!(late.unwrap_err().kind(), distkv::Kind::Conflict);
    /// # Ok(()) }
    /// ```
    pub fn get_entry(&self, key: impl AsRef<[u8]>) -> Read<Option<Entry>> {
        let key = copy(key);
        Read(self.forward(|client, options| client.get(key, options)))
    }

    /// Sets the value of a key, and returns its new revision once a quorum has stored it. Without an option of [`Put`]
    /// for its expiry, the key becomes permanent.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> Put {
        let key = copy(key);
        let value = value.into_value();
        Put(Lazy::on(self, async move |db, Options { expiry, fence, call, .. }| {
            run(db.raw().put(key, value?, PutOptions { call, expiry: expiry.resolve()?, fence }))
                .await
        }))
    }

    /// Deletes a key, and returns whether it existed.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        let key = copy(key);
        Delete(self.forward(|client, Options { fence, call, .. }| {
            client.delete(key, DeleteOptions { call, fence })
        }))
    }

    /// Atomically adds to an integer that is stored as decimal text, and returns the sum. An absent key counts as 0.
    ///
    /// Without an option of [`Increment`] for its expiry, the key keeps its TTL or lease.
    /// Another value or an overflow is [`InvalidArgument`](crate::Kind::InvalidArgument).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?;
    /// // The counter expires a minute after its first increment.
    /// assert_eq!(db.increment("requests/ada", 1).ttl(Duration::from_secs(60)).await?, 1);
    /// # Ok(()) }
    /// ```
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Increment {
        let key = copy(key);
        Increment(self.forward(move |client, Options { ttl, call, .. }| {
            client.increment(key, by, UpdateOptions { call, ttl })
        }))
    }

    /// Atomically replaces a value with the result of `change`, and returns the new revision. If `change` returns
    /// `None` or fails, the key is unchanged. `change` runs again after a conflict, until the timeout.
    ///
    /// Without an option of [`Update`] for its expiry, the key keeps its TTL or lease.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?; db.put("city", "Vienna").await?;
    /// db.update("city", |old| Ok(old.map(|name| name.to_ascii_uppercase()))).await?;
    /// assert_eq!(db.get("city").await?.unwrap(), "VIENNA");
    /// # Ok(()) }
    /// ```
    pub fn update<'a, V: IntoValue>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<Bytes>) -> Result<Option<V>> + Send + 'a,
    ) -> Update<'a> {
        let key = copy(key);
        Update(Lazy::on(self, async move |db, Options { ttl, call, .. }| {
            let update = db.raw().begin_update(key, UpdateOptions { call, ttl });
            let mut new = None;
            loop {
                let old = match run(update.next(new)).await? {
                    Step::Found(entry) => entry.map(|entry| entry.value),
                    Step::Over(revision) => return Ok(revision),
                };
                new = change(old)?.map(V::into_value).transpose()?;
            }
        }))
    }

    /// Returns when a key expires, or `None` if it is absent.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Read<Option<Ttl>> {
        let key = copy(key);
        Read(self.forward(|client, options| client.ttl(key, options)))
    }

    /// Gives a key a new TTL, or with `None` makes it permanent. Returns whether it exists. Its revision stays the same.
    pub fn set_ttl(&self, key: impl AsRef<[u8]>, ttl: impl Into<Option<Duration>>) -> SetTtl {
        let key = copy(key);
        let ttl = ttl.into();
        SetTtl(self.forward(move |client, Options { call, .. }| client.set_ttl(key, ttl, call)))
    }
}
