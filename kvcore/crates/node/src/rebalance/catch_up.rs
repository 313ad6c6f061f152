//! Abandons moves whose new replica does not catch up. Such a move would block all other moves of its partition.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_state::metadata::Change;
use kvcore_types::ReplicaId;

use crate::context::{ClusterView, Disk};
use crate::host::Host;
use crate::planner::timers::{MAX_STALL, MIN_STALL};

const PERIOD: Duration = Duration::from_secs(1);
/// A move may stall this many times as long while a snapshot is in flight: installing one shows no progress.
const INSTALLING: u32 = 10;

/// A new replica's best progress so far. A restarted snapshot does not count as progress.
#[derive(Default)]
struct Progress {
    min_lag: Option<u64>,
    max_sent: u64,
    stalled: Duration,
}

impl Progress {
    fn sample(&mut self, lag: Option<u64>, sent: u64) {
        let min_lag = self.min_lag.into_iter().chain(lag).min();
        self.stalled += if sent > 0 { PERIOD / INSTALLING } else { PERIOD };
        if min_lag != self.min_lag || sent > self.max_sent {
            *self =
                Progress { min_lag, max_sent: self.max_sent.max(sent), stalled: Duration::ZERO };
        }
    }
}

/// Watches the moves of the partitions that are led here. Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let mut watched = BTreeMap::<ReplicaId, Progress>::new();
    loop {
        host.pause(PERIOD).await;
        let state = cluster.state();
        let mut before = std::mem::take(&mut watched);
        let limit = state.tuning.dead_node_timeout().clamp(MIN_STALL, MAX_STALL);
        for (&partition, &step) in state.moves.iter().filter(|(_, step)| !step.lost) {
            let (Some(target), Some(replica)) = (step.add, host.replica(partition)) else {
                continue;
            };
            let group = replica.group();
            if !group.leads() || group.is_caught_up(target.id) {
                continue;
            }
            let mut progress = before.remove(&target.id).unwrap_or_default();
            let staging = disk.storage.staging();
            let sent = staging.sent(group.tag().group);
            // Waiting for this node, or behind other snapshots that the target receives, is not the target's fault.
            let incoming =
                state.moves.values().filter(|other| other.adds_replica_on(target.node)).count();
            let limit = if incoming > 1 { limit * INSTALLING } else { limit };
            if sent > 0 || (!staging.is_busy() && !disk.is_full()) {
                progress.sample(group.lag_of(target.id), sent);
            }
            if progress.stalled >= limit
                && cluster.propose(&Change::AbortMove { partition, step }, PERIOD).await.is_ok()
            {
                tracing::warn!(%partition, node = %target.node, "abandoned a move whose target does not catch up; check that node's disk and network");
            }
            watched.insert(target.id, progress);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_best_is_progress() {
        let mut progress = Progress::default();
        for (lag, sent, stalled_ms) in [
            (None, 0, 1000),
            (None, 9, 0),
            (None, 5, 100),
            (Some(900), 0, 0),
            (Some(990), 0, 1000),
            (Some(950), 0, 2000),
        ] {
            progress.sample(lag, sent);
            assert_eq!(progress.stalled.as_millis(), stalled_ms);
        }
    }
}
