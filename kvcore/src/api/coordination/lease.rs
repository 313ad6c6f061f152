//! `Lease`: keys that live as long as their process.

use std::sync::Arc;
use std::time::Duration;

use super::handle::Handle;
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::client::Holder;
use crate::types::expiry::LeaseId;

/// A lease that is renewed in the background. When it ends, the keys that were put under it are deleted.
///
/// Cheap to clone and usable from any thread. Dropping the last clone revokes it in the background. If its client is closed
/// first, it expires after its TTL.
#[derive(Clone)]
pub struct Lease {
    id: LeaseId,
    ttl: Duration,
    handle: Arc<Handle<Holder>>,
}

impl Client {
    /// Creates a lease. It lasts for at least `ttl` after each renewal.
    ///
    /// # Errors
    /// `InvalidArgument` for a TTL below 100 ms or above 100 years; `TooLarge` if there are too many leases; `Unsupported`
    /// below feature level 4; otherwise as [`put`](Client::put).
    pub fn lease(&self, ttl: Duration, options: CallOptions) -> Op<Lease> {
        let (owner, timeout) = (self.clone(), self.timeout(&options));
        self.start(move |client| async move {
            let (id, holder) = client.lease(ttl, timeout).await?;
            Ok(Lease { id, ttl, handle: Handle::new(owner, holder) })
        })
    }

    /// Ends a lease, which may belong to another process. Completes when its keys are gone. Idempotent.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub fn revoke_lease(&self, lease: LeaseId, options: CallOptions) -> Op<()> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move { client.revoke_lease(lease, timeout).await })
    }
}

impl Lease {
    /// Its id, for [`Expiry::Lease`](crate::api::Expiry::Lease).
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Its TTL.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Whether it may have ended: no renewal was confirmed for a whole TTL, it was revoked, or its client is closed. Once
    /// true, it stays true.
    pub fn is_lost(&self) -> bool {
        self.handle.is_lost()
    }

    /// Completes when [`is_lost`](Lease::is_lost) becomes true.
    pub fn lost(&self) -> Op<()> {
        self.handle.lost()
    }

    /// Ends it, and completes when its keys are gone. Idempotent.
    ///
    /// # Errors
    /// As [`Client::revoke_lease`]. It is no longer renewed in any case.
    pub fn revoke(&self) -> Op<()> {
        self.handle.release(drop)
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}
