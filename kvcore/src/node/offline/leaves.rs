//! Finds the partitions from which a salvage can take each part of the token space, after splits.

use std::collections::BTreeSet;

use super::survivor::Survivor;
use crate::types::{GroupId, Layout, PartitionId};

/// The layout in which a partition has split if the metadata says so, or a survivor has the state of a descendant. The
/// metadata may be older than the survivors.
pub(super) fn layout(mut known: Layout, survivors: &[Survivor]) -> Layout {
    survivors.iter().flat_map(|it| &it.stored).for_each(|partition| known.add(*partition));
    known
}

/// The partitions of which a survivor has a log or a state.
pub(super) fn surviving(survivors: &[Survivor]) -> BTreeSet<PartitionId> {
    let groups = survivors.iter().flat_map(|it| &it.tags).map(|tag| tag.group);
    let partitions = groups.filter_map(|group| match group {
        GroupId::Partition(id) => Some(id),
        GroupId::Metadata => None,
    });
    partitions.collect()
}
