//! Receives Raft RPCs from the other replicas of a group.
//!
//! AppendEntries requests must reach openraft in arrival order, so the link's reader task submits
//! each one itself; only the response is awaited elsewhere. Snapshot chunks go to
//! `snapshot::staging` until all have arrived.

use std::sync::Arc;

use futures::FutureExt;
use openraft::EntryPayload;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use openraft::storage::Snapshot;

use super::progress::Progress;
use super::quiescence::Quiescence;
use crate::raft::election_backoff::ElectionBackoff;
use crate::raft::lease::Lease;
use crate::raft::read_lease::ReadLease;
use crate::raft::snapshot::SnapshotData;
use crate::raft::snapshot::staging::Staging;
use crate::raft::storage::log_store;
use crate::raft::storage::state_machine::Raft;
use crate::raft::types::{
    Consensus, Payload, SnapshotMeta, StoredMembership, missing, position_from_wire,
    position_to_wire, vote_from_wire, vote_to_wire,
};
use crate::raft::vote_hold::VoteHold;
use crate::rpc::Answer;
use crate::rpc::message::{self, reply, request};
use crate::types::{Error, Kind, Result};
use crate::wal::{Position, Record, Tag};

/// Handles the Raft RPCs addressed to one replica.
pub(crate) struct Inbox {
    pub(in crate::raft) tag: Tag,
    pub(in crate::raft) raft: Raft,
    pub(in crate::raft) staging: Staging,
    pub(in crate::raft) quiescence: Arc<Quiescence>,
    pub(in crate::raft) lease: Lease,
    pub(in crate::raft) read_lease: ReadLease,
    pub(in crate::raft) progress: Progress,
    pub(in crate::raft) vote_hold: VoteHold,
    pub(in crate::raft) backoff: ElectionBackoff,
}

impl Inbox {
    /// Handles one RPC. Appends are processed in call order.
    pub(crate) fn handle(&self, request: request::Body) -> Answer {
        let response = match request {
            request::Body::Append(append) => self.append(append),
            request::Body::AskVote(ask) => self.request_vote(&ask),
            request::Body::SnapshotChunk(chunk) => Ok(self.chunk(chunk)),
            request::Body::SnapshotInstall(install) => self.install(install),
            request::Body::HandOver(transfer) => self.transfer_leader(&transfer),
            request::Body::RevokeReadLease(_) => {
                self.read_lease.revoke();
                Ok(std::future::ready(Ok(message::ReadLeaseRevoked {}.into())).boxed())
            }
            _ => Err(Error::internal("not a message between replicas")),
        };
        response.unwrap_or_else(|error| Box::pin(std::future::ready(Err(error))))
    }

