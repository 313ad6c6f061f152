//! The instances that a drain may wait for: members that have gone silent, and addresses in `join` that have yet to start.
//!
//! They are known by address, because a member that was removed returns under a new id.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use futures::future::join_all;
use kvcore_rpc::Probed;
use kvcore_state::metadata::State;
use kvcore_types::config::{NodeConfig, is_dns_name};
use kvcore_types::{Kind, NodeId, Result};
use tokio::time::Instant;

use crate::context::ClusterView;
use crate::planner::timers;

pub(super) struct Absent {
    node: NodeId,
    addresses: BTreeMap<String, Seen>,
    /// The time of the last observation before the drain.
    reference: Option<Instant>,
}

struct Seen {
    /// When it was last a member's address.
    listed: Instant,
    silent_since: Option<Instant>,
    dead: bool,
}

impl Absent {
    /// For the drain of `node`.
    pub(super) fn new(node: NodeId) -> Absent {
        Absent { node, addresses: BTreeMap::new(), reference: None }
    }

    /// Records the members. No silence expires while the node is `draining`.
    pub(super) fn observe(
        &mut self,
        state: &State,
        reachable: &BTreeSet<NodeId>,
        draining: bool,
        now: Instant,
    ) {
        if !draining {
            self.reference = Some(now);
        }
        // A new node replays the metadata from before its join. Those members' addresses may have been reused.
        if !state.members.contains_key(&self.node) {
            return;
        }
        let mut before = std::mem::take(&mut self.addresses);
        for member in state.members.values() {
            let since = before.remove(&member.address).and_then(|seen| seen.silent_since);
            let silent = !member.leaving && (member.dead || !reachable.contains(&member.node));
            let silent_since = silent.then(|| since.unwrap_or(now));
            let seen = Seen { listed: now, silent_since, dead: member.dead };
            self.addresses.insert(member.address.clone(), seen);
        }
        before.retain(|_, seen| {
            // One that is gone without having been marked dead has left, or has another address.
            seen.silent_since.take_if(|_| !seen.dead);
            now - seen.listed < timers::FORMER_ADDRESS
        });
        self.addresses.append(&mut before);
    }

    /// The addresses of the members that may return.
    pub(super) fn silent(&self) -> impl Iterator<Item = &str> {
        let recent =
            |since: Instant| self.reference.is_none_or(|at| at < since + timers::EXPECTED_BACK);
        let silent = self
            .addresses
            .iter()
            .filter(move |(_, address)| address.silent_since.is_some_and(recent));
        silent.map(|(address, _)| address.as_str())
    }

    /// The addresses behind `join` from which a node may still join.
    pub(super) async fn yet_to_start(
        &self,
        cluster: &ClusterView,
        options: &NodeConfig,
    ) -> Vec<String> {
        let entries = Vec::from_iter(options.join.iter().map(|entry| self.behind(cluster, entry)));
        join_all(entries).await.concat()
    }

    async fn behind(&self, cluster: &ClusterView, entry: &str) -> Vec<String> {
        let expected = |address: String, probe: Result<Probed>| {
            let may_join = match probe {
                Ok(other) => other.cluster.is_none(),
                Err(error) if error.kind() == Kind::WrongCluster => false,
                Err(_) => {
                    !self.addresses.contains_key(&address) && !self.addresses.contains_key(entry)
                }
            };
            may_join.then_some(address)
        };
        let port = entry.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let Some(port) = port.filter(|_| is_dns_name(entry)) else {
            return Vec::from_iter(expected(entry.into(), cluster.pool.probe(entry).await));
        };
        let mut listed = match cluster.pool.resolve(entry).await {
            Ok(listed) => listed,
            Err(error) => return Vec::from_iter(expected(entry.into(), Err(error))),
        };
        // Nodes usually listen on one address family, and their name may have both.
        if let Ok(own) = cluster.address.parse::<SocketAddr>() {
            listed.retain(|ip| ip.is_ipv4() == own.is_ipv4());
        }
        let probes = Vec::from_iter(listed.iter().map(|ip| cluster.pool.probe_at(entry, *ip)));
        let probed = listed.iter().zip(join_all(probes).await);
        probed
            .filter_map(|(ip, address)| expected(SocketAddr::new(*ip, port).to_string(), address))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::planner::target::tests::{balanced_cluster, member};

    #[test]
    fn a_removed_member_is_awaited_until_it_returns_or_has_long_been_silent() {
        let mut state = balanced_cluster(4, 1);
        let mut absent = Absent::new(NodeId(1));
        let start = Instant::now();
        state.members.values_mut().for_each(|member| member.address = member.node.0.to_string());
        let mut silent = |state: &State, draining, seconds| {
            let now = start + Duration::from_secs(seconds);
            absent.observe(state, &[NodeId(1), NodeId(9)].into(), draining, now);
            Vec::from_iter(absent.silent()).concat()
        };
        member(&mut state, 2).leaving = true;
        let mut returned = member(&mut state, 3).clone();
        (3..=4).for_each(|node| member(&mut state, node).dead = true);
        assert_eq!(silent(&state, false, 0), "34");
        state.members.retain(|node, _| node.0 == 1);
        assert_eq!(silent(&state, true, 40), "34");
        returned.node = NodeId(9);
        state.members.insert(returned.node, returned);
        assert_eq!(silent(&state, true, 41), "4");
        assert_eq!(silent(&state, false, 42), "");
    }

    #[test]
    fn members_from_before_the_join_are_not_remembered() {
        let mut state = balanced_cluster(3, 1);
        let mut absent = Absent::new(NodeId(3));
        state.members.values_mut().for_each(|member| member.address = member.node.0.to_string());
        for missing in [NodeId(3), NodeId(2)] {
            let mut state = state.clone();
            state.members.remove(&missing);
            absent.observe(&state, &[NodeId(1), NodeId(3)].into(), false, Instant::now());
        }
        assert_eq!(Vec::from_iter(absent.addresses.keys()), ["1", "3"]);
    }
}
