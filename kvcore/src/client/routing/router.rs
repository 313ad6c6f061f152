//! A thin client's routing table: partition leaders and node addresses.
//!
//! The table may be stale. Any node forwards requests, so a stale route costs a hop but never gives
//! a wrong result. The table is refreshed after a failure, when a response carries a newer
//! epoch, when a link is lost, and periodically.

mod hosted;
mod seed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use self::hosted::{HostedNode, LocalNode};
pub(crate) use self::seed::RouterSeed;
use super::layout::KnownLayout;
use crate::rpc::message::{self, reply};
use crate::rpc::{ClusterTime, Peer, Pool, convert};
use crate::types::config::is_dns_name;
use crate::types::{ClusterId, Error, Kind, NodeId, PartitionId, Result};

/// How long taking a new picture may take.
const REFRESH: Duration = Duration::from_secs(1);
/// Between two pictures that are taken.
const PAUSE: Duration = Duration::from_millis(50);
/// How long connecting waits for the other endpoints after the first answer, to compare their clusters.
const COMPARE: Duration = Duration::from_secs(1);
/// The same once a majority of the endpoints agrees.
const COMPARE_REST: Duration = Duration::from_millis(100);
/// How often a client asks for the members.
const PERIOD: Duration = Duration::from_secs(30);
/// For how long only another cluster must answer before calls fail with `WrongCluster`.
const REPLACED: Duration = Duration::from_secs(2);

/// The picture. Cheap to clone; all clones are the same.
#[derive(Clone)]
pub struct Router(Arc<Inner>);

struct Inner {
    pool: Pool,
    endpoints: RwLock<Vec<String>>,
    picture: RwLock<Picture>,
    layout: KnownLayout,
    /// For a shared store: the node in this process, and the peer that calls it.
    hosted: OnceLock<(Arc<HostedNode>, Peer)>,
    /// Whether that store has `local_reads`.
    local_reads: AtomicBool,
    /// Why no node runs, if this process knows.
    outage: RwLock<Option<Error>>,
    foreign: RwLock<Option<Foreign>>,
    refreshing: AtomicBool,
    turn: AtomicUsize,
}

/// Consecutive refreshes in which only another cluster has answered.
struct Foreign {
    first: Instant,
    last: Instant,
    refusal: Error,
}

impl Foreign {
    fn is_recent(&self) -> bool {
        self.last.elapsed() < REPLACED + REFRESH
    }
}

#[derive(Default)]
struct Picture {
    cluster: ClusterId,
    epoch: u64,
    /// By partition id.
    leaders: Vec<Option<NodeId>>,
    holders: Vec<Vec<NodeId>>,
    members: BTreeMap<NodeId, String>,
}

impl Router {
    fn new(pool: Pool, endpoints: Vec<String>) -> Router {
        Router(Arc::new(Inner {
            pool,
            endpoints: RwLock::new(endpoints),
            picture: RwLock::default(),
            layout: KnownLayout::default(),
            hosted: OnceLock::new(),
            local_reads: AtomicBool::default(),
            outage: RwLock::default(),
            foreign: RwLock::default(),
            refreshing: AtomicBool::new(false),
            turn: AtomicUsize::new(0),
        }))
    }

