//! A thin client's routing table: partition leaders and node addresses.
//!
//! The table may be stale. Any node forwards requests, so a stale route costs a hop but never gives
//! a wrong result. The table is refreshed after a failure, when a response carries a newer
//! epoch, when a link is lost, and periodically.

mod connect;
mod hosted;
mod seed;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use kvcore_rpc::message::{self, reply};
use kvcore_rpc::{ClusterTime, Peer, Pool, convert};
use kvcore_types::config::is_dns_name;
use kvcore_types::{ClusterId, Error, Kind, NodeId, PartitionId, Reason, Result};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::hosted::HostedNode;
pub use self::hosted::LocalNode;
pub use self::seed::RouterSeed;
use super::layout::KnownLayout;

const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(50);
/// The interval of periodic membership refreshes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Calls fail with `WrongCluster` once only another cluster has responded for this long.
const WRONG_CLUSTER_GRACE: Duration = Duration::from_secs(2);

/// Routes requests to nodes. Cheap to clone; clones share the table.
#[derive(Clone)]
pub struct Router(Arc<Inner>);

struct Inner {
    pool: Pool,
    endpoints: RwLock<Vec<String>>,
    table: RwLock<RoutingTable>,
    layout: KnownLayout,
    /// For a shared store: the node in this process, and the peer that calls it.
    hosted: OnceLock<(Arc<HostedNode>, Peer)>,
    /// Whether that store has `local_reads`.
    local_reads: AtomicBool,
    /// The cause of the current outage, if known.
    outage: RwLock<Option<Error>>,
    foreign: RwLock<Option<ForeignCluster>>,
    refreshing: AtomicBool,
    round_robin: AtomicUsize,
    /// Random, to spread clients over the spares.
    salt: u64,
}

/// Consecutive refreshes in which only another cluster has answered.
struct ForeignCluster {
    first: Instant,
    last: Instant,
    refusal: Error,
}

impl ForeignCluster {
    fn is_recent(&self) -> bool {
        self.last.elapsed() < WRONG_CLUSTER_GRACE + REFRESH_TIMEOUT
    }
}

#[derive(Default)]
struct RoutingTable {
    cluster: ClusterId,
    epoch: u64,
    /// By partition id.
    leaders: Vec<Option<NodeId>>,
    replicas: Vec<Vec<NodeId>>,
    members: BTreeMap<NodeId, String>,
}

impl Router {
    fn new(pool: Pool, endpoints: Vec<String>) -> Router {
        Router(Arc::new(Inner {
            salt: pool.random(),
            pool,
            endpoints: RwLock::new(endpoints),
            table: RwLock::default(),
            layout: KnownLayout::default(),
            hosted: OnceLock::new(),
            local_reads: AtomicBool::default(),
            outage: RwLock::default(),
            foreign: RwLock::default(),
            refreshing: AtomicBool::new(false),
            round_robin: AtomicUsize::new(0),
        }))
    }

    /// The restarts of the tasks of its pool.
    pub fn restarts(&self) -> &kvcore_runtime::Restarts {
        self.0.pool.restarts()
    }

    /// Replaces the endpoints with the new address of a node that has restarted.
    pub fn redirect(&self, node: NodeId, address: &str) {
        *self.0.outage.write() = None;
        *self.0.foreign.write() = None;
        *self.0.endpoints.write() = vec![address.to_owned()];
        self.0.pool.set_address(node, address);
        self.0.pool.disconnect(node);
        self.refresh();
    }

    /// Sets the error that replaces a refused connection, until the next [`redirect`](Router::redirect).
    pub fn set_outage(&self, cause: Error) {
        *self.0.outage.write() = Some(cause);
    }

