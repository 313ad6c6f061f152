//! Tests how an unreachable replica is reported to openraft, and what happens to its snapshot.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_rpc::Identity;
use kvcore_storage::engine::{MemoryEngine, Page, PageLimits};
use kvcore_storage::wal::Position;
use kvcore_types::clock::frozen;
use kvcore_types::{Limits, NodeId, PartitionId};
use parking_lot::Mutex;

use super::*;
use crate::MemoryLog;
use crate::types::{LeaderId, log_id};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn target(staging: Staging) -> Target {
    let pool = Pool::new(Identity::default(), None, &Limits::default(), frozen::environment());
    let mut network = Network {
        grants: Grants::default(),
        pool,
        group: GroupId::Partition(PartitionId(1)),
        log: LogStore::memory(MemoryLog::default()),
        progress: Progress::default(),
        engine: Arc::new(MemoryEngine::new(0)),
        staging,
        pins: Pins::default(),
        fault: Fault::default(),
        lease: Lease::default(),
        vote_hold: VoteHold::default(),
    };
    network.new_client(7, &Location { node: NodeId(3) }).await
}

#[tokio::test]
async fn a_stream_to_a_dead_replica_takes_a_request_and_ends_with_its_failure() {
    let mut target = target(Staging::open(None, 0, 1, 1).unwrap()).await;
    let taken = Arc::new(AtomicUsize::new(0));
    let count = taken.clone();
    let requests = futures::stream::repeat_with(move || {
        count.fetch_add(1, Ordering::SeqCst);
        AppendEntriesRequest {
            vote: Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true },
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    });
    let option = RPCOption::new(Duration::from_secs(1));
    let mut responses = target.stream_append(requests, option).await.unwrap();
    assert_eq!(taken.load(Ordering::SeqCst), 0);
    // `Unreachable` makes openraft back off.
    let first = responses.next().await.unwrap();
    assert!(matches!(first, Err(RPCError::Unreachable(_))), "{first:?}");
    // Piggybacking looks one request ahead.
    assert!((1..=WINDOW + 1).contains(&taken.load(Ordering::SeqCst)));
    // The stream ends at a failure, since later results would be out of order.
    assert!(responses.next().await.is_none());
    drop(responses);
    assert!(target.backoff().unwrap().next().unwrap() >= Duration::from_millis(50));
}

#[tokio::test]
async fn a_reordered_append_is_not_reported_as_log_loss() {
    let at = |index| log_id(Position { term: 1, index });
    let accepted = |index| Ok(Ok(Some(at(index))));
    let refused = |index| Ok(Err(AppendError::Conflict { log_id: at(index), hint: None }));
    let report = async |responses: Vec<_>| -> Vec<Rpc<AppendResult<Consensus>>> {
        until_failure(futures::stream::iter(responses)).collect().await
    };
    let overtaken = report(vec![accepted(36), refused(36), accepted(38)]).await;
    assert!(matches!(&overtaken[..], [Ok(Ok(_)), Err(RPCError::Network(_))]), "{overtaken:?}");
    // Conflicts from probing for the match index pass through.
    let searched = report(vec![refused(36), accepted(38)]).await;
    assert!(matches!(&searched[..], [Ok(Err(AppendError::Conflict { .. }))]), "{searched:?}");
    let later = report(vec![accepted(36), refused(40)]).await;
    assert!(matches!(&later[..], [Ok(Ok(_)), Ok(Err(_))]), "{later:?}");
}

/// A view that is slow to read.
struct Slow {
    started: SyncSender<()>,
    ends: Mutex<Receiver<()>>,
}

impl View for Slow {
    fn get(&self, _: Family, _: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(None)
    }

    fn page(&self, _: Family, _: Range<Vec<u8>>, _: bool, _: PageLimits) -> Result<Page, Error> {
        self.started.send(()).unwrap();
        self.ends.lock().recv_timeout(TIMEOUT).unwrap();
        Err(Error::internal("cancelled"))
    }
}

#[tokio::test]
async fn a_cancelled_snapshot_holds_its_permit_until_the_export_ends() {
    let dir = tempfile::tempdir().unwrap();
    let snapshots = Some(dir.path().join("snapshots"));
    let staging = Staging::open(snapshots, 0, 1 << 30, 1).unwrap();
    let target = target(staging.clone()).await;
    let group = GroupId::Partition(PartitionId(1));
    let outgoing = Arc::new(staging.send(group).unwrap());
    let folder = outgoing.dir();
    let (started, begins) = sync_channel(1);
    let (end, ends) = sync_channel(1);
    let view = Arc::new(Slow { started, ends: Mutex::new(ends) });
    assert!(target.send_runs(&outgoing, view).now_or_never().is_none());
    begins.recv_timeout(TIMEOUT).unwrap();
    drop(outgoing);
    assert!(folder.exists(), "the export is still running");
    let second = staging.send(group).unwrap();
    assert_eq!(staging.send(group).err().unwrap().kind(), Kind::Overloaded);
    end.send(()).unwrap();
    let started = Instant::now();
    while folder.exists() {
        assert!(started.elapsed() < TIMEOUT, "the directory was not removed");
        tokio::task::yield_now().await;
    }
    drop(second);
}