    /// Finds the cluster through any of the endpoints.
    ///
    /// # Errors
    /// `Unavailable` if none answers in time, with the last reason; `WrongCluster` if they belong to different clusters.
    pub async fn connect(pool: Pool, endpoints: Vec<String>, timeout: Duration) -> Result<Router> {
        let router = Router::new(pool, endpoints);
        let found = crate::client::retry::until(timeout, 0, |left| {
            let router = router.clone();
            async move { router.discover(left).await }
        });
        found.await.map_err(|error| {
            let kind = match error.kind() {
                Kind::Timeout => Kind::Unavailable,
                Kind::WrongCluster | Kind::Unauthenticated | Kind::PermissionDenied => {
                    return error;
                }
                kind => kind,
            };
            Error::new(
                kind,
                "cannot connect; check the addresses and that the nodes are running and healthy",
            )
            .with("endpoints", router.0.endpoints.read().join(","))
            .because(error)
        })?;
        let pool = &router.0.pool;
        pool.spawn(follow_members(Arc::downgrade(&router.0), pool.linked()))?;
        Ok(router)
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

    /// Sets what calls report in place of a refused connection, until the next [`redirect`](Router::redirect).
    pub fn set_outage(&self, cause: Error) {
        *self.0.outage.write() = Some(cause);
    }

    /// Replaces the failure to reach one node with the cause of the outage, if that is known.
    pub(in crate::client) fn explain(&self, error: Error) -> Error {
        if !matches!(error.kind(), Kind::Unavailable | Kind::WrongCluster) || error.is_blocked() {
            return error;
        }
        if let Some(cause) = &*self.0.outage.read() {
            return cause.again();
        }
        match &*self.0.foreign.read() {
            Some(seen)
                if seen.last - seen.first >= REPLACED && seen.is_recent() && !self.is_linked() =>
            {
                Error::new(
                    Kind::WrongCluster,
                    "only another cluster answers, as after a restore; connect again to use it",
                )
                .because(seen.refusal.again())
            }
            // Another cluster may have just this address.
            _ if error.kind() == Kind::WrongCluster => error.into_kind(Kind::Unavailable),
            _ => error,
        }
    }

    pub(in crate::client) fn is_linked(&self) -> bool {
        !self.0.pool.linked().borrow().is_empty()
    }

    /// The cluster that was found.
    pub fn cluster(&self) -> ClusterId {
        self.0.picture.read().cluster
    }

    /// The addresses that are dialled besides those of the members.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.0.endpoints.read().clone()
    }

    pub(in crate::client) fn first_endpoint(&self) -> Peer {
        self.0.pool.address_peer(self.0.endpoints.read().first().map_or("", String::as_str))
    }

    /// The partitions.
    pub(in crate::client) fn layout(&self) -> KnownLayout {
        self.0.layout.clone()
    }

    /// Cluster time, which comes with the routes.
    pub(in crate::client) fn time(&self) -> &ClusterTime {
        self.0.pool.time()
    }

    /// Every member.
    pub(in crate::client) fn members(&self) -> Vec<Peer> {
        self.0.picture.read().members.keys().map(|node| self.0.pool.node(*node)).collect()
    }

    /// A node if it has a link or can get one, and else anybody, who forwards.
    pub(in crate::client) fn towards(&self, node: NodeId) -> Peer {
        let known = self.0.picture.read().members.contains_key(&node);
        self.or_anybody(known.then_some(node))
    }

    /// The peer to ask about a partition: its leader if it is known, else anybody.
    pub(in crate::client) fn leader(&self, partition: PartitionId) -> Peer {
        self.or_anybody(self.known_leader(partition))
    }

