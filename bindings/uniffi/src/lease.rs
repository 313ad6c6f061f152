//! The handle of a lease, and the calls that grant and revoke leases.

use std::sync::Arc;

use kvcore::api::{Lease, LeaseId};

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
        number::shown(self.0.id().0)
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
    /// Grants a lease and starts renewing it.
    #[uniffi::method(default(cancel = None))]
    pub async fn lease(
        &self,
        ttl_ms: i64,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<LeaseHandle, CallError> {
        let grant = || Ok(self.client.lease(number::time("ttl", ttl_ms)?, options.options()?));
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
        let id = LeaseId(number::given("lease", id)?);
        call_unless_cancelled(cancel, || Ok(self.client.revoke_lease(id, options.options()?))).await
    }
}
