//! `Lock`: distributed locks with fencing tokens, and elections, which are locks with a value.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_client::{Holder, Keep, Renewal};
use kvcore_types::expiry::{ELECTIONS, Fence, LOCKS, lock_key};
use kvcore_types::{Error, Kind, Result, Revision};

use super::handle::Handle;
use super::holder_record;
use super::watch::{Watch, WatchOptions};
use crate::api::client::{Client, Entry};
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

/// The options of a lock or a campaign.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LockOptions {
    /// Up to 256 bytes that describe the holder to callers whose wait times out. Not for elections.
    pub label: Option<String>,
    /// Only [`Lock::renew`] renews it, so a holder that hangs loses it.
    pub manual_renewal: bool,
}

/// A lock or a leadership, by default renewed in the background. It is not reentrant.
///
/// A holder that is paused can lose it without noticing, so writes that depend on it should carry its
/// [`fence`](Lock::fence). Cheap to clone and usable from any thread. Dropping the last clone releases it in the background.
/// If its client is closed first, it expires after its TTL, with a warning.
#[derive(Clone)]
#[must_use = "dropping a lock releases it"]
pub struct Lock {
    fence: Fence,
    handle: Arc<Handle<Holder>>,
}

impl Client {
    /// Acquires the lock with that name. It waits for up to `wait`, or with `None` until it is cancelled.
    ///
    /// # Errors
    /// `Conflict` if the lock is still held then; `InvalidArgument` for an empty name, or a TTL below 100 ms or above 100
    /// years; otherwise as [`put`](Client::put).
    /// `TooLarge` for a label above 256 bytes.
    pub fn lock(
        &self,
        name: Bytes,
        ttl: Duration,
        wait: Option<Duration>,
        options: LockOptions,
    ) -> Op<Lock> {
        self.start(|client| {
            let acquire = self.acquire(client.clone(), name.clone(), None, ttl, wait, options);
            async move {
                match acquire.await {
                    Err(error) if error.kind() == Kind::Conflict => {
                        Err(holder_record::name_holder(&client, lock_key(LOCKS, &name)?, error)
                            .await)
                    }
                    acquired => acquired,
                }
            }
        })
        .on_take(Lock::mark_delivered)
    }

    /// Acquires the lock unless it is held.
    ///
    /// # Errors
    /// As [`lock`](Client::lock), except for `Conflict`.
    pub fn try_lock(&self, name: Bytes, ttl: Duration, options: LockOptions) -> Op<Option<Lock>> {
        self.start(|client| {
            let acquire = self.acquire(client, name, None, ttl, Some(Duration::ZERO), options);
            acquire.map(|acquired| match acquired {
                Err(error) if error.kind() == Kind::Conflict => Ok(None),
                acquired => acquired.map(Some),
            })
        })
        .on_take(|lock| lock.iter().for_each(Lock::mark_delivered))
    }

    /// Waits until this caller leads the election with that name, and publishes `value`. Releasing the result resigns.
    ///
    /// # Errors
    /// As [`lock`](Client::lock).
    /// `InvalidArgument` for a label.
    pub fn campaign(
        &self,
        name: Bytes,
        value: Bytes,
        ttl: Duration,
        wait: Option<Duration>,
        options: LockOptions,
    ) -> Op<Lock> {
        self.start(|client| self.acquire(client, name, Some(value), ttl, wait, options))
            .on_take(Lock::mark_delivered)
    }

    /// The value of an election's leader, with its token as the revision; `None` if there is no leader.
    ///
    /// # Errors
    /// As [`get`](Client::get).
    pub fn leader(&self, name: Bytes, options: CallOptions) -> Op<Option<Entry>> {
        lock_key(ELECTIONS, &name)
            .map_or_else(|error| Op::ready(Err(error)), |key| self.get(key, options))
    }

