//! Confirms leadership for linearizable reads, by ReadIndex (a round trip to a quorum) or by the
//! leader's lease (`raft::lease`). A leader that is the only voter needs neither.

use std::time::Duration;

use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::time::Instant;

use super::Group;
use crate::raft::lease::Held;
use crate::types::{Error, Kind, Result};

impl Group {
    /// Returns once everything that was committed when it was called is applied here, and a majority
    /// has confirmed meanwhile that this replica leads: what is read after that is linearizable
    /// (Ongaro's thesis, section 6.4). How far another replica must have applied the log to say the same.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead, has stopped, or no majority answers.
    pub async fn read_index(&self) -> Result<u64> {
        self.quiescence.note_asked();
        let begun = Instant::now();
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
        // What openraft takes for a confirmation may be an answer to something older: see [`Lease`]. The right one is on its
        // way then.
        let confirmed = self.confirmed_in(read.committed_leader_id().term, begun);
        match tokio::time::timeout(self.lease(), confirmed).await {
            Ok(true) => Ok(read.index()),
            _ => Err(self.unconfirmed()),
        }
    }

    /// Whether a majority has acknowledged this leader of a term since then, once it has. Without an end as long as nobody says
    /// anything.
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

    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.lease.has_applied(index)
    }

    /// Returns once the log is applied here up to that place.
    ///
    /// # Errors
    /// `Unavailable` if that takes longer than `patience`, or the replica has stopped.
    pub async fn applied(&self, index: u64, patience: Duration) -> Result<()> {
        if self.lease.has_applied(index) {
            return Ok(());
        }
        // Rare, and large: every read would have to hold it.
        let wait = self.raft.wait(Some(patience));
        let waited = Box::pin(wait.applied_index_at_least(Some(index), "read")).await;
        waited.map(drop).map_err(|_| {
            Error::new(Kind::Unavailable, "the replica has not applied up to the requested index")
                .with("group", self.tag.group)
                .with("index", index)
        })
    }

    /// The term in which this replica leads by its [lease](Group::lease), once it has applied all that anybody may
    /// have seen of the group. What is read then is as of now if the lease [still holds](Group::leads_by_lease_in)
    /// afterwards. Asks nobody, and as a rule waits for nothing.
    pub async fn leads_by_lease(&self) -> Option<u64> {
        self.quiescence.note_asked();
        let held = self.lease.held(&self.metrics.borrow_watched())?;
        self.ready(held).await
    }

    /// As [`leads_by_lease`](Group::leads_by_lease), of a replica that is the only voter, and leads whatever the time.
    pub async fn leads_alone(&self) -> Option<u64> {
        let held = self.held_alone()?;
        self.ready(held).await
    }

    /// Whether this replica is still the only voter, and leads in that term.
    pub fn leads_alone_in(&self, term: u64) -> bool {
        self.held_alone().is_some_and(|held| held.term == term)
    }

    /// One that has stopped answers nobody, although it lost no vote.
    fn held_alone(&self) -> Option<Held> {
        let metrics = self.metrics.borrow_watched();
        self.lease.held_alone(&metrics).filter(|_| self.runs(&metrics))
    }

    /// The term of a lease, once all is applied that must be.
    async fn ready(&self, held: Held) -> Option<u64> {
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

    /// How long a leader may take it that it leads after a quorum has last confirmed it.
    pub fn lease(&self) -> Duration {
        self.lease.lasts()
    }
}
