//! `Client`: how it is made and closed, and how it starts an operation. The operations are in `kv`, `coordination` and `admin`.

mod connection;

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_client::{Router, RoutingMode};
use kvcore_rpc::Pool;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

pub(super) use self::connection::Connection;
use super::config::client_options::ClientOptions;
use super::config::options::CallOptions;
use super::drain::Drainer;
use super::execution::op::{Op, may_wait, panicked};
use super::execution::runtime::{Runtime, enter};
pub use super::kv::results::{Changed, Entry};
use super::participant::{Participant, warn_unless_closed};
use super::process::{fork, stack, system};

/// A handle for key-value operations, through an in-process node or over the network. Cheap to clone, usable
/// from any thread; all clones share one session and are closed together.
///
/// In the source, `client.rs` starts operations and closes the client. `connect.rs` and `shared.rs` open one, and `reconnect.rs`
/// replaces it after a fork. The operations are in the folder of their topic: `kv` for keys, scans and transactions,
/// `coordination` for TTLs, leases, locks, queues and watches, and `admin` for the cluster, access control and backups.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    /// The first one. Calls go to the latest, which is another after a recovery.
    client: kvcore_client::AsyncClient,
    timeout: Duration,
    local_reads: bool,
    closed: watch::Sender<bool>,
    /// For a client over a node: whether the node is closed.
    node_closed: Option<watch::Receiver<bool>>,
    handle: Handle,
    origin: Option<Box<Origin>>,
    generation: u64,
    /// Keeps the shared runtime alive until the client is closed. An in-process client uses its node's runtime.
    runtime: Mutex<Option<Arc<Runtime>>>,
    /// For a shared store: the thread that hosts the node or stands by.
    participant: Mutex<Option<Participant>>,
    drainer: Option<Arc<Drainer>>,
    /// For a snapshot: the client that it was taken from, until the snapshot is closed.
    parent: Option<Mutex<Option<Client>>>,
}

/// How a thin client was opened.
pub(super) struct Origin {
    pub(super) target: Target,
    pub(super) options: ClientOptions,
    pub(super) connection: Arc<Connection>,
}

#[derive(Clone)]
pub(super) enum Target {
    Cluster,
    SharedStore(Box<NodeConfig>),
}

impl Client {
    /// The timeout of calls that do not set one.
    pub fn default_timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Whether this is a client of a shared store, whose node this process may run.
    pub fn is_shared_store(&self) -> bool {
        self.origin().is_some_and(|origin| matches!(origin.target, Target::SharedStore(_)))
    }

    /// Whether this client's node or shared store was opened with `local_reads`. False for a client of a remote cluster.
    pub fn has_local_reads(&self) -> bool {
        self.0.local_reads
    }

    /// A thin client over a connected router.
    pub(super) fn routed(
        pool: Pool,
        router: Router,
        target: Target,
        options: ClientOptions,
        runtime: Arc<Runtime>,
        participant: Option<Participant>,
    ) -> Client {
        let local_reads = matches!(&target, Target::SharedStore(node) if node.local_reads);
        participant
            .iter()
            .for_each(|participant| router.set_hosted(participant.node.clone(), local_reads));
        let connection = Arc::new(Connection::new(pool, &router));
        let routing = RoutingMode::Routed(router);
        let client =
            kvcore_client::AsyncClient::new(routing, options.limits.clone(), system::environment());
        let client = if participant.is_some() { client.with_cache() } else { client };
        let origin = Origin { target, options, connection };
        Client(Arc::new(Inner {
            client,
            timeout: origin.options.timeout,
            local_reads,
            closed: watch::Sender::new(false),
            node_closed: None,
            handle: runtime.handle().clone(),
            origin: Some(Box::new(origin)),
            generation: fork::generation(),
            runtime: Mutex::new(Some(runtime)),
            drainer: participant.as_ref().map(|participant| participant.drainer.clone()),
            participant: Mutex::new(participant),
            parent: None,
        }))
    }

    /// Makes a new thin client read the cache of the node that its router calls directly.
    #[cfg(feature = "planted")]
    pub(super) fn with_cache(mut self) -> Client {
        if let Some(inner) = Arc::get_mut(&mut self.0) {
            inner.client = inner.client.clone().with_cache();
        }
        self
    }

