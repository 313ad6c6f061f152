//! The connection pool: dials, accepts and owns all links of one process.
//!
//! - `peer` is the handle for calling one process.
//! - `connect` dials a link and `accept` answers one. `probe` identifies a node without a link.
//! - `slots` maps each peer to its link and connection state.
//! - `spares` leaves out the links between spares.
//! - `naming` compares cluster names, and `versions` releases.
//! - `incarnations` detects rolled-back data directories and duplicate node ids.

mod accept;
mod connect;
pub(super) mod incarnations;
mod naming;
pub(super) mod peer;
mod probe;
pub(super) mod slots;
pub(super) mod spares;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore_runtime::{Restarts, os};
use kvcore_types::{ClusterId, Environment, Error, Kind, Limits, NodeId, Result};

use self::connect::dial;
use super::http::{self, Monitored};
use super::security::Security;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::incarnations::{Incarnations, Sequences};
use self::naming::{AdoptedName, Naming};
use self::peer::Peer;
use self::slots::{Route, Slots, Target};
use super::accepted::Accepted;
use super::cluster_time::ClusterTime;
use super::gateway::Gateway;
use super::grpc;
use super::handler::{Caller, Handler, Origin};
use super::link::activity::Activity;
use super::link::handshake::Identity;
use super::link::inbound::{Budgets, Dispatcher};
use super::link::{CloseOnDrop, CloseReason, Link};
use super::message::Hello;

/// Covers the name lookup, the connection and the handshake.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The minimum time between two warnings about failed handshakes.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// How long `close` waits before it aborts the remaining tasks.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The send queue limit of one link, applied separately to node and client traffic.
const QUEUE_BYTES: usize = 64 * 1024 * 1024;

/// All links of one process: those it dialed and those it accepted. Cheap to clone; every clone may
/// be used from any thread. Owns all tasks that it starts; they end with [`Pool::close`], or when
/// the last pool and the last peer are dropped.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

/// The other side of a link whose handshake succeeded.
type Admitted = (Caller, Sequences, AdoptedName);

pub(super) struct Inner {
    this: Weak<Inner>,
    identity: Mutex<Identity>,
    incarnations: Incarnations,
    naming: Mutex<Naming>,
    /// Whether this is a node with `join` addresses.
    joins: AtomicBool,
    /// Whether this is a member of a cluster whose feature level the previous release does not support.
    refuses_previous_release: AtomicBool,
    bootstrapping: AtomicBool,
    empty: AtomicBool,
    /// The nodes that a search for a cluster has found, and the addresses that did not answer.
    discovered: Mutex<(Vec<u64>, Vec<String>)>,
    /// When a failed handshake was last logged.
    warned: Mutex<Option<Duration>>,
    /// The nodes whose last dial failed because one side refused the other's credentials or version, and why.
    denials: Mutex<BTreeMap<NodeId, Error>>,
    handler: Mutex<Option<Arc<dyn Handler>>>,
    env: Environment,
    time: ClusterTime,
    queue_bytes: usize,
    /// The flow-control window of each connection, in bytes.
    window: u32,
    resolver: grpc::Resolver,
    transport: Arc<grpc::Transport>,
    budgets: Budgets,
    runtime: Option<Handle>,
    pub(super) slots: Mutex<Slots>,
    linked: watch::Sender<BTreeSet<NodeId>>,
    stop: watch::Sender<bool>,
    tasks: Mutex<Option<JoinSet<()>>>,
}

impl Pool {
    /// Creates an empty pool whose tasks run on the current Tokio runtime. Without one, calls fail with `Internal`.
    ///
    /// Without a handler, incoming requests fail with `Unsupported`. Each link queues up to `limits.inflight_bytes`,
    /// capped at 64 MiB, of node traffic and the same of client traffic. Across all links, `limits.inflight_bytes`
    /// applies separately to Raft requests, other requests and unsent large replies.
    pub fn new(
        identity: Identity,
        handler: Option<Arc<dyn Handler>>,
        limits: &Limits,
        env: Environment,
    ) -> Pool {
        Pool::with_security(identity, handler, limits, env, Security::default())
    }

