//! `Node`: starts and stops an in-process cluster member, and owns its runtime.

mod clients;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kvcore_client::LocalNode;
use kvcore_node::{Current, Departure, Status, Supervisor, has_single_file_state, prepare_owner};
use kvcore_runtime::os::Owner;
use kvcore_types::config::{NO_START_TIMEOUT, NodeConfig};
use kvcore_types::{ClusterId, Error, Kind, NodeId, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::clients::Clients;
use super::client::Client;
use super::config::options::CallOptions;
use super::config::{input, location};
use super::drain::{Drainer, Registration};
use super::execution::callbacks::in_callback;
use super::execution::op::Op;
use super::execution::runtime::{Runtime, enter, workers};
use super::execution::starts;
use super::participant::warn_unless_closed;
use super::process::{exit, fork, system};

/// How long a failed or cancelled start waits for uninterruptible work, such as log replay.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(600);

/// How often a leave checks whether it was cancelled.
const LEAVE_POLL: Duration = Duration::from_millis(200);

/// A node: it holds replicas, votes, and serves clients. Cheap to clone, usable from any thread; it runs until
/// it is closed or its last handle is dropped.
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    id: NodeId,
    current: Arc<Current>,
    listen: String,
    address: String,
    http: Option<String>,
    clients: Arc<Clients>,
    drainer: Arc<Drainer>,
    closed: watch::Sender<bool>,
    departed: watch::Receiver<Option<Departure>>,
    handle: Handle,
    generation: u64,
    /// Locked throughout a close.
    lifecycle: Mutex<Lifecycle>,
}

struct Lifecycle {
    running: Option<Running>,
    close_result: Result<()>,
}

struct Running {
    node: Supervisor,
    runtime: Arc<Runtime>,
    /// `None` in a shared store, whose participants are registered instead.
    registration: Option<Arc<Registration>>,
}

impl Running {
    fn close(self, drain: Option<Duration>) -> Result<()> {
        let Running { node, runtime, registration } = self;
        let closed = Op::spawn(runtime.handle(), node.close(drain)).wait();
        drop((registration, runtime));
        closed
    }
}

impl Node {
    /// Starts a node. Completes once it is a cluster member and can serve requests. On failure or cancellation
    /// nothing is left running, and the directory and port are released. Cancellation waits for a log replay in
    /// progress to finish.
    ///
    /// # Errors
    /// `InvalidArgument` (an option out of range, an address in use, a directory in use, settings that differ
    /// from the cluster's), `WrongCluster` (the directory belongs to another cluster than the members to join),
    /// `Unavailable` (no member to join responded in time), `Forked` (a node on disk in a child of a process
    /// that had one open), `Corruption`, `StorageFull`, `Unsupported`, `Internal`.
    pub fn start(config: NodeConfig) -> Op<Node> {
        Node::launch(config, true, None)
    }

    /// With `drain`, an ephemeral node drains when its start is cancelled or its process is told to stop. In a shared
    /// store, the participants decide that, and have found the directory's `owner`.
    pub(super) fn launch(mut config: NodeConfig, drain: bool, owner: Option<Owner>) -> Op<Node> {
        if let Err(error) = prepare(&mut config) {
            return Op::ready(Err(error));
        }
        if config.data_dir.is_some()
            && let Err(error) = fork::register_engine()
        {
            return Op::ready(Err(error));
        }
        let owner = owner.map(Ok).or_else(|| config.data_dir.as_mut().map(prepare_owner));
        let start_runtime = |owner| Runtime::start_as(owner, "distkv-node", workers(8));
        let runtime = match owner.unwrap_or(Ok(Owner::default())).and_then(start_runtime) {
            Ok(runtime) => runtime,
            Err(error) => return Op::ready(Err(error)),
        };
        let handle = runtime.handle().clone();
        let limits = config.limits.clone();
        let local_reads = config.local_reads;
        config.is_shared = !drain;
        let mut supervisor = Supervisor::default();
        let start = supervisor.start(config.clone(), system::environment(), !drain);
        let drainer = Drainer::of_node(supervisor.drain.clone());
        let registration = drain.then(|| drainer.register());
        let (start, tracked) = if drain { starts::track(&config, start) } else { (start, None) };
        Op::spawn_with_finalizer(&handle.clone(), start, move |started| {
            let _tracked = tracked;
            let watching = supervisor.watch(|node, current, peer, departed| Inner {
                id: node.id(),
                clients: Clients::new(
                    current.clone(),
                    (node.cluster(), node.partitions(), peer),
                    limits,
                    local_reads,
                ),
                current,
                listen: node.listen_address().to_string(),
                address: node.address().to_owned(),
                http: node.http_address().map(|address| address.to_string()),
                drainer,
                closed: watch::Sender::new(false),
                departed,
                handle: handle.clone(),
                generation: fork::generation(),
                lifecycle: Mutex::new(Lifecycle { running: None, close_result: Ok(()) }),
            });
            match started.and_then(|()| handle.block_on(watching)) {
                Ok(mut inner) => {
                    inner.lifecycle.get_mut().running =
                        Some(Running { node: supervisor, runtime, registration });
                    Ok(Node(Arc::new(inner)))
                }
                Err(error) => {
                    let closing = handle.spawn(supervisor.close(drain.then_some(Duration::MAX)));
                    let closed = handle.block_on(closing).unwrap_or(Ok(()));
                    // Exiting while the engine is still opening would crash, because C++ destroys its statics first.
                    runtime.shutdown(CLEANUP_TIMEOUT);
                    // Printed too, because whoever cancels a start rarely waits for its result.
                    warn_unless_closed(closed.as_ref().copied().map_err(Error::duplicate));
                    match closed {
                        Err(unclean) if error.kind() == Kind::Cancelled => Err(unclean),
                        _ => Err(error),
                    }
                }
            }
        })
    }