    /// The node that leads a partition, if that is known.
    pub(in crate::client) fn known_leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.0.picture.read().leaders.get(usize::from(partition.0)).copied().flatten()
    }

    /// The nodes that hold a partition, in turn.
    pub(in crate::client) fn nth_holder(
        &self,
        partition: PartitionId,
        turn: usize,
    ) -> Option<NodeId> {
        let picture = self.0.picture.read();
        let holders = picture.holders.get(usize::from(partition.0))?;
        holders.get(turn.checked_rem(holders.len())?).copied()
    }

    /// Exactly that node.
    pub(in crate::client) fn node(&self, node: NodeId) -> Peer {
        self.0.pool.node(node)
    }

    fn or_anybody(&self, node: Option<NodeId>) -> Peer {
        match node.map(|node| self.0.pool.node(node)) {
            // Another node may still reach it, and passes the call on.
            Some(peer) if peer.is_down() => {
                peer.dial();
                self.anybody()
            }
            Some(peer) => peer,
            None => self.anybody(),
        }
    }

    /// One of those who hold a partition: in turn, those with a live link first. Where there is none yet, one is
    /// begun for next time.
    pub(in crate::client) fn holder(&self, partition: PartitionId) -> Peer {
        let holders: Vec<Peer> = {
            let picture = self.0.picture.read();
            let nodes = picture.holders.get(usize::from(partition.0));
            nodes.into_iter().flatten().map(|node| self.0.pool.node(*node)).collect()
        };
        let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
        let connected: Vec<&Peer> = holders.iter().filter(|peer| peer.connected()).collect();
        let turn_of = holders.get(turn % holders.len().max(1));
        if let Some(unknown) = turn_of.filter(|peer| !connected.is_empty() && !peer.connected()) {
            unknown.dial();
        }
        let chosen = match connected.get(turn % connected.len().max(1)) {
            Some(peer) => Some(*peer),
            None => turn_of,
        };
        chosen.cloned().unwrap_or_else(|| self.anybody())
    }

    /// Anybody: members in turn, those with a live link first.
    pub(in crate::client) fn anybody(&self) -> Peer {
        let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
        let picture = self.0.picture.read();
        let peers = picture.members.keys().map(|node| self.0.pool.node(*node));
        let connected: Vec<Peer> = peers.filter(Peer::connected).collect();
        if let Some(peer) = connected.get(turn % connected.len().max(1)) {
            return peer.clone();
        }
        let nodes: Vec<NodeId> = picture.members.keys().copied().collect();
        let endpoints = self.0.endpoints.read();
        let places = nodes.len() + endpoints.len();
        let place = turn % places.max(1);
        match (nodes.get(place), endpoints.get(place.saturating_sub(nodes.len()))) {
            (Some(node), _) => self.0.pool.node(*node),
            (None, Some(endpoint)) => self.0.pool.address_peer(endpoint),
            (None, None) => self.0.pool.address_peer(""),
        }
    }

    /// Takes note that asking about a partition failed.
    pub(in crate::client) fn failed(&self, partition: Option<PartitionId>) {
        if let Some(partition) = partition {
            let mut picture = self.0.picture.write();
            if let Some(leader) = picture.leaders.get_mut(usize::from(partition.0)) {
                *leader = None;
            }
        }
        self.refresh();
    }

    /// Takes note of what an answer tells besides: the epoch it came with, and who leads the partition if that is
    /// not who was asked. An election changes no epoch.
    pub(in crate::client) fn heard(
        &self,
        partition: Option<PartitionId>,
        executed: &message::Executed,
    ) {
        let (newer, leads) = {
            let picture = self.0.picture.read();
            let leader = convert::node_id(executed.leader);
            let known = leader.filter(|leader| picture.members.contains_key(leader));
            (executed.epoch > picture.epoch || leader != known, partition.zip(known))
        };
        if let Some((partition, leader)) = leads {
            let mut picture = self.0.picture.write();
            if let Some(known) = picture.leaders.get_mut(usize::from(partition.0)) {
                *known = Some(leader);
            }
        }
        if newer {
            self.refresh();
        }
    }

    /// Takes a new picture in the background, unless that is under way.
    fn refresh(&self) {
        if self.0.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let router = self.clone();
        tokio::spawn(async move {
            if let Err(error) = router.look(REFRESH).await {
                tracing::debug!(%error, "cannot refresh the routing table");
            }
            // With many callers waiting for a partition that nobody leads, this is asked for all the time.
            tokio::time::sleep(PAUSE).await;
            router.0.refreshing.store(false, Ordering::Release);
        });
    }

    /// Drops the link to a node that does not serve, so that a name leads to another of its addresses next time.
    fn ask_routes(
        &self,
        peer: Peer,
        timeout: Duration,
    ) -> impl Future<Output = Result<reply::Body>> {
        peer.call(message::Route {}.into(), timeout).inspect_err(move |error| {
            if error.is_not_serving()
                && self.0.endpoints.read().iter().any(|endpoint| is_dns_name(endpoint))
                && let Some(node) = peer.caller().and_then(|caller| caller.node)
            {
                self.0.pool.disconnect(node);
            }
        })
    }

    /// Asks everybody for routes at once, and takes the first answer.
    async fn look(&self, timeout: Duration) -> Result<()> {
        let (mut peers, asked) = (self.members(), Instant::now());
        peers.extend(
            self.0.endpoints.read().iter().map(|endpoint| self.0.pool.address_peer(endpoint)),
        );
        let mut answers: FuturesUnordered<_> =
            peers.into_iter().map(|peer| self.ask_routes(peer, timeout)).collect();
        let mut last = Error::new(Kind::Unavailable, "no node address is known");
        while let Some(answer) = answers.next().await {
            let taken = answer.and_then(|reply| match reply {
                reply::Body::Routes(routes) => self.take(routes, asked),
                _ => Err(Error::internal("unexpected reply type for a routing request")),
            });
            match taken {
                Ok(()) => return Ok(()),
                Err(_) if last.kind() == Kind::WrongCluster => {}
                Err(error) => last = error,
            }
        }
        let replaced = last.kind() == Kind::WrongCluster && !self.is_linked();
        let mut foreign = self.0.foreign.write();
        let now = Instant::now();
        let first = foreign.take().filter(Foreign::is_recent).map_or(now, |seen| seen.first);
        *foreign = replaced.then(|| Foreign { first, last: now, refusal: last.again() });
        Err(last)
    }

    /// Takes the first routes from the endpoints, and checks that all that answer belong to one cluster.
    async fn discover(&self, timeout: Duration) -> Result<()> {
        let (endpoints, asked) = (self.0.endpoints.read().clone(), Instant::now());
        let ask = |endpoint: &String| self.ask_routes(self.0.pool.address_peer(endpoint), timeout);
        let mut answers: FuturesUnordered<_> = endpoints.iter().map(ask).collect();
        let mut found = Err(Error::new(Kind::Unavailable, "no node address is known"));
        // Until one endpoint has answered, the calls' own timeouts end the wait.
        let (mut deadline, mut agreeing) = (Instant::now() + timeout + COMPARE, 0);
        while let Ok(Some(answer)) = tokio::time::timeout_at(deadline, answers.next()).await {
            agreeing += usize::from(answer.is_ok());
            match answer.and_then(|reply| self.take(reply.try_into()?, asked)) {
                Err(error) if error.kind() == Kind::WrongCluster => {
                    return Err(Error::new(
                        Kind::WrongCluster,
                        "the endpoints belong to different clusters; list those of one",
                    )
                    .with("endpoints", endpoints.join(","))
                    .because(error));
                }
                // A denial says more than an endpoint that is down.
                Err(_) if found.as_ref().is_err_and(|error| error.kind().is_denial()) => {}
                taken => found = found.or(taken),
            }
            if found.is_ok() {
                let wait = if agreeing * 2 > endpoints.len() { COMPARE_REST } else { COMPARE };
                deadline = deadline.min(Instant::now() + wait.min(timeout / 2));
            }
        }
        found
    }

    fn take(&self, routes: message::Routes, asked: Instant) -> Result<()> {
        let cluster = convert::cluster_id(&routes.cluster)?.ok_or_else(|| {
            Error::new(Kind::Unavailable, "the node has not joined a cluster yet")
        })?;
        let partitions = u16::try_from(routes.partitions).unwrap_or(0);
        if !partitions.is_power_of_two() {
            return Err(Error::internal("the routing table has an invalid partition count")
                .with("partitions", routes.partitions));
        }
        let mut picture = self.0.picture.write();
        if picture.cluster != ClusterId::default() && picture.cluster != cluster {
            return Err(Error::new(Kind::WrongCluster, "the node belongs to another cluster")
                .with("cluster", cluster)
                .with("expected", picture.cluster));
        }
        *self.0.foreign.write() = None;
        if routes.epoch < picture.epoch {
            return Err(Error::new(
                Kind::Unavailable,
                "the node's routing table is older than the client's",
            )
            .with("epoch", routes.epoch)
            .with("known", picture.epoch));
        }
        for member in &routes.members {
            self.0.pool.set_address(NodeId(member.node), &member.address);
        }
        self.0.layout.learn_routes(&routes);
        self.time().learn_from_routes(&routes, asked.elapsed());
        let nodes = |nodes: Vec<u64>| Vec::from_iter(nodes.into_iter().map(NodeId));
        let mut leaders = Vec::from_iter(routes.leaders.into_iter().map(convert::node_id));
        let mut holders = Vec::from_iter(routes.holders.into_iter().map(|it| nodes(it.nodes)));
        for leaf in routes.leaves {
            let at = usize::from(convert::partition_id(leaf.partition).0);
            leaders.resize(leaders.len().max(at + 1), None);
            holders.resize(holders.len().max(at + 1), Vec::new());
            if let (Some(leader), Some(holders)) = (leaders.get_mut(at), holders.get_mut(at)) {
                (*leader, *holders) = (convert::node_id(leaf.leader), nodes(leaf.holders));
            }
        }
        *picture = Picture {
            cluster,
            epoch: routes.epoch,
            leaders,
            holders,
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
        drop(tokio::time::timeout(PERIOD, lost).await);
        let Some(router) = router.upgrade().map(Router) else { return };
        // A refresh dials every member, so an open link is tried first.
        if router.is_linked() {
            let asked = Instant::now();
            let answer = router.anybody().call(message::Route {}.into(), REFRESH).await;
            if answer.and_then(|reply| router.take(reply.try_into()?, asked)).is_ok() {
                continue;
            }
        }
        router.refresh();
    }
}

#[cfg(test)]
#[path = "router_test.rs"]
mod tests;
