//! The voters of each Raft group, and which failures would cost it its quorum.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use itertools::Itertools;
use kvcore_state::metadata::{Member, State};
use kvcore_state::placement::Replica;
use kvcore_types::{NodeId, PartitionId, ReplicaId};

use crate::planner::quorum::is_quorum;
use crate::planner::reasons::list;

/// The voters of a partition, or of the metadata group if `partition` is `None`.
pub(crate) struct Voters {
    pub(super) partition: Option<PartitionId>,
    pub(super) replicas: Vec<Replica>,
}

impl Voters {
    /// The voters of every group. `voting` are the voters of the metadata group.
    pub(crate) fn all(state: &State, voting: &BTreeSet<ReplicaId>) -> Vec<Voters> {
        // A removed member votes until the group's membership changes. The default id matches no node.
        let node = |id| state.metadata_member(id).map(|member| member.node).unwrap_or_default();
        let voter = |&id: &ReplicaId| Replica { id, node: node(id) };
        let metadata = Voters { partition: None, replicas: voting.iter().map(voter).collect() };
        let partitions = state
            .table
            .iter()
            .map(|(id, placed)| Voters { partition: Some(id), replicas: placed.replicas.clone() });
        [metadata].into_iter().chain(partitions).collect()
    }

    /// How many more of the working replicas may fail.
    pub(crate) fn failures_tolerated(&self, works: impl Fn(&Replica) -> bool) -> usize {
        let working = self.replicas.iter().filter(|replica| works(replica)).count();
        (0..working).filter(|left| is_quorum(*left, self.replicas.len())).count()
    }

    /// Whether there are voters, and the working ones are no quorum.
    pub(super) fn lacks_quorum(&self, works: impl Fn(&Replica) -> bool) -> bool {
        let working = self.replicas.iter().filter(|replica| works(replica)).count();
        !self.replicas.is_empty() && !is_quorum(working, self.replicas.len())
    }

    /// Whether several voters share a failure domain, and the others are no quorum.
    pub(super) fn is_critical(&self, sharing: usize) -> bool {
        sharing > 1 && !is_quorum(self.replicas.len() - sharing, self.replicas.len())
    }

    /// A zone with several voters whose loss would break the quorum. Members without a zone are independent.
    pub(crate) fn critical_zone<'a>(&self, state: &'a State) -> Option<&'a str> {
        let zones = self
            .replicas
            .iter()
            .filter_map(|replica| state.members.get(&replica.node)?.zone.as_deref());
        let (count, zone) = zones.sorted().dedup_with_count().max()?;
        self.is_critical(count).then_some(zone)
    }

    /// Voters on one machine whose loss would break the quorum.
    pub(crate) fn on_critical_machine(&self, state: &State) -> Option<Vec<NodeId>> {
        if is_meant_for_one_machine(state) {
            return None;
        }
        let nodes = || self.replicas.iter().map(|replica| replica.node).sorted();
        let beside =
            |node| Vec::from_iter(nodes().filter(|other| state.share_machine(*other, node)));
        nodes().map(beside).find(|nodes| self.is_critical(nodes.len()))
    }
}

/// A cluster that uses only one machine's loopback addresses is meant to run there.
pub(super) fn is_meant_for_one_machine(state: &State) -> bool {
    let loopback = |member: &Member| {
        member.address.starts_with("localhost:")
            || member.address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback())
    };
    state.machines.values().all_equal() && state.members.values().all(loopback)
}

pub(super) fn names(groups: &[&Voters]) -> String {
    let metadata = groups.iter().any(|group| group.partition.is_none());
    let partitions = list(groups.iter().filter_map(|group| group.partition));
    metadata.then(|| "the metadata group".to_owned()).into_iter().chain(partitions).join(" and ")
}