    /// Replaces the failure to reach one node with the cause of the outage, if that is known.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if !matches!(error.kind(), Kind::Unavailable | Kind::WrongCluster) || error.is_blocked() {
            return error;
        }
        if let Some(cause) = &*self.0.outage.read() {
            return cause.duplicate();
        }
        match &*self.0.foreign.read() {
            Some(seen)
                if seen.last - seen.first >= WRONG_CLUSTER_GRACE
                    && seen.is_recent()
                    && !self.is_linked() =>
            {
                Error::new(
                    Kind::WrongCluster,
                    "only another cluster answers, as after a restore; connect again to use it",
                )
                .because(seen.refusal.duplicate())
            }
            // Another cluster may have just this address.
            _ if error.kind() == Kind::WrongCluster => error.into_kind(Kind::Unavailable),
            _ => error,
        }
    }

    pub(crate) fn is_linked(&self) -> bool {
        !self.0.pool.linked().borrow().is_empty()
    }

    /// The id of the connected cluster.
    pub fn cluster(&self) -> ClusterId {
        self.0.table.read().cluster
    }

    /// The addresses that are dialled besides those of the members.
    pub fn endpoints(&self) -> Vec<String> {
        self.0.endpoints.read().clone()
    }

    pub(crate) fn first_endpoint(&self) -> Peer {
        self.0.pool.address_peer(self.0.endpoints.read().first().map_or("", String::as_str))
    }

    pub(crate) fn layout(&self) -> KnownLayout {
        self.0.layout.clone()
    }

    /// Cluster time, which comes with the routes.
    pub(crate) fn time(&self) -> &ClusterTime {
        self.0.pool.time()
    }

    /// The node if it is reachable, or else any node, which forwards.
    pub(crate) fn route_to(&self, node: NodeId) -> Peer {
        let known = self.0.table.read().members.contains_key(&node);
        self.or_any_node(known.then_some(node))
    }

    /// The partition's leader if known, or else any node.
    pub(crate) fn leader(&self, partition: PartitionId) -> Peer {
        self.or_any_node(self.known_leader(partition))
    }

    pub(crate) fn known_leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.0.table.read().leaders.get(usize::from(partition.0)).copied().flatten()
    }

    /// Selects a replica of a partition, round-robin.
    pub(crate) fn nth_replica(&self, partition: PartitionId, round_robin: usize) -> Option<NodeId> {
        let table = self.0.table.read();
        let replicas = table.replicas.get(usize::from(partition.0))?;
        replicas.get(round_robin.checked_rem(replicas.len())?).copied()
    }

    /// The node's peer, without a fallback.
    pub(crate) fn node(&self, node: NodeId) -> Peer {
        self.0.pool.node(node)
    }

    fn or_any_node(&self, node: Option<NodeId>) -> Peer {
        match node.map(|node| self.0.pool.node(node)) {
            // Another node may still reach it, and forwards the call.
            Some(peer) if peer.is_down() => {
                peer.dial();
                self.any_node()
            }
            Some(peer) => peer,
            None => self.any_node(),
        }
    }

    /// Selects a replica round-robin, preferring connected ones. Dials a skipped replica for later requests.
    pub(crate) fn replica(&self, partition: PartitionId) -> Peer {
        let replicas: Vec<Peer> = {
            let table = self.0.table.read();
            let nodes = table.replicas.get(usize::from(partition.0));
            nodes.into_iter().flatten().map(|node| self.0.pool.node(*node)).collect()
        };
        let round_robin = self.0.round_robin.fetch_add(1, Ordering::Relaxed);
        let connected: Vec<&Peer> = replicas.iter().filter(|peer| peer.connected()).collect();
        let candidate = replicas.get(round_robin % replicas.len().max(1));
        if let Some(unknown) = candidate.filter(|peer| !connected.is_empty() && !peer.connected()) {
            unknown.dial();
        }
        let chosen = match connected.get(round_robin % connected.len().max(1)) {
            Some(peer) => Some(*peer),
            None => candidate,
        };
        chosen.cloned().unwrap_or_else(|| self.any_node())
    }

    /// Selects a member round-robin, preferring connected ones.
    pub(crate) fn any_node(&self) -> Peer {
        let round_robin = self.0.round_robin.fetch_add(1, Ordering::Relaxed);
        let table = self.0.table.read();
        let peers = table.members.keys().map(|node| self.0.pool.node(*node));
        let connected: Vec<Peer> = peers.filter(Peer::connected).collect();
        if let Some(peer) = connected.get(round_robin % connected.len().max(1)) {
            return peer.clone();
        }
        let nodes: Vec<NodeId> = table.members.keys().copied().collect();
        let endpoints = self.0.endpoints.read();
        let candidates = nodes.len() + endpoints.len();
        let index = round_robin % candidates.max(1);
        match (nodes.get(index), endpoints.get(index.saturating_sub(nodes.len()))) {
            (Some(node), _) => self.0.pool.node(*node),
            (None, Some(endpoint)) => self.0.pool.address_peer(endpoint),
            (None, None) => self.0.pool.address_peer(""),
        }
    }

    /// Invalidates the partition's cached leader, and refreshes the table.
    pub(crate) fn on_failure(&self, partition: Option<PartitionId>) {
        if let Some(partition) = partition {
            let mut table = self.0.table.write();
            if let Some(leader) = table.leaders.get_mut(usize::from(partition.0)) {
                *leader = None;
            }
        }
        self.refresh();
    }

    /// Applies a reply's epoch and, if the request was forwarded, its leader hint. Elections do not change the epoch.
    pub(crate) fn on_reply(&self, partition: Option<PartitionId>, executed: &message::Executed) {
        let (newer, hint) = {
            let table = self.0.table.read();
            let leader = convert::node_id(executed.leader);
            let known = leader.filter(|leader| table.members.contains_key(leader));
            // A leader that is not among the known members also shows that the table is out of date.
            (executed.epoch > table.epoch || leader != known, partition.zip(known))
        };
        if let Some((partition, leader)) = hint {
            let mut table = self.0.table.write();
            if let Some(known) = table.leaders.get_mut(usize::from(partition.0)) {
                *known = Some(leader);
            }
        }
        if newer {
            self.refresh();
        }
    }

    /// Refreshes the table in the background, unless a refresh is running.
    fn refresh(&self) {
        if self.0.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        tokio::spawn(self.0.pool.restarts().supervise("routes", self.clone(), |router| {
            Box::pin(async {
                if let Err(error) = router.fetch_routes(REFRESH_TIMEOUT).await {
                    tracing::debug!(%error, "cannot refresh the routing table");
                }
                // Rate limit: callers that wait for a leaderless partition trigger refreshes constantly.
                tokio::time::sleep(MIN_REFRESH_INTERVAL).await;
                router.0.refreshing.store(false, Ordering::Release);
            })
        }));
    }

    /// Starts the task that keeps the table current, until the pool is closed.
    fn follow_members(&self) -> Result<()> {
        let pool = &self.0.pool;
        let state = (Arc::downgrade(&self.0), pool.linked());
        pool.spawn(pool.restarts().supervise("members", state, |(router, linked)| {
            Box::pin(follow_members(router.clone(), linked.clone()))
        }))
    }

    /// Disconnects from a node that is not serving, so that a DNS name can lead to another address next time.
    fn request_routes(
        &self,
        peer: Peer,
        timeout: Duration,
    ) -> impl Future<Output = Result<reply::Body>> {
        peer.call(message::Route {}.into(), timeout).inspect_err(move |error| {
            if error.is_for(Reason::NotServing)
                && self.0.endpoints.read().iter().any(|endpoint| is_dns_name(endpoint))
                && let Some(node) = peer.caller().and_then(|caller| caller.node)
            {
                self.0.pool.disconnect(node);
            }
        })
    }

    /// Requests routes from the endpoints and some members concurrently, and applies the first valid reply.
    async fn fetch_routes(&self, timeout: Duration) -> Result<()> {
        let mut peers = Vec::from_iter(self.sources().into_iter().map(|node| self.node(node)));
        let sent_at = Instant::now();
        peers.extend(
            self.0.endpoints.read().iter().map(|endpoint| self.0.pool.address_peer(endpoint)),
        );
        let mut responses: FuturesUnordered<_> =
            peers.into_iter().map(|peer| self.request_routes(peer, timeout)).collect();
        let mut last = Error::new(Kind::Unavailable, "no node address is known");
        while let Some(response) = responses.next().await {
            match response.and_then(|reply| self.apply_routes(reply.try_into()?, sent_at)) {
                Ok(()) => return Ok(()),
                Err(_) if last.kind() == Kind::WrongCluster => {}
                Err(error) => last = error,
            }
        }
        let replaced = last.kind() == Kind::WrongCluster && !self.is_linked();
        let mut foreign = self.0.foreign.write();
        let now = Instant::now();
        let first = foreign.take().filter(ForeignCluster::is_recent).map_or(now, |seen| seen.first);
        *foreign = replaced.then(|| ForeignCluster { first, last: now, refusal: last.duplicate() });
        Err(last)
    }

    fn apply_routes(&self, routes: message::Routes, sent_at: Instant) -> Result<()> {
        let cluster = convert::cluster_id(&routes.cluster)?.ok_or_else(|| {
            Error::new(Kind::Unavailable, "the node has not joined a cluster yet")
        })?;
        let partitions = u16::try_from(routes.partitions).unwrap_or(0);
        if !partitions.is_power_of_two() {
            return Err(Error::internal("the routing table has an invalid partition count")
                .with("partitions", routes.partitions));
        }
        let mut table = self.0.table.write();
        if table.cluster != ClusterId::default() && table.cluster != cluster {
            return Err(Error::new(Kind::WrongCluster, "the node belongs to another cluster")
                .with("cluster", cluster)
                .with("expected", table.cluster));
        }
        *self.0.foreign.write() = None;
        if routes.epoch < table.epoch {
            return Err(Error::new(
                Kind::Unavailable,
                "the node's routing table is older than the client's",
            )
            .with("epoch", routes.epoch)
            .with("known", table.epoch));
        }
        for member in &routes.members {
            self.0.pool.set_address(NodeId(member.node), &member.address);
        }
        self.0.layout.learn_routes(&routes);
        self.time().learn_from_routes(&routes, sent_at.elapsed());
        let nodes = |nodes: Vec<u64>| Vec::from_iter(nodes.into_iter().map(NodeId));
        let mut leaders = Vec::from_iter(routes.leaders.into_iter().map(convert::node_id));
        let mut replicas =
            Vec::from_iter(routes.holders.into_iter().map(|holders| nodes(holders.nodes)));
        for leaf in routes.leaves {
            let at = usize::from(convert::partition_id(leaf.partition).0);
            leaders.resize(leaders.len().max(at + 1), None);
            replicas.resize(replicas.len().max(at + 1), Vec::new());
            if let (Some(leader), Some(replicas)) = (leaders.get_mut(at), replicas.get_mut(at)) {
                *leader = convert::node_id(leaf.leader);
                *replicas = nodes(leaf.holders);
            }
        }
        *table = RoutingTable {
            cluster,
            epoch: routes.epoch,
            leaders,
            replicas,
            members: routes
                .members
                .into_iter()
                .map(|member| (NodeId(member.node), member.address))
                .collect(),
        };
        Ok(())
    }
}

/// Keeps the members up to date without calls, so that an idle client survives the replacement of all nodes.
async fn follow_members(router: Weak<Inner>, mut linked: watch::Receiver<BTreeSet<NodeId>>) {
    let mut before = linked.borrow().clone();
    loop {
        let lost =
            linked.wait_for(|now| !std::mem::replace(&mut before, now.clone()).is_subset(now));
        drop(tokio::time::timeout(REFRESH_INTERVAL, lost).await);
        let Some(router) = router.upgrade().map(Router) else { return };
        // A refresh dials several members, so an open link is tried first.
        if router.is_linked() {
            let sent_at = Instant::now();
            let response = router.any_node().call(message::Route {}.into(), REFRESH_TIMEOUT).await;
            if response.and_then(|reply| router.apply_routes(reply.try_into()?, sent_at)).is_ok() {
                continue;
            }
        }
        router.refresh();
    }
}

#[cfg(test)]
#[path = "router_test.rs"]
mod tests;
