//! Replica moves and preferred leaders in the cluster metadata.

use super::change::Decision;
use super::state::{Member, Move, State, refused};
use crate::placement::Replica;
use crate::types::{Epoch, Kind, NodeId, PartitionId, ReplicaId};

impl State {
    pub(super) fn begin(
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
            return refused(Kind::Unavailable, "the partition has a move in progress; retry later");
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
            Some(node) if !self.members.get(&node).is_some_and(Member::stays) => {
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
        let add = add.map(|node| Replica { id: self.issue(), node });
        self.moves.insert(partition, Move { add, remove: leaving, lost: false });
        self.advance();
        Decision::Done
    }

    pub(super) fn commit(&mut self, partition: PartitionId, step: Move) -> Decision {
        if self.moves.get(&partition) != Some(&step) {
            // It was committed before, by a leader that did not live to hear of it.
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
        self.advance();
        Decision::Done
    }

    pub(super) fn abort(&mut self, partition: PartitionId, step: Move) -> Decision {
        if step.lost {
            // What it replaces is damaged, and by now deleted.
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
            self.advance();
        }
        Decision::Done
    }

    pub(super) fn replace(&mut self, partition: PartitionId, damaged: ReplicaId) -> Decision {
        if self.is_splitting(partition) {
            return splitting();
        }
        if let Some(step) = self.moves.get(&partition).copied() {
            let Some(coming) = step.add.filter(|coming| coming.id == damaged) else {
                return refused(
                    Kind::Unavailable,
                    "the partition has a move in progress; retry later",
                );
            };
            // It may have a vote by now, which must not be forgotten. Damaged or not, the others can make the
            // move or release it; then it is replaced like any other.
            if self.bound.contains_key(&partition) {
                return refused(Kind::Unavailable, "the group may already have applied the move");
            }
            let add = Some(Replica { id: self.issue(), ..coming });
            self.moves.insert(partition, Move { add, ..step });
            self.advance();
            return Decision::Done;
        }
        let Some(assignment) = self.table.assignment(partition) else {
            return refused(Kind::NotFound, "no such partition");
        };
        let Some(leaving) = assignment.replicas.iter().find(|replica| replica.id == damaged) else {
            // It was replaced before; the answer was lost.
            return Decision::Done;
        };
        let others = assignment.replicas.iter().filter(|replica| replica.id != damaged);
        let alive = |replica: &&Replica| self.members.get(&replica.node).is_some_and(|m| !m.dead);
        if assignment.replicas.len() < 2 {
            return refused(Kind::InvalidArgument, "cannot rebuild the partition's only replica");
        }
        // The change could not be agreed on, and what is left of the damaged one would be deleted.
        if others.filter(alive).count() * 2 <= assignment.replicas.len() {
            return refused(
                Kind::InvalidArgument,
                "cannot rebuild the replica: the other live replicas are not a quorum",
            );
        }
        let (remove, node) = (Some(*leaving), leaving.node);
        let add = Some(Replica { id: self.issue(), node });
        self.moves.insert(partition, Move { add, remove, lost: true });
        self.advance();
        Decision::Done
    }

    pub(super) fn confirm(
        &self,
        partition: PartitionId,
        step: Option<Move>,
        destined: &[Replica],
    ) -> Decision {
        if self.moves.get(&partition).copied() == step && self.destined(partition) == destined {
            return Decision::Done;
        }
        refused(Kind::Unavailable, "the cluster metadata changed concurrently")
    }

    pub(super) fn bind(
        &mut self,
        partition: PartitionId,
        step: Move,
        destined: &[Replica],
    ) -> Decision {
        let stranger = |coming: Replica| !self.members.contains_key(&coming.node);
        if !self.bound.contains_key(&partition) && step.add.is_some_and(stranger) {
            return refused(Kind::Unavailable, "the target node of the move is not a member");
        }
        let confirmed = self.confirm(partition, Some(step), destined);
        if confirmed == Decision::Done {
            self.advance();
            // Always anew: what somebody says late of the time before does not hold for this one.
            self.bound.insert(partition, self.epoch());
        }
        confirmed
    }

    pub(super) fn release(&mut self, partition: PartitionId, bound: Epoch) -> Decision {
        if self.bound.get(&partition) == Some(&bound) {
            self.bound.remove(&partition);
            self.advance();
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
            self.advance();
        }
        Decision::Done
    }
}

fn splitting() -> Decision {
    refused(Kind::Unavailable, "the partition has a split in progress; retry later")
}
