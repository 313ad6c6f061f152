//! Decides whether a member may stop, from the replicas and links that the members report.
//!
//! A group works if some node has direct links to a quorum of its up-to-date voters. These then reach each other, at
//! worst through that node, so whichever has the longest log can be elected. It is not enough that one voter reaches a
//! quorum through several relays: a voter with a longer log would refuse it, and might reach no quorum itself.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_rpc::message::Pong;
use kvcore_state::metadata::State;
use kvcore_types::{NodeId, ReplicaId};

use super::links::Links;
use crate::context::Reports;
use crate::planner::quorum::is_quorum;
use crate::planner::reasons::list;

/// The reasons why `node` must not stop. `voting` are the voters of the metadata group.
pub(super) fn problems(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    pongs: &Reports,
    node: NodeId,
) -> Vec<String> {
    let links = Links(pongs);
    let remains = |other, pong: &Pong| other != node && !pong.closing;
    let before = Quorums::new(links, |_, _| true);
    let after = Quorums::new(links, remains);
    // A full disk rejects writes. If a group cannot write anyway, allow the stop: adding space may need a restart.
    let writes_before = Quorums::new(links, |_, pong| !pong.full);
    let writes_after = Quorums::new(links, |other, pong| remains(other, pong) && !pong.full);
    let stops_writes =
        |voters: &[ReplicaId]| writes_before.exist(voters) && !writes_after.exist(voters);
    let mut problems = Vec::new();
    let metadata = Vec::from_iter(voting.iter().copied());
    if !after.exist(&metadata) || stops_writes(&metadata) {
        problems.push("the metadata group would have no quorum".into());
    }
    let lost = state.table.iter().map(|(id, _)| id).filter(|id| {
        state.voter_sets(*id).iter().any(|voters| {
            let ids = Vec::from_iter(voters.iter().map(|voter| voter.id));
            let affected = voters.iter().any(|voter| voter.node == node) || before.exist(&ids);
            (affected && !after.exist(&ids)) || stops_writes(&ids)
        })
    });
    problems.extend(list(lost).map(|names| format!("{names} would have no quorum")));
    if !problems.is_empty() {
        let closing = pongs.iter().filter(|(other, pong)| **other != node && pong.closing);
        problems.extend(closing.map(|(other, _)| format!("node {other} is shutting down")));
        let full = pongs.iter().filter(|(other, pong)| **other != node && pong.full);
        problems.extend(
            full.map(|(other, _)| format!("node {other} has a full disk; free space there first")),
        );
    }
    if let Some([one, other]) = only_relayed_by(state, voting, links, node) {
        problems.push(format!(
            "nodes {one} and {other} reach each other only through this node; repair the network between them first"
        ));
    }
    if links.only_others_reach(node) {
        problems.push(
            "the node is up, but the responding node cannot ask it for its links; use another endpoint"
                .into(),
        );
    }
    problems
}

/// Two members that would lose their last route to each other. Even if every group keeps a quorum, the clients of one of
/// them may not reach it.
fn only_relayed_by(
    state: &State,
    voting: &BTreeSet<ReplicaId>,
    links: Links,
    node: NodeId,
) -> Option<[NodeId; 2]> {
    links.0.get(&node)?;
    links.missing(state, voting).into_iter().find(|pair| {
        let joins = |via: NodeId| pair.iter().all(|end| links.are_connected(via, *end));
        joins(node) && !links.0.keys().any(|via| *via != node && links.relays(*via) && joins(*via))
    })
}

/// The up-to-date replicas and the links of the nodes that remain.
struct Quorums<'a> {
    links: Links<'a>,
    nodes: Vec<NodeId>,
    holders: BTreeMap<ReplicaId, NodeId>,
}

impl<'a> Quorums<'a> {
    fn new(links: Links<'a>, remains: impl Fn(NodeId, &Pong) -> bool) -> Quorums<'a> {
        let remaining = || links.0.iter().filter(|(node, pong)| remains(**node, pong));
        let holders = remaining()
            .flat_map(|(node, pong)| pong.current.iter().map(|id| (ReplicaId(*id), *node)));
        let nodes = remaining().map(|(node, _)| *node).collect();
        Quorums { links, nodes, holders: holders.collect() }
    }

    fn exist(&self, voters: &[ReplicaId]) -> bool {
        let holders = Vec::from_iter(voters.iter().filter_map(|id| self.holders.get(id).copied()));
        let reaches_quorum = |node: &NodeId| {
            let linked = holders.iter().filter(|holder| self.links.are_connected(*node, **holder));
            is_quorum(linked.count(), voters.len())
        };
        let relays = self.nodes.iter().filter(|node| self.links.relays(**node));
        holders.iter().chain(relays).any(reaches_quorum)
    }
}

#[cfg(test)]
#[path = "stop_check_test.rs"]
pub(super) mod tests;
