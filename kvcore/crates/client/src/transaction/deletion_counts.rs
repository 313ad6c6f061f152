//! A cache of deletion counts, used to validate a transaction's reads.

use std::collections::BTreeMap;

use kvcore_rpc::{convert, message};
use kvcore_types::PartitionId;
use parking_lot::RwLock;

/// The deletion count that each partition's leader last reported to any read of a client.
#[derive(Default)]
pub(crate) struct DeletionCounts(RwLock<BTreeMap<PartitionId, u64>>);

impl DeletionCounts {
    pub(crate) fn learn(&self, reported: &[message::DeletionCount]) {
        for &message::DeletionCount { partition, count } in reported {
            let partition = convert::partition_id(partition);
            if self.get(partition) != Some(count) {
                self.0.write().insert(partition, count);
            }
        }
    }

    pub(super) fn get(&self, partition: PartitionId) -> Option<u64> {
        self.0.read().get(&partition).copied()
    }
}
