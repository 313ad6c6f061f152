//! Makes idle groups quiescent, so that they need no heartbeats or timers of their own.
//!
//! Twice per period in which followers withhold their votes, the node asks its peers to confirm,
//! for all groups that it leads at once, that they are idle. A group stays quiescent while all
//! confirm; see `raft::replication::quiescence`. If a peer does not respond, is behind, or does not
//! support the request, the leader resumes normal operation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::node::context::ClusterView;
use crate::node::host::Host;
use crate::raft::Idle;
use crate::rpc::convert;
use crate::rpc::message::{self, reply};
use crate::types::{GroupId, NodeId};

/// How long nothing must have happened in a group before it may be quiet.
const CALM: Duration = Duration::from_secs(3);

/// The groups led here in which nothing happens, and since when.
type Calm = BTreeMap<GroupId, (Idle, Instant)>;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host) {
    let period = cluster.timers.election_max / 2;
    let (mut calm, mut next) = (Calm::new(), Instant::now());
    loop {
        if Instant::now() >= next {
            next = host.pause(period).deadline();
            calm = ask(cluster, host, &calm, period).await;
        }
        let due = wake_overdue(host);
        tokio::time::sleep_until(due.map_or(next, |due| due.min(next))).await;
    }
}

/// Asks the other nodes to agree on what is quiet of what is led here.
async fn ask(cluster: &ClusterView, host: &Host, before: &Calm, patience: Duration) -> Calm {
    let (reachable, asked) = (cluster.reachable(), Instant::now());
    let (mut calm, mut quiet) = (Calm::new(), Vec::new());
    let mut questions = BTreeMap::<NodeId, message::Quiesce>::new();
    for group in host.groups() {
        let id = group.tag().group;
        let Some(idle) = group.idle() else { continue };
        if !idle.others().iter().all(|(_, node)| reachable.contains(node)) {
            group.wake();
            continue;
        }
        let since = match before.get(&id) {
            Some((known, since)) if *known == idle => *since,
            _ => asked,
        };
        if since.elapsed() >= CALM {
            for (other, node) in idle.others() {
                questions.entry(*node).or_default().groups.push(idle.ask(id, *other));
            }
            quiet.push(group);
        }
        calm.insert(id, (idle, since));
    }
    let answers = questions.into_iter().map(|(node, question)| {
        let all: Vec<u32> = question.groups.iter().map(|quiet| quiet.group).collect();
        let answer = cluster.pool.node(node).call(question.into(), patience);
        async move {
            match answer.await {
                Ok(reply::Body::Quiesced(answer)) => answer.awake,
                _ => all,
            }
        }
    });
    let answers = futures::future::join_all(answers).await;
    let awake: BTreeSet<u32> = answers.into_iter().flatten().collect();
    for group in quiet {
        let id = group.tag().group;
        if awake.contains(&id.number()) {
            calm.remove(&id);
            group.wake();
        } else if let Some((idle, _)) = calm.get(&id) {
            group.quiesce(idle, asked);
        }
    }
    calm
}

/// Agrees, or not, for the replicas here.
pub(crate) fn answer(host: &Host, question: &message::Quiesce) -> message::Quiesced {
    let agrees = |quiet: &message::QuietGroup| {
        let group = convert::group_id(quiet.group).ok().and_then(|id| host.group(id));
        group.is_some_and(|group| group.tag().replica.0 == quiet.to && group.follow_quietly(quiet))
    };
    let awake = question.groups.iter().filter(|quiet| !agrees(quiet));
    message::Quiesced { awake: awake.map(|quiet| quiet.group).collect() }
}

/// Has the clocks of those go on that have not heard of their leaders for too long. When the next one is due.
fn wake_overdue(host: &Host) -> Option<Instant> {
    let mut next = None;
    for group in host.groups() {
        let Some(due) = group.waits_until() else { continue };
        if due <= Instant::now() {
            group.wake();
        } else {
            next = Some(next.map_or(due, |next: Instant| next.min(due)));
        }
    }
    next
}
