//! Sends Raft RPCs to the other replicas of a group.
//!
//! All groups share one link between two nodes. The link preserves call order, so AppendEntries is
//! pipelined by sending several requests and awaiting their responses in order.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use kvcore_rpc::message::{self, reply, request};
use kvcore_rpc::{Peer, Pool};
use kvcore_runtime::blocking;
use kvcore_storage::engine::{Engine, Family, Run, View};
use kvcore_types::{Error, GroupId, Kind};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EntryPayload;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use tokio::time::Instant;

use super::deferred::{batched, pause};
use super::heartbeat::repeated;
use super::piggyback::{coalesced, piggyback_delay};
use super::progress::{FAR_BEHIND, Progress};
use super::responses::{Rpc, until_failure};
use crate::election_backoff::MAX_WAIT;
use crate::grants::Grants;
use crate::lease::Lease;
use crate::snapshot::staging::{Outgoing, Staging};
use crate::snapshot::{Chunks, Pins, SnapshotData, snapshot_ranges};
use crate::storage::fault::{Fault, PanicGuard};
use crate::storage::log_store::{LogStore, record};
use crate::types::{
    Consensus, Location, Membership, Payload, Term, Vote, position_from_wire, position_to_wire,
    vote_from_wire, vote_to_wire,
};
use crate::vote_hold::VoteHold;

/// The maximum number of appends in flight per follower.
const WINDOW: usize = 16;
/// Longer than a slow disk takes to sync. Dead peers are detected by the link instead.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// For connecting to the receiver of a snapshot.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Long, because the receiver rereads the whole snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

type BoxFuture<'s, T> = Pin<Box<dyn Future<Output = T> + Send + 's>>;
type BoxStream<'s, T> = Pin<Box<dyn Stream<Item = T> + Send + 's>>;

/// Creates the RPC clients of one group.
pub(crate) struct Network {
    pub(crate) pool: Pool,
    pub(crate) group: GroupId,
    pub(crate) log: LogStore,
    pub(crate) progress: Progress,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) staging: Staging,
    pub(crate) pins: Pins,
    pub(crate) fault: Fault,
    pub(crate) lease: Lease,
    pub(crate) grants: Grants,
    pub(crate) vote_hold: VoteHold,
}

impl RaftNetworkFactory<Consensus> for Network {
    type Network = Target;

    async fn new_client(&mut self, target: u64, location: &Location) -> Target {
        Target {
            peer: self.pool.node(location.node),
            group: self.group,
            log: self.log.clone(),
            progress: self.progress.clone(),
            to: target,
            engine: self.engine.clone(),
            staging: self.staging.clone(),
            pins: self.pins.clone(),
            fault: self.fault.clone(),
            _panic: self.fault.panic_guard(),
            lease: self.lease.clone(),
            grants: self.grants.clone(),
            vote_hold: self.vote_hold.clone(),
        }
    }
}

/// The RPC client for one peer replica.
pub(crate) struct Target {
    peer: Peer,
    group: GroupId,
    log: LogStore,
    progress: Progress,
    to: u64,
    engine: Arc<dyn Engine>,
    staging: Staging,
    pins: Pins,
    fault: Fault,
    _panic: PanicGuard,
    lease: Lease,
    grants: Grants,
    vote_hold: VoteHold,
}

impl Target {
    /// Applies the snapshot rate limit to appends for a replica that is far behind.
    async fn throttle(&self, request: &AppendEntriesRequest<Consensus>) {
        let Some(last) = request.entries.last() else { return };
        let newest = self.log.state().last.map_or(0, |newest| newest.index);
        // A replica that the quorum needs is not throttled, because commits would wait for it.
        if last.log_id.index + FAR_BEHIND < newest
            && self.progress.has_quorum_without(self.to, newest)
        {
            let bytes = request.entries.iter().map(|entry| match &entry.payload {
                EntryPayload::Normal(Payload(payload)) => payload.len(),
                _ => 0,
            });
            self.staging.throttle(bytes.sum()).await;
        }
    }

