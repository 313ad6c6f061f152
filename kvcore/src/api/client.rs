//! `Client`: key-value operations through an in-process node or over the network.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::config::options::{CallOptions, ClientOptions};
use super::drain::Drainer;
use super::execution::op::{Op, may_wait};
use super::execution::runtime::{Runtime, enter};
pub use super::kv::results::{Changed, Entry};
use super::participant::Participant;
use super::process::fork;
use super::process::system;
use crate::client::{self, Grouping, Router, RouterSeed, RoutingMode};
use crate::rpc::Pool;
use crate::types::config::{Credentials, NodeOptions};
use crate::types::expiry::Expiry;
use crate::types::{Change, Consistency, Error, Kind, Result, Revision, limits};

/// A handle for key-value operations, through an in-process node or over the network. Cheap to clone, usable
/// from any thread; all clones share one session and are closed together.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    client: client::Client,
    timeout: Duration,
    local_reads: bool,
    closed: watch::Sender<bool>,
    /// For a client over a node: whether the node is closed.
    node_closed: Option<watch::Receiver<bool>>,
    handle: Handle,
    pool: Option<Pool>,
    origin: Option<Box<Origin>>,
    generation: u64,
    /// Keeps the shared runtime alive until the client is closed. An in-process client uses its node's runtime.
    runtime: Mutex<Option<Arc<Runtime>>>,
    /// For a shared store: the thread that hosts the node or stands by.
    participant: Mutex<Option<Participant>>,
    drainer: Option<Arc<Drainer>>,
}

/// How a thin client was opened.
pub(super) struct Origin {
    pub(super) target: Target,
    pub(super) options: ClientOptions,
    pub(super) routes: RouterSeed,
}

