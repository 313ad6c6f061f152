//! The gRPC gateway: serves public RPCs through an ordinary in-process client.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, TryFutureExt};
use kvcore_client::{
    AsyncClient, Attempt, Found, Grouping, Keep, Pair, Query, RoutingMode, Scan, SnapshotId,
    WatchLimits, key_range,
};
use kvcore_rpc::message::{self, batch_result, execute, get_many_result, request};
use kvcore_rpc::{Answer, Call, Caller, Handler, Origin, Peer, Reply, convert};
use kvcore_types::expiry::{Expiry, TtlOptions};
use kvcore_types::transaction::Part;
use kvcore_types::{
    Budget, Change, Consistency, Environment, Error, Freshness, Kind, Limits, MemoryPermit,
    Mutation, Outcome, Owner, Result, SessionId, limits,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::dispatch::Handlers;
use super::response_quota::ResponseQuota;
use super::typed_status;
use crate::admin::ring_status::parse;

/// Maximum total size of the values in one response.
pub(super) const VALUES_BYTES: usize = limits::BATCH_BYTES;
const MAX_OPEN_SCANS: usize = 64;
/// Maximum cached per-user clients.
const MAX_USER_CLIENTS: usize = 1024;
/// How long a scan waits for the caller to read a page.
const SCAN_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves the public RPCs.
pub(crate) struct Gateway {
    /// For callers without restrictions.
    client: AsyncClient,
    /// Puts are batched per user, because a batch is authorized as a whole.
    users: Mutex<HashMap<Origin, AsyncClient>>,
    pub(super) handler: Arc<Handlers>,
    budget: Budget,
    /// Counts open scans.
    scans: Budget,
    pub(super) watches: WatchLimits,
    serves: watch::Receiver<bool>,
}

impl Gateway {
    pub(crate) fn new(handler: Arc<Handlers>, limits: Limits, env: Environment) -> Gateway {
        let serves = handler.readiness();
        let budget = Budget::new(limits.inflight_bytes);
        let scans = Budget::new(MAX_OPEN_SCANS);
        let watches = WatchLimits::new(budget.clone());
        let origin = Origin { owner: Owner::GATEWAY, ..Origin::LOCAL };
        let client =
            AsyncClient::new(RoutingMode::Here(local(handler.clone(), &origin)), limits, env);
        Gateway { client, users: Mutex::default(), handler, budget, scans, watches, serves }
    }

    /// A client for one read, whose responses are charged to the call's memory permit. `max_bytes` limits the values.
    pub(super) fn client_with_quota(
        &self,
        call: &Call,
        max_bytes: usize,
    ) -> (AsyncClient, Arc<ResponseQuota>) {
        let quota =
            Arc::new(ResponseQuota::new(self.handler.clone(), call.room.clone(), max_bytes));
        let routing = RoutingMode::Here(local(quota.clone(), &call.origin));
        (self.client.with_routing_shared(routing), quota)
    }

    /// The client that writes on a caller's behalf.
    pub(super) fn writer(&self, origin: &Origin) -> AsyncClient {
        let routing = || RoutingMode::Here(local(self.handler.clone(), origin));
        if origin.principal.may_be_node() {
            return self.client.with_routing_shared(routing());
        }
        let mut users = self.users.lock();
        if users.len() >= MAX_USER_CLIENTS {
            users.clear();
        }
        let shared = Origin { connection: None, ..origin.clone() };
        let client = users.entry(shared).or_insert_with(|| self.client.with_routing(routing()));
        client.with_routing_shared(routing())
    }

    /// Serves a call with the caller's client.
    pub(super) fn with_client<T, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        call: Call,
        work: impl FnOnce(AsyncClient, Call) -> F,
    ) -> Reply<T> {
        work(self.writer(&call.origin), call).boxed()
    }

    fn admit_scan(&self, call: &Call) -> Result<MemoryPermit> {
        self.scans.take_for(call.origin.owner, 1).map_err(|_| {
            self.handler.count_rejection();
            Error::new(Kind::Overloaded, "too many scans are open; close some or retry later")
                .with("limit", MAX_OPEN_SCANS)
        })
    }

    /// Admits a scan. Returns its range, and the future that opens it.
    fn open(
        &self,
        request: message::ScanRequest,
        call: &Call,
    ) -> Result<(message::Scan, impl Future<Output = Result<OpenScan>> + use<>)> {
        let snapshot = request.snapshot.clone();
        let query = query(request, call.left())?;
        let slot = self.admit_scan(call)?;
        let (client, quota) = self.client_with_quota(call, usize::MAX);
        let requested = query.freshness.consistency;
        let range = message::Scan {
            start: query.start.clone(),
            end: query.end.clone(),
            ..message::Scan::default()
        };
        Ok((range, async move {
            let client = reader(client, &snapshot, query.timeout).await?;
            Ok(OpenScan { scan: Scan::new(client, query), quota, requested, _slot: slot })
        }))
    }
}