    /// A client of an in-process node. It is closed with the node.
    pub(super) fn in_process(
        client: kvcore_client::AsyncClient,
        timeout: Duration,
        handle: Handle,
        local_reads: bool,
        node_closed: watch::Receiver<bool>,
        drainer: Arc<Drainer>,
    ) -> Client {
        Client(Arc::new(Inner {
            client,
            timeout,
            local_reads,
            closed: watch::Sender::new(false),
            node_closed: Some(node_closed),
            handle,
            origin: None,
            generation: fork::generation(),
            runtime: Mutex::new(None),
            participant: Mutex::new(None),
            drainer: Some(drainer),
            parent: None,
        }))
    }

    /// Returns a client that reads the state of all keys at one instant during this call. Its gets, scans and counts see every
    /// transaction whole or not at all, and hold no lock. It refuses writes, and ignores consistency levels.
    ///
    /// The nodes keep the values that are replaced meanwhile on disk, so [`close`](Client::close) it after its use. It also
    /// ends with this client, after 10 minutes without a read, and if a node that holds a part of it stops. In the last two
    /// cases its reads fail with `Unavailable`.
    ///
    /// # Errors
    /// `Unavailable` if a partition is; `Overloaded` if too many snapshots are open; `Unsupported` until an upgrade from
    /// 0.4.0 is finalized; `Closed`, `Cancelled`.
    pub fn snapshot(&self, options: CallOptions) -> Op<Client> {
        let parent = self.clone();
        self.start_unconditional(options, move |client, timeout| async move {
            Ok(Client(Arc::new(Inner {
                client: Box::pin(client.snapshot(timeout)).await?,
                timeout: parent.0.timeout,
                local_reads: false,
                closed: watch::Sender::new(false),
                node_closed: None,
                handle: parent.0.handle.clone(),
                origin: None,
                generation: parent.0.generation,
                runtime: Mutex::new(None),
                participant: Mutex::new(None),
                drainer: None,
                parent: Some(Mutex::new(Some(parent))),
            })))
        })
    }

    /// Moves the replicas and the vote of this client's ephemeral node to other members, and waits up to `drain_timeout`
    /// for that. Call it when the instance is told to stop. The node keeps serving, and gets no data until it is closed, or
    /// in a shared store until this client is. The drain continues after an error or a cancellation.
    ///
    /// # Errors
    /// `Timeout`, with what the drain waits for; `Unavailable` if the node is the last member; `InvalidArgument` if it is
    /// not ephemeral, or for a client of a remote cluster; `Closed`, `Cancelled`.
    pub fn drain(&self) -> Op<()> {
        let cause = "a client of a remote cluster has no node to drain; drain in the node's process, or run `distkv drain DIR` on its machine";
        let drainer = self.0.drainer.clone().ok_or_else(|| Error::invalid_argument(cause));
        self.start(move |_| async move { drainer?.drain().await })
    }

    /// Closes the client: calls in flight fail with `Cancelled`, later ones with `Closed`. Idempotent. Other
    /// clients and the in-process node are unaffected. Blocks briefly while connections close, and while the node
    /// of a shared store stops if this client hosts it. In a callback or an asynchronous task it does not block, and
    /// both end in the background. Pending releases get up to a second; locks and leases that are still held expire.
    /// It prints the error that [`try_close`](Client::try_close) would return.
    pub fn close(&self) {
        warn_unless_closed(self.0.close());
    }

    /// As [`close`](Client::close), but returns the error.
    ///
    /// # Errors
    /// For the first close in the last process of a shared store: as [`Node::close`](super::Node::close). A close that
    /// does not block prints the error instead.
    pub fn try_close(&self) -> Result<()> {
        self.0.close()
    }

    /// The underlying client, even if this one is closed.
    pub(super) fn inner(&self) -> kvcore_client::AsyncClient {
        self.0.client.latest().clone()
    }

    pub(super) fn timeout(&self, options: &CallOptions) -> Duration {
        options.timeout.unwrap_or(self.0.timeout)
    }

