//! Replica moves and preferred leaders in the cluster metadata.
//!
//! Before a partition's leader changes its Raft voters, it *binds* the move, like the prepare step of two-phase
//! commit. A bound move cannot be aborted, because the group may already have applied it. The leader then either
//! commits it, or releases it if the voters are unchanged.

use kvcore_types::{Epoch, Kind, NodeId, PartitionId, ReplicaId};

use super::change::Decision;
use super::records::{Member, Move};
use super::state::{State, refused};
use crate::placement::Replica;

impl State {
    pub(super) fn begin_move(
        &mut self,
        partition: PartitionId,
        add: Option<NodeId>,
        remove: Option<ReplicaId>,
    ) -> Decision {
        if self.is_splitting(partition) {
            return splitting();
        }
        let leaf = self.table.layout.is_leaf(partition);
        let Some(assignment) = self.table.assignment(partition).filter(|_| leaf) else {
            return refused(Kind::NotFound, "no such partition");
        };
        if self.moves.contains_key(&partition) {
            return moving();
        }
        let held = |node: NodeId| assignment.replicas.iter().any(|replica| replica.node == node);
        let leaving = match remove {
            None => None,
            Some(id) => match assignment.replicas.iter().find(|replica| replica.id == id) {
                Some(replica) => Some(*replica),
                None => return refused(Kind::NotFound, "no such replica"),
            },
        };
        match add {
            Some(node) if !self.members.get(&node).is_some_and(Member::is_active) => {
                return refused(Kind::NotFound, "the target node is leaving, dead or not a member");
            }
            Some(node) if held(node) => {
                return refused(Kind::InvalidArgument, "the node holds the partition already");
            }
            None if leaving.is_none() => {
                return refused(Kind::InvalidArgument, "a move must add or remove a replica");
            }
            None if assignment.replicas.len() < 2 => {
                return refused(Kind::InvalidArgument, "the last replica cannot leave");
            }
            _ => {}
        }
        let add = add.map(|node| Replica { id: self.allocate_id(), node });
        self.moves.insert(partition, Move { add, remove: leaving, lost: false });
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn commit_move(&mut self, partition: PartitionId, step: Move) -> Decision {
        if self.moves.get(&partition) != Some(&step) {
            // Already committed by a leader that failed before it got the result.
            return Decision::Done;
        }
        self.moves.remove(&partition);
        self.bound.remove(&partition);
        let destination = step.add.map(|replica| replica.node);
        if let Some(assignment) = self.table.assignment_mut(partition) {
            assignment.replicas.retain(|replica| Some(*replica) != step.remove);
            assignment.replicas.extend(step.add);
            let left = step.remove.map(|replica| replica.node);
            if assignment.preferred.is_none() || assignment.preferred == left {
                let stays = assignment.replicas.first().map(|replica| replica.node);
                assignment.preferred = destination.or(stays);
            }
        }
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn abort_move(&mut self, partition: PartitionId, step: Move) -> Decision {
        if step.lost {
            // The old replica is corrupt and already deleted.
            return refused(
                Kind::InvalidArgument,
                "cannot abort the replacement of a corrupt replica",
            );
        }
        if self.moves.get(&partition) == Some(&step) {
            if self.bound.contains_key(&partition) {
                return refused(Kind::Unavailable, "the group may already have applied the move");
            }
            self.moves.remove(&partition);
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn replace(&mut self, partition: PartitionId, corrupt: ReplicaId) -> Decision {
        if self.is_splitting(partition) {
            return splitting();
        }
        if let Some(step) = self.moves.get(&partition).copied() {
            let Some(incoming) = step.add.filter(|incoming| incoming.id == corrupt) else {
                return moving();
            };
            // It may already be a voter. The other replicas can still commit or release the move; after
            // that it is replaced as usual.
            if self.bound.contains_key(&partition) {
                return refused(Kind::Unavailable, "the group may already have applied the move");
            }
            let add = Some(Replica { id: self.allocate_id(), ..incoming });
            self.moves.insert(partition, Move { add, ..step });
            self.bump_epoch();
            return Decision::Done;
        }
        let Some(assignment) = self.table.assignment(partition) else {
            return refused(Kind::NotFound, "no such partition");
        };
        let Some(leaving) = assignment.replicas.iter().find(|replica| replica.id == corrupt) else {
            // A retry: already replaced.
            return Decision::Done;
        };
        let others = assignment.replicas.iter().filter(|replica| replica.id != corrupt);
        let alive = |replica: &&Replica| self.members.get(&replica.node).is_some_and(|m| !m.dead);
        if assignment.replicas.len() < 2 {
            return refused(Kind::InvalidArgument, "cannot rebuild the partition's only replica");
        }
        // The membership change could not commit, and the corrupt replica's remaining data would be deleted.
        if others.filter(alive).count() * 2 <= assignment.replicas.len() {
            return refused(
                Kind::InvalidArgument,
                "cannot rebuild the replica: the other live replicas are not a quorum",
            );
        }
        let remove = Some(*leaving);
        let node = leaving.node;
        let add = Some(Replica { id: self.allocate_id(), node });
        self.moves.insert(partition, Move { add, remove, lost: true });
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn confirm(
        &self,
        partition: PartitionId,
        step: Option<Move>,
        target: &[Replica],
    ) -> Decision {
        if self.moves.get(&partition).copied() == step && self.target_replicas(partition) == target
        {
            return Decision::Done;
        }
        refused(Kind::Unavailable, "the cluster metadata changed concurrently")
    }

    pub(super) fn bind(
        &mut self,
        partition: PartitionId,
        step: Move,
        target: &[Replica],
    ) -> Decision {
        let is_non_member = |incoming: Replica| !self.members.contains_key(&incoming.node);
        if !self.bound.contains_key(&partition) && step.add.is_some_and(is_non_member) {
            return refused(Kind::Unavailable, "the target node of the move is not a member");
        }
        let confirmed = self.confirm(partition, Some(step), target);
        if confirmed == Decision::Done {
            self.bump_epoch();
            // Always a new epoch, so that a delayed `Release` of an earlier binding has no effect.
            self.bound.insert(partition, self.epoch());
        }
        confirmed
    }

    pub(super) fn release(&mut self, partition: PartitionId, bound: Epoch) -> Decision {
        if self.bound.get(&partition) == Some(&bound) {
            self.bound.remove(&partition);
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn prefer(&mut self, partition: PartitionId, node: NodeId) -> Decision {
        let leaf = self.table.layout.is_leaf(partition);
        let Some(assignment) = self.table.assignment_mut(partition).filter(|_| leaf) else {
            return refused(Kind::NotFound, "no such partition");
        };
        if !assignment.replicas.iter().any(|replica| replica.node == node) {
            return refused(Kind::NotFound, "the node does not hold the partition");
        }
        if assignment.preferred != Some(node) {
            assignment.preferred = Some(node);
            self.bump_epoch();
        }
        Decision::Done
    }
}

fn moving() -> Decision {
    refused(Kind::Unavailable, "the partition has a move in progress; retry later")
}

fn splitting() -> Decision {
    refused(Kind::Unavailable, "the partition has a split in progress; retry later")
}