/// The client itself, or one for the snapshot that a request names.
async fn reader(client: AsyncClient, snapshot: &[u8], timeout: Duration) -> Result<AsyncClient> {
    match snapshot {
        [] => Ok(client),
        id => Box::pin(client.borrow_snapshot(SnapshotId::decode(id)?, timeout)).await,
    }
}

/// The node as a peer, called on behalf of a gRPC caller.
fn local(handler: Arc<dyn Handler>, origin: &Origin) -> Peer {
    Peer::local(handler, Arc::new(Caller { origin: origin.clone(), ..Caller::default() }))
}

/// An open scan and the resources that it holds.
struct OpenScan {
    scan: Scan,
    quota: Arc<ResponseQuota>,
    requested: Consistency,
    _slot: MemoryPermit,
}

impl OpenScan {
    /// The next page; `None` at the end.
    async fn next(&mut self) -> Result<Option<message::ScanResponse>> {
        let pairs = self.scan.next().await?;
        if pairs.is_empty() {
            return Ok(None);
        }
        let released = pairs.iter().chain(self.scan.discarded());
        let bytes: usize =
            released.map(|pair| ResponseQuota::pair_bytes(&pair.key, &pair.value)).sum();
        let pairs = pairs.into_iter().map(|Pair { key, value, revision }| message::ScanPair {
            key,
            value,
            revision,
        });
        let consistency = consistency_number(self.scan.consistency().unwrap_or(self.requested));
        let page = message::ScanResponse { pairs: pairs.collect(), consistency };
        // The page stays charged until it is sent. Release the rest.
        drop(self.quota.permit().split(bytes.saturating_sub(convert::sent_bytes(&page))));
        Ok(Some(page))
    }
}

/// Reads `pages` ahead in a task, until `deadline` or until the consumer has been idle for `idle_timeout`. `pages` is
/// then dropped, even if the consumer never polls again.
fn read_ahead<T: Send + 'static>(
    pages: impl Stream<Item = Result<T>> + Send + 'static,
    deadline: Option<Instant>,
    idle_timeout: Duration,
) -> BoxStream<'static, Result<T>> {
    let (sender, receiver) = mpsc::channel(1);
    let mut task = JoinSet::new();
    task.spawn(async move {
        let send_pages = send_pages(pages, sender.clone(), idle_timeout);
        let ended = match deadline {
            None => send_pages.await,
            Some(deadline) => tokio::time::timeout_at(deadline, send_pages)
                .await
                .unwrap_or_else(|_| Err(Error::new(Kind::Timeout, "the scan timed out"))),
        };
        if let Err(error) = ended {
            // The consumer may be gone.
            drop(sender.send(Err(error)).await);
        }
    });
    // The task ends with the stream.
    let read = |(mut receiver, task): (mpsc::Receiver<Result<T>>, JoinSet<()>)| async move {
        receiver.recv().await.map(|page| (page, (receiver, task)))
    };
    stream::unfold((receiver, task), read).boxed()
}

