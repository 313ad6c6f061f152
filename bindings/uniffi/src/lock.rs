//! Locks, elections and their fences.

use std::sync::Arc;

use kvcore::api::{self, Lock, LockOptions};

use crate::call::{Cancel, call, call_unless_cancelled, guard};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number;
use crate::options::CallOptions;
use crate::record::Entry;

/// Identifies one acquisition of a lock.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Fence {
    /// The key that stores the lock.
    pub key: Vec<u8>,
    /// The holder's token.
    pub token: i64,
}

impl From<api::Fence> for Fence {
    fn from(fence: api::Fence) -> Fence {
        Fence { key: fence.key.into(), token: number::to_i64(fence.token) }
    }
}

impl TryFrom<Fence> for api::Fence {
    type Error = api::Error;

    fn try_from(fence: Fence) -> api::Result<api::Fence> {
        Ok(api::Fence { key: fence.key.into(), token: number::narrow("token", fence.token)? })
    }
}

/// The key that stores the lock with this name.
#[uniffi::export]
pub fn lock_key(name: Vec<u8>) -> Vec<u8> {
    api::Fence::of_lock(&name, 0).key.into()
}

/// The key that stores the election with this name.
#[uniffi::export]
pub fn election_key(name: Vec<u8>) -> Vec<u8> {
    api::Fence::of_election(&name, 0).key.into()
}

fn options(label: Option<String>, manual_renewal: bool) -> LockOptions {
    let mut options = LockOptions::default();
    options.label = label;
    options.manual_renewal = manual_renewal;
    options
}

/// An acquired lock or a won election. Freeing the handle releases it in the background.
#[derive(uniffi::Object)]
pub struct LockHandle(Lock);

#[uniffi::export]
impl LockHandle {
    /// The fence for writes that depend on this lock.
    pub fn fence(&self) -> Fence {
        self.0.fence().into()
    }

    /// Whether the lock may have been lost.
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Completes when the lock may have been lost.
    #[uniffi::method(default(cancel = None))]
    pub async fn lost(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.lost())).await
    }

    /// Restarts the TTL.
    #[uniffi::method(default(cancel = None))]
    pub async fn renew(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call_unless_cancelled(cancel, || Ok(self.0.renew())).await
    }

    /// Marks the start of a block that ends the lock. Fails for a second block.
    pub fn enter(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.enter())?)
    }

    /// Called when the program drops its last reference. Returns whether the lock is held, so that the caller has to keep the
    /// handle. Closing the client then releases the lock.
    pub fn mark_unreferenced(&self) -> bool {
        self.0.release_at_close();
        !self.0.is_lost()
    }

    /// Releases the lock, and returns whether it was held. It takes no `Cancel`: cancelled tasks call it to clean up.
    pub async fn release(&self) -> Result<bool, CallError> {
        call(None, || Ok(self.0.release())).await
    }

    /// Like `release`, at the end of a block. Fails if the lock was lost.
    pub async fn leave(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.leave())).await
    }

    /// Like `leave`, but blocks the thread.
    pub fn leave_blocking(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.leave().wait())?)
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Acquires a lock. Without `wait_ms` it waits indefinitely.
    #[uniffi::method(default(cancel = None))]
    pub async fn lock(
        &self,
        name: Vec<u8>,
        ttl_ms: i64,
        wait_ms: Option<i64>,
        label: Option<String>,
        manual_renewal: bool,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<LockHandle, CallError> {
        let ttl = number::time("ttl", ttl_ms)?;
        let wait = number::optional_time("wait", wait_ms)?;
        let options = options(label, manual_renewal);
        let lock = || Ok(self.client.lock(name.into(), ttl, wait, options));
        Ok(LockHandle(call_unless_cancelled(cancel, lock).await?))
    }

    /// Acquires a lock if it is free.
    #[uniffi::method(default(cancel = None))]
    pub async fn try_lock(
        &self,
        name: Vec<u8>,
        ttl_ms: i64,
        label: Option<String>,
        manual_renewal: bool,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Arc<LockHandle>>, CallError> {
        let ttl = number::time("ttl", ttl_ms)?;
        let options = options(label, manual_renewal);
        let lock = || Ok(self.client.try_lock(name.into(), ttl, options));
        Ok(call_unless_cancelled(cancel, lock).await?.map(LockHandle).map(Arc::new))
    }

    /// Completes when this candidate is elected. Without `wait_ms` it waits indefinitely.
    #[uniffi::method(default(cancel = None))]
    pub async fn campaign(
        &self,
        name: Vec<u8>,
        value: Vec<u8>,
        ttl_ms: i64,
        wait_ms: Option<i64>,
        manual_renewal: bool,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<LockHandle, CallError> {
        let ttl = number::time("ttl", ttl_ms)?;
        let wait = number::optional_time("wait", wait_ms)?;
        let options = options(None, manual_renewal);
        let campaign = || Ok(self.client.campaign(name.into(), value.into(), ttl, wait, options));
        Ok(LockHandle(call_unless_cancelled(cancel, campaign).await?))
    }

    /// The value of an election's leader, with its token as the revision; None if there is no leader.
    #[uniffi::method(default(cancel = None))]
    pub async fn leader(
        &self,
        name: Vec<u8>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Entry>, CallError> {
        let leader = || Ok(self.client.leader(name.into(), options.options()?));
        Ok(call(cancel, leader).await?.map(Entry::from))
    }
}