    fn append(&self, request: AppendEntriesRequest<Consensus>) -> Call<AppendResult<Consensus>> {
        if request.entries.first().is_some_and(|entry| self.progress.is_cut_off(entry.log_id.index))
        {
            let late =
                Error::new(Kind::Unavailable, "the replica is too far behind and needs a snapshot");
            return Box::pin(std::future::ready(Err(failed(&late.with("group", self.group)))));
        }
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let members = last_membership(&request);
        let committed = request.leader_commit.map(|id| id.index);
        let term = request.vote.leader_id.term;
        self.lease.record_sent(term, committed, members);
        let entries: Result<Vec<_>, Error> = request
            .entries
            .into_iter()
            .map(|entry| {
                let record = record(entry)?;
                Ok(message::LogEntry {
                    position: Some(message::Position {
                        term: record.position.term,
                        index: record.position.index,
                    }),
                    kind: u32::from(record.kind),
                    payload: record.payload,
                })
            })
            .collect();
        let entries = match entries {
            Ok(entries) => entries,
            Err(error) => return Box::pin(std::future::ready(Err(failed(&error)))),
        };
        let lease = self.lease.clone();
        let to = self.to;
        let sent = Instant::now();
        let grants = self.grants.clone();
        let measured = (!entries.is_empty()).then(|| self.progress.clone());
        // The call is queued here, in order; only its answer is awaited later.
        let response = self.peer.call(
            request::Body::Append(message::Append {
                group: self.group.number(),
                to: self.to,
                vote: Some(vote_to_wire(&request.vote)),
                previous: previous.as_ref().map(position_to_wire),
                committed: request.leader_commit.as_ref().map(position_to_wire),
                entries,
                common: self.progress.common_index(),
                hold_ms: self.vote_hold.own_ms(),
            }),
            APPEND_TIMEOUT,
        );
        Box::pin(async move {
            let appended = match response.await {
                Ok(reply::Body::Appended(appended)) => appended,
                Ok(_) => return Err(failed(&unexpected())),
                Err(error) => return Err(failed(&error)),
            };
            if let Some(vote) = &appended.higher_vote {
                let vote = vote_from_wire(Some(vote)).map_err(|error| failed(&error))?;
                return Ok(Err(AppendError::HigherVote(vote)));
            }
            // A follower that reports a conflict has still accepted this leader, so its answer counts for the lease.
            lease.record_ack(term, to, sent);
            if let Some(conflict) = &appended.conflict {
                return Ok(Err(AppendError::Conflict {
                    log_id: position_from_wire(conflict),
                    hint: None,
                }));
            }
            if let Some(progress) = measured {
                progress.record_latency(to, sent.elapsed());
            }
            let matched = appended.matched.as_ref().map(position_from_wire).or(last);
            grants.acknowledged(term, to, matched.map_or(0, |id| id.index)).await;
            Ok(Ok(matched))
        })
    }

    /// Sends a heartbeat, and again every `interval` until it is answered or this replica no longer leads.
    async fn heartbeat(
        &self,
        request: AppendEntriesRequest<Consensus>,
        interval: Duration,
    ) -> Rpc<AppendResult<Consensus>> {
        let term = request.vote.leader_id.term;
        let send = || self.append(request.clone());
        let repeat = || self.progress.leads_in(term, &self.log, &self.lease).then(send);
        repeated(send(), interval, repeat).await
    }