async fn send_pages<T>(
    pages: impl Stream<Item = Result<T>>,
    sender: mpsc::Sender<Result<T>>,
    idle_timeout: Duration,
) -> Result<()> {
    let mut pages = std::pin::pin!(pages);
    while let Some(page) = pages.next().await {
        match tokio::time::timeout(idle_timeout, sender.send(page)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => break,
            Err(_) => {
                return Err(Error::new(
                    Kind::Timeout,
                    "timed out waiting for the client to read scan results",
                )
                .with("waited_ms", idle_timeout.as_millis()));
            }
        }
    }
    Ok(())
}

fn freshness(consistency: i32, nearest: bool) -> Result<Freshness> {
    let consistency_number = u32::try_from(consistency).unwrap_or(u32::MAX);
    Ok(Freshness {
        consistency: Consistency::from_number(consistency_number)?,
        nearest,
        tentative: false,
    })
}

fn consistency_number(consistency: Consistency) -> i32 {
    i32::try_from(consistency.number()).unwrap_or_default()
}

fn entry(found: Found) -> Option<message::Entry> {
    let (value, revision) = found.value?;
    Some(message::Entry { value, revision, consistency: consistency_number(found.consistency) })
}

fn problem(error: &Error) -> message::Problem {
    let kind = error.kind();
    message::Problem {
        code: kind.code(),
        message: error.to_string(),
        retryable: kind.retryable(),
        maybe_applied: kind.maybe_applied(),
        revision: error.revision(),
    }
}

fn change(message::BatchChange { key, value, add }: message::BatchChange) -> Result<Change> {
    match add {
        None => Ok(message::Change { key, value, add: None }.into()),
        Some(message::Addition { key: added, by }) if key.is_empty() && value.is_none() => {
            Ok(Change::Add { key: added, by })
        }
        Some(_) => Err(Error::invalid_argument("a change with add must have no other field")),
    }
}

pub(super) fn write_result(outcome: Result<Outcome>) -> message::BatchResult {
    let result = match outcome {
        Ok(Outcome::Put { revision }) => {
            batch_result::Result::Put(message::PutResponse { revision })
        }
        Ok(Outcome::Deleted { existed }) => {
            batch_result::Result::Delete(message::DeleteResponse { existed })
        }
        Ok(_) => batch_result::Result::Problem(problem(&unexpected())),
        Err(error) => batch_result::Result::Problem(problem(&error)),
    };
    message::BatchResult { result: Some(result) }
}

pub(super) fn attempt(attempt: message::Attempt) -> Attempt {
    Attempt {
        session: SessionId(attempt.session),
        sequence: attempt.sequence,
        lowest_unanswered: attempt.lowest_unanswered,
        not_after_ms: attempt.not_after_ms,
    }
}

impl kvcore_rpc::Gateway for Gateway {
    fn serves(&self) -> watch::Receiver<bool> {
        self.serves.clone()
    }

    fn serves_some(&self) -> watch::Receiver<bool> {
        self.handler.availability()
    }

    fn budget(&self) -> Budget {
        self.budget.clone()
    }

    fn get(&self, request: message::GetRequest, call: Call) -> Reply<message::GetResponse> {
        let (client, _) = self.client_with_quota(&call, usize::MAX);
        async move {
            let freshness = freshness(request.consistency, request.nearest)?;
            let client = reader(client, &request.snapshot, call.left()).await?;
            let found = client.get(request.key, freshness, call.left()).await?;
            let consistency = consistency_number(found.consistency);
            Ok(message::GetResponse { entry: entry(found), consistency })
        }
        .boxed()
    }

