//! The client and its single-key operations: validation, routing and retries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, TryFutureExt};
use tokio::time::Instant;

use super::background::Background;
use super::batching::batcher::{self, Batcher};
use super::batching::read_batcher::ReadBatcher;
use super::batching::waiter::{Sending, Waiter};
use super::retry::{self, WhenBlocked};
use super::routing::layout::KnownLayout;
use super::routing::way::Way;
use super::session::Session;
use crate::rpc::ClusterTime;
use crate::rpc::message::{self, execute, reply, request};
use crate::types::{
    Budget, Change, Command, Error, Freshness, Kind, Layout, Limits, Mutation, Outcome, Owner,
    PartitionId, Result, Revision, Seam, SessionId, level,
};

/// The verbs over a cluster. Cheap to clone; all clones share one session.
#[derive(Clone)]
pub struct Client {
    pub(super) way: Way,
    pub(super) session: Session,
    pub(super) seam: Seam,
    pub(super) limits: Limits,
    pub(super) in_flight: Budget,
    pub(super) layout: KnownLayout,
    pub(super) batcher: Batcher,
    pub(super) reads: ReadBatcher,
    pub(super) background: Arc<Background>,
    /// Whether the writes of this clone warn if they remove an expiry.
    pub(super) report_expiry: bool,
    /// Whether its scans list keys in order to delete them.
    pub(super) deleting: bool,
}

/// How a caller numbers a change in a session of his own, so that it is recognized wherever and however often it is sent.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// His session: not 0.
    pub session: SessionId,
    /// The session's number for this change: at least 1, larger for each new one, the same for each attempt.
    pub sequence: u64,
    /// The lowest sequence that he has no answer to yet.
    pub lowest_unanswered: u64,
    /// The log time after which an attempt is refused, in milliseconds since 1970.
    pub not_after_ms: u64,
}

