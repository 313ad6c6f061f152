//! Starts holders, and sends their renewals and releases.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_types::consumer::JobOutcome;
use kvcore_types::expiry::Fence;
use kvcore_types::{Kind, Result};

use super::holder::{Backend, Holder, Renewal, Resource};
use crate::operations::AsyncClient;

impl AsyncClient {
    /// Starts holding a resource that was confirmed by a request sent at `sent`.
    pub(crate) fn start_holder(
        &self,
        resource: Resource,
        ttl: Duration,
        renewal: Renewal,
        sent: Duration,
    ) -> Holder {
        let clock = self.env.clock.clone();
        let closing = self.background.closing.subscribe();
        let (holder, task) =
            Holder::new(Box::new(self.clone()), clock, closing, resource, ttl, renewal, sent);
        let mut replaced = self.background.replaced.subscribe();
        // The end of its task tells the holder of the loss.
        let task = async move {
            tokio::select! {
                biased;
                _ = replaced.wait_for(|replaced| *replaced) => {}
                () = task => {}
            }
        };
        self.background.spawn_releasing(task.boxed());
        holder
    }
}

impl Backend for AsyncClient {
    fn renew_resource<'a>(
        &'a self,
        resource: &'a Resource,
        ttl: Duration,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match resource {
                Resource::Job(claim, _) => self.renew_claim(claim, ttl, timeout).await,
                Resource::Lease(lease) => self.renew_lease(*lease, timeout).await.map(drop),
                Resource::Lock(Fence { key, token }) => {
                    self.set_ttl(key.clone(), Some(ttl), Some(*token), timeout).await.map(drop)
                }
            }
        })
    }

    fn release_resource<'a>(
        &'a self,
        resource: &'a Resource,
        outcome: JobOutcome,
        delay: Option<Duration>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            if self.is_replaced() {
                // It has ended with its cluster, like one that has expired.
                return Ok(matches!(resource, Resource::Lease(_)));
            }
            let released = match resource {
                Resource::Job(claim, backoff) => {
                    let delay = delay.unwrap_or(*backoff);
                    self.end_job(claim, &outcome, delay, timeout).await.map(|()| true)
                }
                Resource::Lease(lease) => {
                    return self.revoke_lease(*lease, timeout).await.map(|()| true);
                }
                Resource::Lock(Fence { key, token }) => {
                    self.delete(key.clone(), Some(*token), timeout).await
                }
            };
            match released {
                Err(error) if error.kind() == Kind::Conflict => Ok(false),
                released => released,
            }
        })
    }
}