    fn put(&self, request: message::PutRequest, call: Call) -> Reply<message::PutResponse> {
        // Without access control, a batch of puts mixes connections, so they count as one caller.
        let shared = request.attempt.is_none() && call.origin.principal.may_be_node();
        let client = if shared { self.client.clone() } else { self.writer(&call.origin) };
        async move {
            let message::PutRequest { key, value, if_revision, attempt: client_attempt } = request;
            let revision = match client_attempt.map(attempt) {
                None => client.put(key, value, if_revision, call.left()).await?,
                Some(client_attempt) => {
                    let put = Mutation::Put { key, value, if_revision };
                    match client.run(client_attempt, put, call.left()).await? {
                        Outcome::Put { revision } => revision,
                        _ => return Err(unexpected()),
                    }
                }
            };
            Ok(message::PutResponse { revision })
        }
        .boxed()
    }

    fn delete(
        &self,
        request: message::DeleteRequest,
        call: Call,
    ) -> Reply<message::DeleteResponse> {
        self.with_client(call, |client, call| async move {
            let message::DeleteRequest { key, if_revision, attempt: client_attempt } = request;
            let existed = match client_attempt.map(attempt) {
                None => client.delete(key, if_revision, call.left()).await?,
                Some(client_attempt) => {
                    let delete = Mutation::Delete { key, if_revision };
                    match client.run(client_attempt, delete, call.left()).await? {
                        Outcome::Deleted { existed } => existed,
                        _ => return Err(unexpected()),
                    }
                }
            };
            Ok(message::DeleteResponse { existed })
        })
    }

    fn get_many(
        &self,
        request: message::GetManyRequest,
        call: Call,
    ) -> Reply<message::GetManyResponse> {
        let (client, _) = self.client_with_quota(&call, VALUES_BYTES);
        async move {
            let freshness = freshness(request.consistency, request.nearest)?;
            let grouping = Grouping::new(request.by_partition);
            let client = reader(client, &request.snapshot, call.left()).await?;
            let found = client.get_many_by(grouping, request.keys, freshness, call.left()).await?;
            let results = found.into_iter().map(|found| {
                let consistency =
                    found.as_ref().map_or(0, |found| consistency_number(found.consistency));
                let result = match found {
                    Ok(found) => entry(found).map(get_many_result::Result::Entry),
                    Err(error) => Some(get_many_result::Result::Problem(problem(&error))),
                };
                message::GetManyResult { result, consistency }
            });
            Ok(message::GetManyResponse { results: results.collect() })
        }
        .boxed()
    }

    fn batch(&self, request: message::BatchRequest, call: Call) -> Reply<message::BatchResponse> {
        self.with_client(call, |client, call| async move {
            let changes = request.changes.into_iter().map(change).collect::<Result<_>>()?;
            let grouping = Grouping::new(request.by_partition);
            let attempt = request.attempt.map(attempt);
            let outcomes =
                client.batch_by(grouping, attempt, changes, Expiry::Never, call.left()).await?;
            Ok(message::BatchResponse { results: outcomes.into_iter().map(write_result).collect() })
        })
    }

    fn commit(
        &self,
        request: message::CommitRequest,
        call: Call,
    ) -> Reply<message::CommitResponse> {
        self.with_client(call, |client, call| async move {
            let writes = request.writes.into_iter().map(change).collect::<Result<_>>()?;
            let part = Part::new(convert::checks(&request.checks)?, writes);
            let outcomes = client.commit(request.attempt.map(attempt), part, call.left()).await?;
            Ok(message::CommitResponse {
                results: outcomes.into_iter().map(Ok).map(write_result).collect(),
            })
        })
    }

    fn increment(
        &self,
        request: message::IncrementRequest,
        call: Call,
    ) -> Reply<message::IncrementResponse> {
        self.with_client(call, |client, call| async move {
            let client_attempt = request.attempt.map(attempt);
            let by = request.by.unwrap_or(1);
            let ttl = TtlOptions { ttl: None, keep_ttl: request.keep_ttl };
            let (value, revision) =
                client.increment(client_attempt, request.key, by, ttl, call.left()).await?;
            Ok(message::IncrementResponse { value, revision })
        })
    }

