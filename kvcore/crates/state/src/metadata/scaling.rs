//! The replication factor and the splits in the cluster metadata. ADR 0024 describes the protocol.
//!
//! A split has two stages, in both of which the parent and its children are placed on the same nodes and none of them
//! moves. The parent is the leaf until its log has sealed it, and the children are from then on. Only the parent's log
//! decides between sealing and cancelling; the metadata records what it decided.

use kvcore_types::config::{ClusterConfig, Founding, Rescale, Scaling};
use kvcore_types::{Kind, Layout, PartitionId, ReplicaId, Result, level, limits};

use super::change::Decision;
use super::records::{Split, SplitStep};
use super::state::{State, refused};
use crate::placement::{Assignment, Replica};

impl State {
    /// The settings for replication and splits.
    pub fn scaling(&self) -> Scaling {
        Scaling::new(
            (self.scale.replication_factor).unwrap_or(self.config.replication_factor),
            self.scale.auto_split.unwrap_or(false),
            self.scale.split_size.unwrap_or(Scaling::DEFAULT_SPLIT_SIZE),
        )
    }

    /// Checks a node's bootstrap settings against the cluster's. Its replication factor is ignored once the
    /// cluster's has been changed.
    ///
    /// # Errors
    /// As [`Founding::agrees_with`].
    pub fn check_settings(&self, requested: &Founding, durable: bool) -> Result<()> {
        let replication_factor =
            requested.replication_factor.filter(|_| self.scale.replication_factor.is_none());
        Founding { replication_factor, ..requested.clone() }.agrees_with(durable, &self.config)
    }

    /// The settings with which a backup is restored.
    pub fn current_config(&self) -> ClusterConfig {
        ClusterConfig {
            replication_factor: self.scaling().replication_factor,
            ..self.config.clone()
        }
    }

    /// The split of which a partition is a child, while it is in progress.
    pub fn split_creating(&self, partition: PartitionId) -> Option<Split> {
        self.scale.splits.get(&self.table.layout.parent(partition)?).copied()
    }

    /// Whether a partition is the parent or a child of a split in progress.
    pub fn is_splitting(&self, partition: PartitionId) -> bool {
        self.scale.splits.contains_key(&partition) || self.split_creating(partition).is_some()
    }

    /// The number of leaves after the splits in progress.
    pub fn future_partitions(&self) -> usize {
        let copying = self.scale.splits.values().filter(|split| !split.sealed);
        usize::from(self.table.layout.count()) + copying.count()
    }

    /// Derives the layout from the assignments and the splits.
    pub(super) fn derive_layout(&mut self) {
        let mut layout =
            Layout::new(if self.is_bootstrapped() { self.config.partitions } else { 0 });
        for (id, placed) in (0..=u16::MAX).map(PartitionId).zip(&self.table.partitions) {
            let split = layout.parent(id).and_then(|parent| self.scale.splits.get(&parent));
            if !placed.replicas.is_empty() && split.is_none_or(|split| split.sealed) {
                layout.add(id);
            }
        }
        layout.rules = self.key_groups.rules.clone();
        layout.auto = self.scale.auto_partitions;
        self.table.layout = layout;
    }

    /// For previews: changes the settings.
    ///
    /// # Errors
    /// `InvalidArgument` for a value out of range; `Unsupported` below feature level 6.
    pub fn rescale(&mut self, change: Rescale) -> Result<()> {
        level::require(self.level, level::SCALING, "changing replication or splits")?;
        let before = self.scaling();
        let after = Scaling::new(
            change.replication_factor.unwrap_or(before.replication_factor),
            change.auto_split.unwrap_or(before.auto_split),
            change.split_size.unwrap_or(before.split_size),
        );
        after.validate()?;
        let withdrawn = change.auto_split == Some(false) && !self.scale.requested.is_empty();
        if withdrawn {
            self.scale.requested.clear();
        }
        if after != before || withdrawn {
            if after.replication_factor != before.replication_factor {
                self.scale.replication_factor = Some(after.replication_factor);
            }
            self.scale.auto_split = Some(after.auto_split);
            self.scale.split_size = change.split_size.or(self.scale.split_size);
            self.bump_epoch();
        }
        Ok(())
    }