    /// The id with which the node started. An ephemeral node that has to join again gets another, which
    /// [`status`](Node::status) reports.
    pub fn id(&self) -> NodeId {
        self.0.id
    }

    /// The cluster it belongs to. That changes if it joins a recovered one.
    pub fn cluster(&self) -> ClusterId {
        *self.0.current.cluster().borrow()
    }

    /// The listen address as `host:port`, including an automatically assigned port.
    pub fn listen_address(&self) -> String {
        self.0.listen.clone()
    }

    /// The address advertised to other nodes and clients.
    pub fn address(&self) -> String {
        self.0.address.clone()
    }

    /// Where it serves metrics and probes, `host:port`; `None` without `http_listen`.
    pub fn http_address(&self) -> Option<String> {
        self.0.http.clone()
    }

    /// The node's metrics in the Prometheus text format, as at `/metrics`.
    ///
    /// # Errors
    /// `Closed`, `Forked`.
    pub fn metrics(&self) -> Op<String> {
        match self.client() {
            Ok(_) => Op::spawn(&self.0.handle, self.0.current.metrics()),
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// Returns an in-process client of this node. It follows the node into a recovered cluster.
    ///
    /// # Errors
    /// `Closed`.
    pub fn client(&self) -> Result<Client> {
        self.client_with_timeout(crate::api::ClientOptions::default().timeout)
    }

    /// As [`client`](Node::client), with the timeout of calls that do not set one.
    #[doc(hidden)]
    pub fn client_with_timeout(&self, timeout: std::time::Duration) -> Result<Client> {
        let inner = &self.0;
        fork::check(inner.generation)?;
        if *inner.closed.borrow() {
            return Err(Error::new(Kind::Closed, "the node is closed"));
        }
        let closed = inner.closed.subscribe();
        let (cluster, client) = inner.clients.client();
        if let Some(_entered) = enter(&inner.handle) {
            inner.clients.follow(&client, cluster);
        }
        Ok(Client::in_process(
            client,
            timeout,
            inner.handle.clone(),
            inner.clients.has_local_reads(),
            closed,
            inner.drainer.clone(),
        ))
    }

    /// Returns the status of the node and its cluster.
    ///
    /// # Errors
    /// `Closed`.
    pub fn status(&self) -> Op<Status> {
        match self.client() {
            Ok(client) => client.status(),
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// Moves the replicas and the vote of an ephemeral node to other members. It keeps serving until it is closed.
    ///
    /// # Errors
    /// As [`Client::drain`].
    pub fn drain(&self) -> Op<()> {
        self.client().map_or_else(|error| Op::ready(Err(error)), |client| client.drain())
    }

    /// Decommissions this node: its replicas move to other nodes, then it is removed. Completes, with no
    /// timeout, once it is no longer a member; close it then. Cancelling stops only the wait;
    /// [`Client::cancel_leave`] stops the leave, and this call then fails with `Cancelled`.
    ///
    /// # Errors
    /// `InvalidArgument` if no node would remain to hold its replicas, or if it is needed while others are down;
    /// `Unavailable` if the request cannot be committed in time; `Closed`, `Cancelled`.
    pub fn leave(&self) -> Op<()> {
        let client = match self.client() {
            Ok(client) => client,
            Err(error) => return Op::ready(Err(error)),
        };
        let id = self.0.current.id();
        let departed = self.0.departed.clone();
        let closed = self.0.closed.subscribe();
        Op::spawn(&self.0.handle, async move {
            client.leave(id, CallOptions::default()).await?;
            tokio::select! {
                biased;
                result = wait_for_departure(departed, closed) => result,
                () = leave_cancelled(&client) => Err(Error::new(Kind::Cancelled, "the leave was cancelled")),
            }
        })
    }

    /// Completes once the node has left the cluster, was removed, or has failed fatally. It then serves no
    /// requests and should be closed.
    ///
    /// # Errors
    /// `Corruption` if its storage as a whole is corrupt; `Closed` when it is closed before that, `Cancelled`.
    pub fn departed(&self) -> Op<()> {
        if let Err(error) = self.client() {
            return Op::ready(Err(error));
        }
        if let Some(departure) = &*self.0.departed.borrow() {
            return Op::ready(departure.outcome());
        }
        let departed = self.0.departed.clone();
        let closed = self.0.closed.subscribe();
        Op::spawn(&self.0.handle, wait_for_departure(departed, closed))
    }

    /// Stops the node. Blocks until calls in flight have ended, all acknowledged writes are on disk, all threads
    /// have exited, and the directory and port are released, even if clients of the node still exist. Repeated
    /// and concurrent calls return the same result.
    ///
    /// An ephemeral node first moves its replicas to other members. If that takes longer than `drain_timeout`, it logs what
    /// remains, and stops anyway.
    ///
    /// # Errors
    /// Any shutdown error, and one if an ephemeral node with an archive leaves acknowledged writes only on its own disk; the
    /// node is closed regardless. `WouldDeadlock` inside a callback or a task of an asynchronous runtime, which may not
    /// block: nothing is closed.
    pub fn close(&self) -> Result<()> {
        self.0.close(Some(Duration::MAX))
    }

    /// For the destructors of bindings: as [`close`](Node::close), but it prints the error. Where it may not block, the node
    /// closes with its last handle.
    #[doc(hidden)]
    pub fn close_or_warn(&self) {
        if may_wait() {
            warn_unless_closed(self.close());
        }
    }

    /// Returns a client like that of a shared store's host, because the simulation has no shared stores. Blocks.
    ///
    /// # Errors
    /// `Unavailable` if the node does not answer.
    #[cfg(feature = "planted")]
    pub fn routed_client(&self) -> Result<Client> {
        use kvcore_client::{HostedNode, Router};
        use kvcore_rpc::{Identity, Pool};

        let options = crate::api::ClientOptions::default();
        let runtime = Runtime::start("distkv-client", 1)?;
        let identity = Identity { cluster: Some(self.cluster()), ..Identity::default() };
        let limits = options.limits.clone();
        let endpoints = vec![self.address()];
        let connect = async move {
            let pool = Pool::new(identity, None, &limits, system::environment());
            Ok((pool.clone(), Router::connect(pool, endpoints, Duration::from_secs(2)).await?))
        };
        let (pool, router) = Op::spawn(runtime.handle(), connect).wait()?;
        let hosted = Arc::<HostedNode>::default();
        hosted.update(self.local());
        router.set_hosted(hosted, self.0.clients.has_local_reads());
        let target = super::client::Target::Cluster;
        Ok(Client::routed(pool, router, target, options, runtime, None).with_cache())
    }

    /// A handle for in-process calls that bypass the network.
    pub(super) fn local(&self) -> LocalNode {
        let current = self.0.current.clone();
        let (cluster, peer) = self.0.clients.peer();
        LocalNode {
            id: Box::new(move || current.id()),
            cluster,
            peer,
            runtime: self.0.handle.clone(),
        }
    }

    /// Closes the node with a further limit on its drain, or without a drain.
    pub(super) fn stop(&self, drain: Option<Duration>) -> Result<()> {
        self.0.close(drain)
    }
}

/// Validates a node's options, and resolves its addresses and paths.
pub(super) fn prepare(config: &mut NodeConfig) -> Result<()> {
    config.start_timeout = config.start_timeout.min(NO_START_TIMEOUT);
    let tls = config.tls.is_enabled();
    let join = config.join.iter().map(|address| input::endpoint(address, tls));
    config.join = join.collect::<Result<_>>()?;
    config.validate()?;
    if let Some(dir) = &config.data_dir {
        if dir.to_str().and_then(location::strip_scheme).is_some() && !dir.exists() {
            let cause = "the data directory is a distkv:// URL; pass a URL to connect instead";
            return Err(Error::invalid_argument(cause));
        }
        // A store that exists under such a name still opens.
        if !dir.exists() {
            input::check_directory("data_dir", dir)?;
        }
        prepare_storage(&input::resolve_path(dir))?;
    }
    if let Some(dir) = &config.backup.dir {
        input::check_directory("backup_dir", dir)?;
    }
    config.data_dir.iter_mut().for_each(input::make_absolute);
    config.backup.dir.iter_mut().for_each(input::make_absolute);
    config.archive.location.iter_mut().for_each(input::make_absolute_unless_url);
    config.tls.paths().for_each(input::make_absolute);
    fork::install_handlers();
    Ok(())
}

/// Refuses a data directory in a build without RocksDB, unless such a build of an earlier version has written it.
pub(super) fn prepare_storage(dir: &Path) -> Result<()> {
    if cfg!(any(feature = "rocksdb", feature = "planted", test)) || has_single_file_state(dir) {
        exit::install_handler();
        return Ok(());
    }
    let cause = "this client-only build cannot use a data directory; enable the cargo feature `rocksdb`, connect to a cluster, or start a node in memory";
    Err(Error::new(Kind::Unsupported, cause))
}

/// Returns when the node's status changes from leaving to not leaving.
async fn leave_cancelled(client: &Client) {
    let mut seen_leaving = false;
    loop {
        match client.status().await {
            Ok(status) if seen_leaving && !status.leaving => return,
            Ok(status) => seen_leaving = status.leaving,
            Err(_) => {}
        }
        tokio::time::sleep(if seen_leaving { LEAVE_POLL } else { LEAVE_POLL / 20 }).await;
    }
}

async fn wait_for_departure(
    mut departed: watch::Receiver<Option<Departure>>,
    mut closed: watch::Receiver<bool>,
) -> Result<()> {
    tokio::select! {
        biased;
        // A stopping node drops this sender, but `closed` is set first.
        Ok(departure) = departed.wait_for(Option::is_some) => {
            departure.as_ref().map_or(Ok(()), Departure::outcome)
        }
        _ = closed.wait_for(|closed| *closed) => Err(Error::new(Kind::Closed, "the node is closed")),
    }
}

/// Whether this thread may block on shutdown. A callback or task may be running on the node's own threads.
fn may_wait() -> bool {
    !in_callback() && Handle::try_current().is_err()
}

impl Inner {
    fn close(&self, drain: Option<Duration>) -> Result<()> {
        fork::check(self.generation)?;
        if !may_wait() {
            return Err(Error::new(
                Kind::WouldDeadlock,
                "a node cannot be closed inside a callback or an asynchronous task",
            ));
        }
        // A concurrent close blocks here until the first has finished.
        let mut lifecycle = self.lifecycle.lock();
        if let Some(running) = lifecycle.running.take() {
            self.closed.send_replace(true);
            lifecycle.close_result =
                running.close(drain.map(|limit| limit.min(self.drainer.time_left())));
        }
        lifecycle.close_result.as_ref().copied().map_err(Error::duplicate)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if fork::check(self.generation).is_err() {
            // The node's files and threads belong to the parent process.
            std::mem::forget(self.lifecycle.get_mut().running.take());
            return;
        }
        if !may_wait() {
            // The node stops in the background. Only an ephemeral one needs a close to lose no data.
            self.closed.send_replace(true);
            let running = self.lifecycle.get_mut().running.take();
            if let Some((running, limit)) = running.zip(self.drainer.limit()) {
                drop(Op::on_thread("distkv-close", move || {
                    warn_unless_closed(running.close(Some(limit)));
                    Ok(())
                }));
            }
            return;
        }
        if self.lifecycle.get_mut().running.is_some() {
            warn_unless_closed(self.close(Some(Duration::MAX)));
        }
    }
}

#[cfg(test)]
#[path = "node_test.rs"]
mod tests;