    fn count(&self, request: message::CountRequest, call: Call) -> Reply<message::CountResponse> {
        self.with_client(call, |client, call| async move {
            let freshness = freshness(request.consistency, request.nearest)?;
            let client = reader(client, &request.snapshot, call.left()).await?;
            Ok(message::CountResponse {
                count: client.count(request.prefix, freshness, call.left()).await?,
            })
        })
    }

    fn delete_prefix(
        &self,
        request: message::DeletePrefixRequest,
        call: Call,
    ) -> Reply<message::DeletePrefixResponse> {
        let client = self.writer(&call.origin);
        let slot = self.admit_scan(&call);
        async move {
            let _slot = slot?;
            let deleted = client
                .delete_prefix(request.prefix, request.allow_all, Keep::Unnamed, call.left())
                .await?;
            Ok(message::DeletePrefixResponse { deleted })
        }
        .boxed()
    }

    fn take_snapshot(
        &self,
        _: message::TakeSnapshotRequest,
        call: Call,
    ) -> Reply<message::TakeSnapshotResponse> {
        self.with_client(call, |client, call| async move {
            let id = client.take_snapshot(call.left()).await?;
            Ok(message::TakeSnapshotResponse { snapshot: id.encode().into() })
        })
    }

    fn release_snapshot(
        &self,
        request: message::ReleaseSnapshotRequest,
        call: Call,
    ) -> Reply<message::ReleaseSnapshotResponse> {
        self.with_client(call, |client, call| async move {
            client.release_snapshot(SnapshotId::decode(&request.snapshot)?, call.left()).await?;
            Ok(message::ReleaseSnapshotResponse {})
        })
    }

    fn scan(
        &self,
        request: message::ScanRequest,
        call: Call,
    ) -> BoxStream<'static, Result<message::ScanResponse>> {
        let (range, opening) = match self.open(request, &call) {
            Ok(admitted) => admitted,
            Err(error) => return stream::once(std::future::ready(Err(error))).boxed(),
        };
        let operation = Some(execute::Operation::Scan(range));
        let next = async |mut opened: OpenScan| Ok(opened.next().await?.map(|page| (page, opened)));
        let pages =
            opening.map_ok(move |opened| stream::try_unfold(opened, next)).try_flatten_stream();
        // `said` is set if the caller gave an explicit deadline.
        let pages = read_ahead(pages, call.said.then_some(call.deadline), SCAN_IDLE_TIMEOUT);
        // Pages are read ahead, so each is authorized again when sent: the permission may have been revoked.
        let handler = self.handler.clone();
        let mut request = message::Execute { operation, ..message::Execute::default() }.into();
        let origin = call.origin;
        pages
            .map(move |page| {
                page.and_then(|page| handler.authorize(&origin, &mut request).map(|_| page))
            })
            .boxed()
    }

    fn status(&self, call: Call) -> Reply<message::GetStatusResponse> {
        let answer = self.ask(message::Describe::default().into(), call);
        async move {
            let described = message::Described::try_from(answer.await?)?;
            parse(&described.json).map(typed_status::response)
        }
        .boxed()
    }

    fn ask(&self, request: request::Body, call: Call) -> Answer {
        let peer = local(self.handler.clone(), &call.origin);
        if !matches!(request, request::Body::Colocate(_) | request::Body::Manage(_)) {
            return Box::pin(peer.call(request, call.left()));
        }
        // These need leaders, so they are retried across elections like calls on keys.
        let client = self.client.with_routing_shared(RoutingMode::Here(peer));
        async move { client.request(request, call.left()).await }.boxed()
    }
}

fn query(request: message::ScanRequest, timeout: Duration) -> Result<Query> {
    let (start, end) = key_range(request.prefix, request.start, request.end);
    Ok(Query {
        start,
        end,
        reverse: request.reverse,
        keys_only: request.keys_only,
        limit: (request.limit > 0).then_some(request.limit),
        freshness: freshness(request.consistency, request.nearest)?,
        timeout,
    })
}

fn unexpected() -> Error {
    Error::internal("unexpected reply type for the request")
}

#[cfg(test)]
#[path = "gateway_test.rs"]
mod tests;
