//! Keeps lease reads safe when replicas have different election timeouts.
//!
//! A leader's lease assumes that a follower neither votes nor campaigns for some time after an append: the *hold*.
//! openraft guarantees that for the follower's own election timeout only. So each append states the hold that the
//! leader assumes, and a follower with a shorter timeout stays out of elections until it has passed.
//!
//! No leader assumes more than [`MAX_HOLD`]. That bound covers the cases in which the hold is unknown, with no state
//! on disk: a follower that restarts with a shorter timeout, and a peer that does not know the field.
//!
//! A leader likewise stays out of elections until the read leases that it has granted have expired.
//!
//! Leadership transfers are exempt: the leader gives up its lease first.

use std::sync::Arc;
use std::time::Duration;

use kvcore_types::config::Timers;
use kvcore_types::{Bug, Error, Kind, Result, injected};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The longest hold that a lease read may rely on. Part of the wire protocol: it is the election timeout of peers that
/// neither send nor read `Append.hold_ms`.
pub(super) const MAX_HOLD: Duration = Duration::from_secs(1);

/// The longest read lease that any version grants to a follower.
pub(super) const MAX_GRANT: Duration = Duration::from_millis(500);

/// The part of a hold that a lease lasts, and so the lowest ratio of two clocks' rates that leases tolerate.
pub(super) const LEASE_RATIO: f64 = 0.7;

/// The time after which a lease has ended on any other node's clock.
pub fn with_drift(lease: Duration) -> Duration {
    lease.div_f64(LEASE_RATIO)
}

/// A time that has passed on any other node's clock before `duration` has on this one.
pub fn within_drift(duration: Duration) -> Duration {
    duration.mul_f64(LEASE_RATIO)
}

/// The time after which every read lease that was granted until now has ended.
pub fn longest_grant() -> Duration {
    with_drift(MAX_GRANT)
}

/// The hold on one replica. Clones share it.
#[derive(Clone, Default)]
pub(super) struct VoteHold {
    /// The hold that this replica assumes as a leader, and always observes as a follower.
    own_ms: u32,
    until: Arc<Mutex<Option<Instant>>>,
}

impl VoteHold {
    /// The hold on a starting replica, which may have `followed` a leader until a moment ago.
    pub(super) fn new(timers: &Timers, followed: bool) -> VoteHold {
        let own_ms = timers.election_max.min(MAX_HOLD).as_millis() as u32;
        let until = followed.then(|| Instant::now() + MAX_HOLD);
        VoteHold { own_ms, until: Arc::new(Mutex::new(until)) }
    }

    /// What this replica sends as `Append.hold_ms`.
    pub(super) fn own_ms(&self) -> u32 {
        self.own_ms
    }

    /// Extends the hold for an append, unless it is `stale`: from a leader of an earlier term. Must be called before
    /// openraft sees the append, since the acknowledgement may follow much later.
    pub(super) fn extend(&self, hold_ms: u32, stale: impl FnOnce() -> bool) {
        let hold = match hold_ms {
            0 => MAX_HOLD,
            _ => Duration::from_millis(hold_ms.into()).min(MAX_HOLD),
        };
        if hold.as_millis() > self.own_ms.into() && !stale() {
            let mut until = self.until.lock();
            *until = until.max(Some(Instant::now() + hold));
        }
    }

    /// Extends the hold to the end of a read lease that is granted now.
    pub(super) fn cover_grant(&self, lease: Duration) {
        if !injected(Bug::VotingGrantor) {
            let mut until = self.until.lock();
            *until = until.max(Some(Instant::now() + with_drift(lease)));
        }
    }

    /// Checks that this replica may ask for or grant a vote now.
    ///
    /// # Errors
    /// `Unavailable` during the hold, unless the vote is for a leadership `transfer`.
    pub(super) fn check(&self, transfer: bool) -> Result<()> {
        if !transfer && self.until.lock().is_some_and(|until| Instant::now() < until) {
            return Err(Error::new(Kind::Unavailable, "the last leader's lease has not expired"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(election_ms: u64, followed: bool) -> VoteHold {
        let timers = Timers::new(None, Some(Duration::from_millis(election_ms))).unwrap();
        VoteHold::new(&timers, followed)
    }

    /// Milliseconds until the replica may vote.
    async fn remaining(hold: &VoteHold) -> u128 {
        let start = Instant::now();
        while hold.check(false).is_err() {
            hold.check(true).unwrap();
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        start.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_holds_its_vote_as_long_as_the_leader_assumes() {
        let follower = hold(200, false);
        for (asked, held) in [(100, 0), (200, 0), (600, 600), (0, 1000), (u32::MAX, 1000)] {
            follower.extend(asked, || false);
            assert_eq!(remaining(&follower).await, held, "asked for {asked} ms");
        }
        follower.extend(600, || true);
        assert_eq!(remaining(&follower).await, 0, "a deposed leader delays no election");
    }

    #[tokio::test(start_paused = true)]
    async fn a_restart_with_a_shorter_timeout_outlasts_any_earlier_hold() {
        let restarted = hold(100, true);
        restarted.extend(300, || false);
        assert_eq!(remaining(&restarted).await, hold(10_000, false).own_ms().into());
    }
}