    /// As [`new`](Pool::new), with TLS or other restrictions. The pool reloads the certificates until it is closed.
    pub fn with_security(
        identity: Identity,
        handler: Option<Arc<dyn Handler>>,
        limits: &Limits,
        env: Environment,
        security: Security,
    ) -> Pool {
        Pool::with_restarts(identity, handler, limits, env, security, Restarts::default())
    }

    /// As [`with_security`](Pool::with_security), for a node whose record of restarts outlives the pool.
    pub fn with_restarts(
        identity: Identity,
        handler: Option<Arc<dyn Handler>>,
        limits: &Limits,
        env: Environment,
        security: Security,
        restarts: Restarts,
    ) -> Pool {
        let pool = Pool(Arc::new_cyclic(|this| Inner {
            this: Weak::clone(this),
            discovered: Mutex::new((Vec::from_iter(identity.node.map(|node| node.0)), Vec::new())),
            identity: Mutex::new(identity),
            incarnations: Incarnations::default(),
            bootstrapping: AtomicBool::new(false),
            empty: AtomicBool::new(false),
            naming: Mutex::default(),
            joins: AtomicBool::new(false),
            refuses_previous_release: AtomicBool::new(false),
            warned: Mutex::default(),
            denials: Mutex::default(),
            handler: Mutex::new(handler),
            time: ClusterTime::new(env.clock.clone()),
            env,
            queue_bytes: limits.inflight_bytes.min(QUEUE_BYTES),
            window: grpc::window(limits.inflight_bytes),
            resolver: grpc::Resolver::default(),
            transport: Arc::new(grpc::Transport::new(security, restarts)),
            budgets: Budgets::new(limits.inflight_bytes),
            runtime: Handle::try_current().ok(),
            slots: Mutex::new(Slots::default()),
            linked: watch::Sender::new(BTreeSet::new()),
            stop: watch::Sender::new(false),
            tasks: Mutex::new(Some(JoinSet::new())),
        }));
        if let Some(tls) = pool.security().tls.clone() {
            let watch =
                pool.restarts().supervise("certificates", tls, |tls| Box::pin(tls.clone().watch()));
            // Fails only outside a runtime, where every call fails too.
            drop(pool.0.spawn_until_closed(watch));
        }
        pool
    }

    /// Supervises the tasks of this node or client.
    pub fn restarts(&self) -> &Restarts {
        &self.0.transport.restarts
    }

    /// The security settings.
    pub fn security(&self) -> &Security {
        &self.0.transport.security
    }

    /// All open accepted connections, and those without TLS.
    pub fn connections(&self) -> (usize, usize) {
        self.0.transport.connections()
    }

    /// The open connections of clients.
    pub fn clients(&self) -> Vec<Arc<Accepted>> {
        self.0.transport.accepted.clients()
    }

    /// The wall clock of this process, in Unix milliseconds.
    pub fn wall_ms(&self) -> u64 {
        self.0.env.clock.wall_ms()
    }

    /// A random number.
    pub fn random(&self) -> u64 {
        self.0.env.entropy.next_u64()
    }

    /// Cluster time, as this process knows it.
    pub fn time(&self) -> &ClusterTime {
        &self.0.time
    }

    /// Serves metrics and probes over HTTP until the pool is closed.
    ///
    /// # Errors
    /// `Closed` after [`Pool::close`].
    pub fn serve_http(&self, listener: TcpListener, node: Arc<dyn Monitored>) -> Result<()> {
        let serve = self.restarts().supervise("http", (listener, node), |(listener, node)| {
            Box::pin(http::serve(listener, node.clone()))
        });
        self.0.spawn_until_closed(serve)
    }

