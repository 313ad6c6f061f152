//! The connection pool: dials, accepts and owns all links of one process.
//!
//! - `peer` is the handle for calling one process.
//! - `slots` maps each peer to its link and connection state.
//! - `incarnations` detects rolled-back data directories and duplicate node ids.

mod accept;
mod connect;
pub(super) mod incarnations;
pub(super) mod peer;
mod probe;
pub(super) mod slots;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use self::connect::dial;
use super::http::{self, Monitored};
use super::security::Security;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::incarnations::{Incarnations, Sequences};
use self::peer::Peer;
use self::slots::{Route, Slots, Target};
use super::accepted::Accepted;
use super::cluster_time::ClusterTime;
use super::gateway::Front;
use super::grpc;
use super::handler::{Caller, Handler, Origin};
use super::link::activity::Activity;
use super::link::handshake::Identity;
use super::link::inbound::{Budgets, Serving};
use super::link::{Ending, Lifeline, Link};
use super::message::{Hello, frame};
use crate::types::{ClusterId, Error, Kind, Limits, NodeId, Result, Seam, os};

/// How long a dial may take, from the name lookup to the other side's hello.
const DIAL: Duration = Duration::from_secs(3);
/// The least time between two warnings about failed handshakes.
const WARNINGS: Duration = Duration::from_secs(10);
/// How long `close` waits before it stops what has not stopped by itself.
const CLOSING: Duration = Duration::from_secs(2);
/// The most bytes that wait to be sent over one link, of nodes, and as many of clients.
const QUEUE_BYTES: usize = 64 * 1024 * 1024;

/// All links of one process: those it dialed and those it accepted. Cheap to clone; every clone may
/// be used from any thread. Owns all tasks that it starts; they end with [`Pool::close`], or when
/// the last pool and the last peer are dropped.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

/// The other side of a link whose handshake succeeded.
type Admitted = (Caller, Sequences);

pub(super) struct Inner {
    this: Weak<Inner>,
    identity: Mutex<Identity>,
    incarnations: Incarnations,
    bootstrapping: AtomicBool,
    /// The nodes that a search for a cluster has found, and the addresses that did not answer.
    discovered: Mutex<(Vec<u64>, Vec<String>)>,
    /// When a failed handshake was last logged.
    warned: Mutex<Option<Duration>>,
    handler: Mutex<Option<Arc<dyn Handler>>>,
    seam: Seam,
    time: ClusterTime,
    queue_bytes: usize,
    /// What each connection receives before it is read, in bytes.
    window: u32,
    names: grpc::Names,
    transport: Arc<grpc::Transport>,
    budgets: Budgets,
    runtime: Option<Handle>,
    pub(super) slots: Mutex<Slots>,
    linked: watch::Sender<BTreeSet<NodeId>>,
    stop: watch::Sender<bool>,
    tasks: Mutex<Option<JoinSet<()>>>,
}

impl Pool {
    /// A pool without links. To be made inside a tokio runtime, which then runs its tasks; made
    /// elsewhere, its calls fail with `Internal`.
    ///
    /// The handler answers what others ask; without one they get `Unsupported`. A link queues up to
    /// `limits.inflight_bytes` or 64 MiB, whichever is less, of what nodes say, and as much again of what
    /// clients do; all links together handle requests of up to `limits.inflight_bytes`, as much again of
    /// what replicas say to each other, and hold as much again of large answers that are not sent yet.
    pub fn new(
        identity: Identity,
        handler: Option<Arc<dyn Handler>>,
        limits: &Limits,
        seam: Seam,
    ) -> Pool {
        Pool::with_security(identity, handler, limits, seam, Security::default())
    }

