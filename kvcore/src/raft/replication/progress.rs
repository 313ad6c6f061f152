//! Tracks the replication progress of a group, as known to each replica.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::deferred::after;
use super::latency::Latencies;
use crate::raft::lease::Lease;
use crate::raft::snapshot::Pins;
use crate::raft::storage::log_store::LogStore;
use crate::raft::types::Consensus;
use crate::types::config::Timers;

/// A replica that lacks so many entries is caught up at the pace of snapshots, if no write waits for it: all
/// others use the same disk and the same links.
pub(crate) const FAR_BEHIND: u64 = 1024;

/// What openraft publishes of a replica.
pub(crate) type Metrics = WatchReceiverOf<Consensus, RaftMetrics<Consensus>>;

/// What a replica knows of how far all are: most of it only as their leader, and once it runs.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Known>);

#[derive(Default)]
struct Known {
    election_timeout: Duration,
    /// Whether this replica has accepted an append since it started.
    appended: AtomicBool,
    metrics: OnceLock<Metrics>,
    /// No entry before this one is sent any more: the log is to forget them, whoever lacks them.
    first: AtomicU64,
    /// The last entry that all members are known to have.
    common: AtomicU64,
    /// Up to where somebody waits for a follower to hear that the log is committed.
    wanted: watch::Sender<u64>,
    latencies: Mutex<Latencies>,
}

impl Progress {
    pub(crate) fn new(timers: &Timers) -> Progress {
        Progress(Arc::new(Known { election_timeout: timers.election_max, ..Known::default() }))
    }

    /// How recently a replica must have answered to count as following. It spans several heartbeats.
    pub(crate) fn liveness_window(&self) -> Duration {
        self.0.election_timeout.max(Duration::from_secs(2))
    }

    pub(crate) fn note_appended(&self) {
        self.0.appended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_appended(&self) -> bool {
        self.0.appended.load(Ordering::Relaxed)
    }

    pub(crate) fn of(&self, metrics: Metrics) {
        self.0.metrics.get_or_init(|| metrics);
    }

    /// Whether this replica still leads in that term, and has not begun to give that up.
    pub(in crate::raft) fn leads_in(&self, term: u64, log: &LogStore, lease: &Lease) -> bool {
        let published = self.0.metrics.get().map(Metrics::borrow_watched).is_some_and(|metrics| {
            metrics.running_state.is_ok()
                && metrics.state.is_leader()
                && metrics.current_term == term
        });
        published && log.highest_term() <= term && !lease.has_said_farewell(term)
    }

    /// The last entry that all those have who follow by the log just now. openraft keeps the log from there on.
    pub(crate) fn followed(&self, pins: &Pins) -> Option<u64> {
        use openraft::Instant;
        let metrics = self.0.metrics.get()?.borrow_watched();
        let answers = |replica: &u64| {
            let answered = metrics.heartbeat.as_ref().and_then(|all| all.get(replica)?.as_ref());
            answered.is_some_and(|answered| answered.elapsed() <= self.liveness_window())
        };
        let replication = metrics.replication.as_ref()?.iter();
        let matched = replication.filter_map(|(replica, matched)| {
            let follows = *replica != metrics.id && answers(replica) && !pins.holds_for(*replica);
            matched.as_ref().filter(|_| follows).map(|at| at.index)
        });
        matched.filter(|index| !self.is_forgotten(index + 1)).min()
    }

    /// The last entry that all who were members then have on disk; 0 if none is known. Each of them trims its own log by it.
    pub(crate) fn common(&self) -> u64 {
        self.0.common.load(Ordering::Relaxed)
    }

    /// Has a leader look how far all members are.
    pub(crate) fn look(&self) {
        if let Some(index) = self.seen_by_all() {
            self.note_common(index);
        }
    }

    /// Notes that all members have the log up to this entry. Who joins later gets what the log has forgotten in a
    /// snapshot.
    pub(crate) fn note_common(&self, index: u64) {
        self.0.common.fetch_max(index, Ordering::Relaxed);
    }

    /// What all members have on disk of what is committed, as the leader here knows; also those who are about to leave.
    fn seen_by_all(&self) -> Option<u64> {
        let metrics = self.0.metrics.get()?.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let members = [&metrics.membership_config, &metrics.committed_membership_config];
        let members = members.into_iter().flat_map(|config| config.membership().nodes());
        let matched = members.map(|(id, _)| Some(replication.get(id)?.as_ref()?.index));
        let committed = metrics.cluster_committed.as_ref()?.index;
        matched.chain([Some(committed)]).min().flatten()
    }

    /// Up to where the log is committed, as the leader here knows.
    pub(crate) fn committed(&self) -> u64 {
        let metrics = self.0.metrics.get().map(Metrics::borrow_watched);
        metrics.and_then(|metrics| metrics.cluster_committed).map_or(0, |at| at.index)
    }

    /// Records how long a follower took to acknowledge entries.
    pub(crate) fn note_latency(&self, follower: u64, latency: Duration) {
        self.0.latencies.lock().note(follower, latency);
    }

    /// Whether replication to a follower may be deferred: the leader and its preferred followers are a quorum without it and
    /// have synced all committed entries, and none of those followers is slower than this one.
    pub(crate) fn is_spare(&self, replica: u64) -> bool {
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
        let mut first = after(metrics.id, voters).take(voters.len() / 2);
        let latencies = self.0.latencies.lock();
        voters.contains(&replica)
            && has_all(metrics.id)
            && first.all(|voter| {
                voter != replica && has_all(voter) && !latencies.is_slower(voter, replica)
            })
    }

    /// Has all followers hear without delay that the log is committed up to there, once it is.
    pub(crate) fn want(&self, index: u64) {
        self.0.wanted.send_if_modified(|wanted| {
            let more = index > *wanted;
            *wanted = index.max(*wanted);
            more
        });
    }

    /// Returns once somebody wants a follower to hear more than that the log is committed up to there.
    pub(crate) async fn wanted(&self, committed: u64) {
        // The channel lives as long as this does.
        drop(self.0.wanted.subscribe().wait_for(|wanted| *wanted > committed).await);
    }

    /// Sends no entry up to this one from now on: who lacks them needs a snapshot.
    pub(crate) fn forget(&self, upto: u64) {
        self.0.first.fetch_max(upto + 1, Ordering::Relaxed);
    }

    /// The last entry that is not sent any more.
    pub(crate) fn forgotten(&self) -> Option<u64> {
        self.0.first.load(Ordering::Relaxed).checked_sub(1)
    }

    pub(crate) fn is_forgotten(&self, index: u64) -> bool {
        self.forgotten().is_some_and(|upto| index <= upto)
    }

    /// Whether a majority of each set of voters is near that index even without this replica: then no
    /// write waits for it.
    pub(crate) fn spares(&self, replica: u64, newest: u64) -> bool {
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
