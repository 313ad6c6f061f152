//! Measures on the metadata leader how far the copying of replicas has come.

use kvcore_rpc::message::CopyProgress;
use kvcore_state::metadata::State;
use tokio::time::Instant;

use crate::copy_progress;
use crate::health::report::Sizes;

/// A smaller copy ends before anyone could read its progress.
const MIN_BYTES: u64 = 32 * 1024 * 1024;

/// The copying since the last time that no replica was missing.
#[derive(Default)]
pub(super) struct Copying {
    began: Option<Instant>,
    done: u64,
    total: u64,
}

impl Copying {
    /// The progress, while replicas are being copied.
    pub(super) fn update(
        &mut self,
        state: &State,
        sizes: &Sizes,
        now: Instant,
    ) -> Option<CopyProgress> {
        let left = missing_bytes(state, sizes);
        if left == 0 {
            *self = Copying::default();
        }
        if state.moves.values().all(|step| step.add.is_none()) {
            return None;
        }
        self.total = self.total.max(left);
        // A snapshot that has been sent counts as missing again until its move ends.
        self.done = self.done.max(self.total - left);
        let elapsed = now - *self.began.get_or_insert(now);
        (self.total >= MIN_BYTES).then(|| copy_progress::estimate(self.done, self.total, elapsed))
    }
}

/// The bytes of the replicas that are being copied, or that the active members still lack.
fn missing_bytes(state: &State, sizes: &Sizes) -> u64 {
    let factor = state.replication_factor();
    let missing = state.table.iter().map(|(partition, placed)| {
        let size = sizes.get(&partition).copied().unwrap_or_default();
        let kept = placed.replicas.iter().filter(|replica| state.is_active(replica.node)).count();
        let is_moving = state.moves.get(&partition).is_some_and(|step| step.add.is_some());
        let copies = factor.saturating_sub(kept).max(is_moving.into()) as u64;
        (copies * size.bytes).saturating_sub(size.sent.min(size.bytes))
    });
    missing.sum()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvcore_state::metadata::Change;
    use kvcore_types::{NodeId, PartitionId};

    use super::*;
    use crate::health::report::Size;
    use crate::planner::target::tests::balanced_cluster;

    #[test]
    fn progress_is_reported_while_a_replica_is_copied_and_never_goes_back() {
        let mut state = balanced_cluster(4, 1);
        let partition = PartitionId(0);
        let mut copying = Copying::default();
        let start = Instant::now();
        let mut progress = |state: &State, seconds, sent_mib: u64| {
            let size = Size { bytes: 400 << 20, sent: sent_mib << 20, ..Size::default() };
            let now = start + Duration::from_secs(seconds);
            let found = copying.update(state, &[(partition, size)].into(), now);
            found.map(|found| (found.done >> 20, found.total >> 20, found.left_ms))
        };
        assert_eq!(progress(&state, 0, 0), None);
        let add = (1..=4).map(NodeId).find(|node| !state.holds(*node));
        let remove = Some(state.target_replicas(partition)[0].id);
        state.change(Change::BeginMove { partition, add, remove }).into_result().unwrap();
        assert_eq!(progress(&state, 10, 0), Some((0, 400, None)));
        assert_eq!(progress(&state, 15, 100), Some((100, 400, Some(15_000))));
        assert_eq!(progress(&state, 20, 0), Some((100, 400, Some(30_000))));
    }
}