    /// As [`new`](Pool::new), with TLS or other restrictions. The pool reloads the certificates until it is closed.
    pub fn with_security(
        identity: Identity,
        handler: Option<Arc<dyn Handler>>,
        limits: &Limits,
        seam: Seam,
        security: Security,
    ) -> Pool {
        let pool = Pool(Arc::new_cyclic(|this| Inner {
            this: Weak::clone(this),
            discovered: Mutex::new((Vec::from_iter(identity.node.map(|node| node.0)), Vec::new())),
            identity: Mutex::new(identity),
            incarnations: Incarnations::default(),
            bootstrapping: AtomicBool::new(false),
            warned: Mutex::default(),
            handler: Mutex::new(handler),
            time: ClusterTime::new(seam.clock.clone()),
            seam,
            queue_bytes: limits.inflight_bytes.min(QUEUE_BYTES),
            window: grpc::window(limits.inflight_bytes),
            names: grpc::Names::default(),
            transport: Arc::new(grpc::Transport::new(security)),
            budgets: Budgets::new(limits.inflight_bytes),
            runtime: Handle::try_current().ok(),
            slots: Mutex::new(Slots::default()),
            linked: watch::Sender::new(BTreeSet::new()),
            stop: watch::Sender::new(false),
            tasks: Mutex::new(Some(JoinSet::new())),
        }));
        if let Some(tls) = pool.security().tls.clone() {
            // Fails only outside a runtime, where every call fails too.
            drop(pool.0.spawn_until_closed(tls.watch()));
        }
        pool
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
    pub(crate) fn clients(&self) -> Vec<Arc<Accepted>> {
        self.0.transport.accepted.clients()
    }

    /// The wall clock of this process, in Unix milliseconds.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.0.seam.clock.wall_ms()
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
        self.0.spawn_until_closed(http::serve(listener, node))
    }

    /// Runs a task until the pool is closed or dropped.
    ///
    /// # Errors
    /// `Closed` after [`Pool::close`].
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        self.0.spawn_until_closed(task)
    }

    /// Says which cluster this process belongs to from now on, after joining or founding it. Links
    /// to processes of another one are closed, and so are those to nodes without one: they are to
    /// introduce themselves again.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.0.identity.lock().cluster = Some(cluster);
        let foreign = self.0.slots.lock().foreign(cluster);
        for link in foreign {
            link.end(Ending::new(
                Kind::Unavailable,
                "the connection was reset because the node joined a cluster",
            ));
        }
    }

    /// The cluster this process belongs to; for a client, the one that it met first.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.0.identity.lock().cluster
    }

    /// This process's incarnation and those of its peers.
    pub fn incarnations(&self) -> &Incarnations {
        &self.0.incarnations
    }

    /// Writes a node's address, `host:port`, into the book. A new address drops a link that is not
    /// up, and the pause after a failed dial.
    pub fn set_address(&self, node: NodeId, address: &str) {
        let dropped = self.0.slots.lock().set_address(node, address);
        for link in dropped {
            link.end(Ending::new(Kind::Unavailable, "the node's address has changed"));
        }
    }

    /// Ends the links to a node that has restarted. A child of its old process may keep them open.
    pub fn disconnect(&self, node: NodeId) {
        let links = self.0.slots.lock().all_to(node);
        for link in links {
            link.end(Ending::new(Kind::Unavailable, "the node has restarted"));
        }
    }

    /// A node's address, as last set or as last said by the node itself.
    pub fn address(&self, node: NodeId) -> Option<String> {
        self.0.slots.lock().address(node).map(|address| address.to_string())
    }

    /// The peer that is this node. If another one answers at its address, the link is closed and
    /// calls fail with `Unavailable`.
    pub fn node(&self, node: NodeId) -> Peer {
        Peer::remote(Arc::clone(&self.0), Target::Node(node))
    }

    /// The peer that is whoever answers at this address.
    pub fn address_peer(&self, address: &str) -> Peer {
        Peer::remote(Arc::clone(&self.0), Target::Address(address.into()))
    }

    /// The nodes with a live link, now and as it changes.
    pub fn linked(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.linked.subscribe()
    }

    /// Records that a node relays to all members but the `unlinked`; `None` if it does not relay.
    pub fn set_relay(&self, relay: NodeId, unlinked: Option<BTreeSet<NodeId>>) {
        let relays = &mut self.0.slots.lock().relays;
        match unlinked {
            Some(unlinked) => relays.insert(relay, unlinked),
            None => relays.remove(&relay),
        };
    }

    /// Accepts links on this listener until the pool is closed, and plain calls if there is a front for them.
    ///
    /// # Errors
    /// `Closed` after [`Pool::close`].
    pub fn serve(&self, listener: TcpListener, front: Option<Arc<dyn Front>>) -> Result<()> {
        let pool = Weak::clone(&self.0.this);
        let handler = self.0.handler.lock().clone();
        let accept = move |outgoing, incoming, door, origin| match pool.upgrade() {
            Some(pool) => pool.accept(outgoing, incoming, door, origin),
            None => Err(Ending::closed().error()),
        };
        self.0.spawn(grpc::server::serve(
            listener,
            self.0.window,
            self.0.transport.clone(),
            handler,
            Arc::new(accept),
            front,
            self.0.stop.subscribe(),
        ))
    }

    /// Ends all links and stops all tasks, within 2 s or little more. Calls that were not sent yet,
    /// and all later ones, answer `Closed`; the others `Timeout`.
    pub async fn close(&self) {
        let links = self.0.slots.lock().close();
        for link in links {
            link.end(Ending::closed());
        }
        self.0.stop.send_replace(true);
        let tasks = self.0.tasks.lock().take();
        if let Some(mut tasks) = tasks {
            let all = async { while tasks.join_next().await.is_some() {} };
            if tokio::time::timeout(CLOSING, all).await.is_err() {
                tasks.shutdown().await;
            }
        }
        self.0.handler.lock().take();
        self.0.linked.send_replace(BTreeSet::new());
    }
}

