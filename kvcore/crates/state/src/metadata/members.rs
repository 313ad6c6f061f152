//! Membership changes in the cluster metadata: nodes that join, leave, are removed or are marked
//! dead. The id of a removed node is never accepted again.

use kvcore_types::level::FeatureLevel;
use kvcore_types::{Kind, NodeId};

use super::change::{Decision, NewMember};
use super::records::Role;
use super::state::{State, refused};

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
        if !self.is_bootstrapped() {
            return refused(Kind::Unavailable, "the cluster has not been bootstrapped yet");
        }
        if self.removed.contains(&member.node) {
            return refused(
                Kind::InvalidArgument,
                "the node was removed from the cluster; rejoin with an empty data directory",
            );
        }
        if let Some(known) = self.members.get_mut(&member.node) {
            // A retry after a lost response gets the same result.
            let metadata = known.metadata;
            if known.address != member.address {
                known.address = member.address;
                self.bump_epoch();
            }
            return Decision::Joined { metadata };
        }
        if let Some(replaced) = replaces.and_then(|replaced| self.members.get(&replaced)) {
            if replaced.address != member.address {
                return refused(
                    Kind::Unavailable,
                    "the member to be replaced has changed its address",
                );
            }
            let replaced = replaced.node;
            self.remove_member(replaced);
        }
        let metadata = self.allocate_id();
        self.members.insert(member.node, member.into_member(metadata));
        self.bump_epoch();
        Decision::Joined { metadata }
    }

    pub(super) fn join_ephemeral(
        &mut self,
        member: NewMember,
        replaces: Option<NodeId>,
        level: FeatureLevel,
    ) -> Decision {
        let node = member.node;
        let known = self.members.contains_key(&member.node);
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
        let Some(member) = self.members.get_mut(&node) else { return self.non_member_result(node) };
        member.zone = zone;
        member.weight_milli = weight_milli;
        if ephemeral {
            self.ephemeral.roles.entry(node).or_insert(Role::Storing);
        } else {
            self.ephemeral.roles.remove(&node);
        }
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn set_machine(&mut self, node: NodeId, machine: u64) -> Decision {
        if !self.members.contains_key(&node) {
            return self.non_member_result(node);
        }
        if self.machines.insert(node, machine) != Some(machine) {
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn raise_level(&mut self, level: FeatureLevel, prepared: &[NodeId]) -> Decision {
        if level > self.level {
            if !self.members.keys().all(|node| prepared.contains(node)) {
                return refused(Kind::Unavailable, "a node joined during finalization");
            }
            self.level = level;
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn readdress(&mut self, node: NodeId, address: String) -> Decision {
        match self.members.get_mut(&node) {
            None => refused(Kind::NotFound, "no such member"),
            Some(member) if member.address == address => Decision::Done,
            Some(member) => {
                member.address = address;
                self.bump_epoch();
                Decision::Done
            }
        }
    }

    pub(super) fn leave(&mut self, node: NodeId) -> Decision {
        let others = self.members.values().any(|member| member.node != node && member.is_active());
        match self.members.get_mut(&node) {
            None => self.non_member_result(node),
            Some(member) if member.leaving => Decision::Done,
            Some(_) if !others => refused(
                Kind::InvalidArgument,
                "no other member can take over this node's replicas; add a node first",
            ),
            Some(member) => {
                // Incoming moves finish first: their groups may already count the new replica as a voter.
                member.leaving = true;
                self.bump_epoch();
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
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn remove_empty(&mut self, node: NodeId) -> Decision {
        if self.is_active(node) || self.holds(node) {
            return refused(Kind::Unavailable, "the member is in use again");
        }
        self.remove(node)
    }

    pub(super) fn remove(&mut self, node: NodeId) -> Decision {
        if !self.members.contains_key(&node) {
            return self.non_member_result(node);
        }
        if self.members.len() == 1 {
            return refused(Kind::InvalidArgument, "the last member cannot be removed");
        }
        self.remove_member(node);
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn set_dead(&mut self, node: NodeId, dead: bool) -> Decision {
        match self.members.get_mut(&node) {
            None => self.non_member_result(node),
            Some(member) if member.dead == dead => Decision::Done,
            Some(member) => {
                member.dead = dead;
                if dead {
                    self.replace_elsewhere(node);
                }
                self.bump_epoch();
                Decision::Done
            }
        }
    }

    /// Turns the rebuilds of corrupt replicas on a node into removals, since they can neither finish nor be
    /// aborted. Other nodes get the replacements.
    fn replace_elsewhere(&mut self, node: NodeId) {
        let stuck = self.moves.values_mut().filter(|step| step.lost && step.adds_replica_on(node));
        stuck.for_each(|step| step.add = None);
    }

    /// Removes a member permanently. Its replicas stay in the table until moves replace them. Moves to it are
    /// dropped, unless their groups may already have applied them (see `State::bound`).
    fn remove_member(&mut self, node: NodeId) {
        self.members.remove(&node);
        self.machines.remove(&node);
        self.attributes.retain(|(member, _), _| *member != node);
        let bound = &self.bound;
        self.moves
            .retain(|partition, step| bound.contains_key(partition) || !step.adds_replica_on(node));
        self.replace_elsewhere(node);
        self.removed.insert(node);
        self.drop_role(node);
    }

    /// The result of a change to a non-member. For a removed node it may be a retry, so it succeeds.
    pub(super) fn non_member_result(&self, node: NodeId) -> Decision {
        match self.removed.contains(&node) {
            true => Decision::Done,
            false => refused(Kind::NotFound, "no such member"),
        }
    }
}

#[cfg(test)]
#[path = "members_test.rs"]
mod tests;
