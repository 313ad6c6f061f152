//! CheckQuorum: detects whether a quorum responds to the leader, and makes a leader without one
//! step down.

use std::time::Duration;

use kvcore_types::{Error, Result};
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;

use super::{Group, MAX_LAG};
use crate::storage::offline::INITIAL;
use crate::types::{Vote, log_id};

/// No replica has this id.
const NO_REPLICA: u64 = 0;

impl Group {
    /// The age of the last request that a quorum acknowledged to this leader; `None` if there is none in this term.
    pub fn quorum_age(&self) -> Option<Duration> {
        let ack_age = self.quiescence.ack_age();
        let metrics = self.metrics.borrow_watched();
        let alone = metrics.membership_config.voter_ids().all(|id| id == metrics.id);
        if alone {
            return Some(Duration::ZERO);
        }
        metrics
            .last_quorum_acked
            .as_ref()
            .map(|at| at.elapsed().min(ack_age.unwrap_or(Duration::MAX)))
    }

    /// How long the last voter took to grant this replica its vote, which is at least one sync of its disk.
    pub fn vote_latency(&self) -> Duration {
        self.log.backoff().vote_latency()
    }

    /// Whether this replica leads a responsive quorum, or has had recent contact with its leader.
    pub fn has_working_leader(&self) -> bool {
        let age = if self.leads() { self.quorum_age() } else { self.quiescence.contact_age() };
        self.leader().is_some() && age.is_some_and(|age| age <= self.progress.liveness_window())
    }

    /// Whether a quorum can count on this replica: it votes, has a working leader and has applied nearly all of the log.
    pub fn is_current(&self) -> bool {
        let applied = self.metrics.borrow_watched().last_applied.map_or(0, |at| at.index);
        self.votes() && self.has_working_leader() && applied + MAX_LAG >= self.progress.committed()
    }

    /// Whether a group that was created with state has committed an entry since, so that a quorum has that state.
    pub fn is_established(&self) -> bool {
        let applied = self.metrics.borrow_watched().last_applied;
        applied.is_some_and(|at| at.index > INITIAL.index)
    }

    /// Steps down as leader of `term`, unless a quorum has responded meanwhile. Returns whether it did.
    /// openraft has no call for this, so the replica votes for a nonexistent id in the next term.
    ///
    /// # Errors
    /// `Internal` if the replica has stopped.
    pub async fn step_down(&self, term: u64) -> Result<bool> {
        let request =
            VoteRequest::new(Vote::new(term + 1, NO_REPLICA), self.log.state().last.map(log_id));
        let voted = self.raft.vote(request).await;
        self.wake();
        Ok(voted
            .map_err(|error| Error::internal("the replica has stopped").because(error))?
            .vote_granted)
    }
}