impl Inner {
    /// The link for a call, dialed if need be.
    pub(super) fn link(&self, target: &Target) -> Result<Arc<Link>> {
        let route = {
            let now = self.seam.clock.monotonic();
            self.slots
                .lock()
                .route(target, now, || Link::new(self.queue_bytes, Activity::default()))
        };
        match route? {
            Route::Link(link) => Ok(link),
            Route::Dial(link, address) => {
                let lifeline = Lifeline(Arc::clone(&link));
                let dial = dial(Weak::clone(&self.this), target.clone(), address, lifeline);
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
        let tasks = tasks.as_mut().ok_or_else(|| Ending::closed().error())?;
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

    /// Checks a hello. A client without a cluster adopts the first that it meets.
    fn admit(&self, hello: Hello, origin: Origin) -> Result<Admitted> {
        let mut identity = self.identity.lock();
        let caller = identity.admit(hello.clone(), self.seam.clock.wall_ms())?;
        // A client's link is never checked again, so the node must already have its cluster. Both sides enforce
        // that, because the other may be an older version.
        let unjoined = match (identity.node, caller.node) {
            (Some(_), None) => identity.cluster.is_none() && !hello.probe,
            (None, Some(_)) => caller.cluster.is_none(),
            _ => false,
        };
        if unjoined {
            let cause = "the node is not serving: it is still starting; retry later";
            return Err(Error::new(Kind::Unavailable, cause));
        }
        if identity.node.is_none() && identity.cluster.is_none() {
            identity.cluster = caller.cluster;
        }
        Ok((Caller { origin, ..caller }, self.incarnations.admit(&hello)?))
    }

    fn hello(&self, bulk: bool) -> frame::Body {
        let mut hello = self.identity.lock().hello(bulk, self.seam.clock.wall_ms());
        self.incarnations.introduce(&mut hello);
        if hello.node == 0 {
            hello.process = os::process_name();
        }
        if hello.cluster.is_empty() {
            (hello.discovered, hello.unanswered) = self.discovered.lock().clone();
        }
        hello.bootstrapping = self.bootstrapping.load(Ordering::SeqCst);
        frame::Body::Hello(hello)
    }

    /// Logs a failed handshake that an operator must know about.
    fn warn(&self, error: &Error) {
        let (now, mut warned) = (self.seam.clock.monotonic(), self.warned.lock());
        if error.kind() != Kind::Unavailable
            && error.kind() != Kind::Closed
            && warned.is_none_or(|then| now >= then + WARNINGS)
        {
            *warned = Some(now);
            tracing::warn!(%error, "handshake refused");
        }
    }

    fn opened(&self, link: &Arc<Link>, caller: &Arc<Caller>, dialed: Option<&Target>) -> Serving {
        link.open(caller);
        let is_client = self.identity.lock().node.is_none();
        {
            let mut slots = self.slots.lock();
            if slots.closed() {
                link.end(Ending::closed());
            } else {
                slots.opened(link, caller, dialed);
                if let Some(node) = caller.node.filter(|_| is_client && dialed.is_some()) {
                    slots.keep_one_link(node);
                }
                self.tell_linked(&slots);
            }
        }
        let handler = self.handler.lock().clone();
        Serving::new(Arc::clone(link), handler, Arc::clone(caller), self.budgets.clone())
    }

    fn lost(
        &self,
        link: &Arc<Link>,
        dialed: Option<&Target>,
        ending: &Ending,
        opened_at: Duration,
    ) {
        let now = self.seam.clock.monotonic();
        let lived = now.saturating_sub(opened_at);
        let mut slots = self.slots.lock();
        slots.lost(link, dialed, ending, lived, now, self.seam.entropy.next_u64());
        self.tell_linked(&slots);
    }

    /// To be called with the lock held, so that the last word is the newest.
    fn tell_linked(&self, slots: &Slots) {
        let linked = slots.linked();
        self.linked.send_if_modified(|told| {
            let changed = *told != linked;
            *told = linked;
            changed
        });
    }
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