#[derive(Clone)]
pub(super) enum Target {
    Cluster(Box<Credentials>),
    SharedStore(Box<NodeOptions>),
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
        participant.iter().for_each(|it| router.set_hosted(it.node.clone(), local_reads));
        let origin = Origin { target, options: options.clone(), routes: RouterSeed::of(&router) };
        let client =
            client::Client::new(RoutingMode::Routed(router), options.limits, system::environment());
        Client(Arc::new(Inner {
            client: if local_reads { client.with_cache() } else { client },
            timeout: options.timeout,
            local_reads,
            closed: watch::Sender::new(false),
            node_closed: None,
            handle: runtime.handle().clone(),
            pool: Some(pool),
            origin: Some(Box::new(origin)),
            generation: fork::generation(),
            runtime: Mutex::new(Some(runtime)),
            drainer: participant.as_ref().map(|it| it.drainer.clone()),
            participant: Mutex::new(participant),
        }))
    }

    /// Gives a new thin client the read cache of a worker, because the simulation has no shared stores.
    #[cfg(feature = "planted")]
    pub fn with_read_cache(mut self) -> Client {
        if let Some(inner) = Arc::get_mut(&mut self.0) {
            (inner.client, inner.local_reads) = (inner.client.clone().with_cache(), true);
        }
        self
    }

    /// A client of an in-process node. It is closed with the node.
    pub(super) fn in_process(
        client: client::Client,
        handle: Handle,
        local_reads: bool,
        node_closed: watch::Receiver<bool>,
        drainer: Arc<Drainer>,
    ) -> Client {
        Client(Arc::new(Inner {
            client,
            timeout: ClientOptions::default().timeout,
            local_reads,
            closed: watch::Sender::new(false),
            node_closed: Some(node_closed),
            handle,
            pool: None,
            origin: None,
            generation: fork::generation(),
            runtime: Mutex::new(None),
            participant: Mutex::new(None),
            drainer: Some(drainer),
        }))
    }

    /// Sets the value of a key and returns the new revision. `if_revision` or `if_absent` makes it conditional.
    ///
    /// # Errors
    /// `Conflict` with the current revision if the condition fails, in which case nothing is written;
    /// `InvalidArgument` (empty key), `TooLarge`, `Unavailable`, `Timeout`, `Overloaded`, `StorageFull`,
    /// `Closed`, `Cancelled`, `SessionExpired`, `Internal`.
    pub fn put(&self, key: Bytes, value: Bytes, options: CallOptions) -> Op<Revision> {
        let (condition, timeout) = (options.condition(), self.timeout(&options));
        let (key, value) = match condition {
            Ok(None) => match self.put_batched((key, value), timeout) {
                Ok(put) => return put,
                Err(pair) => pair,
            },
            _ => (key, value),
        };
        self.start(move |client| async move { client.put(key, value, condition?, timeout).await })
    }

    /// Returns the value and revision of a key, or `None` if it is absent.
    ///
    /// # Errors
    /// `InvalidArgument` (empty key), `TooLarge`, `Unavailable`, `Timeout`, `Overloaded`, `Closed`, `Cancelled`.
    pub fn get(&self, key: Bytes, options: CallOptions) -> Op<Option<Entry>> {
        let (freshness, timeout) = (options.freshness(), self.timeout(&options));
        if self.0.local_reads
            && freshness.consistency == Consistency::Lease
            && let Some(get) = self.get_cached(&key, freshness, timeout)
        {
            return get;
        }
        if self.0.pool.is_some()
            && let Some(get) = self.get_batched(&key, freshness, timeout)
        {
            return get;
        }
        let get = move |client: client::Client| async move {
            Ok(Entry::of(client.get(key, freshness, timeout).await?))
        };
        // It may need only a replica in this process.
        self.begin(get, self.0.pool.is_none() || self.is_shared_store())
    }

    /// Deletes a key and returns whether it existed. `if_revision` makes it conditional.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub fn delete(&self, key: Bytes, options: CallOptions) -> Op<bool> {
        let (condition, timeout) = (options.condition(), self.timeout(&options));
        self.start(move |client| async move { client.delete(key, condition?, timeout).await })
    }

    /// Reads many keys and returns one result per key, in order. Keys of one root partition (with `partitions="auto"`,
    /// of one partition) are read from one point-in-time view, up to 4 MiB.
    ///
    /// # Errors
    /// For the whole call, with nothing read: `InvalidArgument` (empty key, or a condition among the options),
    /// `TooLarge` (above 10,000 keys), `Overloaded`, `Closed`, `Cancelled`. Per key: as [`get`](Client::get),
    /// and `TooLarge` for values that would take the total above 256 MiB.
    pub fn get_many(
        &self,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        self.get_many_by(Grouping::Root, keys, options)
    }

    pub(super) fn get_many_by(
        &self,
        grouping: Grouping,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        let (freshness, timeout) = (options.freshness(), self.timeout(&options));
        let local = self.0.local_reads
            && freshness.consistency == Consistency::Lease
            && keys.len() <= limits::READ_BATCH;
        let get = move |client: client::Client| async move {
            options.unconditional()?;
            let found = client.get_many_by(grouping, keys, freshness, timeout).await?;
            Ok(found.into_iter().map(|found| found.map(Entry::of)).collect())
        };
        self.begin(get, local)
    }

    /// Sets the values of many keys and returns their new revisions, in order. As [`batch`](Client::batch).
    ///
    /// # Errors
    /// As [`batch`](Client::batch).
    pub fn put_many(
        &self,
        pairs: Vec<(Bytes, Bytes)>,
        options: CallOptions,
    ) -> Op<Vec<Result<Revision>>> {
        self.start_unconditional(options, move |client, timeout| async move {
            let puts = pairs.into_iter().map(|(key, value)| Change::Put { key, value });
            let outcomes = client.batch(puts.collect(), timeout).await?;
            Ok(outcomes.into_iter().map(|outcome| outcome.and_then(client::revision)).collect())
        })
    }

    /// Applies many changes and returns one result per change, in order. Changes within one root partition (one that
    /// the cluster was created with) are applied atomically and in order. A batch is not atomic across root
    /// partitions, or with `partitions="auto"` across any. Conditions are not supported.
    ///
    /// # Errors
    /// For the whole call, with nothing changed: `InvalidArgument` (empty key, or a condition among the
    /// options), `TooLarge` (above 10,000 changes or 16 MiB), `Overloaded`, `Closed`; `Cancelled`, where some
    /// may have been made. Per change: as [`put`](Client::put).
    pub fn batch(&self, changes: Vec<Change>, options: CallOptions) -> Op<Vec<Result<Changed>>> {
        self.batch_by(Grouping::Root, changes, Expiry::Never, options)
    }

    pub(super) fn batch_by(
        &self,
        grouping: Grouping,
        changes: Vec<Change>,
        expiry: Expiry,
        options: CallOptions,
    ) -> Op<Vec<Result<Changed>>> {
        self.start_unconditional(options, move |client, timeout| async move {
            let outcomes = client.batch_by(grouping, None, changes, expiry, timeout).await?;
            Ok(outcomes.into_iter().map(|outcome| outcome.and_then(Changed::try_from)).collect())
        })
    }

    /// Closes the client: calls in flight fail with `Cancelled`, later ones with `Closed`. Idempotent. Other
    /// clients and the in-process node are unaffected. Blocks briefly while connections close, and while the node
    /// of a shared store stops if this client hosts it. In a callback or an asynchronous task it does not block, and
    /// both end in the background. Pending releases get up to a second; locks and leases that are still held expire.
    pub fn close(&self) {
        self.0.close();
    }

    /// The underlying client, even if this one is closed.
    pub(super) fn inner(&self) -> client::Client {
        self.0.client.clone()
    }

    pub(super) fn timeout(&self, options: &CallOptions) -> Duration {
        options.timeout.unwrap_or(self.0.timeout)
    }

    pub(super) fn start<T, F>(&self, work: impl FnOnce(client::Client) -> F) -> Op<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.begin(work, false)
    }

    /// Starts an operation that takes a timeout from its options, and rejects write conditions.
    pub(super) fn start_unconditional<T, F>(
        &self,
        options: CallOptions,
        work: impl FnOnce(client::Client, Duration) -> F + Send + 'static,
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
        work: impl FnOnce(client::Client) -> F,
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
        let mut work = Box::pin(work(self.0.client.clone()));
        // Fast path: a local read may complete without a thread switch.
        if poll_inline
            && let Some(_entered) = enter(&self.0.handle)
            && let Some(result) = work.as_mut().now_or_never()
        {
            return Op::ready(result);
        }
        Op::spawn(&self.0.handle, self.clone().unless_closed(work))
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
    pub(super) fn opened(&self) -> Result<&client::Client> {
        self.check_open().map(|()| &self.0.client)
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

    /// `None` for a client of a remote cluster.
    pub(super) fn drainer(&self) -> Option<Arc<Drainer>> {
        self.0.drainer.clone()
    }

    pub(super) fn is_forked(&self) -> bool {
        fork::check(self.0.generation).is_err()
    }

    fn check_open(&self) -> Result<()> {
        fork::check(self.0.generation)?;
        if *self.0.closed.borrow() {
            return Err(Error::new(Kind::Closed, "the client is closed"));
        }
        if self.0.node_closed.as_ref().is_some_and(|closed| *closed.borrow()) {
            return Err(Error::new(Kind::Closed, "the client's node is closed"));
        }
        Ok(())
    }

    /// Runs `work` until the client is closed. Owns a handle, so dropping all others does not cancel the call.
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
    fn close(&self) {
        if fork::check(self.generation).is_err() || self.closed.send_replace(true) {
            return;
        }
        let (client, pool, handle) = (self.client.clone(), self.pool.clone(), self.handle.clone());
        let (runtime, participant) = (self.runtime.lock().take(), self.participant.lock().take());
        let disconnect = move || {
            client.close();
            if let Some(pool) = pool {
                let done = Op::spawn(&handle, async move {
                    pool.close().await;
                    Ok(())
                });
                // Blocking is not allowed in a task or a callback; the links then close in the background.
                if Handle::try_current().is_err() {
                    drop(done.wait());
                }
            }
            participant.into_iter().for_each(Participant::stop);
            // Dropped here rather than on a worker, so its threads have exited when this returns.
            drop(runtime);
        };
        if let Some(releases) = self.client.finish_releases() {
            if Handle::try_current().is_ok() || may_wait().is_err() {
                return drop(Op::signal(&self.handle, releases.map(|()| disconnect()).boxed()));
            }
            drop(Op::signal(&self.handle, releases.boxed()).wait());
        }
        disconnect();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
        // Still set only in a forked child, where the thread does not exist.
        std::mem::forget(self.participant.get_mut().take());
    }
}
