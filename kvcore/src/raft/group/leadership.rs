//! Starts leadership transfers and elections.

use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::raft::replication::deferred::after;
use crate::types::{ReplicaId, Result};

impl Group {
    /// Whether leadership can be transferred to this replica. After a restart openraft counts no entry as flushed
    /// before the first append, and a leader sends no more heartbeats once it transfers: the transfer would never end.
    pub fn can_take_over(&self) -> bool {
        self.health().running && self.progress.has_appended()
    }

    /// Starts a leadership transfer to another voter. Whether it did shows in
    /// [`leader`](Group::leader).
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn hand_over(&self, to: ReplicaId) -> Result<()> {
        self.quiescence.note_asked();
        self.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| self.stopped(fatal))?;
        // It leads once it has all of the log, to which nothing more is added here.
        self.tell_all();
        Ok(())
    }

    /// The candidates after a failure of the leader: the other voters, the one that most likely has all of the log first.
    pub fn heirs(&self) -> Vec<ReplicaId> {
        let metrics = self.metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids().collect();
        let leader = metrics.current_leader.unwrap_or_default();
        after(leader, &voters).map(ReplicaId).collect()
    }

    /// Asks the others to elect this replica, if they do not hear from the leader either.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn campaign(&self) -> Result<()> {
        let asked = self.raft.trigger().elect(true).await;
        // It may be quiescent, and needs its timers if it is elected.
        self.wake();
        asked.map_err(|fatal| self.stopped(fatal))
    }
}
