//! A thin client's first contact with its cluster.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_rpc::Pool;
use kvcore_types::config::is_dns_name;
use kvcore_types::{Error, Kind, Reason, Result};
use tokio::time::Instant;

use super::Router;

/// How long connecting waits for the other endpoints after the first reply, to compare their clusters.
const DISCOVERY_WAIT: Duration = Duration::from_secs(1);
/// That wait once a majority of the endpoints agrees.
const DISCOVERY_MAJORITY_WAIT: Duration = Duration::from_millis(100);

impl Router {
    /// Finds the cluster through any of the endpoints.
    ///
    /// # Errors
    /// `Unavailable` if none answers in time, with the last reason; `WrongCluster` if they belong to different clusters,
    /// or all that answer have another cluster name.
    pub async fn connect(pool: Pool, endpoints: Vec<String>, timeout: Duration) -> Result<Router> {
        let router = Router::new(pool, endpoints);
        let found = crate::retry::run(timeout, 0, |remaining| {
            let router = router.clone();
            async move { router.discover(remaining).await }
        });
        found.await.map_err(|error| {
            let kind = match error.kind() {
                _ if error.is_for(Reason::ClusterNamesDiffer) => {
                    return error.into_kind(Kind::WrongCluster);
                }
                Kind::Timeout => Kind::Unavailable,
                Kind::WrongCluster | Kind::Unauthenticated | Kind::PermissionDenied => {
                    return error;
                }
                kind => kind,
            };
            let unresolved =
                router.endpoints().iter().all(|endpoint| router.0.pool.awaits_lookup(endpoint));
            let error = if unresolved {
                Error::slow_lookup().with("timeout_ms", timeout.as_millis())
            } else {
                error
            };
            Error::new(
                kind,
                "cannot connect; check the addresses and that the nodes are running and healthy",
            )
            .with("endpoints", router.0.endpoints.read().join(","))
            .because(error)
        })?;
        router.follow_members()?;
        Ok(router)
    }

    /// Fetches the initial routes, and checks that all responding endpoints belong to one cluster.
    async fn discover(&self, timeout: Duration) -> Result<()> {
        let endpoints = self.0.endpoints.read().clone();
        let sent_at = Instant::now();
        let request =
            |endpoint: &String| self.request_routes(self.0.pool.address_peer(endpoint), timeout);
        let mut responses: FuturesUnordered<_> = endpoints.iter().map(request).collect();
        let mut found = Err(Error::new(Kind::Unavailable, "no node address is known"));
        let mut other_names = Vec::new();
        // Until one endpoint has answered, the calls' own timeouts end the wait.
        let mut deadline = Instant::now() + timeout + DISCOVERY_WAIT;
        let mut agreeing = 0;
        while let Ok(Some(response)) = tokio::time::timeout_at(deadline, responses.next()).await {
            agreeing += usize::from(response.is_ok());
            match response.and_then(|reply| self.apply_routes(reply.try_into()?, sent_at)) {
                Err(error) if error.is_for(Reason::ClusterNamesDiffer) => other_names.push(error),
                Err(error) if error.kind() == Kind::WrongCluster => {
                    return Err(Error::new(
                        Kind::WrongCluster,
                        "the endpoints belong to different clusters; list those of one",
                    )
                    .with("endpoints", endpoints.join(","))
                    .because(error));
                }
                // A denial is more informative than an endpoint that is down.
                Err(_) if found.as_ref().is_err_and(|error| error.kind().is_denial()) => {}
                applied => found = found.or(applied),
            }
            if found.is_ok() {
                let wait = if agreeing * 2 > endpoints.len() {
                    DISCOVERY_MAJORITY_WAIT
                } else {
                    DISCOVERY_WAIT
                };
                deadline = deadline.min(Instant::now() + wait.min(timeout / 2));
            }
        }
        // A retry helps if the right nodes may be starting, or missing from DNS.
        let is_final = other_names.len() == endpoints.len()
            && !endpoints.iter().any(|endpoint| is_dns_name(endpoint));
        found.map_err(|error| match other_names.pop() {
            Some(refusal) if is_final => refusal,
            Some(refusal) if !error.kind().is_denial() => refusal.into_kind(Kind::Unavailable),
            _ => error,
        })
    }
}
