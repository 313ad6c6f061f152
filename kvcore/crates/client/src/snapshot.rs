//! Snapshots. A snapshot is a client whose reads go to the views of one cut, so gets, scans and counts need no code of their own.
//!
//! It has the layout of that instant, and no batches or cache. A task of the client that took it renews the views until the
//! snapshot is closed, dropped or left unused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use kvcore_rpc::message::coordinate::Step::ReadTtls;
use kvcore_rpc::message::execute::Operation;
use kvcore_rpc::message::read_snapshot::Step;
use kvcore_rpc::message::{self, ReadSnapshotReply};
use kvcore_rpc::{Peer, convert};
use kvcore_types::{Error, Kind, NodeId, PartitionId, Reason, Result};
use tokio::sync::watch;
use tokio::time::Instant;

use super::operations::AsyncClient;
use super::retry;
use super::routing::layout::KnownLayout;
use super::routing::mode::RoutingMode;

/// The nodes keep the views for 30 s after a renewal.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A snapshot keeps the values that have been replaced since on disk, so one that a program has forgotten must end.
const IDLE_LIMIT: Duration = Duration::from_secs(600);

/// Names a snapshot at any node.
#[derive(Clone, Copy)]
pub struct SnapshotId {
    node: u64,
    id: u64,
}

impl SnapshotId {
    /// Its form in gRPC.
    pub fn encode(self) -> Vec<u8> {
        [self.node, self.id].map(u64::to_be_bytes).concat()
    }

    /// The inverse of [`encode`](SnapshotId::encode).
    ///
    /// # Errors
    /// `InvalidArgument` for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<SnapshotId> {
        match bytes.as_chunks() {
            ([node, id], []) => {
                Ok(SnapshotId { node: u64::from_be_bytes(*node), id: u64::from_be_bytes(*id) })
            }
            _ => Err(Error::invalid_argument("the snapshot is not a result of TakeSnapshot")),
        }
    }

    fn of(reply: &ReadSnapshotReply) -> SnapshotId {
        SnapshotId { node: reply.node, id: reply.id }
    }

    fn request(self, step: Step) -> message::ReadSnapshot {
        message::ReadSnapshot { node: self.node, id: self.id, owner: None, step: Some(step) }
    }
}

/// Where a snapshot's reads go.
pub(super) struct Views {
    cut: u64,
    holders: BTreeMap<PartitionId, u64>,
    /// Whether it has been read since the last renewal.
    was_read: Arc<AtomicBool>,
    /// Setting or dropping it ends the renewals.
    closed: watch::Sender<bool>,
}

/// Who ends a snapshot.
#[derive(Clone, Copy, PartialEq)]
enum Ownership {
    /// The client that reads it.
    Owned,
    /// A caller of the gateway.
    Borrowed,
}

impl AsyncClient {
    /// Returns a client that reads the state of one instant during this call.
    ///
    /// # Errors
    /// `Unavailable` if a partition is; `Overloaded` if too many snapshots are open; `Unsupported` below feature level 19.
    pub async fn snapshot(&self, timeout: Duration) -> Result<AsyncClient> {
        Ok(self.reader(self.take(timeout).await?, Ownership::Owned))
    }

    /// Takes a snapshot that nothing renews.
    ///
    /// # Errors
    /// As [`snapshot`](AsyncClient::snapshot).
    pub async fn take_snapshot(&self, timeout: Duration) -> Result<SnapshotId> {
        Ok(SnapshotId::of(&self.take(timeout).await?))
    }

    /// Returns a client that reads such a snapshot, and renews it meanwhile.
    ///
    /// # Errors
    /// `Unavailable` if it has ended.
    pub async fn borrow_snapshot(&self, id: SnapshotId, timeout: Duration) -> Result<AsyncClient> {
        let renewed = self.request(id.request(Step::Renew(true)).into(), timeout).await;
        Ok(self.reader(renewed.map_err(read_failed)?.try_into()?, Ownership::Borrowed))
    }