    /// For previews: completes a partition's move and its split, whether or not that has begun.
    pub fn assume_split(&mut self, partition: PartitionId) {
        if let Some(step) = self.moves.get(&partition).copied() {
            self.commit_move(partition, step);
        }
        if let Some(parent) = self.table.layout.parent(partition) {
            self.finish_split(parent);
        }
        self.key_groups.declaration = None;
        self.begin_split(partition);
        self.finish_split(partition);
    }

    fn finish_split(&mut self, partition: PartitionId) {
        if let Some(Split { id, .. }) = self.scale.splits.get(&partition).copied() {
            self.advance_split(partition, id, SplitStep::Sealed);
            self.advance_split(partition, id, SplitStep::Finished);
        }
    }

    /// Why a partition can never be split, if so.
    fn refuse_split(&self, partition: PartitionId) -> Option<Decision> {
        let layout = &self.table.layout;
        if let Err(error) = level::require(self.level, level::SCALING, "splitting a partition") {
            Some(refused(error.kind(), error.message()))
        } else if !layout.is_leaf(partition) {
            Some(refused(Kind::NotFound, "no such partition; see `distkv partitions`"))
        } else if !layout.can_split(partition) {
            Some(refused(Kind::InvalidArgument, "the partition is too narrow to be split again"))
        } else if self.future_partitions() >= limits::PARTITIONS.into() {
            Some(refused(Kind::InvalidArgument, "the cluster has the maximum of 4096 partitions"))
        } else {
            None
        }
    }

    pub(super) fn request_split(&mut self, partition: PartitionId) -> Decision {
        if self.table.layout.has_split(partition) {
            return Decision::Done;
        }
        if !self.scale.splits.contains_key(&partition)
            && let Some(refusal) = self.refuse_split(partition)
        {
            return refusal;
        }
        if self.scale.requested.insert(partition) {
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn begin_split(&mut self, partition: PartitionId) -> Decision {
        if let Some(refusal) = self.refuse_split(partition) {
            return refusal;
        }
        if self.moves.contains_key(&partition) || self.is_splitting(partition) {
            return refused(Kind::Unavailable, "the partition is moving or splitting; retry later");
        }
        if self.key_groups.declaration.is_some() {
            return refused(Kind::Unavailable, "a key group is being declared; retry later");
        }
        let parent = self.table.assignment(partition).cloned().unwrap_or_default();
        let id = self.allocate_id();
        for child in self.table.layout.children(partition) {
            let on = |replica: &Replica| Replica { id: self.allocate_id(), node: replica.node };
            let replicas = parent.replicas.iter().map(on).collect();
            self.place(child, Assignment { replicas, preferred: parent.preferred });
        }
        self.scale.splits.insert(partition, Split { id, sealed: false });
        self.bump_epoch();
        Decision::Done
    }

    /// Records a step. One that is repeated, or is of an earlier split, changes nothing.
    pub(super) fn advance_split(
        &mut self,
        partition: PartitionId,
        id: ReplicaId,
        step: SplitStep,
    ) -> Decision {
        let Some(split) = self.scale.splits.get_mut(&partition).filter(|split| split.id == id)
        else {
            return Decision::Done;
        };
        let children = self.table.layout.children(partition);
        match (step, split.sealed) {
            (SplitStep::Sealed, false) => {
                split.sealed = true;
                self.scale.requested.remove(&partition);
                children.into_iter().for_each(|child| self.table.layout.add(child));
            }
            (SplitStep::Cancelled, false) => {
                self.scale.splits.remove(&partition);
                children.into_iter().for_each(|child| self.place(child, Assignment::default()));
            }
            (SplitStep::Finished, true) => {
                self.scale.splits.remove(&partition);
                self.place(partition, Assignment::default());
            }
            _ => return Decision::Done,
        }
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn place(&mut self, partition: PartitionId, assignment: Assignment) {
        let length = self.table.partitions.len().max(usize::from(partition.0) + 1);
        self.table.partitions.resize(length, Assignment::default());
        if let Some(placed) = self.table.assignment_mut(partition) {
            *placed = assignment;
        }
    }
}

#[cfg(test)]
#[path = "scaling_test.rs"]
mod tests;
