//! `Lease`: keys that live as long as their process.

use std::time::Duration;

use kvcore::api::{self, LeaseId};

use crate::call::{Call, CreateLease, Pending};
use crate::db::Db;
use crate::lazy::{Lazy, run};

/// A lease, renewed in the background. When it ends, its keys are deleted. Dropping the last clone revokes it in the
/// background.
///
/// ```
/// # use std::time::Duration;
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// let lease = db.lease(Duration::from_secs(10)).await?;
/// db.put("workers/a", "idle").lease(&lease).await?;
///
/// lease.revoke().await?;
/// assert_eq!(db.get("workers/a").await?, None);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct Lease {
    lease: api::Lease,
    _db: Db,
}

/// # Leases
impl Db {
    /// Creates a lease that lasts for `ttl`, at least 0.1 s, after each renewal.
    pub fn lease(&self, ttl: Duration) -> CreateLease {
        CreateLease(Lazy::on(self, async move |db, options| {
            Ok(Lease { lease: run(db.raw().lease(ttl, options)).await?, _db: db })
        }))
    }

    /// Ends a lease of any process, and completes when its keys are gone. Idempotent.
    pub fn revoke_lease(&self, lease: LeaseId) -> Call<()> {
        Call(self.forward(move |client, options| client.revoke_lease(lease, options)))
    }
}

impl Lease {
    /// The lease's id, which other processes can use too.
    pub fn id(&self) -> LeaseId {
        self.lease.id()
    }

    /// The lease's TTL.
    pub fn ttl(&self) -> Duration {
        self.lease.ttl()
    }

    /// Whether it was revoked, or may have expired. Once true, it stays true.
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Completes when [`is_lost`](Lease::is_lost) becomes true. The future does not keep the lease alive.
    pub fn lost(&self) -> Pending<()> {
        Pending::started(self.lease.lost())
    }

    /// Restarts its TTL. Fails with [`NotFound`](crate::Kind::NotFound) if it may have ended.
    pub fn renew(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.lease.renew()).await))
    }

    /// Ends it, and completes when its keys are gone. After an error, that continues in the background.
    pub fn revoke(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.lease.revoke()).await))
    }
}

impl From<&Lease> for LeaseId {
    fn from(lease: &Lease) -> LeaseId {
        lease.id()
    }
}
