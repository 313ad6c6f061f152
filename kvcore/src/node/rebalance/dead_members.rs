//! Marks unreachable members dead, and removes members that hold nothing and will not return. Runs on the metadata leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::plan::deaths;
use crate::metadata::{Change, Member};
use crate::node::context::{ClusterView, Vitals};
use crate::types::{NodeId, Result, level};

/// The timeout of one metadata change.
const DECIDE: Duration = Duration::from_secs(5);
/// How long a member may be unreachable while a newcomer waits to replace it.
const BESIDE_NEWCOMER: Duration = Duration::from_secs(2);
/// How long an ephemeral member may be unreachable: enough for another process of a shared store to take over. It is
/// removed after twice that.
const EPHEMERAL: Duration = Duration::from_secs(5);
/// How many replaced members may return with their directories, unless the cluster has more active ones.
const KEPT: usize = 32;

/// What the leader remembers between two rounds.
#[derive(Default)]
pub(super) struct DeadMembers {
    /// The members that were last seen on probation after joining.
    short_lived: BTreeSet<NodeId>,
    /// Whether it was logged that too many are unreachable at once.
    spared: bool,
}

impl DeadMembers {
    /// Marks the members that have been `silent` for too long, and unmarks those that are back.
    pub(super) async fn mark(
        &mut self,
        cluster: &ClusterView,
        silent: &BTreeMap<NodeId, Instant>,
        vitals: &BTreeMap<NodeId, Vitals>,
    ) -> Result<()> {
        let (state, serving) = (cluster.state(), cluster.serving());
        for member in state.members.values() {
            if member.dead && serving.contains(&member.node) {
                cluster.decide(&Change::Mark { node: member.node, dead: false }, DECIDE).await?;
                tracing::info!(node = %member.node, "a node marked dead is reachable again");
            }
        }
        self.short_lived
            .retain(|node| state.members.contains_key(node) && !vitals.contains_key(node));
        let probation = super::plan::on_probation(&state, vitals).into_iter();
        self.short_lived
            .extend(probation.filter(|node| vitals.get(node).is_some_and(|it| it.first_start)));

        let available = || vitals.iter().filter(|(node, _)| state.stays(**node));
        let newcomer = available().any(|(_, it)| it.newcomer);
        let timeout = |node: NodeId| {
            let shorter = if state.is_ephemeral(node) {
                cluster.timers.for_network(EPHEMERAL)
            } else if newcomer {
                cluster.timers.for_network(BESIDE_NEWCOMER)
            } else if self.short_lived.contains(&node) {
                state.tuning.probation()
            } else {
                Duration::MAX
            };
            shorter.min(state.tuning.dead_node_timeout())
        };
        let overdue = silent.iter().filter(|(node, since)| since.elapsed() >= timeout(**node));
        let overdue = overdue.map(|(node, _)| *node).collect();
        // The cluster has just done without the short-lived ones, so their replicas fit on the others.
        let lost = silent.keys().filter(|node| !self.short_lived.contains(node)).copied().collect();
        let replacements = available().filter(|(node, it)| it.newcomer || state.is_spare(**node));
        let (dying, spared) = deaths(&state, &lost, &overdue, replacements.count());
        if !std::mem::replace(&mut self.spared, spared) && spared {
            tracing::warn!(
                silent = silent.len(),
                members = state.members.len(),
                "too many nodes are unreachable at once, so their replicas are not rebuilt; check the network or raise max_dead_fraction",
            );
        }
        for node in dying {
            cluster.decide(&Change::Mark { node, dead: true }, DECIDE).await?;
            tracing::warn!(%node, "node marked dead; rebuilding its replicas on other nodes");
        }
        Ok(())
    }
}

/// Removes members without replicas and vote: those that leave, dead ephemeral ones, and the oldest of many other dead ones.
pub(super) async fn remove_empty(
    cluster: &ClusterView,
    silent: &BTreeMap<NodeId, Instant>,
    vitals: &BTreeMap<NodeId, Vitals>,
) -> Result<()> {
    let (state, now) = (cluster.state(), cluster.metadata.group().voters());
    let replaced =
        state.members.values().filter(|it| state.is_replaced(it) && !state.is_ephemeral(it.node));
    let newest_excess =
        replaced.map(|it| it.metadata).sorted().nth_back(KEPT.max(state.active().count()));
    let long = |since: &Instant| since.elapsed() >= 2 * cluster.timers.for_network(EPHEMERAL);
    let due = |member: &&Member| match (state.is_ephemeral(member.node), member.leaving) {
        // One that did not know of its leave would join again.
        (true, true) => vitals.get(&member.node).is_none_or(|it| it.leaving || it.closing),
        (true, false) => member.dead && silent.get(&member.node).is_some_and(long),
        (false, true) => true,
        (false, false) => member.dead && Some(member.metadata) <= newest_excess,
    };
    for &Member { node, metadata, dead, .. } in state.members.values().filter(due) {
        if !state.holds(node) && !now.joint && !now.voters.contains(&metadata) {
            let change = match state.level {
                level::DEPLOYS.. => Change::RemoveEmpty { node },
                _ => Change::Remove { node },
            };
            cluster.decide(&change, DECIDE).await?;
            tracing::info!(%node, dead, "a node has left");
        }
    }
    Ok(())
}
