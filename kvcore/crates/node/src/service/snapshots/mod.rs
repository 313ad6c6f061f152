//! Serves snapshots: reads of any keys at one instant. ADR 0040 describes the protocol.
//!
//! - `take` makes the cuts, at the metadata leader. This file renews and releases them at that node.
//! - `reads` reads a view, at the node that holds it.
//! - The cuts and views themselves are those of `backup`.

pub(super) mod reads;
mod take;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use kvcore_rpc::convert;
use kvcore_rpc::message::read_snapshot::Step;
use kvcore_rpc::message::{self, ReadSnapshotReply, backup, reply, request};
use kvcore_types::{Error, NodeId, Owner, Result, level};

use super::backup::views;
use super::forwarding::closed_to_unavailable;
use crate::context::{ClusterView, Core};
use crate::pinned_views::lost;

/// The timeout of a renewal or a release at a node that holds views.
const KEEP_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves a request of `caller`, or one that a node has forwarded.
pub(super) async fn serve(
    core: &Core,
    caller: Owner,
    request: message::ReadSnapshot,
    timeout: Duration,
) -> Result<ReadSnapshotReply> {
    let cluster = &core.cluster;
    level::require(cluster.state().level, level::SNAPSHOTS, "a snapshot")?;
    let step = convert::required(request.step, "step")?;
    let owner = request.owner.map_or(caller, Owner);
    let node = match step {
        _ if request.owner.is_some() => cluster.node,
        Step::Take(_) => {
            let no_leader = || Error::no_leader("the metadata group has no leader");
            cluster.metadata.group().leader().ok_or_else(no_leader)?.1
        }
        Step::Renew(_) | Step::Release(_) => NodeId(request.node),
    };
    if node != cluster.node {
        let forwarded = message::ReadSnapshot { owner: Some(owner.0), ..request };
        return forward(cluster, node, forwarded.into(), timeout).await?.try_into();
    }
    match step {
        Step::Take(_) => Box::pin(take::take(core, owner, timeout)).await,
        Step::Renew(_) => {
            let cut = core.snapshots.renew(request.id)?;
            keep(core, &cut, true).await?;
            Ok(ReadSnapshotReply { id: request.id, ..(*cut).clone() })
        }
        Step::Release(_) => {
            if let Some(cut) = core.snapshots.remove(request.id) {
                // Views that are not released expire.
                drop(keep(core, &cut, false).await);
            }
            Ok(ReadSnapshotReply::default())
        }
    }
}

/// Renews or releases all views of a cut.
async fn keep(core: &Core, cut: &ReadSnapshotReply, is_kept: bool) -> Result<()> {
    let Core { cluster, host, backups, .. } = core;
    let send = |node: &u64| {
        let step = Some(backup::Step::Keep(is_kept));
        let request = message::Backup { cut: cut.cut, node: *node, step, keeps_rules: true };
        views::send(cluster, host, backups, request, cluster.timers.for_network(KEEP_TIMEOUT))
    };
    let sent = Vec::from_iter(BTreeSet::from_iter(&cut.holders).into_iter().map(send));
    join_all(sent).await.into_iter().try_for_each(|reply| reply.map(drop))
}

async fn forward(
    cluster: &ClusterView,
    node: NodeId,
    request: request::Body,
    timeout: Duration,
) -> Result<reply::Body> {
    if !cluster.state().members.contains_key(&node) {
        return Err(lost());
    }
    cluster.pool.node(node).call(request, timeout).await.map_err(closed_to_unavailable)
}
