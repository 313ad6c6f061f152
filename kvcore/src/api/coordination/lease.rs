//! `Lease`: keys that live as long as their process.

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use kvcore_client::{Holder, Renewal};
use kvcore_types::Result;
use kvcore_types::expiry::LeaseId;

use super::handle::Handle;
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

/// The options of [`Client::lease`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LeaseOptions {
    /// Only [`Lease::renew`] renews it, so a holder that hangs loses it.
    pub manual_renewal: bool,
    /// The timeout of creating it. Default: the client's.
    pub timeout: Option<Duration>,
}

impl From<CallOptions> for LeaseOptions {
    fn from(call: CallOptions) -> LeaseOptions {
        LeaseOptions { timeout: call.timeout, ..LeaseOptions::default() }
    }
}

/// A lease, by default renewed in the background. When it ends, the keys that were put under it are deleted.
///
/// Cheap to clone and usable from any thread. Dropping the last clone revokes it in the background. If its client is closed
/// first, it expires after its TTL.
#[derive(Clone)]
#[must_use = "dropping a lease revokes it"]
pub struct Lease {
    id: LeaseId,
    ttl: Duration,
    handle: Arc<Handle<Holder>>,
}

impl Client {
    /// Creates a lease. It lasts for at least `ttl` after each renewal.
    ///
    /// # Errors
    /// `InvalidArgument` for a TTL below 100 ms or above 100 years; `TooLarge` if there are too many leases;
    /// otherwise as [`put`](Client::put).
    pub fn lease(&self, ttl: Duration, options: impl Into<LeaseOptions>) -> Op<Lease> {
        let options = options.into();
        let timeout = options.timeout.unwrap_or(self.default_timeout());
        let owner = self.clone();
        let renewal = Renewal::manual_if(options.manual_renewal);
        self.start(move |client| async move {
            let (id, holder) = client.lease(ttl, renewal, timeout).await?;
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
        self.handle.signal(Holder::lost)
    }

    /// For bindings: whether it is lost and no longer renewed, so that dropping it ends nothing.
    #[doc(hidden)]
    pub fn is_over(&self) -> bool {
        self.handle.opened().map_or(true, Holder::is_over)
    }

    /// For bindings: completes when [`is_over`](Lease::is_over) becomes true.
    #[doc(hidden)]
    pub fn over(&self) -> Op<()> {
        self.handle.signal(Holder::over)
    }

    /// Restarts its TTL.
    ///
    /// # Errors
    /// `NotFound` if it [may have ended](Lease::is_lost); otherwise as [`Client::put`].
    pub fn renew(&self) -> Op<()> {
        self.handle.start(|_, holder, timeout| holder.renew(timeout))
    }

    /// For bindings: marks the start of a block that revokes it at its end.
    ///
    /// # Errors
    /// `InvalidArgument` if it was revoked, or another block has started.
    #[doc(hidden)]
    pub fn enter(&self) -> Result<()> {
        self.handle.enter(
            "this lease was revoked or already used in a block; create a new lease for each block",
        )
    }

    /// Ends it, and completes when its keys are gone. Idempotent.
    ///
    /// # Errors
    /// As [`Client::revoke_lease`]. If it fails or is cancelled, it continues in the background.
    pub fn revoke(&self) -> Op<()> {
        self.handle.start(|_, holder, timeout| holder.release(timeout).map_ok(drop))
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}