    /// Runs a task until the pool is closed or dropped.
    ///
    /// # Errors
    /// `Closed` after [`Pool::close`].
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        self.0.spawn_until_closed(task)
    }

    /// Sets this process's cluster after a join or bootstrap. Closes links to other clusters, and to nodes without a
    /// cluster, which must repeat the handshake.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.0.identity.lock().cluster = Some(cluster);
        let foreign = self.0.slots.lock().links_outside_cluster(cluster);
        for link in foreign {
            link.end(CloseReason::new(
                Kind::Unavailable,
                "the connection was reset because the node joined a cluster",
            ));
        }
    }

    /// The cluster this process belongs to; for a client, the first that it connected to.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.0.identity.lock().cluster
    }

    /// This process's incarnation and those of its peers.
    pub fn incarnations(&self) -> &Incarnations {
        &self.0.incarnations
    }

    /// Why the link to a node was lost or could not be opened, if it is down.
    pub fn outage(&self, node: NodeId) -> Option<Error> {
        self.0.slots.lock().outage(&Target::Node(node)).map(CloseReason::error)
    }

    /// Sets a node's `host:port`. A change cancels dials in progress and resets the backoff.
    pub fn set_address(&self, node: NodeId, address: &str) {
        let dropped = self.0.slots.lock().set_address(node, address);
        for link in dropped {
            link.end(CloseReason::new(Kind::Unavailable, "the node's address has changed"));
        }
    }

    /// Ends the links to a node that has restarted. A child of its old process may keep them open.
    pub fn disconnect(&self, node: NodeId) {
        let links = self.0.slots.lock().all_to(node);
        for link in links {
            link.end(CloseReason::new(Kind::Unavailable, "the node has restarted"));
        }
    }

    /// A node's address, as last set or as last advertised by the node itself.
    pub fn address(&self, node: NodeId) -> Option<String> {
        self.0.slots.lock().address(node).map(|address| address.to_string())
    }

    /// A handle for a node. If another node is at its address, the link is closed and calls fail with `Unavailable`.
    pub fn node(&self, node: NodeId) -> Peer {
        Peer::remote(Arc::clone(&self.0), Target::Node(node))
    }

    /// A handle for any process at this address.
    pub fn address_peer(&self, address: &str) -> Peer {
        Peer::remote(Arc::clone(&self.0), Target::Address(address.into()))
    }

    /// Watches the set of nodes with a live link.
    pub fn linked(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.linked.subscribe()
    }

    /// Records to which members a node relays; `None` if it does not.
    pub fn set_relay(&self, relay: NodeId, to: Option<slots::RelaysTo>) {
        let relays = &mut self.0.slots.lock().relays;
        match to {
            Some(to) => relays.insert(relay, to),
            None => relays.remove(&relay),
        };
    }

    /// Serves links, and public RPCs if there is a gateway, until the pool is closed.
    ///
    /// # Errors
    /// `Closed` after [`Pool::close`].
    pub fn serve(&self, listener: TcpListener, gateway: Option<Arc<dyn Gateway>>) -> Result<()> {
        let pool = Weak::clone(&self.0.this);
        let handler = self.0.handler.lock().clone();
        let accept = move |outgoing, incoming, guard, origin| match pool.upgrade() {
            Some(pool) => pool.accept(outgoing, incoming, guard, origin),
            None => Err(CloseReason::closed().error()),
        };
        self.0.spawn(grpc::server::serve(
            listener,
            self.0.window,
            self.0.transport.clone(),
            handler,
            Arc::new(accept),
            gateway,
            self.0.stop.subscribe(),
        ))
    }

    /// Closes all links and stops all tasks, within about 2 s. Unsent and later calls fail with `Closed`, and sent ones
    /// with `Timeout`.
    pub async fn close(&self) {
        let links = self.0.slots.lock().close();
        for link in links {
            link.end(CloseReason::closed());
        }
        self.0.stop.send_replace(true);
        let tasks = self.0.tasks.lock().take();
        if let Some(mut tasks) = tasks {
            let all = async { while tasks.join_next().await.is_some() {} };
            if tokio::time::timeout(CLOSE_TIMEOUT, all).await.is_err() {
                tasks.shutdown().await;
            }
        }
        self.0.handler.lock().take();
        self.0.linked.send_replace(BTreeSet::new());
    }
}

impl Inner {
    /// The link for a call, dialed if necessary.
    pub(super) fn link(&self, target: &Target) -> Result<Arc<Link>> {
        let route = {
            let now = self.env.clock.monotonic();
            self.slots
                .lock()
                .route(target, now, || Link::new(self.queue_bytes, Activity::default()))
        };
        match route? {
            Route::Link(link) => Ok(link),
            Route::Dial(link, address) => {
                let close_on_drop = CloseOnDrop(Arc::clone(&link));
                let dial = dial(Weak::clone(&self.this), target.clone(), address, close_on_drop);
                self.spawn(dial).map(|()| link)
            }
        }
    }

