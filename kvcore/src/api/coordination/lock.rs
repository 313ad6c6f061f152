//! `Lock`: distributed locks with fencing tokens, and elections, which are locks with a value.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::handle::Handle;
use super::watch::{Watch, WatchOptions};
use crate::api::client::{Client, Entry};
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::client::{self, Holder};
use crate::types::expiry::{ELECTIONS, Fence, LOCKS, lock_key};
use crate::types::{Kind, Result, Revision};

/// A lock or a leadership that is renewed in the background. It is not reentrant.
///
/// A holder that is paused can lose it without noticing, so writes that depend on it should carry its
/// [`fence`](Lock::fence). Cheap to clone and usable from any thread. Dropping the last clone releases it in the background.
/// If its client is closed first, it expires after its TTL.
#[derive(Clone)]
pub struct Lock {
    fence: Fence,
    handle: Arc<Handle<Holder>>,
}

impl Client {
    /// Acquires the lock with that name. It waits for up to `wait`, or with `None` until it is cancelled.
    ///
    /// # Errors
    /// `Conflict` if the lock is still held then; `InvalidArgument` for an empty name, or a TTL below 100 ms or above 100
    /// years; `Unsupported` below feature level 4; otherwise as [`put`](Client::put).
    pub fn lock(&self, name: Bytes, ttl: Duration, wait: Option<Duration>) -> Op<Lock> {
        self.start(|client| self.acquire(client, lock_key(LOCKS, &name), Bytes::new(), ttl, wait))
    }

    /// Acquires the lock unless it is held.
    ///
    /// # Errors
    /// As [`lock`](Client::lock), except for `Conflict`.
    pub fn try_lock(&self, name: Bytes, ttl: Duration) -> Op<Option<Lock>> {
        self.start(|client| {
            let acquire = self.acquire(
                client,
                lock_key(LOCKS, &name),
                Bytes::new(),
                ttl,
                Some(Duration::ZERO),
            );
            acquire.map(|acquired| match acquired {
                Err(error) if error.kind() == Kind::Conflict => Ok(None),
                acquired => acquired.map(Some),
            })
        })
    }

    /// Waits until this caller leads the election with that name, and publishes `value`. Releasing the result resigns.
    ///
    /// # Errors
    /// As [`lock`](Client::lock).
    pub fn campaign(
        &self,
        name: Bytes,
        value: Bytes,
        ttl: Duration,
        wait: Option<Duration>,
    ) -> Op<Lock> {
        self.start(|client| self.acquire(client, lock_key(ELECTIONS, &name), value, ttl, wait))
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

    fn acquire(
        &self,
        client: client::Client,
        key: Result<Bytes>,
        value: Bytes,
        ttl: Duration,
        wait: Option<Duration>,
    ) -> BoxFuture<'static, Result<Lock>> {
        let (owner, timeout) = (self.clone(), self.timeout(&CallOptions::default()));
        async move {
            let (fence, holder) = client.lock(key?, value, ttl, wait, timeout).await?;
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
        self.handle.lost()
    }

    /// Releases it, and returns whether it was still held. Idempotent.
    ///
    /// # Errors
    /// As [`Client::delete`]. It is no longer renewed in any case.
    pub fn release(&self) -> Op<bool> {
        self.handle.release(|held| held)
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Lock").field(&self.fence).finish()
    }
}