impl Attempt {
    pub(super) fn check(&self) -> Result<()> {
        if self.session.0 == 0 || self.sequence == 0 {
            return Err(Error::new(
                Kind::InvalidArgument,
                "session and sequence must be at least 1",
            )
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

impl Client {
    /// A client with a new session.
    pub fn new(way: Way, limits: Limits, seam: Seam) -> Client {
        let session = Session::new(seam.clone());
        let in_flight = Budget::new(limits.inflight_bytes);
        let layout = match &way {
            Way::Here(_) => KnownLayout::default(),
            Way::Routed(router) => router.layout(),
        };
        Client {
            way,
            session,
            seam,
            limits,
            in_flight,
            layout,
            batcher: Batcher::default(),
            reads: ReadBatcher::default(),
            background: Arc::default(),
            report_expiry: false,
            deleting: false,
        }
    }

    /// The same for a cluster that is known to have so many root partitions.
    #[must_use]
    pub fn among(self, partitions: u16) -> Client {
        self.layout.set_roots(partitions);
        self
    }

    /// Sets the value of a key; its new revision. With `if_revision` only if the key has that revision, 0 for
    /// none.
    ///
    /// # Errors
    /// `Conflict` if it has another; `InvalidArgument`, `TooLarge`, `Overloaded`, `Unavailable`, `Timeout`,
    /// `SessionExpired`, and what the leader met: `StorageFull`, `Internal`.
    pub async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<Revision> {
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        revision(self.mutate(Mutation::Put { key, value, if_revision }, timeout).await?)
    }

    /// Removes a key; whether it existed. With `if_revision` only if it has that revision.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub async fn delete(
        &self,
        key: Bytes,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<bool> {
        self.limits.check_key(&key)?;
        match self.mutate(Mutation::Delete { key, if_revision }, timeout).await? {
            Outcome::Deleted { existed } => Ok(existed),
            _ => Err(unexpected()),
        }
    }

    /// The same client, by another way.
    pub fn by(&self, way: Way) -> Client {
        Client { way, batcher: Batcher::default(), background: Arc::default(), ..self.clone() }
    }

    /// As [`by`](Client::by) without its allocations: it shares the batches of puts and the polls of watches.
    pub fn sharing_by(&self, way: Way) -> Client {
        Client { way, ..self.clone() }
    }

    /// Makes a change that is numbered by the caller's own session, as for [`put`](Client::put).
    ///
    /// # Errors
    /// As [`put`](Client::put); `InvalidArgument` for a session or a sequence of 0.
    pub async fn run(
        &self,
        attempt: Attempt,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Outcome> {
        attempt.check()?;
        let _room = self.in_flight.take(mutation.weight())?;
        let partition = mutation.key().and_then(|key| self.partition(key));
        self.command(partition, attempt.command(mutation), timeout).await
    }

    /// Asks any node something that is not about a key. Asked again if the node cannot answer.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, and what the node answers.
    pub async fn ask(&self, question: request::Body, timeout: Duration) -> Result<reply::Body> {
        let asked = retry::until(timeout, self.seam.entropy.next_u64(), |left| {
            self.any_node()
                .call(question.clone(), left)
                .map_err(|error| self.way.failed(None, error))
        });
        asked.await
    }

    /// As [`ask`](Client::ask), but only of the node at the first endpoint.
    pub(crate) async fn ask_endpoint(
        &self,
        question: request::Body,
        timeout: Duration,
    ) -> Result<reply::Body> {
        let Way::Routed(router) = &self.way else { return self.ask(question, timeout).await };
        let asked = retry::until(timeout, self.seam.entropy.next_u64(), |left| {
            let answer = router.first_endpoint().call(question.clone(), left);
            answer.map_err(|error| self.way.failed(None, error))
        });
        asked.await
    }

    /// The time to use wherever it is compared with that of another process.
    pub(super) fn time(&self) -> ClusterTime {
        match &self.way {
            Way::Here(peer) => {
                peer.time().unwrap_or_else(|| ClusterTime::new(self.seam.clock.clone()))
            }
            Way::Routed(router) => router.time().clone(),
        }
    }

    /// The node in this process, or else any member.
    pub(super) fn any_node(&self) -> crate::rpc::Peer {
        match &self.way {
            Way::Here(peer) => peer.clone(),
            Way::Routed(router) => router.anybody(),
        }
    }

    /// As [`ask`](Client::ask), for a request that older versions do not know: tries other nodes after such a one.
    ///
    /// # Errors
    /// As [`ask`](Client::ask); `Unsupported` if no node that answers knows it.
    pub async fn ask_upgraded(
        &self,
        question: request::Body,
        timeout: Duration,
    ) -> Result<reply::Body> {
        let deadline = Instant::now() + timeout.min(retry::LONGEST);
        let first = self.ask(question.clone(), timeout).await;
        self.or_upgraded(first, question, deadline).await
    }

    /// The first answer; or, if that node does not know the request, the answer of one that does.
    pub(super) async fn or_upgraded(
        &self,
        first: Result<reply::Body>,
        question: request::Body,
        deadline: Instant,
    ) -> Result<reply::Body> {
        let unknown = |answer: &Result<_>| {
            answer
                .as_ref()
                .is_err_and(|error| error.kind() == Kind::Unsupported && !level::is_too_low(error))
        };
        let (true, Way::Routed(router)) = (unknown(&first), &self.way) else { return first };
        for peer in router.members() {
            let left = || deadline.saturating_duration_since(Instant::now());
            if peer.connect(left() / 4).await.is_ok() {
                let answer = peer.call(question.clone(), left()).await;
                if !unknown(&answer) {
                    return answer;
                }
            }
        }
        Err(Error::new(
            Kind::Unsupported,
            "all nodes run a version without this command; upgrade one first",
        ))
    }

    /// The partitions, as far as their splits are known.
    ///
    /// # Errors
    /// As [`ask`](Client::ask).
    pub(super) async fn layout(&self, timeout: Duration) -> Result<Layout> {
        if self.layout.get().is_none() {
            Box::pin(self.fetch_routes(timeout)).await?;
        }
        let unknown = || Error::new(Kind::Unavailable, "the node has not joined a cluster yet");
        self.layout.get().ok_or_else(unknown)
    }

    pub(super) async fn fetch_routes(&self, timeout: Duration) -> Result<()> {
        self.layout.learn_routes(&self.ask(message::Route {}.into(), timeout).await?.try_into()?);
        Ok(())
    }

    /// The partition of a key, where it matters who is asked.
    pub(super) fn partition(&self, key: &[u8]) -> Option<PartitionId> {
        match &self.way {
            Way::Here(_) => None,
            Way::Routed(_) => self.layout.leaf_of(key),
        }
    }

    pub(super) async fn mutate(&self, mutation: Mutation, timeout: Duration) -> Result<Outcome> {
        let room = self.in_flight.take(mutation.weight())?;
        let partition = mutation.key().and_then(|key| self.layout.leaf_of(key));
        match (partition, mutation) {
            (Some(partition), Mutation::Put { key, value, if_revision: None })
                if batcher::takes(&key, &value) =>
            {
                self.share(partition, (key, value), None, room, timeout).await
            }
            // Apart, so that the others are small.
            (partition, mutation) => Box::pin(self.settle(partition, mutation, timeout)).await,
        }
    }

    /// Makes a put that shares its call with others, and tells whoever waits for it. To be called inside the runtime. The
    /// call ends with the last who holds what this returns.
    ///
    /// # Errors
    /// Key and value, if it is not such a put, or is refused: [`put`](Client::put) says why.
    pub fn put_for(
        &self,
        waiter: impl FnOnce() -> Box<dyn Waiter>,
        (key, value): (Bytes, Bytes),
        timeout: Duration,
    ) -> std::result::Result<Arc<Sending>, (Bytes, Bytes)> {
        let fits = self.limits.check_key(&key).and_then(|()| self.limits.check_value(&value));
        let partition = self.layout.leaf_of(&key).filter(|_| fits.is_ok());
        let Some(partition) = partition.filter(|_| batcher::takes(&key, &value)) else {
            return Err((key, value));
        };
        let put = Change::Put { key: &key, value: &value };
        let Ok(room) = self.in_flight.take(put.weight()) else { return Err((key, value)) };
        Ok(self.share_for(waiter(), partition, (key, value), room, timeout))
    }

    /// Ends batched calls; whoever waits for them hears `Cancelled`. Ends watches and renewals too.
    pub fn close(&self) {
        self.batcher.close();
        self.background.close();
    }

    /// Makes a change to a partition, numbered by the client's own session.
    pub(super) async fn settle(
        &self,
        partition: Option<PartitionId>,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Outcome> {
        self.settle_renewed(partition, mutation, WhenBlocked::Retry, timeout, |_| {}).await
    }

    /// The same for a change that may not be wanted as a whole any more when it is tried again: before each attempt
    /// `renew` makes it what it is to be.
    pub(super) async fn settle_renewed<T: TryFrom<message::Executed, Error = Error>>(
        &self,
        partition: Option<PartitionId>,
        mutation: Mutation,
        blocked: WhenBlocked,
        timeout: Duration,
        mut renew: impl FnMut(&mut Mutation) + Send,
    ) -> Result<T> {
        let deadline = Instant::now() + timeout.min(retry::LONGEST);
        let mut under_way = self.session.begin(&self.time(), partition, mutation, timeout);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let command = &mut under_way.command;
            let renewed = || {
                renew(&mut command.mutation);
                to_send(partition, command.clone())
            };
            let executed =
                self.attempt(partition, renewed, Freshness::default(), blocked, left).await;
            let error = match executed.and_then(T::try_from) {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            match error.log_time_ms() {
                Some(log_time_ms) if Instant::now() < deadline => {
                    under_way.date(partition, log_time_ms);
                    if partition.is_none() {
                        // So that the next one knows whose time to go by.
                        self.layout(left).await?;
                    }
                }
                _ => return Err(error),
            }
        }
    }

    /// Has a command executed by whoever leads the partition.
    pub(super) async fn command(
        &self,
        partition: Option<PartitionId>,
        command: Command,
        timeout: Duration,
    ) -> Result<Outcome> {
        let execute = to_send(partition, command);
        let executed = self.execute(partition, execute, Freshness::default(), timeout).await?;
        Outcome::try_from(executed)
    }

    /// Has an operation executed, by whoever leads the partition or, if that is fresh enough, holds it.
    pub(super) async fn execute(
        &self,
        partition: Option<PartitionId>,
        execute: message::Execute,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<message::Executed> {
        self.attempt(partition, || execute.clone(), freshness, WhenBlocked::Retry, timeout).await
    }

    /// The same with a request that is made anew for each attempt.
    pub(super) async fn attempt(
        &self,
        partition: Option<PartitionId>,
        mut execute: impl FnMut() -> message::Execute + Send,
        freshness: Freshness,
        blocked: WhenBlocked,
        timeout: Duration,
    ) -> Result<message::Executed> {
        retry::until_with(blocked, timeout, self.seam.entropy.next_u64(), |left| {
            self.send_once(partition, execute(), freshness, left)
        })
        .await
    }

    /// Sends a request once.
    pub(super) fn send_once(
        &self,
        partition: Option<PartitionId>,
        execute: message::Execute,
        freshness: Freshness,
        timeout: Duration,
    ) -> impl Future<Output = Result<message::Executed>> {
        let peer = match (&self.way, partition) {
            (Way::Here(peer), _) => peer.clone(),
            (Way::Routed(router), Some(partition)) => match router.hosted(partition, freshness) {
                Some(peer) => peer.clone(),
                None if let Some(node) = router.read_host(freshness) => router.node(node),
                None if freshness.anywhere() => router.holder(partition),
                None => router.leader(partition),
            },
            (Way::Routed(router), None) => router.anybody(),
        };
        let rules = Some(self.layout.rules_version());
        let execute = message::Execute { report_expiry: self.report_expiry, rules, ..execute };
        // Mapped, because an async block would hold the call twice.
        peer.call(request::Body::Execute(execute), timeout).map(move |answer| match answer {
            Ok(reply::Body::Executed(executed)) => {
                if let Way::Routed(router) = &self.way {
                    router.heard(partition, &executed);
                }
                if executed.batches_ttls {
                    self.background.batches_ttls.store(true, Ordering::Relaxed);
                }
                if executed.had_expiry {
                    self.background.removed_expiry.store(true, Ordering::Relaxed);
                }
                self.background.deletion_counts.learn(&executed.deletion_counts);
                self.layout.learn(executed.leaves.iter().copied());
                self.layout.learn_rules(&executed.rules);
                Ok(executed)
            }
            Ok(_) => Err(unexpected()),
            Err(error) => Err(self.way.failed(partition, level::advise_upgrade(error))),
        })
    }
}

/// A command as it is sent.
fn to_send(partition: Option<PartitionId>, command: Command) -> message::Execute {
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
/// `Internal` if that is not what was done.
pub fn revision(outcome: Outcome) -> Result<Revision> {
    match outcome {
        Outcome::Put { revision } => Ok(revision),
        _ => Err(unexpected()),
    }
}

pub(super) fn unexpected() -> Error {
    Error::internal("unexpected reply type for the request")
}