    /// Ends such a snapshot.
    ///
    /// # Errors
    /// As [`request`](AsyncClient::request).
    pub async fn release_snapshot(&self, id: SnapshotId, timeout: Duration) -> Result<()> {
        match self.request(id.request(Step::Release(true)).into(), timeout).await {
            Err(error) if error.kind() != Kind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Each attempt gets all remaining time, because one that is cancelled may leave writes paused.
    async fn take(&self, timeout: Duration) -> Result<ReadSnapshotReply> {
        if self.snapshot.is_some() {
            return Err(read_only());
        }
        let deadline = retry::deadline_after(timeout);
        let request = message::ReadSnapshot { step: Some(Step::Take(true)), ..Default::default() };
        let taken = retry::run(timeout, self.env.entropy.next_u64(), |_| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let reply = self.any_node().call(request.into(), remaining);
            reply.map_err(|error| match error.kind() {
                // The metadata leader has left.
                Kind::NotFound => error.into_kind(Kind::Unavailable),
                _ => self.routing.on_failure(None, error),
            })
        });
        taken.await.map_err(super::transaction::commit::nothing_applied)?.try_into()
    }

    fn reader(&self, reply: ReadSnapshotReply, ownership: Ownership) -> AsyncClient {
        let leaves = reply.leaves.iter().copied().map(convert::partition_id);
        let views = Views {
            cut: reply.cut,
            holders: leaves.zip(reply.holders.iter().copied()).collect(),
            was_read: Arc::default(),
            closed: watch::Sender::new(false),
        };
        let renewals = self.clone().keep_snapshot(
            SnapshotId::of(&reply),
            ownership,
            views.was_read.clone(),
            views.closed.subscribe(),
        );
        self.background.spawn_releasing(renewals.boxed());
        AsyncClient {
            layout: KnownLayout::of_snapshot(&reply),
            cache: None,
            snapshot: Some(Arc::new(views)),
            ..self.with_routing(self.routing.clone())
        }
    }

    async fn keep_snapshot(
        self,
        id: SnapshotId,
        ownership: Ownership,
        was_read: Arc<AtomicBool>,
        mut closed: watch::Receiver<bool>,
    ) {
        let mut closing = self.background.closing.subscribe();
        let send = |step| self.peer_at(id.node).call(id.request(step).into(), RENEWAL_TIMEOUT);
        let renewals = async {
            let mut last_read = Instant::now();
            while last_read.elapsed() < IDLE_LIMIT {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                if was_read.swap(false, Ordering::Relaxed) {
                    last_read = Instant::now();
                }
                // A failure shows in the next read.
                drop(send(Step::Renew(true)).await);
            }
        };
        tokio::select! {
            biased;
            _ = closed.wait_for(|is_closed| *is_closed).map(drop) => {}
            _ = closing.wait_for(|is_closing| *is_closing).map(drop) => {}
            () = renewals => {}
        }
        if ownership == Ownership::Owned {
            // Views that are not released expire.
            drop(send(Step::Release(true)).await);
        }
    }

    /// That node, or one that forwards to it.
    pub(super) fn peer_at(&self, node: u64) -> Peer {
        match &self.routing {
            RoutingMode::Here(peer) => peer.clone(),
            RoutingMode::Routed(router) => router.route_to(NodeId(node)),
        }
    }
}

impl Views {
    /// The view that serves an operation.
    pub(super) fn of(
        &self,
        partition: Option<PartitionId>,
        execute: &message::Execute,
    ) -> Result<message::SnapshotView> {
        let is_read = matches!(
            execute.operation,
            Some(
                Operation::Get(_)
                    | Operation::GetMany(_)
                    | Operation::Scan(_)
                    | Operation::Coordinate(message::Coordinate { step: Some(ReadTtls(_)) })
            )
        );
        let holder = partition.and_then(|partition| self.holders.get_key_value(&partition));
        let (partition, node) = holder.filter(|_| is_read).ok_or_else(read_only)?;
        self.was_read.store(true, Ordering::Relaxed);
        Ok(message::SnapshotView { cut: self.cut, node: *node, partition: partition.0.into() })
    }

    pub(super) fn close(&self) {
        self.closed.send_replace(true);
    }
}

fn read_only() -> Error {
    Error::invalid_argument("a snapshot can only be read; use the client that it was taken from")
}

/// The error of a read of a snapshot, after its retries.
pub(super) fn read_failed(error: Error) -> Error {
    match error.kind() {
        Kind::NotFound | Kind::WrongCluster | Kind::Closed => {
            let message = "the snapshot has ended, because a node that held a part of it has stopped, or it was not used or renewed in time; take a new one";
            Error::new(Kind::Unavailable, message).for_reason(Reason::SnapshotEnded)
        }
        Kind::Unavailable | Kind::Timeout => {
            let message = "a node that holds a part of the snapshot does not answer; retry, or take a new snapshot";
            Error::new(Kind::Unavailable, message).because(error)
        }
        _ => error,
    }
}