    /// Watches an election: first its leader, if any, then each change. An event without a value means no leader.
    ///
    /// # Errors
    /// As [`watch`](Client::watch).
    pub fn observe(&self, name: Bytes, options: CallOptions) -> Op<Watch> {
        match lock_key(ELECTIONS, &name) {
            Ok(key) => self.watch(WatchOptions {
                initial: true,
                timeout: options.timeout,
                ..WatchOptions::key(key)
            }),
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// As [`delete_prefix`](Client::delete_prefix), but leaves the keys of locks and elections even if the prefix names them.
    ///
    /// # Errors
    /// As [`delete_prefix`](Client::delete_prefix).
    pub fn delete_prefix_keeping_locks(
        &self,
        prefix: Bytes,
        allow_all: bool,
        options: CallOptions,
    ) -> Op<u64> {
        self.delete_prefix_except(Keep::Locks, prefix, allow_all, options)
    }

    /// Acquires a lock, or with a value the leadership of an election.
    fn acquire(
        &self,
        client: kvcore_client::AsyncClient,
        name: Bytes,
        value: Option<Bytes>,
        ttl: Duration,
        wait: Option<Duration>,
        options: LockOptions,
    ) -> BoxFuture<'static, Result<Lock>> {
        let owner = self.clone();
        let timeout = self.default_timeout();
        async move {
            let value_is_optional = value.is_none() && options.label.is_none();
            let (key, value) = match (value, options.label) {
                (None, label) => (lock_key(LOCKS, &name)?, holder_record::encode(label)?),
                (Some(value), None) => (lock_key(ELECTIONS, &name)?, value),
                (Some(_), Some(_)) => {
                    let message = "an election has no label; describe the candidate in its value";
                    return Err(Error::invalid_argument(message));
                }
            };
            let renewal = Renewal::manual_if(options.manual_renewal);
            let lock = |value| client.lock(key.clone(), value, ttl, renewal, wait, timeout).boxed();
            let (fence, holder) = match lock(value).await {
                // The limit on values may be set below the size of the holder's record.
                Err(error) if error.kind() == Kind::TooLarge && value_is_optional => {
                    lock(Bytes::new()).await?
                }
                acquired => acquired?,
            };
            Ok(Lock { fence, handle: Handle::new(owner, holder) })
        }
        .boxed()
    }
}

impl Lock {
    /// The fencing token, greater than that of every earlier holder.
    pub fn token(&self) -> Revision {
        self.fence.token
    }

    /// The condition for writes that must be refused once the lock is lost.
    pub fn fence(&self) -> Fence {
        self.fence.clone()
    }

    /// Whether it may have been lost: no renewal was confirmed for a whole TTL, it was released or deleted, or its client is
    /// closed. Once true, it stays true, and the lock is no longer renewed.
    pub fn is_lost(&self) -> bool {
        self.handle.is_lost()
    }

    /// Completes when [`is_lost`](Lock::is_lost) becomes true.
    pub fn lost(&self) -> Op<()> {
        self.handle.signal(Holder::lost)
    }

    /// Restarts its TTL.
    ///
    /// # Errors
    /// `Conflict` if it [may be lost](Lock::is_lost); otherwise as [`Client::put`].
    pub fn renew(&self) -> Op<()> {
        self.handle.start(|_, holder, timeout| holder.renew(timeout))
    }

    /// For bindings: marks the start of a block that releases it at its end.
    ///
    /// # Errors
    /// `InvalidArgument` if it was released, or another block has started.
    #[doc(hidden)]
    pub fn enter(&self) -> Result<()> {
        self.handle.enter(
            "this lock object is one acquisition, and was released or already used in a block; acquire the lock again for \
             each block, or use Mutex in Python and withLock in Kotlin",
        )
    }

    /// For bindings: releases it at the end of a block. It is no error if the block has released it already.
    ///
    /// # Errors
    /// `Conflict` if it was lost; otherwise as [`release`](Lock::release).
    #[doc(hidden)]
    pub fn leave(&self) -> Op<()> {
        if self.handle.get().is_none_or(Holder::was_ended_by_holder) {
            return Op::ready(Ok(()));
        }
        let key = self.fence.key.clone();
        self.handle.start(|_, holder, timeout| {
            holder.leave(timeout).map(move |held| match held? {
                true => Ok(()),
                false => Err(lost_in_block(&key)),
            })
        })
    }

    /// For bindings that keep a lock to which the program no longer refers: makes closing the client release it, since the
    /// program has no other way to do that.
    #[doc(hidden)]
    pub fn release_at_close(&self) {
        self.handle.get().into_iter().for_each(Holder::mark_undelivered);
    }

    /// Releases it, and returns whether it was still held. Idempotent.
    ///
    /// # Errors
    /// As [`Client::delete`]. If it fails or is cancelled, it continues in the background.
    pub fn release(&self) -> Op<bool> {
        self.handle.start(|_, holder, timeout| holder.release(timeout))
    }

    fn mark_delivered(&self) {
        self.handle.get().into_iter().for_each(Holder::mark_delivered);
    }
}

fn lost_in_block(key: &[u8]) -> Error {
    let message = "the lock was lost before its block ended, so another holder may have run meanwhile; fence the writes, or use a longer TTL";
    Error::new(Kind::Conflict, message).with("lock", key.escape_ascii())
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Lock").field(&self.fence).finish()
    }
}
