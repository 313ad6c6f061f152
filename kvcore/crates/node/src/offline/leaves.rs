//! Finds the partitions from which a salvage can take each part of the token space, after splits.

use std::collections::BTreeSet;

use kvcore_types::{GroupId, Layout, PartitionId};

use super::survivor::Survivor;

/// Extends the metadata's layout with the splits that the survivors' stored partitions imply. The metadata may be
/// older than the survivors.
pub(super) fn layout(mut known: Layout, survivors: &[Survivor]) -> Layout {
    survivors
        .iter()
        .flat_map(|survivor| &survivor.stored)
        .for_each(|partition| known.add(*partition));
    known
}

/// The partitions for which a survivor has a log or state.
pub(super) fn surviving(survivors: &[Survivor]) -> BTreeSet<PartitionId> {
    let groups = survivors.iter().flat_map(|survivor| &survivor.tags).map(|tag| tag.group);
    let partitions = groups.filter_map(|group| match group {
        GroupId::Partition(id) => Some(id),
        GroupId::Metadata => None,
    });
    partitions.collect()
}
