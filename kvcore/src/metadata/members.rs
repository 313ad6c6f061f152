//! Membership changes in the cluster metadata: nodes that join, leave, are removed or are marked
//! dead. The id of a removed node is never accepted again.

use super::change::{Decision, NewMember};
use super::roles::Role;
use super::state::{State, refused};
use crate::types::level::FeatureLevel;
use crate::types::{Kind, NodeId};

impl State {
    pub(super) fn join(
        &mut self,
        member: NewMember,
        replaces: Option<NodeId>,
        level: FeatureLevel,
    ) -> Decision {
        if level < self.level {
            return refused(Kind::Unavailable, "the feature level was raised during the join");
        }
        if !self.founded() {
            return refused(Kind::Unavailable, "the cluster has not been bootstrapped yet");
        }
        if self.removed.contains(&member.node) {
            return refused(
                Kind::InvalidArgument,
                "the node was removed from the cluster; rejoin with an empty data directory",
            );
        }
        if let Some(known) = self.members.get_mut(&member.node) {
            // Asked again, since the first answer was lost: the same answer.
            let metadata = known.metadata;
            if known.address != member.address {
                known.address = member.address;
                self.advance();
            }
            return Decision::Joined { metadata };
        }
        if let Some(gone) = replaces.and_then(|gone| self.members.get(&gone)) {
            if gone.address != member.address {
                return refused(
                    Kind::Unavailable,
                    "the member to be replaced has changed its address",
                );
            }
            let gone = gone.node;
            self.expel(gone);
        }
        let metadata = self.issue();
        self.members.insert(member.node, member.into_member(metadata));
        self.advance();
        Decision::Joined { metadata }
    }

    pub(super) fn join_ephemeral(
        &mut self,
        member: NewMember,
        replaces: Option<NodeId>,
        level: FeatureLevel,
    ) -> Decision {
        let (node, known) = (member.node, self.members.contains_key(&member.node));
        let decision = self.join(member, replaces, level);
        if !known && self.members.contains_key(&node) {
            self.ephemeral.roles.insert(node, Role::Spare);
        }
        decision
    }

    pub(super) fn reconfigure(
        &mut self,
        node: NodeId,
        zone: Option<String>,
        weight_milli: u32,
        ephemeral: bool,
    ) -> Decision {
        let Some(member) = self.members.get_mut(&node) else { return self.gone(node) };
        (member.zone, member.weight_milli) = (zone, weight_milli);
        if ephemeral {
            self.ephemeral.roles.entry(node).or_insert(Role::Storing);
        } else {
            self.ephemeral.roles.remove(&node);
        }
        self.advance();
        Decision::Done
    }

    pub(super) fn raise(&mut self, level: FeatureLevel, prepared: &[NodeId]) -> Decision {
        if level > self.level {
            if !self.members.keys().all(|node| prepared.contains(node)) {
                return refused(Kind::Unavailable, "a node joined during finalization");
            }
            self.level = level;
            self.advance();
        }
        Decision::Done
    }

    pub(super) fn readdress(&mut self, node: NodeId, address: String) -> Decision {
        match self.members.get_mut(&node) {
            None => refused(Kind::NotFound, "no such member"),
            Some(member) if member.address == address => Decision::Done,
            Some(member) => {
                member.address = address;
                self.advance();
                Decision::Done
            }
        }
    }

    pub(super) fn leave(&mut self, node: NodeId) -> Decision {
        let others = self.members.values().any(|member| member.node != node && member.stays());
        match self.members.get_mut(&node) {
            None => self.gone(node),
            Some(member) if member.leaving => Decision::Done,
            Some(_) if !others => refused(
                Kind::InvalidArgument,
                "no other member can take over this node's replicas; add a node first",
            ),
            Some(member) => {
                // What is on its way to it arrives first: its group may have let it in by now, and would lack it.
                member.leaving = true;
                self.advance();
                Decision::Done
            }
        }
    }

    pub(super) fn cancel_leave(&mut self, node: NodeId) -> Decision {
        let Some(member) = self.members.get_mut(&node) else {
            return refused(
                Kind::NotFound,
                "no such member; if it has already left, join it again with an empty data directory",
            );
        };
        if std::mem::take(&mut member.leaving) {
            self.advance();
        }
        Decision::Done
    }

    pub(super) fn remove_empty(&mut self, node: NodeId) -> Decision {
        if self.stays(node) || self.holds(node) {
            return refused(Kind::Unavailable, "the member is in use again");
        }
        self.remove(node)
    }

    pub(super) fn remove(&mut self, node: NodeId) -> Decision {
        if !self.members.contains_key(&node) {
            return self.gone(node);
        }
        if self.members.len() == 1 {
            return refused(Kind::InvalidArgument, "the last member cannot be removed");
        }
        self.expel(node);
        self.advance();
        Decision::Done
    }

    pub(super) fn mark(&mut self, node: NodeId, dead: bool) -> Decision {
        match self.members.get_mut(&node) {
            None => self.gone(node),
            Some(member) if member.dead == dead => Decision::Done,
            Some(member) => {
                member.dead = dead;
                if dead {
                    self.replace_elsewhere(node);
                }
                self.advance();
                Decision::Done
            }
        }
    }

    /// What was to take the place of damaged replicas on a node will not come, and these have no way back:
    /// they leave their groups, and other nodes get some.
    fn replace_elsewhere(&mut self, node: NodeId) {
        let stuck = self.moves.values_mut().filter(|step| step.lost && step.leads_to(node));
        stuck.for_each(|step| step.add = None);
    }

    /// Forgets a member for ever. Its replicas stay in the table until moves have replaced them; so do the moves
    /// to it that are bound, until their groups have followed them or say that they have not.
    fn expel(&mut self, node: NodeId) {
        self.members.remove(&node);
        let bound = &self.bound;
        self.moves.retain(|partition, step| bound.contains_key(partition) || !step.leads_to(node));
        self.replace_elsewhere(node);
        self.removed.insert(node);
        self.drop_role(node);
    }

    /// What is asked of one that is no member: it may have been done before, and the answer was lost.
    fn gone(&self, node: NodeId) -> Decision {
        match self.removed.contains(&node) {
            true => Decision::Done,
            false => refused(Kind::NotFound, "no such member"),
        }
    }
}

#[cfg(test)]
#[path = "members_test.rs"]
mod tests;
