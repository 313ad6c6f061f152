//! Starts leadership transfers and elections.

use kvcore_types::{ReplicaId, Result};
use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::replication::progress::successors;

impl Group {
    /// Whether leadership can be transferred to this replica. After a restart openraft counts no entry as flushed
    /// before the first append, and a leader sends no more heartbeats once it transfers: the transfer would never end.
    pub fn can_take_over(&self) -> bool {
        self.health().running && self.progress.has_appended()
    }

    /// Starts a leadership transfer to another voter. [`leader`](Group::leader) shows the outcome.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn transfer_leadership(&self, to: ReplicaId) -> Result<()> {
        self.quiescence.record_request();
        self.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| self.stopped(fatal))?;
        // The target needs the whole log, and no further append would flush deferred entries.
        self.announce_all();
        Ok(())
    }

    /// The failover candidates: the other voters, most likely up to date first.
    pub fn successors(&self) -> Vec<ReplicaId> {
        let metrics = self.metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids().collect();
        let leader = metrics.current_leader.unwrap_or_default();
        successors(leader, &voters).map(ReplicaId).collect()
    }

    /// Starts an election with a pre-vote, which succeeds only if the voters have also lost the leader.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn campaign(&self) -> Result<()> {
        let requested = self.raft.trigger().elect(true).await;
        // It may be quiescent, and needs its timers if it is elected.
        self.wake();
        requested.map_err(|fatal| self.stopped(fatal))
    }
}
