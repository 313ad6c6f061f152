//! Starts a forked child's routing table from its parent's.

use kvcore_rpc::Pool;
use kvcore_types::{ClusterId, Result};

use super::{Router, RoutingTable};

/// A connected router, with copies of the essentials in case a fork leaves it locked.
pub struct RouterSeed {
    router: Router,
    /// The cluster that the router is connected to.
    pub cluster: ClusterId,
    roots: u16,
    endpoints: Vec<String>,
}

impl RouterSeed {
    /// Takes the seed of a running router.
    pub fn of(router: &Router) -> RouterSeed {
        RouterSeed {
            router: router.clone(),
            cluster: router.cluster(),
            roots: router.0.layout.get().map_or(0, |layout| layout.roots()),
            endpoints: router.endpoints(),
        }
    }

    /// A router for the same cluster, which connects in the background. Call it inside a runtime.
    pub fn start(&self, pool: &Pool) -> Result<Router> {
        // The original endpoints may all have been replaced since the parent connected.
        let parent = &self.router.0;
        let members =
            parent.table.try_read().map(|table| table.members.clone()).unwrap_or_default();
        let endpoints = parent.endpoints.try_read().as_deref().unwrap_or(&self.endpoints).clone();
        for (node, address) in &members {
            pool.set_address(*node, address);
        }
        pool.time().inherit(parent.pool.time());
        let router = Router::new(pool.clone(), endpoints);
        router.0.layout.set_roots(self.roots);
        *router.0.table.write() =
            RoutingTable { cluster: self.cluster, members, ..RoutingTable::default() };
        router.follow_members()?;
        router.refresh();
        Ok(router)
    }
}
