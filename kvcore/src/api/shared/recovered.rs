//! Replaces the client of a shared store when the store's node has joined a recovered cluster.

use std::sync::Arc;
use std::time::Duration;

use kvcore_client::{AsyncClient, HostedNode, Router, RoutingMode};
use kvcore_node::SharedHost;
use kvcore_rpc::{Identity, Pool};
use kvcore_runtime::blocking;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Limits, Result};

use super::{CONNECT_TIMEOUT, spawn_follow, store_security};
use crate::api::client::{Client, Connection, Target};
use crate::api::participant::Hosts;
use crate::api::process::system;

const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Follower {
    /// The client and the connection with which the store was opened.
    client: AsyncClient,
    connection: Arc<Connection>,
    options: Box<NodeConfig>,
    limits: Limits,
    hosted: Arc<HostedNode>,
    hosts: Hosts,
}

impl Follower {
    /// `None` for a client that was connected by address, which stays with its cluster.
    pub(super) fn new(client: &Client, hosted: Arc<HostedNode>, hosts: Hosts) -> Option<Follower> {
        let origin = client.origin()?;
        let Target::SharedStore(options) = &origin.target else { return None };
        Some(Follower {
            client: client.inner(),
            connection: origin.connection.clone(),
            options: options.clone(),
            limits: origin.options.limits.clone(),
            hosted,
            hosts,
        })
    }

    /// Runs until the participant's thread ends.
    pub(super) async fn run(mut self) {
        while let Some(host) = self.host_in_another_cluster().await {
            match self.connect(host).await {
                Ok((pool, router)) => self.switch_to(pool, router).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot connect to the recovered cluster; retrying");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    async fn host_in_another_cluster(&mut self) -> Option<SharedHost> {
        let cluster = self.connection.latest().routes.cluster;
        loop {
            if let Some(Ok(host)) = &*self.hosts.borrow_and_update()
                && host.cluster != cluster
            {
                return Some(host.clone());
            }
            self.hosts.changed().await.ok()?;
        }
    }

    async fn connect(&self, host: SharedHost) -> Result<(Pool, Router)> {
        let config = self.options.clone();
        let security = blocking(move || store_security(&config)).await?;
        let identity = Identity { cluster: Some(host.cluster), ..Identity::default() };
        let pool =
            Pool::with_security(identity, None, &self.limits, system::environment(), security);
        pool.set_cluster_name(self.options.cluster_name.clone());
        match Router::connect(pool.clone(), vec![host.address], CONNECT_TIMEOUT).await {
            Ok(router) => Ok((pool, router)),
            Err(error) => {
                pool.close().await;
                Err(error)
            }
        }
    }

    async fn switch_to(&self, pool: Pool, router: Router) {
        let local_reads = self.options.local_reads;
        router.set_hosted(self.hosted.clone(), local_reads);
        spawn_follow(&router, self.hosts.clone(), Vec::new());
        // Before the client, so that a close that finds the new client also finds its links.
        let old = self.connection.replace(Connection::new(pool.clone(), &router));
        let routing = RoutingMode::Routed(router);
        let client = AsyncClient::new(routing, self.limits.clone(), system::environment());
        if !self.client.replace(client.with_cache()) {
            pool.close().await;
        }
        old.pool.close().await;
    }
}
