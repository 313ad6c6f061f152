//! Lets an election finish when syncs take longer than the election timeout.
//!
//! An election needs five syncs in a row: the candidate's vote, the voter's, the same two once the candidate has won, and
//! its first entry. Raft's timers would start the next election before that. So a replica takes no part in a pre-vote while it
//! syncs a vote, and for [`SYNCS`] times as long afterwards, or until it has acknowledged a leader. Every election but that
//! of a leadership transfer begins with a pre-vote.
//!
//! On a healthy disk this lasts milliseconds. A quorum of such disks need not wait for a slow one either.

use std::sync::Arc;
use std::time::Duration;

use kvcore_types::{Bug, Error, Kind, Result, injected};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The peer's next step may wait for a sync in flight and then for its own; one more is the margin.
const SYNCS: u32 = 3;
/// The longest backoff, and the longest wait for a vote.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(10);

/// The backoff of one replica. Clones share it.
#[derive(Clone, Default)]
pub(super) struct ElectionBackoff(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    syncing: bool,
    until: Option<Instant>,
    vote_latency: Duration,
}

impl ElectionBackoff {
    /// Awaits the sync of a vote, and starts the backoff.
    pub(super) async fn sync<T>(&self, sync: impl Future<Output = T>) -> T {
        let started = Instant::now();
        self.0.lock().syncing = true;
        let synced = sync.await;
        let mut state = self.0.lock();
        state.syncing = false;
        state.until = Some(Instant::now() + (SYNCS * started.elapsed()).min(MAX_WAIT));
        synced
    }

    /// Ends the backoff: this replica has acknowledged an append, so the election is over.
    pub(super) fn end(&self) {
        self.0.lock().until = None;
    }

    /// Checks that this replica may ask for or grant a pre-vote now.
    ///
    /// # Errors
    /// `Unavailable` during the backoff.
    pub(super) fn check(&self) -> Result<()> {
        let state = self.0.lock();
        let waits = state.syncing || state.until.is_some_and(|until| Instant::now() < until);
        if waits && !injected(Bug::NoElectionBackoff) {
            return Err(Error::new(Kind::Unavailable, "an election is in progress"));
        }
        Ok(())
    }

    /// Records how long a voter took to grant its vote, which includes its sync.
    pub(super) fn record_granted(&self, latency: Duration) {
        self.0.lock().vote_latency = latency;
    }

    /// How long the last vote that this replica received took.
    pub(super) fn vote_latency(&self) -> Duration {
        self.0.lock().vote_latency
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    async fn sync(backoff: &ElectionBackoff, took: Duration) {
        let slow = async {
            tokio::time::advance(took).await;
            assert!(backoff.check().is_err(), "no pre-vote during the sync");
        };
        backoff.sync(slow).await;
    }

    #[tokio::test(start_paused = true)]
    async fn the_backoff_grows_with_the_sync_up_to_a_limit() {
        let backoff = ElectionBackoff::default();
        for (took, waits) in [(900, 2700), (60_000, 10_000), (2, 6), (0, 0)] {
            sync(&backoff, took * MS).await;
            let started = Instant::now();
            while backoff.check().is_err() {
                tokio::time::advance(MS).await;
            }
            assert_eq!(started.elapsed(), waits * MS);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_acknowledged_leader_ends_the_backoff() {
        let backoff = ElectionBackoff::default();
        sync(&backoff, 900 * MS).await;
        backoff.end();
        backoff.check().unwrap();
    }
}
