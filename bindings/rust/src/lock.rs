//! `Lock`: locks and elections.

use kvcore::api::{self, Entry, Fence, Revision};

use crate::call::{Acquire, AcquireOptions, Pending, Read};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::{IntoValue, copy};

/// A held lock or leadership, renewed in the background. Dropping the last clone releases it in the background.
///
/// A holder that is paused or cut off can lose it without noticing, so fence the writes that depend on it.
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// let lock = db.lock("reindex").await?;
/// assert!(db.try_lock("reindex").await?.is_none());
///
/// db.put("index/state", "done").fence(&lock).await?;
/// lock.release().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    lock: api::Lock,
    _db: Db,
}

/// # Locks and elections
impl Db {
    /// Waits for the lock with this name, also through outages. It is not reentrant.
    ///
    /// Dropping the future gives up its place among the waiters, so create it outside a `select!` loop and poll `&mut` it.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Acquire<Lock> {
        let name = copy(name);
        Acquire(Lazy::on(self, async move |db, AcquireOptions { ttl, wait, lock }| {
            Ok(Lock { lock: run(db.raw().lock(name, ttl, wait, lock)).await?, _db: db })
        }))
    }

    /// Acquires the lock, or returns `None` if it is held. Keep the result in a variable, or it is released at once.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?;
    /// if let Some(lock) = db.try_lock("report").await? {
    ///     db.put("report", "sent").fence(&lock).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn try_lock(&self, name: impl AsRef<[u8]>) -> Acquire<Option<Lock>> {
        let name = copy(name);
        Acquire(Lazy::on(self, async move |db, AcquireOptions { ttl, lock, .. }| {
            let lock = run(db.raw().try_lock(name, ttl, lock)).await?;
            Ok(lock.map(|lock| Lock { lock, _db: db }))
        }))
    }

    /// Waits until this caller leads an election, and publishes `value`. Releasing the result resigns.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?; async fn schedule() {}
    /// let leadership = db.campaign("scheduler", "host-a").await?;
    /// assert_eq!(db.leader("scheduler").await?.unwrap().value, "host-a");
    /// tokio::select! {
    ///     () = schedule() => {}
    ///     _ = leadership.lost() => eprintln!("no longer the leader"),
    /// }
    /// # Ok(()) }
    /// ```
    pub fn campaign(&self, election: impl AsRef<[u8]>, value: impl IntoValue) -> Acquire<Lock> {
        let name = copy(election);
        let value = value.into_value();
        Acquire(Lazy::on(self, async move |db, AcquireOptions { ttl, wait, lock }| {
            let lock = run(db.raw().campaign(name, value?, ttl, wait, lock)).await?;
            Ok(Lock { lock, _db: db })
        }))
    }

    /// Returns the value of an election's leader, with its token as the revision; `None` if there is no leader.
    pub fn leader(&self, election: impl AsRef<[u8]>) -> Read<Option<Entry>> {
        let name = copy(election);
        Read(self.forward(|client, options| client.leader(name, options)))
    }
}

impl Lock {
    /// The fencing token for other systems. It is greater than that of every earlier holder.
    pub fn token(&self) -> Revision {
        self.lock.token()
    }

    /// Whether it was released, or may have expired. Once true, it stays true.
    pub fn is_lost(&self) -> bool {
        self.lock.is_lost()
    }

    /// Completes when [`is_lost`](Lock::is_lost) becomes true. The future does not keep the lock held.
    pub fn lost(&self) -> Pending<()> {
        Pending::started(self.lock.lost())
    }

    /// Restarts its TTL. Fails with [`Conflict`](crate::Kind::Conflict) if it may be lost.
    pub fn renew(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.lock.renew()).await))
    }

    /// Releases it, and returns whether it was still held. After an error, the release continues in the background.
    pub fn release(&self) -> Pending<bool> {
        Pending(Lazy::on(self, async |this, ()| run(this.lock.release()).await))
    }
}

impl From<&Lock> for Fence {
    fn from(lock: &Lock) -> Fence {
        lock.lock.fence()
    }
}
