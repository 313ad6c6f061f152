//! Receives Raft RPCs from the other replicas of a group.
//!
//! AppendEntries requests must reach openraft in arrival order, so the link's reader task submits
//! each one itself; only the response is awaited elsewhere. Snapshot chunks go to
//! `snapshot::staging` until all have arrived.

use std::sync::Arc;

use futures::FutureExt;
use kvcore_rpc::Answer;
use kvcore_rpc::message::{self, reply, request};
use kvcore_storage::wal::{Position, Record, Tag};
use kvcore_types::{Error, Kind, Result};
use openraft::EntryPayload;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use openraft::storage::Snapshot;

use super::progress::Progress;
use super::quiescence::Quiescence;
use crate::election_backoff::ElectionBackoff;
use crate::lease::Lease;
use crate::read_lease::ReadLease;
use crate::snapshot::SnapshotData;
use crate::snapshot::staging::Staging;
use crate::storage::log_store;
use crate::storage::state_machine::Raft;
use crate::types::{
    Consensus, Payload, SnapshotMeta, StoredMembership, missing, position_from_wire,
    position_to_wire, vote_from_wire, vote_to_wire,
};
use crate::vote_hold::VoteHold;

/// Handles the Raft RPCs addressed to one replica.
pub(crate) struct Inbox {
    pub(crate) tag: Tag,
    pub(crate) raft: Raft,
    pub(crate) staging: Staging,
    pub(crate) quiescence: Arc<Quiescence>,
    pub(crate) lease: Lease,
    pub(crate) read_lease: ReadLease,
    pub(crate) progress: Progress,
    pub(crate) vote_hold: VoteHold,
    pub(crate) backoff: ElectionBackoff,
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
        let quiescence = self.quiescence.clone();
        let progress = self.progress.clone();
        let raft = self.raft.clone();
        let backoff = self.backoff.clone();
        let read_lease = self.read_lease.clone();
        let term = request.vote.leader_id.term;
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let mut payloads = request.entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(Payload(payload)) => Some((entry.log_id.index, &payload[..])),
            _ => None,
        });
        let previous = request.prev_log_id.map_or(0, |id| id.index);
        let on_received =
            read_lease.observer().map(|observer| observer.examine(previous, &mut payloads));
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
                    // Before the answer leaves: the leader may then commit the entries, and local reads must wait for them.
                    if let Some(on_received) = on_received {
                        on_received(term, index);
                    }
                    read_lease.record_received(term, index);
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
            let vote = Some(vote_to_wire(&vote));
            let last = None;
            let voted = message::Voted { vote, granted: false, last };
            return Ok(Box::pin(std::future::ready(Ok(reply::Body::Voted(voted)))));
        }
        let pre = rpc.pre;
        let lease = self.lease.clone();
        let term = request.vote.leader_id.term;
        let vote_hold = self.vote_hold.clone();
        let backoff = self.backoff.clone();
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
        let staging = self.staging.clone();
        let tag = self.tag;
        Box::pin(async move {
            staging.receive(tag, chunk).await?;
            Ok(reply::Body::SnapshotTaken(message::SnapshotTaken {}))
        })
    }

    fn install(&self, install: message::SnapshotInstall) -> Result<Answer> {
        let vote = vote_from_wire(install.vote.as_ref())?;
        let meta = snapshot_meta(&install)?;
        let staging = self.staging.clone();
        let tag = self.tag;
        let raft = self.raft.clone();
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
    let membership = crate::membership::decode(&install.membership)?;
    let at = install.membership_position.as_ref().map(position_from_wire);
    Ok(SnapshotMeta {
        last_log_id: install.position.as_ref().map(position_from_wire),
        last_membership: StoredMembership::new(at, membership),
    })
}
