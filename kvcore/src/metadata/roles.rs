//! Which members are ephemeral, and which of those are spares. From feature level 11 on.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::change::Decision;
use super::state::{Member, State, refused};
use crate::types::{Kind, NodeId};

/// How many removed ephemeral members are remembered. Every deploy adds some, and every change writes them all.
const REMEMBERED: usize = 1024;

/// What an ephemeral member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It gets its share of the replicas.
    Storing,
    /// It forwards calls, and gets no replicas.
    Spare,
}

/// The ephemeral members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ephemeral {
    /// The current ones.
    pub roles: BTreeMap<NodeId, Role>,
    /// Those in [`State::removed`], oldest first.
    removed: VecDeque<NodeId>,
}

impl State {
    /// Whether a member's disk ends with its instance.
    pub fn is_ephemeral(&self, node: NodeId) -> bool {
        self.ephemeral.roles.contains_key(&node)
    }

    /// Whether a member is a spare.
    pub fn is_spare(&self, node: NodeId) -> bool {
        self.ephemeral.roles.get(&node) == Some(&Role::Spare)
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
            self.table.iter().any(|(partition, _)| self.sound(partition) < wanted)
        };
        let roles = &self.ephemeral.roles;
        roles.keys().any(|node| !self.stays(*node) && self.holds(*node))
            || (roles.values().any(|role| *role == Role::Storing) && lacking())
    }

    /// The members that are to hold replicas.
    pub fn storing(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.stays() && !self.is_spare(member.node))
    }

    pub(super) fn assign(&mut self, node: NodeId, role: Role) -> Decision {
        let Some(current) = self.ephemeral.roles.get_mut(&node) else {
            return refused(Kind::NotFound, "no such ephemeral member");
        };
        if std::mem::replace(current, role) != role {
            self.advance();
        }
        Decision::Done
    }

    /// Drops the role of a member that has been removed.
    pub(super) fn drop_role(&mut self, node: NodeId) {
        if self.ephemeral.roles.remove(&node).is_some() {
            self.ephemeral.removed.push_back(node);
        }
        if self.ephemeral.removed.len() > REMEMBERED
            && let Some(oldest) = self.ephemeral.removed.pop_front()
            && !self.holds(oldest)
        {
            self.removed.remove(&oldest);
        }
    }
}