    async fn request_vote(
        &self,
        request: VoteRequest<Consensus>,
        pre: bool,
        option: &RPCOption,
    ) -> Rpc<VoteResponse<Consensus>> {
        let transfer = request.leadership_transfer_from.is_some();
        self.vote_hold.check(transfer).map_err(|error| failed(&error))?;
        let timeout = if pre {
            self.log.backoff().check().map_err(|error| failed(&error))?;
            option.hard_ttl()
        } else {
            // Followers stop honoring the lease of a leader that campaigns.
            self.lease.record_vote(request.vote.leader_id.term);
            // It may have granted a read lease since the first check.
            self.vote_hold.check(transfer).map_err(|error| failed(&error))?;
            // The voter has to sync first, and openraft counts a late vote.
            option.hard_ttl().max(MAX_WAIT)
        };
        let sent = Instant::now();
        let response = self.peer.call(
            request::Body::AskVote(message::AskVote {
                group: self.group.number(),
                to: self.to,
                vote: Some(vote_to_wire(&request.vote)),
                last: request.last_log_id.as_ref().map(position_to_wire),
                pre,
                transfer,
            }),
            timeout,
        );
        let reply::Body::Voted(voted) = response.await.map_err(|error| failed(&error))? else {
            return Err(failed(&unexpected()));
        };
        if voted.granted && !pre {
            self.log.backoff().record_granted(sent.elapsed());
        }
        Ok(VoteResponse {
            vote: vote_from_wire(voted.vote.as_ref()).map_err(|error| failed(&error))?,
            vote_granted: voted.granted,
            last_log_id: voted.last.as_ref().map(position_from_wire),
        })
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot<Term, Membership, SnapshotData>,
    ) -> Result<SnapshotResponse<Consensus>, Error> {
        let SnapshotData::View(view) = snapshot.snapshot else {
            return Err(Error::internal("a received snapshot cannot be forwarded"));
        };
        // Exporting is expensive, so check first that the peer is reachable.
        if !self.peer.is_relayed() {
            self.peer.connect(CONNECT_TIMEOUT).await?;
        }
        // The replica will need the entries after the snapshot.
        let _pin = snapshot.meta.last_log_id.map(|id| self.pins.pin(self.to, id.index));
        let outgoing = Arc::new(self.staging.send(self.group)?);
        let transfer = outgoing.transfer();
        let chunks = self.send_runs(&outgoing, view).await?;
        let membership = crate::membership::encode(snapshot.meta.last_membership.membership())?;
        let membership_position = snapshot.meta.last_membership.log_id();
        self.lease.record_sent(
            vote.leader_id.term,
            snapshot.meta.last_log_id.map(|id| id.index),
            membership_position.as_ref().map(|id| id.index),
        );
        let install = message::SnapshotInstall {
            group: self.group.number(),
            to: self.to,
            vote: Some(vote_to_wire(&vote)),
            transfer,
            chunks,
            position: snapshot.meta.last_log_id.as_ref().map(position_to_wire),
            membership,
            membership_position: membership_position.as_ref().map(position_to_wire),
        };
        match self.peer.call(install.into(), INSTALL_TIMEOUT).await? {
            reply::Body::SnapshotInstalled(installed) => {
                Ok(SnapshotResponse::new(vote_from_wire(installed.vote.as_ref())?))
            }
            _ => Err(unexpected()),
        }
    }

    /// Exports and sends one run at a time, and returns the number of chunks. On cancellation the current export
    /// still finishes, and holds its directory and permit until then.
    async fn send_runs(&self, outgoing: &Arc<Outgoing>, view: Arc<dyn View>) -> Result<u32, Error> {
        let transfer = outgoing.transfer();
        let mut runs = self.engine.export(view, snapshot_ranges(self.group), &outgoing.dir());
        let mut chunk = 0;
        let mut run = 0;
        loop {
            let held = outgoing.clone();
            let (left, exported) = blocking(move || {
                let exported = runs.next().transpose();
                drop(held);
                Ok((runs, exported?))
            })
            .await
            .inspect_err(|error| self.fault.record(error))?;
            runs = left;
            let Some(Run { family, content }) = exported else { return Ok(chunk) };
            let mut chunks = blocking(move || Chunks::of(Run { family, content })).await?;
            loop {
                let (left, data) = blocking(move || {
                    let data = chunks.next()?;
                    Ok((chunks, data))
                })
                .await?;
                chunks = left;
                let Some(data) = data else { break };
                let bytes = data.len();
                self.staging.throttle(bytes).await;
                let sent = message::SnapshotChunk {
                    group: self.group.number(),
                    to: self.to,
                    transfer,
                    chunk,
                    run,
                    data_family: family == Family::Data,
                    checksum: crc32c::crc32c(&data),
                    data,
                };
                match self.peer.call(sent.into(), CHUNK_TIMEOUT).await? {
                    reply::Body::SnapshotTaken(_) => {
                        outgoing.count(bytes);
                        chunk += 1;
                    }
                    _ => return Err(unexpected()),
                }
            }
            run += 1;
        }
    }
}

