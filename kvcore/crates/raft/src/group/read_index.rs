//! Confirms leadership for linearizable reads, by ReadIndex (a round trip to a quorum) or by the
//! leader's lease (`raft::lease`). A leader that is the only voter needs neither.

use std::time::Duration;

use kvcore_types::{Error, Kind, Result};
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::time::Instant;

use super::Group;
use crate::lease::ValidLease;

impl Group {
    /// ReadIndex (Ongaro's thesis, section 6.4): waits until a quorum has confirmed this leader and all entries
    /// committed before the call are applied. Returns the index that any replica must apply for a linearizable read.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead, has stopped, or no majority answers.
    pub async fn read_index(&self) -> Result<u64> {
        self.quiescence.record_request();
        let started = Instant::now();
        let read = match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(read) => read,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
                return Err(self.not_leader());
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                return Err(self.unconfirmed());
            }
            Err(RaftError::Fatal(fatal)) => {
                return Err(self.stopped(fatal).into_kind(Kind::Unavailable));
            }
        };
        // openraft may have counted a response to an older request (see `raft::lease`), so wait for a fresh one.
        let confirmed = self.confirmed_in(read.committed_leader_id().term, started);
        match tokio::time::timeout(self.lease(), confirmed).await {
            Ok(true) => Ok(read.index()),
            _ => Err(self.unconfirmed()),
        }
    }

    /// Waits until a quorum acknowledges a request of `term` sent at or after `since`. False if the term ends.
    /// Has no timeout.
    async fn confirmed_in(&self, term: u64, since: Instant) -> bool {
        let mut metrics = self.metrics.clone();
        loop {
            {
                let published = metrics.borrow_and_update();
                if self.lease.confirmed_since(since, term, &published) {
                    return true;
                }
                if published.current_term > term {
                    return false;
                }
            }
            if metrics.changed().await.is_err() {
                return false;
            }
        }
    }

    fn unconfirmed(&self) -> Error {
        Error::new(Kind::Unavailable, "leadership was not confirmed by a quorum; check that a majority of replicas is reachable")
            .with("group", self.tag.group)
    }

    /// Whether this replica leads and has applied an entry of its term. Until then, its state may lack writes that
    /// earlier leaders acknowledged. Needs no quorum, so it is not enough for a linearizable read.
    pub fn leads_with_current_state(&self) -> bool {
        self.leads_in().is_some_and(|term| self.lease.has_applied_in(term))
    }

    /// Whether this replica has applied the entry at that index.
    pub fn has_applied(&self, index: u64) -> bool {
        self.lease.has_applied(index)
    }

    /// The index of the last entry that is applied here, or 0.
    pub fn applied_index(&self) -> u64 {
        self.lease.applied().unwrap_or(0)
    }

    /// Waits until `index` is applied locally.
    ///
    /// # Errors
    /// `Unavailable` if that takes longer than `timeout`, or the replica has stopped.
    pub async fn applied(&self, index: u64, timeout: Duration) -> Result<()> {
        if self.lease.has_applied(index) {
            return Ok(());
        }
        // Boxed: this rare path would enlarge the future of every read.
        let wait = self.raft.wait(Some(timeout));
        let waited = Box::pin(wait.applied_index_at_least(Some(index), "read")).await;
        waited.map(drop).map_err(|_| {
            Error::new(Kind::Unavailable, "the replica has not applied up to the requested index")
                .with("group", self.tag.group)
                .with("index", index)
        })
    }

    /// The term of this leader's [lease](Group::lease), once it has applied every write that a client may have
    /// seen. A following read is linearizable if the lease is [still valid](Group::leads_by_lease_in) after it.
    /// Sends no RPC and rarely waits.
    pub async fn leads_by_lease(&self) -> Option<u64> {
        self.quiescence.record_request();
        let held = self.lease.held(&self.metrics.borrow_watched())?;
        self.ready(held).await
    }

    /// As [`leads_by_lease`](Group::leads_by_lease), for a sole voter, whose lease does not expire.
    pub async fn leads_alone(&self) -> Option<u64> {
        let held = self.held_as_sole_voter()?;
        self.ready(held).await
    }

    /// Whether this replica is still the only voter, and leads in that term.
    pub fn leads_alone_in(&self, term: u64) -> bool {
        self.held_as_sole_voter().is_some_and(|held| held.term == term)
    }

    /// `None` for a stopped replica, even though it lost no election.
    fn held_as_sole_voter(&self) -> Option<ValidLease> {
        let metrics = self.metrics.borrow_watched();
        self.lease.held_as_sole_voter(&metrics).filter(|_| self.is_running(&metrics))
    }

    /// Waits until the lease's read index is applied, and returns its term.
    async fn ready(&self, held: ValidLease) -> Option<u64> {
        self.applied(held.index, self.lease()).await.ok()?;
        Some(held.term)
    }

    /// Whether this replica still leads by its lease in that term.
    pub fn leads_by_lease_in(&self, term: u64) -> bool {
        let held = self.lease.held(&self.metrics.borrow_watched());
        held.is_some_and(|held| held.term == term)
    }

    /// Whether this replica leads and a quorum has answered within [`lease`](Group::lease). Not enough for a read.
    pub fn has_lease(&self) -> bool {
        self.lease.has_quorum(&self.metrics.borrow_watched())
    }

    /// The duration of the leader lease.
    pub fn lease(&self) -> Duration {
        self.lease.duration()
    }
}
