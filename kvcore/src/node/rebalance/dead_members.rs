//! Marks unreachable members dead, and removes members that hold nothing and will not return. Runs on the metadata leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::plan::members_to_mark_dead;
use crate::metadata::{Change, Member};
use crate::node::context::{ClusterView, NodeHealth};
use crate::types::{NodeId, Result, level};

/// The timeout of one metadata change.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may be unreachable while a new, empty node waits to replace it.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an ephemeral member may be unreachable: enough for another process of a shared store to take over. It is
/// removed after twice that.
const EPHEMERAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How many replaced members may return with their directories, unless the cluster has more active ones.
const MAX_REPLACED: usize = 32;

/// The leader's state between rounds.
#[derive(Default)]
pub(super) struct DeadMembers {
    /// The members that were last seen on probation after joining.
    short_lived: BTreeSet<NodeId>,
    /// Whether it was logged that too many are unreachable at once.
    mass_failure: bool,
}

impl DeadMembers {
    /// Marks the members that have been `unreachable` for too long, and unmarks those that are back.
    pub(super) async fn mark(
        &mut self,
        cluster: &ClusterView,
        unreachable: &BTreeMap<NodeId, Instant>,
        health: &BTreeMap<NodeId, NodeHealth>,
    ) -> Result<()> {
        let (state, serving) = (cluster.state(), cluster.serving());
        for member in state.members.values() {
            if member.dead && serving.contains(&member.node) {
                cluster
                    .propose(&Change::Mark { node: member.node, dead: false }, PROPOSE_TIMEOUT)
                    .await?;
                tracing::info!(node = %member.node, "a node marked dead is reachable again");
            }
        }
        self.short_lived
            .retain(|node| state.members.contains_key(node) && !health.contains_key(node));
        let probation = super::plan::on_probation(&state, health).into_iter();
        self.short_lived
            .extend(probation.filter(|node| health.get(node).is_some_and(|it| it.first_start)));

        let available = || health.iter().filter(|(node, _)| state.is_active(**node));
        let newcomer = available().any(|(_, it)| it.newcomer);
        let timeout = |node: NodeId| {
            let shorter = if state.is_ephemeral(node) {
                cluster.timers.for_network(EPHEMERAL_TIMEOUT)
            } else if newcomer {
                cluster.timers.for_network(REPLACEMENT_TIMEOUT)
            } else if self.short_lived.contains(&node) {
                state.tuning.probation()
            } else {
                Duration::MAX
            };
            shorter.min(state.tuning.dead_node_timeout())
        };
        let overdue = unreachable.iter().filter(|(node, since)| since.elapsed() >= timeout(**node));
        let overdue = overdue.map(|(node, _)| *node).collect();
        // The cluster recently ran without the short-lived members, so their replicas fit on the others.
        let lost =
            unreachable.keys().filter(|node| !self.short_lived.contains(node)).copied().collect();
        let replacements = available().filter(|(node, it)| it.newcomer || state.is_spare(**node));
        let (to_mark, mass_failure) =
            members_to_mark_dead(&state, &lost, &overdue, replacements.count());
        if !std::mem::replace(&mut self.mass_failure, mass_failure) && mass_failure {
            tracing::warn!(
                silent = unreachable.len(),
                members = state.members.len(),
                "too many nodes are unreachable at once, so their replicas are not rebuilt; check the network or raise max_dead_fraction",
            );
        }
        for node in to_mark {
            cluster.propose(&Change::Mark { node, dead: true }, PROPOSE_TIMEOUT).await?;
            if state.holds(node) || !state.is_draining(node) {
                tracing::warn!(%node, "node marked dead; rebuilding its replicas on other nodes");
            }
        }
        Ok(())
    }
}

/// Removes members without replicas and vote: those that leave, dead ephemeral ones, and the oldest of many other dead ones.
pub(super) async fn remove_empty(
    cluster: &ClusterView,
    unreachable: &BTreeMap<NodeId, Instant>,
    health: &BTreeMap<NodeId, NodeHealth>,
) -> Result<()> {
    let (state, now) = (cluster.state(), cluster.metadata.group().voters());
    let replaced =
        state.members.values().filter(|it| state.is_replaced(it) && !state.is_ephemeral(it.node));
    let newest_excess =
        replaced.map(|it| it.metadata).sorted().nth_back(MAX_REPLACED.max(state.active().count()));
    let long =
        |since: &Instant| since.elapsed() >= 2 * cluster.timers.for_network(EPHEMERAL_TIMEOUT);
    let due = |member: &&Member| match (state.is_ephemeral(member.node), member.leaving) {
        // Wait until the node has seen its leave, or it would rejoin. A drained one may be changing its process.
        (true, true) => health.get(&member.node).map_or(member.dead, |it| it.leaving || it.closing),
        (true, false) => member.dead && unreachable.get(&member.node).is_some_and(long),
        (false, true) => true,
        (false, false) => member.dead && Some(member.metadata) <= newest_excess,
    };
    for &Member { node, metadata, dead, .. } in state.members.values().filter(due) {
        if !state.holds(node) && !now.joint && !now.voters.contains(&metadata) {
            let change = match state.level {
                level::DEPLOYS.. => Change::RemoveEmpty { node },
                _ => Change::Remove { node },
            };
            cluster.propose(&change, PROPOSE_TIMEOUT).await?;
            tracing::info!(%node, dead, "a node has left");
        }
    }
    Ok(())
}
