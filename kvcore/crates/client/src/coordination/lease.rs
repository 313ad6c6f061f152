//! Grants, renews and revokes leases.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::executed;
use kvcore_rpc::message::lease_call::Action;
use kvcore_types::coordination::{Coordination, LeaseStep};
use kvcore_types::expiry::{LeaseId, check_renewed_ttl};
use kvcore_types::{Freshness, Kind, Result};

use super::holder::{Holder, Renewal, Resource};
use crate::operations::{AsyncClient, unexpected};
use crate::transaction::commit::nothing_applied;

impl AsyncClient {
    /// Creates a lease with a handle for its holder.
    ///
    /// # Errors
    /// As [`grant_lease`](AsyncClient::grant_lease).
    pub async fn lease(
        &self,
        ttl: Duration,
        renewal: Renewal,
        timeout: Duration,
    ) -> Result<(LeaseId, Holder)> {
        let mut sent = self.env.clock.monotonic();
        let lease = self.grant_lease(ttl, timeout).await?;
        let now = self.env.clock.monotonic();
        if renewal.is_due_at_start(ttl, now.saturating_sub(sent)) {
            self.renew_lease(lease, timeout).await?;
            sent = now;
        }
        Ok((lease, self.start_holder(Resource::Lease(lease), ttl, renewal, sent)))
    }

    /// Creates a lease that the caller renews.
    ///
    /// # Errors
    /// `InvalidArgument` for a TTL out of range; `TooLarge` if there are too many leases; as [`put`](AsyncClient::put).
    pub async fn grant_lease(&self, ttl: Duration, timeout: Duration) -> Result<LeaseId> {
        check_renewed_ttl(ttl)?;
        // It fits a signed integer, which some languages prefer.
        let lease = LeaseId((self.env.entropy.next_u64() >> 1).max(1));
        let home = lease.home(&self.layout(timeout).await.map_err(nothing_applied)?);
        self.coordinate(home, Coordination::Lease(lease, LeaseStep::Grant(ttl)), timeout).await?;
        Ok(lease)
    }

    /// Restarts the TTL of a lease, and returns it.
    ///
    /// # Errors
    /// `NotFound` if the lease has ended; as [`put`](AsyncClient::put).
    pub async fn renew_lease(&self, lease: LeaseId, timeout: Duration) -> Result<Duration> {
        match self.call_lease(lease, Action::Renew(true), timeout).await? {
            Some(executed::Result::LeaseMs(ttl_ms)) => Ok(Duration::from_millis(ttl_ms)),
            _ => Err(unexpected()),
        }
    }

    /// Ends a lease, and returns when its keys are gone.
    ///
    /// # Errors
    /// `Timeout` if the lease may have ended with keys remaining; as [`put`](AsyncClient::put).
    pub async fn revoke_lease(&self, lease: LeaseId, timeout: Duration) -> Result<()> {
        match self.call_lease(lease, Action::Revoke(true), timeout).await {
            Err(error) if error.is_blocked() => Err(error.into_kind(Kind::Timeout)),
            result => result.map(drop),
        }
    }

    async fn call_lease(
        &self,
        lease: LeaseId,
        action: Action,
        timeout: Duration,
    ) -> Result<Option<executed::Result>> {
        let home = lease.home(&self.layout(timeout).await?);
        let steps = vec![(home, convert::lease_call(lease, action))];
        Ok(self.steps(steps, Freshness::default(), timeout).await?.pop().flatten())
    }
}
