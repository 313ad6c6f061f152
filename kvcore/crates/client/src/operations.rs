//! The client and its request path: sessions, routing and retries.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, ready};
use futures::{FutureExt, TryFutureExt};
use kvcore_rpc::message::{self, execute, reply, request};
use kvcore_rpc::{ClusterTime, Peer};
use kvcore_types::{
    Budget, Command, Environment, Error, Freshness, Kind, Layout, Limits, Mutation, Outcome, Owner,
    PartitionId, Result, Revision, SessionId,
};
use tokio::time::Instant;

use super::background::Background;
use super::batching::put_queue::Batcher;
use super::batching::read_queue::ReadBatcher;
use super::cache::CacheAccess;
use super::retry::{self, WhenBlocked};
use super::routing::layout::KnownLayout;
use super::routing::mode::RoutingMode;
use super::session::Session;
use super::snapshot::{self, Views};

/// A client of one cluster, whose calls are futures. The public `Client` runs them on the library's threads, and a node has one
/// for its gRPC gateway. Cheap to clone; all clones share one session.
///
/// This file has the methods that send a request. Each operation is a method too, in the folder of its topic: `kv`,
/// `transaction`, `coordination`, `queues`, `watch` or `recovery`.
#[derive(Clone)]
pub struct AsyncClient {
    pub(super) routing: RoutingMode,
    pub(super) session: Session,
    pub(super) env: Environment,
    pub(super) limits: Limits,
    pub(super) in_flight: Budget,
    pub(super) layout: KnownLayout,
    pub(super) batcher: Batcher,
    pub(super) reads: Arc<ReadBatcher>,
    pub(super) background: Arc<Background>,
    pub(super) cache: Option<Arc<CacheAccess>>,
    /// Whether its scans list keys in order to delete them.
    pub(super) deleting: bool,
    /// Set if it is a snapshot.
    pub(super) snapshot: Option<Arc<Views>>,
}

/// Identifies a write in a caller-managed session, so that retries through any node are deduplicated.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// The session id; not 0.
    pub session: SessionId,
    /// The sequence number: at least 1, increasing with each new write, and unchanged on retries.
    pub sequence: u64,
    /// The lowest sequence number that has no reply yet.
    pub lowest_unanswered: u64,
    /// The log time after which an attempt is refused, in milliseconds since 1970.
    pub not_after_ms: u64,
}

impl Attempt {
    pub(super) fn check(&self) -> Result<()> {
        if self.session.0 == 0 || self.sequence == 0 {
            return Err(Error::invalid_argument("session and sequence must be at least 1")
                .with("session", self.session)
                .with("sequence", self.sequence));
        }
        Ok(())
    }

    pub(super) fn command(self, mutation: Mutation) -> Command {
        let Attempt { session, sequence, lowest_unanswered, not_after_ms } = self;
        Command { session, sequence, lowest_unanswered, not_after_ms, owner: Owner::NONE, mutation }
    }
}

impl AsyncClient {
    /// A client with a new session.
    pub fn new(routing: RoutingMode, limits: Limits, env: Environment) -> AsyncClient {
        let session = Session::new(env.clone());
        let in_flight = Budget::new(limits.inflight_bytes);
        let layout = match &routing {
            RoutingMode::Here(_) => KnownLayout::default(),
            RoutingMode::Routed(router) => router.layout(),
        };
        AsyncClient {
            routing,
            session,
            env,
            limits,
            in_flight,
            layout,
            batcher: Batcher::default(),
            reads: Arc::default(),
            background: Arc::default(),
            cache: None,
            deleting: false,
            snapshot: None,
        }
    }

    /// Sets the known number of root partitions.
    #[must_use]
    pub fn with_partitions(self, partitions: u16) -> AsyncClient {
        self.layout.set_roots(partitions);
        self
    }

    /// A clone with different routing.
    pub fn with_routing(&self, routing: RoutingMode) -> AsyncClient {
        AsyncClient {
            routing,
            batcher: Batcher::default(),
            background: Arc::default(),
            ..self.clone()
        }
    }

    /// As [`with_routing`](AsyncClient::with_routing) without its allocations: it shares the batches of puts and the polls of watches.
    pub fn with_routing_shared(&self, routing: RoutingMode) -> AsyncClient {
        AsyncClient { routing, ..self.clone() }
    }

