//! Tracks the replication progress of a group, as known to each replica.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvcore_types::config::Timers;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::latency::Latencies;
use crate::lease::Lease;
use crate::snapshot::Pins;
use crate::storage::log_store::LogStore;
use crate::types::Consensus;

/// The lag, in entries, above which catch-up is rate limited like a snapshot, unless writes depend on the
/// replica. All groups share the disk and the links.
pub(crate) const FAR_BEHIND: u64 = 1024;

pub(crate) type Metrics = WatchReceiverOf<Consensus, RaftMetrics<Consensus>>;

/// A replica's view of the group's progress. Most of it is available only on a running leader.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Inner>);

#[derive(Default)]
struct Inner {
    election_timeout: Duration,
    /// Whether this replica has accepted an append since it started.
    appended: AtomicBool,
    metrics: OnceLock<Metrics>,
    /// Entries before this index are no longer replicated, and will be purged even if a follower lacks them.
    first: AtomicU64,
    /// The last entry that all members are known to have.
    common_index: AtomicU64,
    /// The highest commit index that followers must get without deferral.
    requested_commit: watch::Sender<u64>,
    latencies: Mutex<Latencies>,
}

impl Progress {
    pub(crate) fn new(timers: &Timers) -> Progress {
        Progress(Arc::new(Inner { election_timeout: timers.election_max, ..Inner::default() }))
    }

    /// How recently a replica must have answered to count as following. It spans several heartbeats.
    pub(crate) fn liveness_window(&self) -> Duration {
        self.0.election_timeout.max(Duration::from_secs(2))
    }

