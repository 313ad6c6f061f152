//! Makes idle groups quiescent, so that they need no heartbeats or timers of their own.
//!
//! Twice per period in which followers withhold their votes, the node asks its peers to confirm,
//! for all groups that it leads at once, that they are idle. A group stays quiescent while all
//! confirm; see `raft::replication::quiescence`. If a peer does not respond, is behind, or does not
//! support the request, the leader resumes normal operation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvcore_raft::Idle;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, reply};
use kvcore_types::{GroupId, NodeId};
use tokio::time::Instant;

use crate::context::ClusterView;
use crate::host::Host;

/// How long a group must be idle before it can quiesce.
const MIN_IDLE: Duration = Duration::from_secs(3);

/// The idle groups that this node leads, and when each became idle.
type IdleGroups = BTreeMap<GroupId, (Idle, Instant)>;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host) {
    let period = cluster.timers.election_max / 2;
    let mut idle_groups = IdleGroups::new();
    let mut next = Instant::now();
    loop {
        if Instant::now() >= next {
            next = host.pause(period).deadline();
            idle_groups = quiesce_idle(cluster, host, &idle_groups, period).await;
        }
        let due = wake_overdue(host);
        tokio::time::sleep_until(due.map_or(next, |due| due.min(next))).await;
    }
}

/// Quiesces the idle groups that this node leads, if their followers confirm.
async fn quiesce_idle(
    cluster: &ClusterView,
    host: &Host,
    before: &IdleGroups,
    timeout: Duration,
) -> IdleGroups {
    let reachable = cluster.reachable();
    let sent_at = Instant::now();
    let mut idle_groups = IdleGroups::new();
    let mut quiescing = Vec::new();
    let mut requests = BTreeMap::<NodeId, message::Quiesce>::new();
    for group in host.groups() {
        let id = group.tag().group;
        let Some(idle) = group.idle() else { continue };
        if !idle.others().iter().all(|(_, node)| reachable.contains(node)) {
            group.wake();
            continue;
        }
        let since = match before.get(&id) {
            Some((known, since)) if *known == idle => *since,
            _ => sent_at,
        };
        if since.elapsed() >= MIN_IDLE {
            for (other, node) in idle.others() {
                requests.entry(*node).or_default().groups.push(idle.ask(id, *other));
            }
            quiescing.push(group);
        }
        idle_groups.insert(id, (idle, since));
    }
    let responses = requests.into_iter().map(|(node, request)| {
        let all: Vec<u32> = request.groups.iter().map(|quiescing| quiescing.group).collect();
        let response = cluster.pool.node(node).call(request.into(), timeout);
        async move {
            match response.await {
                Ok(reply::Body::Quiesced(response)) => response.awake,
                _ => all,
            }
        }
    });
    let responses = futures::future::join_all(responses).await;
    let awake: BTreeSet<u32> = responses.into_iter().flatten().collect();
    for group in quiescing {
        let id = group.tag().group;
        if awake.contains(&id.number()) {
            idle_groups.remove(&id);
            group.wake();
        } else if let Some((idle, _)) = idle_groups.get(&id) {
            group.quiesce(idle, sent_at);
        }
    }
    idle_groups
}

/// Handles a leader's request to quiesce local replicas.
pub(crate) fn handle_request(host: &Host, request: &message::Quiesce) -> message::Quiesced {
    let agrees = |quiescing: &message::QuietGroup| {
        let group = convert::group_id(quiescing.group).ok().and_then(|id| host.group(id));
        group.is_some_and(|group| {
            group.tag().replica.0 == quiescing.to && group.quiesce_follower(quiescing)
        })
    };
    let awake = request.groups.iter().filter(|quiescing| !agrees(quiescing));
    message::Quiesced { awake: awake.map(|quiescing| quiescing.group).collect() }
}

/// Restarts the timers of quiescent followers whose leader's confirmation is overdue. Returns the next deadline.
fn wake_overdue(host: &Host) -> Option<Instant> {
    let mut next = None;
    for group in host.groups() {
        let Some(due) = group.wake_deadline() else { continue };
        if due <= Instant::now() {
            group.wake();
        } else {
            next = Some(next.map_or(due, |next: Instant| next.min(due)));
        }
    }
    next
}