    /// Applies a mutation in the caller's own session.
    ///
    /// # Errors
    /// As [`put`](AsyncClient::put); `InvalidArgument` for a session or a sequence of 0.
    pub async fn run(
        &self,
        attempt: Attempt,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Outcome> {
        attempt.check()?;
        let _permit = self.in_flight.take(mutation.weight())?;
        let partition = mutation.key().and_then(|key| self.partition(key));
        self.command(partition, attempt.command(mutation), timeout).await
    }

    /// Sends a request that involves no key to any node, with retries.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, and errors from the node.
    pub async fn request(&self, request: request::Body, timeout: Duration) -> Result<reply::Body> {
        let call = retry::run(timeout, self.env.entropy.next_u64(), |remaining| {
            self.call(self.any_node(), None, request.clone(), remaining)
        });
        call.await
    }

    /// As [`request`](AsyncClient::request), but only to the node at the first endpoint.
    pub async fn call_endpoint(
        &self,
        request: request::Body,
        timeout: Duration,
    ) -> Result<reply::Body> {
        let RoutingMode::Routed(router) = &self.routing else {
            return self.request(request, timeout).await;
        };
        let call = retry::run(timeout, self.env.entropy.next_u64(), |remaining| {
            self.call(router.first_endpoint(), None, request.clone(), remaining)
        });
        call.await
    }

    /// Makes one attempt, unless this client was replaced, and updates the routes if it fails.
    fn call(
        &self,
        peer: Peer,
        partition: Option<PartitionId>,
        request: request::Body,
        timeout: Duration,
    ) -> impl Future<Output = Result<reply::Body>> {
        if self.is_replaced() {
            return Either::Left(ready(Err(replaced())));
        }
        Either::Right(peer.call(request, timeout).map_err(move |error| match error.kind() {
            // The links of a replaced client are closed.
            Kind::Closed if self.is_replaced() => replaced(),
            _ => self.routing.on_failure(partition, error),
        }))
    }

    /// The time to use wherever it is compared with that of another process.
    pub(super) fn time(&self) -> ClusterTime {
        match &self.routing {
            RoutingMode::Here(peer) => {
                peer.time().unwrap_or_else(|| ClusterTime::new(self.env.clock.clone()))
            }
            RoutingMode::Routed(router) => router.time().clone(),
        }
    }

    /// The node in this process, or else any member.
    pub(super) fn any_node(&self) -> Peer {
        match &self.routing {
            RoutingMode::Here(peer) => peer.clone(),
            RoutingMode::Routed(router) => router.any_node(),
        }
    }

    /// The known partition layout.
    ///
    /// # Errors
    /// As [`request`](AsyncClient::request).
    pub(super) async fn layout(&self, timeout: Duration) -> Result<Layout> {
        if self.layout.get().is_none() {
            Box::pin(self.fetch_routes(timeout)).await?;
        }
        let unknown = || Error::new(Kind::Unavailable, "the node has not joined a cluster yet");
        self.layout.get().ok_or_else(unknown)
    }

    pub(super) async fn fetch_routes(&self, timeout: Duration) -> Result<()> {
        self.layout
            .learn_routes(&self.request(message::Route {}.into(), timeout).await?.try_into()?);
        Ok(())
    }

    /// The partition of a key, if this client does its own routing.
    pub(super) fn partition(&self, key: &[u8]) -> Option<PartitionId> {
        match &self.routing {
            RoutingMode::Here(_) if self.snapshot.is_none() => None,
            _ => self.layout.leaf_of(key),
        }
    }

    /// Whether a request for the partition goes to a node in this process.
    pub(super) fn is_local(&self, partition: PartitionId, freshness: Freshness) -> bool {
        match &self.routing {
            RoutingMode::Here(_) => true,
            RoutingMode::Routed(router) => router.hosted(partition, freshness).is_some(),
        }
    }

    /// Stops all renewal. The future, if any, waits briefly for all pending releases.
    pub fn finish_releases(&self) -> Option<impl Future<Output = ()> + use<>> {
        self.background.finish_releases()
    }

    /// Fails batched calls with `Cancelled`, and stops watches and renewals.
    pub fn close(&self) {
        self.snapshot.iter().for_each(|views| views.close());
        self.batcher.close();
        self.background.close();
        self.background.successor().into_iter().for_each(AsyncClient::close);
    }

    /// Applies a mutation exactly once, in the client's session.
    pub(super) async fn submit(
        &self,
        partition: Option<PartitionId>,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Outcome> {
        self.submit_with(partition, mutation, WhenBlocked::Retry, timeout, |_| {}).await
    }

    /// As `submit`, but `update` may modify the mutation before each attempt.
    pub(super) async fn submit_with<T: TryFrom<message::Executed, Error = Error>>(
        &self,
        partition: Option<PartitionId>,
        mutation: Mutation,
        blocked: WhenBlocked,
        timeout: Duration,
        mut update: impl FnMut(&mut Mutation) + Send,
    ) -> Result<T> {
        let deadline = retry::deadline_after(timeout);
        let mut pending = self.session.begin(&self.time(), partition, mutation, timeout);
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let command = &mut pending.command;
            let build_request = || {
                update(&mut command.mutation);
                to_request(partition, command.clone())
            };
            let executed = self
                .execute_with(partition, build_request, Freshness::default(), blocked, remaining)
                .await;
            let error = match executed.and_then(T::try_from) {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            // `retry` removes the log time from the error if an attempt may have been applied, so a new deadline is safe here.
            match error.log_time_ms() {
                Some(log_time_ms) if Instant::now() < deadline => {
                    pending.reset_deadline(partition, log_time_ms);
                    if partition.is_none() {
                        // So that the next command can use its partition's log time.
                        self.layout(remaining).await?;
                    }
                }
                _ => return Err(error),
            }
        }
    }

    /// Executes a command at the partition's leader.
    pub(super) async fn command(
        &self,
        partition: Option<PartitionId>,
        command: Command,
        timeout: Duration,
    ) -> Result<Outcome> {
        let execute = to_request(partition, command);
        let executed = self.execute(partition, execute, Freshness::default(), timeout).await?;
        Outcome::try_from(executed)
    }

    /// Executes an operation at the partition's leader or, if `freshness` allows, at any replica.
    pub(super) async fn execute(
        &self,
        partition: Option<PartitionId>,
        execute: message::Execute,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<message::Executed> {
        self.execute_with(partition, || execute.clone(), freshness, WhenBlocked::Retry, timeout)
            .await
    }

    /// As `execute`, but rebuilds the request for each attempt.
    pub(super) async fn execute_with(
        &self,
        partition: Option<PartitionId>,
        mut execute: impl FnMut() -> message::Execute + Send,
        freshness: Freshness,
        blocked: WhenBlocked,
        timeout: Duration,
    ) -> Result<message::Executed> {
        let executed =
            retry::run_with(blocked, timeout, self.env.entropy.next_u64(), |remaining| {
                self.send_once(partition, execute(), freshness, remaining)
            });
        executed.await.map_err(|error| match self.snapshot {
            Some(_) => snapshot::read_failed(error),
            None => error,
        })
    }

    /// Sends a request once.
    pub(super) fn send_once(
        &self,
        partition: Option<PartitionId>,
        execute: message::Execute,
        freshness: Freshness,
        timeout: Duration,
    ) -> impl Future<Output = Result<message::Executed>> {
        let snapshot = match self.snapshot.as_ref().map(|views| views.of(partition, &execute)) {
            Some(Err(error)) => return Either::Left(ready(Err(error))),
            view => view.and_then(Result::ok).map(Box::new),
        };
        let peer = match (&self.routing, partition) {
            _ if let Some(view) = &snapshot => self.peer_at(view.node),
            (RoutingMode::Here(peer), _) => peer.clone(),
            (RoutingMode::Routed(router), Some(partition)) => {
                match router.hosted(partition, freshness) {
                    Some(peer) => peer.clone(),
                    None if let Some(node) = router.read_host(freshness) => router.node(node),
                    None if freshness.anywhere() => router.replica(partition),
                    None => router.leader(partition),
                }
            }
            (RoutingMode::Routed(router), None) => router.any_node(),
        };
        // With this version, the node can tell whether it or the client lacks a rule for key groups.
        let rules = Some(self.layout.rules_version());
        let mut execute = message::Execute { rules, snapshot, ..execute };
        self.prepare_read(&mut execute, &peer, freshness, partition);
        // Mapped, because an async block would hold the call twice.
        let call = self.call(peer, partition, request::Body::Execute(execute), timeout);
        Either::Right(call.map(move |reply| {
            match reply {
                // Its node need not lead the partition any more.
                Ok(reply::Body::Executed(executed)) if self.snapshot.is_some() => Ok(executed),
                Ok(reply::Body::Executed(executed)) => {
                    if let RoutingMode::Routed(router) = &self.routing {
                        router.on_reply(partition, &executed);
                    }
                    self.background.deletion_counts.learn(&executed.deletion_counts);
                    self.layout.learn(executed.leaves.iter().copied());
                    self.layout.learn_rules(&executed.rules);
                    self.learn_cache(&executed);
                    Ok(executed)
                }
                Ok(_) => Err(unexpected()),
                Err(error) => Err(error),
            }
        }))
    }
}

fn to_request(partition: Option<PartitionId>, command: Command) -> message::Execute {
    let mut execute = message::Execute::from(command);
    match (&mut execute.operation, partition) {
        (Some(execute::Operation::Batch(batch)), Some(to)) => batch.partition = to.0.into(),
        // Only the commits of the batcher have no priority.
        (Some(execute::Operation::CommitExpiring(commit)), Some(to))
            if commit.priority.is_none() =>
        {
            let batch = message::Commit { partition: to.0.into(), ..std::mem::take(commit) };
            execute.operation = Some(execute::Operation::BatchExpiring(batch));
        }
        _ => {}
    }
    execute
}

/// The new revision of a key that was put.
///
/// # Errors
/// `Internal` if the outcome is not that of a put.
pub fn revision(outcome: Outcome) -> Result<Revision> {
    match outcome {
        Outcome::Put { revision } => Ok(revision),
        _ => Err(unexpected()),
    }
}

pub(super) fn unexpected() -> Error {
    Error::internal("unexpected reply type for the request")
}

/// The error of a request that a replaced client does not send.
pub(super) fn replaced() -> Error {
    let message = "the cluster was recovered as a new one since this call, watch or transaction began; start it again with the same client";
    Error::new(Kind::WrongCluster, message)
}