    pub(crate) fn record_appended(&self) {
        self.0.appended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_appended(&self) -> bool {
        self.0.appended.load(Ordering::Relaxed)
    }

    pub(crate) fn set_metrics(&self, metrics: Metrics) {
        self.0.metrics.get_or_init(|| metrics);
    }

    /// Whether this replica still leads in `term` and has not started a leadership transfer.
    pub(crate) fn leads_in(&self, term: u64, log: &LogStore, lease: &Lease) -> bool {
        let published = self.0.metrics.get().map(Metrics::borrow_watched).is_some_and(|metrics| {
            metrics.running_state.is_ok()
                && metrics.state.is_leader()
                && metrics.current_term == term
        });
        published && log.highest_term() <= term && !lease.is_transferring(term)
    }

    /// The lowest match index of the live followers that replicate from the log. openraft keeps later entries.
    pub(crate) fn min_live_match(&self, pins: &Pins) -> Option<u64> {
        use openraft::Instant;
        let metrics = self.0.metrics.get()?.borrow_watched();
        let is_live = |replica: &u64| {
            let responded = metrics.heartbeat.as_ref().and_then(|all| all.get(replica)?.as_ref());
            responded.is_some_and(|responded| responded.elapsed() <= self.liveness_window())
        };
        let replication = metrics.replication.as_ref()?.iter();
        let matched = replication.filter_map(|(replica, matched)| {
            let follows =
                *replica != metrics.id && is_live(replica) && !pins.is_pinned_for(*replica);
            matched.as_ref().filter(|_| follows).map(|at| at.index)
        });
        matched.filter(|index| !self.is_cut_off(index + 1)).min()
    }

    /// The last index known to have been durable on all members, or 0. Each replica compacts its log up to it.
    pub(crate) fn common_index(&self) -> u64 {
        self.0.common_index.load(Ordering::Relaxed)
    }

    pub(crate) fn update_common_index(&self) {
        if let Some(index) = self.replicated_on_all() {
            self.record_common_index(index);
        }
    }

    /// Records that all members have the log up to `index`. Later members get purged entries as a snapshot.
    pub(crate) fn record_common_index(&self, index: u64) {
        self.0.common_index.fetch_max(index, Ordering::Relaxed);
    }

    /// On a leader, the last committed index that is durable on all members, including outgoing ones.
    fn replicated_on_all(&self) -> Option<u64> {
        let metrics = self.0.metrics.get()?.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let members = [&metrics.membership_config, &metrics.committed_membership_config];
        let members = members.into_iter().flat_map(|config| config.membership().nodes());
        let matched = members.map(|(id, _)| Some(replication.get(id)?.as_ref()?.index));
        let committed = metrics.cluster_committed.as_ref()?.index;
        matched.chain([Some(committed)]).min().flatten()
    }

    /// The commit index known to this replica.
    pub(crate) fn committed(&self) -> u64 {
        let metrics = self.0.metrics.get().map(Metrics::borrow_watched);
        metrics.and_then(|metrics| metrics.cluster_committed).map_or(0, |at| at.index)
    }

    /// Records how long a follower took to acknowledge entries.
    pub(crate) fn record_latency(&self, follower: u64, latency: Duration) {
        self.0.latencies.lock().record(follower, latency);
    }

    /// Whether replication to a follower may be deferred: the leader and its preferred followers are a quorum without it and
    /// have synced all committed entries, and none of those followers is slower than this one.
    pub(crate) fn can_defer(&self, replica: u64) -> bool {
        let Some(metrics) = self.0.metrics.get() else { return false };
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let (Some(replication), [voters]) = (&metrics.replication, &members.get_joint_config()[..])
        else {
            return false;
        };
        let has_all = |voter: u64| {
            let matched = replication.get(&voter).and_then(Option::as_ref);
            matched.map(|at| at.index) >= metrics.cluster_committed.map(|at| at.index)
        };
        let mut first = successors(metrics.id, voters).take(voters.len() / 2);
        let latencies = self.0.latencies.lock();
        voters.contains(&replica)
            && has_all(metrics.id)
            && first.all(|voter| {
                voter != replica && has_all(voter) && !latencies.is_slower(voter, replica)
            })
    }

    /// Requests that followers get commit index `index` as soon as it is reached.
    pub(crate) fn request_commit(&self, index: u64) {
        self.0.requested_commit.send_if_modified(|wanted| {
            let more = index > *wanted;
            *wanted = index.max(*wanted);
            more
        });
    }

    /// Waits until a commit index above `committed` is requested.
    pub(crate) async fn commit_requested(&self, committed: u64) {
        // Cannot fail: `self` owns the sender.
        drop(self.0.requested_commit.subscribe().wait_for(|wanted| *wanted > committed).await);
    }

    /// Stops replicating the entries up to `upto`. A follower that lacks them needs a snapshot.
    pub(crate) fn set_cutoff(&self, upto: u64) {
        self.0.first.fetch_max(upto + 1, Ordering::Relaxed);
    }

    /// The last index that is no longer replicated.
    pub(crate) fn cutoff(&self) -> Option<u64> {
        self.0.first.load(Ordering::Relaxed).checked_sub(1)
    }

    pub(crate) fn is_cut_off(&self, index: u64) -> bool {
        self.cutoff().is_some_and(|upto| index <= upto)
    }

    /// Whether a quorum without `replica` is close to index `newest`, so that no write depends on it.
    pub(crate) fn has_quorum_without(&self, replica: u64, newest: u64) -> bool {
        let Some(metrics) = self.0.metrics.get() else { return false };
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return false };
        let near = |voter: &u64| {
            let matched = replication.get(voter).and_then(|matched| matched.as_ref());
            *voter == metrics.id || matched.is_some_and(|at| at.index + FAR_BEHIND >= newest)
        };
        let sets = metrics.membership_config.membership().get_joint_config();
        sets.iter().all(|set| {
            let others = set.iter().filter(|voter| **voter != replica && near(voter));
            others.count() > set.len() / 2
        })
    }
}

/// The other voters in replication and failover order: ascending ids after the leader's, wrapping around.
/// Balanced leaders therefore give balanced followers.
pub(crate) fn successors(leader: u64, voters: &BTreeSet<u64>) -> impl Iterator<Item = u64> {
    voters.range(leader + 1..).chain(voters.range(..leader)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_voter_is_preferred_by_one_leader() {
        let voters = BTreeSet::from([2, 3, 5, 8]);
        let order = |leader| successors(leader, &voters).collect::<Vec<_>>();
        assert_eq!(order(2), [3, 5, 8]);
        assert_eq!(order(5), [8, 2, 3]);
        assert_eq!(order(8), [2, 3, 5]);
        // The leader may have left the group.
        assert_eq!(order(4), [5, 8, 2, 3]);
    }
}
