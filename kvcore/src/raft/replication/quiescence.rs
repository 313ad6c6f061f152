//! Quiescence: idle groups stop their heartbeats and timers.
//!
//! A leader sends several heartbeats a second. With hundreds of groups that is most of an idle
//! node's work. In a quiescent group the heartbeat and election timers stop, and
//! the leader's *node* sends one heartbeat for all its quiescent groups (driven by `node`;
//! CockroachDB and TiKV do the same).
//!
//! A node heartbeat has the same effect as the leader's own, for the same duration:
//!
//! - *Votes.* For `election_max` afterwards the replica votes for no other candidate, except in a
//!   leadership transfer. Nor does the leader, for the same time after sending a request that all
//!   replicas accepted.
//! - *Elections.* A replica that hears nothing within its usual heartbeat timeout resumes its timer
//!   and campaigns.
//! - *Reads.* A quiescent leader has no lease, because a lease needs acknowledgements from the
//!   replicas themselves. The first read or write contacts a quorum. Any request wakes the leader,
//!   and its first message wakes each follower.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::storage::state_machine::Raft;
use crate::raft::types::Vote;
use crate::types::ReplicaId;
use crate::types::config::Timers;

/// What the clock of a replica does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Clock {
    Runs,
    /// It stands still, and the replica leads.
    Leads,
    /// It stands still, and the replica has heard of its leader then.
    Follows(Instant),
}

/// The quiescence of one replica.
pub(crate) struct Quiescence {
    raft: Raft,
    /// For how long a replica that has heard of its leader votes for no other.
    keeps: Duration,
    /// For how long it waits to hear of it again.
    waits: Duration,
    /// Whether anything was asked of the replica since that was last looked at.
    pub(crate) asked: AtomicBool,
    /// Whether the clock stands still, for those who are in a hurry.
    quiet: AtomicBool,
    state: Mutex<State>,
}

struct State {
    clock: Clock,
    /// Whom this replica has promised its vote.
    promised: Option<Vote>,
    /// Until then no other one gets it.
    until: Instant,
    /// When all others were asked what they have last agreed to.
    agreed: Option<Instant>,
    /// When this follower last heard from or of its leader.
    heard: Option<Instant>,
}

impl Quiescence {
    /// A starting replica. It refuses other candidates than the `promised` leader, whose lease may still be valid.
    pub(crate) fn new(
        replica: ReplicaId,
        raft: Raft,
        timers: &Timers,
        promised: Option<Vote>,
    ) -> Arc<Quiescence> {
        let until = Instant::now() + timers.election_max;
        Arc::new(Quiescence {
            raft,
            keeps: timers.election_max,
            waits: waits(replica, timers),
            asked: AtomicBool::new(true),
            quiet: AtomicBool::new(false),
            state: Mutex::new(State {
                clock: Clock::Runs,
                promised,
                until,
                agreed: None,
                heard: None,
            }),
        })
    }

    /// Whose this replica's vote is, if nobody else may have it now.
    pub(crate) fn promised(&self) -> Option<Vote> {
        let state = self.state.lock();
        state.promised.filter(|_| Instant::now() < state.until)
    }

    /// Notes that something is asked of the replica. If it leads, its clock goes on.
    pub(crate) fn note_asked(&self) {
        // All reads and writes come by here: they only look, as a rule.
        if !self.asked.load(Ordering::SeqCst) {
            self.asked.store(true, Ordering::SeqCst);
        }
        self.wake(|clock| clock == Clock::Leads);
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.quiet.load(Ordering::SeqCst)
    }

    /// Notes that the leader itself was heard.
    pub(crate) fn note_heard(&self) {
        self.state.lock().heard = Some(Instant::now());
        self.wake(|_| true);
    }

    /// Whether all others have agreed to something that they were asked within that time.
    pub(crate) fn agreed_within(&self, time: Duration) -> bool {
        self.agreed_age().is_some_and(|age| age <= time)
    }

    /// How long ago all others were asked what they last agreed to.
    pub(crate) fn agreed_age(&self) -> Option<Duration> {
        self.state.lock().agreed.map(|asked| asked.elapsed())
    }

    /// How long ago this follower heard from or of its leader.
    pub(crate) fn heard_age(&self) -> Option<Duration> {
        self.state.lock().heard.map(|heard| heard.elapsed())
    }

    /// Has the clock go on if it stands still in such a way.
    pub(crate) fn wake(&self, such: impl FnOnce(Clock) -> bool) {
        if !self.quiet.load(Ordering::SeqCst) {
            return;
        }
        let mut state = self.state.lock();
        if state.clock != Clock::Runs && such(state.clock) {
            state.clock = Clock::Runs;
            self.set_quiet(false);
        }
    }

    /// Stops or resumes the heartbeat and election timers. Called with `state` locked.
    fn set_quiet(&self, quiet: bool) {
        // Setting a switch wakes the core, which a node heartbeat must not do.
        if self.quiet.swap(quiet, Ordering::SeqCst) != quiet {
            self.raft.runtime_config().tick(!quiet);
            self.raft.runtime_config().elect(!quiet);
        }
    }

    pub(crate) fn stop_clock(&self, clock: Clock, leader: Vote, heard: Instant) {
        let mut state = self.state.lock();
        state.promised = Some(leader);
        state.until = state.until.max(heard + self.keeps);
        if clock == Clock::Leads {
            state.agreed = Some(heard);
        }
        state.heard = Some(heard);
        state.clock = clock;
        self.set_quiet(true);
    }

    /// When a quiescent follower resumes its election timer.
    pub(crate) fn waits_until(&self) -> Option<Instant> {
        if !self.quiet.load(Ordering::SeqCst) {
            return None;
        }
        match self.state.lock().clock {
            Clock::Follows(heard) => Some(heard + self.waits),
            Clock::Runs | Clock::Leads => None,
        }
    }
}

/// How long a replica waits to hear of its leader: within the bounds in which openraft draws it, and no two replicas of a
/// group equally long, so that they do not all stand for election at once.
fn waits(replica: ReplicaId, timers: &Timers) -> Duration {
    // The ids of a group lie close to each other, and such multiples far apart.
    let part = (replica.0 as f64 * 0.618_033_988_749_895).fract();
    let spread = timers.election_max.saturating_sub(timers.election_min);
    timers.election_max + timers.election_min + spread.mul_f64(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_replicas_of_a_group_stand_for_election_at_once() {
        let timers = Timers::default();
        let (least, most) = (timers.election_max + timers.election_min, timers.election_max * 2);
        for first in 0..1000 {
            let mut all: Vec<_> =
                (first..first + 5).map(|id| waits(ReplicaId(id), &timers)).collect();
            all.sort();
            assert!(all.iter().all(|waits| (least..=most).contains(waits)), "{all:?}");
            let apart = all.windows(2).map(|two| two[1] - two[0]).min().unwrap();
            assert!(apart >= Duration::from_millis(20), "{all:?}");
        }
    }
}
