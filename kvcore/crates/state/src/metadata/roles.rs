//! Which members are ephemeral, and which of those are spares. From feature level 11 on.

use std::collections::BTreeSet;

use kvcore_types::{Kind, NodeId, ReplicaId};

use super::change::Decision;
use super::records::{Member, Role};
use super::state::{State, refused};

/// How many removed ephemeral members are remembered. Every deploy adds some, and every change writes them all.
const MAX_REMOVED: usize = 1024;

impl State {
    /// Whether a member's storage is lost when its instance terminates.
    pub fn is_ephemeral(&self, node: NodeId) -> bool {
        self.ephemeral.roles.contains_key(&node)
    }

    /// Whether a member is a spare.
    pub fn is_spare(&self, node: NodeId) -> bool {
        self.ephemeral.roles.get(&node) == Some(&Role::Spare)
    }

    /// Whether a node is a spare that holds no replica.
    pub fn is_empty_spare(&self, node: NodeId) -> bool {
        self.is_spare(node) && !self.holds(node)
    }

    /// The spares that do not watch each other: those without a replica that are not `voting` in the metadata group.
    pub fn unused_spares(&self, voting: &BTreeSet<ReplicaId>) -> BTreeSet<NodeId> {
        let members = self.members.values();
        let learners =
            members.filter(|member| !voting.contains(&member.metadata)).map(|member| member.node);
        learners.filter(|node| self.is_empty_spare(*node)).collect()
    }

    /// Whether a node is an ephemeral member that is leaving.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.is_ephemeral(node) && self.members.get(&node).is_some_and(|member| member.leaving)
    }

    /// Whether an ephemeral member that is leaving or dead still has replicas, or groups of ephemeral members lack one.
    /// Repairs then run at full speed, even if moves are paused.
    pub fn is_evacuating(&self) -> bool {
        let lacking = || {
            let wanted = self.replication_factor();
            self.table.iter().any(|(partition, _)| self.live_replicas(partition) < wanted)
        };
        let roles = &self.ephemeral.roles;
        roles.keys().any(|node| !self.is_active(*node) && self.holds(*node))
            || (roles.values().any(|role| *role == Role::Storing) && lacking())
    }

    /// The members that are to hold replicas.
    pub fn storing(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.is_active() && !self.is_spare(member.node))
    }

    pub(super) fn assign(&mut self, node: NodeId, role: Role) -> Decision {
        let Some(current) = self.ephemeral.roles.get_mut(&node) else {
            return refused(Kind::NotFound, "no such ephemeral member");
        };
        if std::mem::replace(current, role) != role {
            self.bump_epoch();
        }
        Decision::Done
    }

    /// Drops the role of a member that has been removed.
    pub(super) fn drop_role(&mut self, node: NodeId) {
        if self.ephemeral.roles.remove(&node).is_some() {
            self.ephemeral.removed.push_back(node);
        }
        if self.ephemeral.removed.len() > MAX_REMOVED
            && let Some(oldest) = self.ephemeral.removed.pop_front()
            && !self.holds(oldest)
        {
            self.removed.remove(&oldest);
        }
    }
}
