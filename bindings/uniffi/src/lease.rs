//! The handle of a lease, and the calls that grant and revoke leases.

use std::sync::Arc;

use kvcore::api::{Lease, LeaseId, LeaseOptions};

use crate::call::{Cancel, call, call_unless_cancelled, guard};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::number;
use crate::options::CallOptions;

/// A lease that the core renews. Freeing the handle revokes it in the background.
#[derive(uniffi::Object)]
pub struct LeaseHandle(Lease);

#[uniffi::export]
impl LeaseHandle {
    /// The id, which is valid in any process.
    pub fn id(&self) -> i64 {
        number::to_i64(self.0.id().0)
    }

    /// How long the lease lasts without a renewal.
    pub fn ttl_ms(&self) -> i64 {
        number::milliseconds(self.0.ttl())
    }

    /// Whether the lease may have ended.
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Completes when the lease may have ended.
    #[uniffi::method(default(cancel = None))]
    pub async fn lost(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call(cancel, || Ok(self.0.lost())).await
    }

    /// Completes when the lease is lost and no longer renewed.
    pub async fn over(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.over())).await
    }

    /// Restarts the TTL.
    #[uniffi::method(default(cancel = None))]
    pub async fn renew(&self, cancel: Option<Arc<Cancel>>) -> Result<(), CallError> {
        call_unless_cancelled(cancel, || Ok(self.0.renew())).await
    }

    /// Marks the start of a block that ends the lease. Fails for a second block.
    pub fn enter(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.enter())?)
    }

    /// Ends the lease and deletes its keys. It takes no `Cancel`, because cancelled tasks call it to clean up.
    pub async fn revoke(&self) -> Result<(), CallError> {
        call(None, || Ok(self.0.revoke())).await
    }

    /// Like `revoke`, but blocks the thread.
    pub fn revoke_blocking(&self) -> Result<(), CallError> {
        Ok(guard(|| self.0.revoke().wait())?)
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Grants a lease.
    #[uniffi::method(default(cancel = None))]
    pub async fn lease(
        &self,
        ttl_ms: i64,
        manual_renewal: bool,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<LeaseHandle, CallError> {
        let mut lease = LeaseOptions::default();
        lease.manual_renewal = manual_renewal;
        lease.timeout = options.options()?.timeout;
        let grant = || Ok(self.client.lease(number::time("ttl", ttl_ms)?, lease));
        Ok(LeaseHandle(call_unless_cancelled(cancel, grant).await?))
    }

    /// Ends the lease with this id and deletes its keys.
    #[uniffi::method(default(cancel = None))]
    pub async fn revoke_lease(
        &self,
        id: i64,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<(), CallError> {
        let id = LeaseId(number::narrow("lease", id)?);
        call_unless_cancelled(cancel, || Ok(self.client.revoke_lease(id, options.options()?))).await
    }
}