    pub(super) fn start<T, F>(&self, work: impl FnOnce(kvcore_client::AsyncClient) -> F) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.begin(work, false)
    }

    /// Starts a read, which may need only a replica or the cache in this process.
    pub(super) fn start_read<T, F>(
        &self,
        work: impl FnOnce(kvcore_client::AsyncClient) -> F,
    ) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.begin(work, self.may_have_node())
    }

    /// Starts a write that takes little time to send. In a shared store, that saves waking the client's thread. A client of an
    /// in-process node already runs on the node's.
    pub(super) fn start_write<T, F>(
        &self,
        work: impl FnOnce(kvcore_client::AsyncClient) -> F,
    ) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.begin(work, self.is_shared_store())
    }

    fn may_have_node(&self) -> bool {
        self.origin().is_none() || self.is_shared_store()
    }

    /// Polls an operation once on the calling thread, and returns its result if that was enough.
    fn poll_here<T>(&self, work: &mut BoxFuture<'static, Result<T>>) -> Option<Result<T>> {
        // A close on another thread must not stop the runtime during the poll.
        let _runtime = match self.origin() {
            Some(_) => Some(self.0.runtime.lock().clone()?),
            None => None,
        };
        let _entered = enter(&self.0.handle)?;
        catch_unwind(AssertUnwindSafe(|| work.now_or_never()))
            .unwrap_or_else(|_| Some(Err(panicked())))
    }

    /// Starts an operation that takes a timeout from its options, and rejects write conditions.
    pub(super) fn start_unconditional<T, F>(
        &self,
        options: CallOptions,
        work: impl FnOnce(kvcore_client::AsyncClient, Duration) -> F + Send + 'static,
    ) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            options.unconditional()?;
            work(client, timeout).await
        })
    }

    /// Starts an operation. With `poll_inline`, it is first polled once on the calling thread.
    pub(super) fn begin<T, F>(
        &self,
        work: impl FnOnce(kvcore_client::AsyncClient) -> F,
        poll_inline: bool,
    ) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        if let Err(error) = self.check_open() {
            return Op::ready(Err(error));
        }
        // Boxed, because each enclosing future would store it twice and be moved with it.
        let mut work = work(self.0.client.latest().clone()).boxed();
        if !(poll_inline && stack::has_room()) {
            return Op::spawn(&self.0.handle, self.clone().unless_closed(work));
        }
        if let Some(result) = self.poll_here(&mut work) {
            return Op::ready(result);
        }
        let work = self.clone().unless_closed(work);
        let runtime = self.0.runtime.lock().clone();
        match &runtime {
            Some(runtime) => Op::drive(runtime, work),
            None => Op::spawn(&self.0.handle, work),
        }
    }

    /// Starts an operation whose result goes to `put_back` if it is never taken; see [`Op::spawn_reclaimable`].
    pub(super) fn start_reclaimable<T, H, F>(
        &self,
        work: F,
        put_back: impl Fn(T) + Send + Sync + 'static,
    ) -> Op<T>
    where
        T: Send + 'static,
        H: Send + 'static,
        F: Future<Output = Result<(T, H)>> + Send + 'static,
    {
        match self.check_open() {
            Ok(()) => {
                let work = self.clone().unless_closed(Box::pin(work));
                Op::spawn_reclaimable(&self.0.handle, work, put_back)
            }
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// As [`start_reclaimable`](Client::start_reclaimable), for a read that may need only a replica in this process.
    pub(super) fn start_reclaimable_read<T, H>(
        &self,
        mut work: BoxFuture<'static, Result<(T, H)>>,
        put_back: impl Fn(T) + Send + Sync + 'static,
    ) -> Op<T>
    where
        T: Send + 'static,
        H: Send + 'static,
    {
        let may_poll = self.may_have_node() && self.check_open().is_ok() && stack::has_room();
        match may_poll.then(|| self.poll_here(&mut work)).flatten() {
            Some(result) => Op::ready_reclaimable(result.map(|(result, _held)| result), put_back),
            None => self.start_reclaimable(work, put_back),
        }
    }

    /// Spawns the next step of an operation that already ends when the client is closed.
    pub(super) fn spawn_continuation<T, F>(&self, work: F) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        match fork::check(self.0.generation) {
            Ok(()) => Op::spawn(&self.0.handle, work),
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// The underlying client, unless this one is closed or was inherited by a fork.
    pub(super) fn opened(&self) -> Result<&kvcore_client::AsyncClient> {
        self.check_open().map(|()| self.0.client.latest())
    }

    /// Completes without an error when `signal` does, or the runtime ends.
    pub(super) fn signal(&self, signal: BoxFuture<'static, ()>) -> Op<()> {
        Op::signal(&self.0.handle, signal)
    }

    /// The runtime that calls run on.
    pub(super) fn runtime(&self) -> &Handle {
        &self.0.handle
    }

    pub(super) fn origin(&self) -> Option<&Origin> {
        self.0.origin.as_deref()
    }

    pub(super) fn is_snapshot(&self) -> bool {
        self.0.parent.is_some()
    }

    pub(super) fn is_forked(&self) -> bool {
        fork::check(self.0.generation).is_err()
    }

    fn check_open(&self) -> Result<()> {
        fork::check(self.0.generation)?;
        if let Some(parent) = &self.0.parent {
            let closed = || Error::new(Kind::Closed, "the snapshot is closed");
            return parent.lock().as_ref().ok_or_else(closed)?.check_open();
        }
        if *self.0.closed.borrow() {
            return Err(Error::new(Kind::Closed, "the client is closed"));
        }
        if self.0.node_closed.as_ref().is_some_and(|closed| *closed.borrow()) {
            return Err(Error::new(Kind::Closed, "the client's node is closed"));
        }
        Ok(())
    }

    /// Runs `work` until the client is closed. Owns a handle, so dropping all others does not cancel the call.
    ///
    /// A call must release its handle before it delivers its result. If that were the last one, the client would close on
    /// a runtime thread, which cannot wait, and the program could exit before its shared store is drained. A cancelled
    /// call may keep its handle for longer, so the bindings close or drain explicitly.
    ///
    /// With a boxed future, it and its task are compiled once for each type of result, not for each call.
    async fn unless_closed<T>(self, work: BoxFuture<'static, Result<T>>) -> Result<T> {
        tokio::select! {
            result = work => result,
            error = self.closed() => Err(error),
        }
    }

    /// Waits until the client is closed, and returns the error for the calls in flight.
    async fn closed(&self) -> Error {
        drop(self.0.closed.subscribe().wait_for(|closed| *closed).await);
        Error::new(Kind::Cancelled, "the client was closed with the call in flight")
    }
}

impl Inner {
    fn close(&self) -> Result<()> {
        // In a forked child, the connections and threads belong to the parent.
        if fork::check(self.generation).is_err() || self.closed.send_replace(true) {
            return Ok(());
        }
        if let Some(parent) = &self.parent {
            self.client.close();
            // Not under the lock, because it may be the last handle.
            let parent = parent.lock().take();
            drop(parent);
            return Ok(());
        }
        let client = self.client.clone();
        let handle = self.handle.clone();
        let connection = self.origin.as_ref().map(|origin| origin.connection.clone());
        let runtime = self.runtime.lock().take();
        let participant = self.participant.lock().take();
        let disconnect = move || {
            client.close();
            if let Some(connection) = connection {
                let done = Op::spawn(&handle, async move {
                    connection.latest().pool.close().await;
                    Ok(())
                });
                // Blocking is not allowed in a task or a callback; the links then close in the background.
                if Handle::try_current().is_err() {
                    drop(done.wait());
                }
            }
            let stopped = participant.map_or(Ok(()), Participant::stop);
            // Dropped here rather than on a worker, so its threads have exited when this returns.
            drop(runtime);
            stopped
        };
        if let Some(releases) = self.client.finish_releases() {
            if Handle::try_current().is_ok() || may_wait().is_err() {
                let closing = releases.map(|()| warn_unless_closed(disconnect()));
                drop(Op::signal(&self.handle, closing.boxed()));
                return Ok(());
            }
            drop(Op::signal(&self.handle, releases.boxed()).wait());
        }
        disconnect()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        warn_unless_closed(self.close());
        // Still set only in a forked child, where the thread does not exist.
        std::mem::forget(self.participant.get_mut().take());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use bytes::Bytes;

    use super::*;
    use crate::api::ScanOptions;

    /// The number of the client's handles at the moment when the result is delivered.
    fn handles_at_completion<T: Send + 'static>(client: &Client, op: Op<T>) -> usize {
        let (sender, receiver) = mpsc::channel();
        let inner = Arc::downgrade(&client.0);
        op.on_ready(move || sender.send(inner.strong_count()).unwrap());
        op.wait().unwrap();
        receiver.recv().unwrap()
    }

    #[test]
    fn a_completed_call_owns_no_handle() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig { data_dir: Some(dir.path().into()), ..NodeConfig::default() };
        let clients = [(); 2].map(|()| Client::open_shared(config.clone()).wait().unwrap());
        let key = Bytes::from_static(b"key");
        for client in &clients {
            let put = client.put(key.clone(), "1".into(), CallOptions::default());
            assert_eq!(handles_at_completion(client, put), 1, "put");
            let get = client.get(key.clone(), CallOptions::default());
            assert_eq!(handles_at_completion(client, get), 1, "get");
            let increment = client.increment(key.clone(), 1, CallOptions::default());
            assert_eq!(handles_at_completion(client, increment), 1, "increment");
            let scan = client.scan(ScanOptions::default()).unwrap();
            assert_eq!(handles_at_completion(client, scan.next()), 2, "scan, which has a handle");
        }
    }
}
