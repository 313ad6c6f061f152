//! Whether a group has a quorum, now or after a change. The metadata group is a group like the others.

use std::collections::BTreeSet;

use kvcore_state::metadata::State;
use kvcore_state::placement::{Replica, Step};
use kvcore_types::{NodeId, PartitionId, ReplicaId};

/// Whether `working` of a group's `voters` are a quorum.
pub(crate) fn is_quorum(working: usize, voters: usize) -> bool {
    working * 2 > voters
}

/// The voter sets in which a group may need a quorum. A voter is its node, or `None` if it can never vote again.
pub(crate) struct Group(Vec<Vec<Option<NodeId>>>);

impl Group {
    /// A partition's group, with both memberships of a bound move. A corrupt replica that is being replaced does not vote.
    pub(crate) fn of(state: &State, partition: PartitionId) -> Group {
        let node = |replica: Replica| {
            Some(replica.node).filter(|_| state.hosted(partition, replica.node) == Some(replica.id))
        };
        let sets = state.voter_sets(partition).into_iter();
        Group(sets.map(|replicas| replicas.into_iter().map(node).collect()).collect())
    }

    /// A partition's group once its move in flight and a further `step` are done.
    pub(super) fn after(state: &State, partition: PartitionId, step: Option<&Step>) -> Group {
        let (add, remove) = step.map_or((None, None), |step| (step.add, step.remove));
        let nodes = state.target_replicas(partition).into_iter().map(|replica| replica.node);
        Group::on(nodes.filter(|node| Some(*node) != remove).chain(add))
    }

    pub(super) fn on(nodes: impl IntoIterator<Item = NodeId>) -> Group {
        Group(vec![nodes.into_iter().map(Some).collect()])
    }

    /// The metadata group with these voters. A removed member counts until the group's membership changes.
    pub(crate) fn metadata(state: &State, voters: &BTreeSet<ReplicaId>) -> Group {
        Group(vec![voters.iter().map(|id| Some(state.metadata_member(*id)?.node)).collect()])
    }

    /// The working voters and all voters of the first set without a quorum among the `working` nodes.
    pub(super) fn shortfall(&self, working: &BTreeSet<NodeId>) -> Option<(usize, usize)> {
        let works = |voter: &&Option<NodeId>| voter.is_some_and(|node| working.contains(&node));
        let mut counts = self.0.iter().map(|set| (set.iter().filter(works).count(), set.len()));
        counts.find(|(working, voters)| !is_quorum(*working, *voters))
    }

    pub(crate) fn has_quorum(&self, working: &BTreeSet<NodeId>) -> bool {
        self.shortfall(working).is_none()
    }
}