    /// The open link that a call would take.
    pub(super) fn current(&self, target: &Target) -> Option<Arc<Link>> {
        self.slots.lock().current(target).cloned()
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        let mut tasks = self.tasks.lock();
        let tasks = tasks.as_mut().ok_or_else(|| CloseReason::closed().error())?;
        let runtime = self.runtime.as_ref().ok_or_else(|| {
            Error::internal("the connection pool was created outside a Tokio runtime")
        })?;
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(task, runtime);
        Ok(())
    }

    fn spawn_until_closed(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        let mut stop = self.stop.subscribe();
        self.spawn(async move {
            tokio::select! {
                () = task => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        })
    }

    /// Validates a handshake. A client without a cluster adopts the peer's.
    fn admit(&self, hello: Hello, origin: Origin, dialed: bool) -> Result<Admitted> {
        let mut identity = self.identity.lock();
        // The name comes first, because a client passes over another name but not over another cluster id.
        let mut naming = self.naming.lock();
        naming.check(&hello, dialed)?;
        let caller = identity.admit(hello.clone(), self.env.clock.wall_ms())?;
        self.check_version(&hello)?;
        // A client's link is never checked again, so the node must already have its cluster.
        let is_starting = identity.node.is_some() && identity.cluster.is_none();
        if is_starting && caller.node.is_none() && !hello.probe {
            let handler = self.handler.lock().clone();
            return Err(Error::still_starting(
                handler.and_then(|handler| handler.start_progress()),
            ));
        }
        if identity.node.is_none() && identity.cluster.is_none() {
            identity.cluster = caller.cluster;
        }
        let sequences = self.incarnations.admit(&hello)?;
        let name = identity.node.and(caller.node).and_then(|_| naming.adopt(hello.cluster_name));
        Ok((Caller { origin, ..caller }, sequences, name))
    }

    fn hello(&self, bulk: bool) -> Hello {
        let mut hello = self.identity.lock().hello(bulk, self.env.clock.wall_ms());
        self.incarnations.fill_handshake(&mut hello);
        if hello.node == 0 {
            hello.process = os::process_name();
        }
        if hello.cluster.is_empty() {
            (hello.discovered, hello.unanswered) = self.discovered.lock().clone();
        }
        hello.bootstrapping = self.bootstrapping.load(Ordering::SeqCst);
        hello.cluster_name = self.naming.lock().given.clone().unwrap_or_default();
        hello
    }

    /// Logs a failed handshake that an operator must know about.
    fn warn(&self, error: &Error) {
        let now = self.env.clock.monotonic();
        let mut warned = self.warned.lock();
        if error.kind() != Kind::Unavailable
            && error.kind() != Kind::Closed
            && warned.is_none_or(|then| now >= then + WARNING_INTERVAL)
        {
            *warned = Some(now);
            tracing::warn!(%error, "handshake refused");
        }
    }

    fn opened(
        &self,
        link: &Arc<Link>,
        caller: &Arc<Caller>,
        dialed: Option<&Target>,
    ) -> Dispatcher {
        link.open(caller);
        let is_client = self.identity.lock().node.is_none();
        {
            let mut slots = self.slots.lock();
            if slots.closed() {
                link.end(CloseReason::closed());
            } else {
                slots.opened(link, caller, dialed);
                if let Some(node) = caller.node.filter(|_| is_client && dialed.is_some()) {
                    slots.keep_one_link(node);
                }
                self.publish_linked(&slots);
            }
        }
        let handler = self.handler.lock().clone();
        Dispatcher::new(Arc::clone(link), handler, Arc::clone(caller), self.budgets.clone())
    }

    fn lost(
        &self,
        link: &Arc<Link>,
        dialed: Option<&Target>,
        reason: &CloseReason,
        opened_at: Duration,
    ) {
        let now = self.env.clock.monotonic();
        let uptime = now.saturating_sub(opened_at);
        let mut slots = self.slots.lock();
        slots.lost(link, dialed, reason, uptime, now, self.env.entropy.next_u64());
        self.publish_linked(&slots);
    }

    /// Call with the lock held, so that updates are published in order.
    fn publish_linked(&self, slots: &Slots) {
        let linked = slots.linked();
        self.linked.send_if_modified(|published| {
            let changed = *published != linked;
            *published = linked;
            changed
        });
    }
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
