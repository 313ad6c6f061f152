//! Delivers the messages of other nodes' replicas to the replicas of this node.

use std::time::Duration;

use kvcore_raft::Group;
use kvcore_rpc::message::{self, request};
use kvcore_rpc::operation::{Route, describe};
use kvcore_rpc::{Answer, convert};
use kvcore_types::{Error, GroupId, Kind, ReplicaId, Result};

use crate::context::{ClusterView, Disk};
use crate::host::Host;

/// After this long, leaders send unacknowledged entries again. A stalled node would queue every copy in memory.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);

/// Delivers a Raft message to the replica id that it addresses, never to a newer replica of the same group.
pub(super) fn replicate(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    request: request::Body,
) -> Result<Answer> {
    let Route::Replica(group, to) = describe(&request).route else {
        return Err(Error::internal("the request is not a Raft message"));
    };
    let absent = || {
        Error::new(Kind::Unavailable, "the replica is not on this node")
            .with("group", group)
            .with("replica", to)
    };
    if disk.storage.log_is_full() && !fits(disk, &request) {
        return Err(Error::new(Kind::StorageFull, "the disk of the replica's node is full")
            .with("group", group));
    }
    if disk.is_stalled()
        && carries_data(&request)
        && disk.storage.log_stalled_for() >= RESEND_INTERVAL
    {
        return Err(Error::new(Kind::Unavailable, "the disk of the replica's node has stalled")
            .with("group", group));
    }
    match convert::group_id(group)? {
        GroupId::Metadata => {
            let metadata = cluster.metadata.group();
            match metadata.tag().replica == ReplicaId(to) {
                true if matches!(request, request::Body::ReadIndex(_)) => {
                    let confirmer = cluster.confirmer.clone();
                    Ok(Box::pin(async move {
                        let index = metadata.confirmed_index(&confirmer).await?;
                        Ok(message::ReadIndexed { index }.into())
                    }))
                }
                true => Ok(metadata.handle_rpc(request)),
                false => Err(absent()),
            }
        }
        GroupId::Partition(partition) => {
            let replica = host.replica(partition).ok_or_else(absent)?;
            match (replica.id() == ReplicaId(to), &request) {
                (true, request::Body::ReadIndex(_)) => Ok(Box::pin(async move {
                    let index = replica.read_index().await?;
                    Ok(message::ReadIndexed { index }.into())
                })),
                (true, &request::Body::AskReadLease(args)) => {
                    let pool = cluster.pool.clone();
                    let waits = host.local_reads.waits.clone();
                    Ok(Box::pin(async move {
                        replica.grant_read_lease(args, &pool, &waits).await.map(Into::into)
                    }))
                }
                (true, _) => Ok(replica.group().handle_rpc(request)),
                (false, _) => Err(absent()),
            }
        }
    }
}

fn carries_data(request: &request::Body) -> bool {
    match request {
        request::Body::Append(append) => !append.entries.is_empty(),
        request::Body::SnapshotChunk(_) => true,
        _ => false,
    }
}

/// Whether a Raft message fits in a log that cannot allocate more segments. Entries in flight when the disk filled up
/// usually do. A new leader needs those and its empty first entry to confirm its leadership.
fn fits(disk: &Disk, request: &request::Body) -> bool {
    match request {
        request::Body::Append(append) => {
            let bytes: usize = append.entries.iter().map(|entry| entry.payload.len()).sum();
            bytes == 0 || bytes as u64 <= disk.storage.log_free_bytes()
        }
        request::Body::SnapshotChunk(_) => false,
        _ => true,
    }
}

/// Reports for each leader whether its local follower has seen no later term.
pub(super) fn confirm(host: &Host, args: &message::Confirm) -> message::Confirmed {
    let confirms = |leader: &message::LeaderTerm| {
        let confirms =
            |group: &Group| group.tag().replica.0 == leader.to && group.confirms(leader.term);
        match convert::group_id(leader.group) {
            Ok(GroupId::Partition(id)) => {
                host.replica(id).is_some_and(|replica| confirms(replica.group()))
            }
            other => other.ok().and_then(|id| host.group(id)).is_some_and(|group| confirms(&group)),
        }
    };
    message::Confirmed { groups: args.groups.iter().map(confirms).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::dispatch::tests::start_node;

    /// Otherwise each member's ReadIndex would send a heartbeat to every other.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_voters_confirm_the_metadata_leader() {
        let first = start_node(1, &[]).await;
        let second = start_node(1, &[first.address()]).await;
        let confirmed = async {
            for cluster in [&first.core.cluster, &second.core.cluster].into_iter().cycle() {
                if cluster.metadata.group().confirm(&cluster.confirmer, None).await.unwrap_or(false)
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), confirmed).await.unwrap();
        second.stop().await.unwrap();
        first.stop().await.unwrap();
    }
}