type Call<T> = BoxFuture<'static, Rpc<T>>;

impl RaftNetworkV2<Consensus> for Target {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Consensus>,
        _option: RPCOption,
    ) -> Rpc<AppendResult<Consensus>> {
        self.append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Consensus>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Consensus>> + OptionalSend + Unpin + 'static,
    {
        let target = &*self;
        // A heartbeat is a stream of exactly one request, and its time limit is the heartbeat interval.
        if input.size_hint() == (1, Some(1)) {
            let interval = option.hard_ttl();
            let response = input.then(move |request| target.heartbeat(request, interval));
            let stream: BoxStream<'s, _> = Box::pin(response);
            return Box::pin(std::future::ready(Ok(stream)));
        }
        // Each call takes one request from the input before it can fail. Failing without taking one
        // makes openraft retry in a busy loop.
        let is_holder = move || target.grants.is_holder(target.to);
        let pause = move |sent| {
            pause(target.group, target.to, sent, (&target.log, &target.progress), is_holder)
        };
        // Reads at a follower with a read lease wait for the commit index.
        let delay =
            move || if is_holder() { Duration::ZERO } else { piggyback_delay(target.group) };
        let coalesced = coalesced(Box::pin(batched(input, pause)), delay);
        let throttled = coalesced.then(async move |request| {
            target.throttle(&request).await;
            request
        });
        let responses = throttled.map(move |request| target.append(request)).buffered(WINDOW);
        let stream: BoxStream<'s, _> = Box::pin(until_failure(responses));
        Box::pin(std::future::ready(Ok(stream)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Consensus>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Consensus>> {
        self.request_vote(request, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Consensus>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Consensus>> {
        self.request_vote(request, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Term, Membership, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Consensus>, StreamingError<Consensus>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => sent.map_err(|error| failed(&error).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Consensus>,
        option: RPCOption,
    ) -> Rpc<openraft::raft::TransferLeaderResponse<Consensus>> {
        // The target is elected without waiting for any lease, so all must end before the request leaves. The leader's own
        // ends first, which prevents new grants.
        self.lease.record_transfer(request.from_leader().leader_id.term);
        self.grants.revoke_all(self.group).await;
        let response = self.peer.call(
            request::Body::HandOver(message::HandOver {
                group: self.group.number(),
                to: self.to,
                from: Some(vote_to_wire(request.from_leader())),
                leader: *request.to_node_id(),
                last: request.last_log_id().map(position_to_wire),
            }),
            option.hard_ttl(),
        );
        match response.await {
            // A refusal needs no reason: the leader stays, and the initiator retries.
            Ok(reply::Body::HandedOver(response)) if response.accepted => Ok(Ok(())),
            Ok(reply::Body::HandedOver(_)) => Err(failed(&Error::new(
                Kind::Unavailable,
                "the target refused the leadership transfer",
            ))),
            Ok(_) => Err(failed(&unexpected())),
            Err(error) => Err(failed(&error)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(Duration::from_millis(100))))
    }
}

/// The index of the last membership entry.
fn last_membership(request: &AppendEntriesRequest<Consensus>) -> Option<u64> {
    let last =
        request.entries.iter().rfind(|entry| matches!(entry.payload, EntryPayload::Membership(_)));
    last.map(|entry| entry.log_id.index)
}

fn unexpected() -> Error {
    Error::internal("unexpected reply type for a Raft RPC")
}

/// Makes openraft back off from an unreachable, overloaded or full peer. Other errors are simply retried.
fn failed(error: &Error) -> RPCError<Consensus> {
    match error.kind() {
        Kind::Unavailable | Kind::Closed | Kind::Overloaded | Kind::StorageFull => {
            RPCError::Unreachable(Unreachable::new(error))
        }
        _ => RPCError::Network(NetworkError::new(error)),
    }
}

#[cfg(test)]
#[path = "network_test.rs"]
mod tests;
