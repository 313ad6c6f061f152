//! CheckQuorum: a leader steps down when no quorum responds. Otherwise a follower that still gets its
//! heartbeats would refuse to vote for another. This also ends a stalled leadership transfer, since a
//! transfer stops the heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_raft::Group;

use crate::context::{ClusterView, Counters};
use crate::host::Host;

/// Checks run every half election timeout, but at least this far apart.
const PERIOD: Duration = Duration::from_millis(500);
/// Consecutive failed checks after which a leader steps down. A pause of this process counts as only one.
const MISSES: u32 = 3;
/// The same for a new leader, whose followers first have to sync its vote.
const FIRST_MISSES: u32 = 8;
/// A new leader also waits this many times as long as a vote took. A follower syncs the leader's vote and then its first
/// entry, and each sync may wait for another.
const FIRST_SYNCS: u32 = 4;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, counters: &Counters) {
    let period = (cluster.timers.election_max / 2).max(PERIOD);
    let mut misses = BTreeMap::new();
    let mut terms = BTreeSet::new();
    loop {
        host.pause(period).await;
        let before = std::mem::take(&mut misses);
        let led = host.groups_matching(Group::leads);
        let now: BTreeSet<_> =
            led.iter().filter_map(|group| Some((group.tag().group, group.leads_in()?))).collect();
        counters.elections_won.fetch_add(now.difference(&terms).count() as u64, Ordering::Relaxed);
        terms = now;
        for group in led {
            let id = group.tag().group;
            let age = group.quorum_age();
            let Some(term) = group.leads_in().filter(|_| age.is_none_or(|age| age > 2 * period))
            else {
                continue;
            };
            // The first answers are old when they arrive, so the count starts again with them.
            let key = (id, term, age.is_some());
            let count = before.get(&key).unwrap_or(&0) + 1;
            misses.insert(key, count);
            let syncs = (FIRST_SYNCS * group.vote_latency()).div_duration_f64(period) as u32;
            let limit = if age.is_some() { MISSES } else { FIRST_MISSES + syncs };
            if count >= limit
                && let Ok(Ok(true)) = tokio::time::timeout(period, group.step_down(term)).await
            {
                tracing::warn!(group = %id, term, "the leader has lost its quorum and steps down");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::dispatch::tests::start_node;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_transfer_to_a_stopped_node_expires() {
        let first = start_node(1, &[]).await;
        let stopped = start_node(1, &[first.address()]).await;
        let group = first.core.cluster.metadata.group();
        let target = stopped.core.cluster.metadata.group().tag().replica;
        stopped.stop().await.unwrap();
        // No other node can start an election, so the leader must end the transfer itself.
        let term = group.leads_in().unwrap();
        group.transfer_leadership(target).await.unwrap();
        let expired = async {
            while group.leads_in() == Some(term) {
                group.changed(PERIOD).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), expired).await.unwrap();
        drop(group);
        first.stop().await.unwrap();
    }
}
