//! The check before a lease read: has a quorum confirmed the leader recently enough?
//!
//! After hearing from a leader, followers refuse to vote for another for a period (Ongaro's thesis,
//! section 6.4.1). The leader measures its lease from when it sent the request that a quorum
//! acknowledged, and ends it well before that period to tolerate clock drift. Raft's clock stops
//! during system suspend while the followers' clocks keep running, so a lease is valid only if boot
//! time has advanced no faster than Raft's clock.

use std::time::Duration;

use kvcore_raft::Group;
use kvcore_types::Environment;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The tolerated drift between the two local clocks from one check to the next.
const MAX_DRIFT: Duration = Duration::from_millis(20);

/// A replica's leader lease.
pub(super) struct Lease {
    group: Group,
    env: Environment,
    clocks: Mutex<Clocks>,
}

/// Both clock readings at the last check.
#[derive(Clone, Copy)]
struct Clocks {
    running: Instant,
    boot: Duration,
    /// Until this time, the lease may predate a system suspend.
    untrusted_until: Option<Instant>,
}

impl Clocks {
    /// Records both readings. Returns whether a lease of at most `lease` can be trusted.
    fn observe(&mut self, running: Instant, boot: Duration, lease: Duration) -> bool {
        let ran = running.saturating_duration_since(self.running);
        if boot.saturating_sub(self.boot) > ran + MAX_DRIFT {
            self.untrusted_until = Some(running + lease);
        }
        self.running = running;
        self.boot = boot;
        match self.untrusted_until {
            Some(until) if running < until => false,
            _ => {
                self.untrusted_until = None;
                true
            }
        }
    }
}

impl Lease {
    pub(super) fn new(group: Group, env: Environment) -> Lease {
        let clocks =
            Clocks { running: Instant::now(), boot: env.clock.monotonic(), untrusted_until: None };
        Lease { group, env, clocks: Mutex::new(clocks) }
    }

    /// The term of a valid lease, once every entry that a client may have observed is applied.
    pub(super) async fn term(&self) -> Option<u64> {
        if self.no_recent_suspend() { self.group.leads_by_lease().await } else { None }
    }

    /// Whether the lease of that term still holds.
    pub(super) fn holds(&self, term: u64) -> bool {
        self.no_recent_suspend() && self.group.leads_by_lease_in(term)
    }

    /// Whether the machine has not been suspended since the lease began.
    fn no_recent_suspend(&self) -> bool {
        let boot = self.env.clock.monotonic();
        self.clocks.lock().observe(Instant::now(), boot, self.group.lease())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_from_before_a_suspend_is_not_trusted() {
        let start = Instant::now();
        let lease = Duration::from_millis(700);
        let ms = Duration::from_millis;
        let mut clocks = Clocks { running: start, boot: ms(5000), untrusted_until: None };
        assert!(clocks.observe(start + ms(100), ms(5100), lease));
        assert!(clocks.observe(start + ms(200), ms(5215), lease), "drift within tolerance");
        // A ten-second suspend, which Raft's clock does not count.
        assert!(!clocks.observe(start + ms(300), ms(15_300), lease));
        assert!(!clocks.observe(start + ms(900), ms(15_900), lease));
        assert!(clocks.observe(start + ms(1000), ms(16_000), lease), "the old lease has expired");
        assert!(clocks.observe(start + ms(1100), ms(16_100), lease));
    }
}
