//! Changes the access policy, and keeps this node's copy of it current.
//!
//! Invariant: a node authorizes users only with a policy that a metadata ReadIndex confirmed within `MAX_AGE`. A node
//! that is cut off therefore stops serving users rather than miss a revocation.

use std::time::Duration;

use kvcore_rpc::message;
use kvcore_state::metadata::Change;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, GroupId, Kind, Result, access};
use tokio::time::Instant;

use super::ring_status::{json, parse};
use crate::context::ClusterView;

const MAX_AGE: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_millis(400);
const RETRY: Duration = Duration::from_millis(50);
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// Large enough for the longest prefix as JSON.
const MAX_CHANGE_BYTES: usize = 128 * 1024;

pub(crate) async fn change(
    cluster: &ClusterView,
    request: message::ChangeAccess,
    timeout: Duration,
) -> Result<message::AccessChanged> {
    if request.json.len() > MAX_CHANGE_BYTES {
        return Err(Error::new(Kind::TooLarge, "the name or prefix is too long; shorten it"));
    }
    let change = Change::Access { change: parse(&request.json)?, session_key: access::secret()? };
    commit_everywhere(cluster, &change, timeout).await.map(|()| message::AccessChanged {})
}

/// Commits a change, then gives the reachable members time to apply it.
pub(crate) async fn commit_everywhere(
    cluster: &ClusterView,
    change: &Change,
    timeout: Duration,
) -> Result<()> {
    let deadline = Instant::now() + timeout;
    cluster.propose(change, timeout).await?;
    let wait = SYNC_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2);
    let others = cluster.routable().into_iter().filter(|node| *node != cluster.node);
    let others = futures::future::join_all(
        others.map(|node| cluster.pool.node(node).call(message::SyncAccess {}.into(), wait)),
    );
    // A member that misses this catches up within `MAX_AGE`.
    drop(tokio::join!(others, tokio::time::timeout(wait, sync(cluster))));
    Ok(())
}

/// The current users and roles.
pub(crate) async fn list(cluster: &ClusterView) -> Result<message::AccessListed> {
    sync(cluster).await?;
    Ok(message::AccessListed { json: json(&cluster.state().policy.list())? })
}

/// Checks that this node's copy of the policy is fresh enough to authorize users.
pub(crate) fn check_current(cluster: &ClusterView) -> Result<()> {
    let confirmed = *cluster.policy_confirmed.lock();
    if confirmed.is_some_and(|at| at.elapsed() < cluster.timers.for_network(MAX_AGE)) {
        return Ok(());
    }
    Err(Error::new(
        Kind::Unavailable,
        "the node cannot confirm the access policy with a metadata quorum; run `distkv health` with the cluster's secret or root's certificate",
    ))
}

/// Waits until this node has applied all metadata that was committed before the call.
pub(crate) async fn sync(cluster: &ClusterView) -> Result<()> {
    let started = Instant::now();
    let group = cluster.metadata.group();
    let timeout = cluster.timers.for_network(SYNC_TIMEOUT);
    let index = match group.leader() {
        Some((replica, node)) if node != cluster.node => {
            let request = message::ReadIndex { group: GroupId::Metadata.number(), to: replica.0 };
            let reply = cluster.pool.node(node).call(request.into(), timeout).await?;
            message::ReadIndexed::try_from(reply)?.index
        }
        _ => group.confirmed_index(&cluster.confirmer).await?,
    };
    group.applied(index, timeout).await?;
    let mut confirmed = cluster.policy_confirmed.lock();
    *confirmed = confirmed.max(Some(started));
    Ok(())
}

/// Confirms the policy regularly on a node with TLS. Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, options: &NodeConfig) {
    if !options.tls.is_enabled() {
        return;
    }
    loop {
        let started = Instant::now();
        let timeout = cluster.timers.for_network(MAX_AGE);
        let synced = matches!(tokio::time::timeout(timeout, sync(cluster)).await, Ok(Ok(())));
        tokio::time::sleep_until(started + if synced { PERIOD } else { RETRY }).await;
    }
}