    fn append(&self, append: message::Append) -> Result<Answer> {
        self.progress.record_common_index(append.common);
        let hold_ms = append.hold_ms;
        let request = append_from_wire(append)?;
        self.vote_hold.extend(hold_ms, || {
            request.vote.leader_id.term < self.raft.metrics().borrow_watched().current_term
        });
        let (quiescence, progress) = (self.quiescence.clone(), self.progress.clone());
        let (raft, backoff) = (self.raft.clone(), self.backoff.clone());
        let (read_lease, term) = (self.read_lease.clone(), request.vote.leader_id.term);
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let payloads = request.entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(Payload(payload)) => Some((entry.log_id.index, &payload[..])),
            _ => None,
        });
        let changes = read_lease.changes(request.prev_log_id.map_or(0, |id| id.index), payloads);
        let mut outcome = Box::pin(async move { raft.append_entries(request).await });
        // The first poll enqueues the request in openraft. Polling here preserves arrival order.
        let early = (&mut outcome).now_or_never();
        Ok(Box::pin(async move {
            let outcome = match early {
                Some(outcome) => outcome,
                None => outcome.await,
            };
            let mut appended = message::Appended::default();
            match outcome.map_err(stopped)? {
                Ok(matched) => {
                    let index = matched.or(last).map_or(0, |id| id.index);
                    read_lease.record_received(term, index, &changes);
                    quiescence.record_contact();
                    progress.record_appended();
                    backoff.end();
                    appended.matched = matched.as_ref().map(position_to_wire);
                }
                Err(AppendError::Conflict { log_id, hint: _ }) => {
                    quiescence.record_contact();
                    appended.conflict = Some(position_to_wire(&log_id));
                }
                Err(AppendError::HigherVote(vote)) => {
                    appended.higher_vote = Some(vote_to_wire(&vote));
                }
            }
            Ok(reply::Body::Appended(appended))
        }))
    }

    fn request_vote(&self, rpc: &message::AskVote) -> Result<Answer> {
        let mut request = VoteRequest::<Consensus>::new(
            vote_from_wire(rpc.vote.as_ref())?,
            rpc.last.as_ref().map(position_from_wire),
        );
        // The target of a transfer campaigns in the term after that of the leader that chose it. So only a request for
        // the term after ours comes from the leader that we follow, and may override that leader's lease.
        let promised = self.quiescence.promised();
        let current = self.raft.metrics().borrow_watched().vote;
        // Just after a start, the metrics may not show the stored vote yet.
        let followed = promised.filter(|vote| *vote > current).unwrap_or(current);
        let transfer = rpc.transfer
            && followed.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
        request.leadership_transfer_from = transfer.then_some(followed);
        if let Some(vote) = promised.filter(|_| !transfer) {
            let (vote, last) = (Some(vote_to_wire(&vote)), None);
            let voted = message::Voted { vote, granted: false, last };
            return Ok(Box::pin(std::future::ready(Ok(reply::Body::Voted(voted)))));
        }
        let (pre, lease, term) = (rpc.pre, self.lease.clone(), request.vote.leader_id.term);
        let (vote_hold, backoff) = (self.vote_hold.clone(), self.backoff.clone());
        let may_answer = move || {
            vote_hold.check(transfer)?;
            if pre { backoff.check() } else { Ok(()) }
        };
        may_answer()?;
        let raft = self.raft.clone();
        Ok(Box::pin(async move {
            let voted = if pre { raft.pre_vote(request).await } else { raft.vote(request).await };
            let voted = voted.map_err(stopped)?;
            if voted.vote_granted && !pre {
                lease.record_vote(term);
            }
            // An append or a vote may have overtaken the request on its way to openraft.
            may_answer()?;
            Ok(reply::Body::Voted(message::Voted {
                vote: Some(vote_to_wire(&voted.vote)),
                granted: voted.vote_granted,
                last: voted.last_log_id.as_ref().map(position_to_wire),
            }))
        }))
    }

    fn transfer_leader(&self, transfer: &message::HandOver) -> Result<Answer> {
        let request = TransferLeaderRequest::<Consensus>::new(
            vote_from_wire(transfer.from.as_ref())?,
            transfer.leader,
            transfer.last.as_ref().map(position_from_wire),
        );
        let raft = self.raft.clone();
        Ok(Box::pin(async move {
            let outcome = raft.handle_transfer_leader(request).await.map_err(stopped)?;
            Ok(reply::Body::HandedOver(message::HandedOver { accepted: outcome.is_ok() }))
        }))
    }

    fn chunk(&self, chunk: message::SnapshotChunk) -> Answer {
        let (staging, tag) = (self.staging.clone(), self.tag);
        Box::pin(async move {
            staging.receive(tag, chunk).await?;
            Ok(reply::Body::SnapshotTaken(message::SnapshotTaken {}))
        })
    }

    fn install(&self, install: message::SnapshotInstall) -> Result<Answer> {
        let vote = vote_from_wire(install.vote.as_ref())?;
        let meta = snapshot_meta(&install)?;
        let (staging, tag, raft) = (self.staging.clone(), self.tag, self.raft.clone());
        Ok(Box::pin(async move {
            let staged = staging.complete(tag, install.transfer, install.chunks).await?;
            let snapshot = Snapshot { meta, snapshot: SnapshotData::Staged(staged) };
            let installed = raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
            let vote = Some(vote_to_wire(&installed.vote));
            Ok(reply::Body::SnapshotInstalled(message::SnapshotInstalled { vote }))
        }))
    }
}

fn stopped(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(Kind::Unavailable, "the replica has stopped").because(error)
}

pub(crate) fn append_from_wire(
    request: message::Append,
) -> Result<AppendEntriesRequest<Consensus>> {
    let entries: Result<Vec<_>> = request
        .entries
        .into_iter()
        .map(|entry| {
            let position = entry.position.ok_or_else(|| missing("position"))?;
            log_store::entry(Record {
                position: Position { term: position.term, index: position.index },
                kind: u8::try_from(entry.kind).unwrap_or(u8::MAX),
                payload: entry.payload,
            })
        })
        .collect();
    Ok(AppendEntriesRequest {
        vote: vote_from_wire(request.vote.as_ref())?,
        prev_log_id: request.previous.as_ref().map(position_from_wire),
        entries: entries?,
        leader_commit: request.committed.as_ref().map(position_from_wire),
    })
}

pub(crate) fn snapshot_meta(install: &message::SnapshotInstall) -> Result<SnapshotMeta> {
    let membership = crate::raft::membership::decode(&install.membership)?;
    let at = install.membership_position.as_ref().map(position_from_wire);
    Ok(SnapshotMeta {
        last_log_id: install.position.as_ref().map(position_from_wire),
        last_membership: StoredMembership::new(at, membership),
    })
}
