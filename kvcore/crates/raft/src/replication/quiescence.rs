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
//! - *Elections.* A replica that gets none within its usual heartbeat timeout resumes its timer
//!   and campaigns.
//! - *Reads.* A quiescent leader has no lease, because a lease needs acknowledgements from the
//!   replicas themselves. The first read or write contacts a quorum. Any request wakes the leader,
//!   and its first message wakes each follower.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore_types::ReplicaId;
use kvcore_types::config::Timers;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::storage::state_machine::Raft;
use crate::types::Vote;

/// The state of a replica's timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimerState {
    Running,
    QuiescentLeader,
    /// Holds the time of the last node heartbeat.
    QuiescentFollower(Instant),
}

/// The quiescence of one replica.
pub(crate) struct Quiescence {
    raft: Raft,
    /// How long a replica refuses other candidates after a node heartbeat.
    vote_hold: Duration,
    /// How long it waits for the next node heartbeat.
    heartbeat_timeout: Duration,
    /// Whether there was a request since the last idle check.
    pub(crate) had_request: AtomicBool,
    /// Whether the timers are stopped. Readable without the lock.
    quiescent: AtomicBool,
    state: Mutex<State>,
}

struct State {
    timer_state: TimerState,
    /// The only leader that this replica supports before `until`.
    promised: Option<Vote>,
    until: Instant,
    /// The send time of the last node heartbeat that all followers accepted.
    acked: Option<Instant>,
    /// The time of the leader's last append or node heartbeat.
    last_contact: Option<Instant>,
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
            vote_hold: timers.election_max,
            heartbeat_timeout: heartbeat_timeout(replica, timers),
            had_request: AtomicBool::new(true),
            quiescent: AtomicBool::new(false),
            state: Mutex::new(State {
                timer_state: TimerState::Running,
                promised,
                until,
                acked: None,
                last_contact: None,
            }),
        })
    }

    /// The leader's vote, while other candidates must be refused.
    pub(crate) fn promised(&self) -> Option<Vote> {
        let state = self.state.lock();
        state.promised.filter(|_| Instant::now() < state.until)
    }

    /// Records a request, and wakes a quiescent leader.
    pub(crate) fn record_request(&self) {
        // Every read and write calls this, so avoid needless stores.
        if !self.had_request.load(Ordering::SeqCst) {
            self.had_request.store(true, Ordering::SeqCst);
        }
        self.wake(|timer_state| timer_state == TimerState::QuiescentLeader);
    }

    pub(crate) fn is_quiescent(&self) -> bool {
        self.quiescent.load(Ordering::SeqCst)
    }

    /// Records an append from the leader, and wakes the replica.
    pub(crate) fn record_contact(&self) {
        self.state.lock().last_contact = Some(Instant::now());
        self.wake(|_| true);
    }

    pub(crate) fn acked_within(&self, time: Duration) -> bool {
        self.ack_age().is_some_and(|age| age <= time)
    }

    /// The age of the last node heartbeat that all followers accepted.
    pub(crate) fn ack_age(&self) -> Option<Duration> {
        self.state.lock().acked.map(|sent| sent.elapsed())
    }

    /// The time since the leader's last append or node heartbeat.
    pub(crate) fn contact_age(&self) -> Option<Duration> {
        self.state.lock().last_contact.map(|last_contact| last_contact.elapsed())
    }

    /// Resumes the timers if they are stopped and `predicate` accepts their state.
    pub(crate) fn wake(&self, predicate: impl FnOnce(TimerState) -> bool) {
        if !self.quiescent.load(Ordering::SeqCst) {
            return;
        }
        let mut state = self.state.lock();
        if state.timer_state != TimerState::Running && predicate(state.timer_state) {
            state.timer_state = TimerState::Running;
            self.set_quiescent(false);
        }
    }

    /// Stops or resumes the heartbeat and election timers. Called with `state` locked.
    fn set_quiescent(&self, quiescent: bool) {
        // Setting a switch wakes the core, which a node heartbeat must not do.
        if self.quiescent.swap(quiescent, Ordering::SeqCst) != quiescent {
            self.raft.runtime_config().tick(!quiescent);
            self.raft.runtime_config().elect(!quiescent);
        }
    }

    pub(crate) fn stop_timers(&self, timer_state: TimerState, leader: Vote, last_contact: Instant) {
        let mut state = self.state.lock();
        state.promised = Some(leader);
        state.until = state.until.max(last_contact + self.vote_hold);
        if timer_state == TimerState::QuiescentLeader {
            state.acked = Some(last_contact);
        }
        state.last_contact = Some(last_contact);
        state.timer_state = timer_state;
        self.set_quiescent(true);
    }

    /// When a quiescent follower resumes its election timer.
    pub(crate) fn wake_deadline(&self) -> Option<Instant> {
        if !self.quiescent.load(Ordering::SeqCst) {
            return None;
        }
        match self.state.lock().timer_state {
            TimerState::QuiescentFollower(last_contact) => {
                Some(last_contact + self.heartbeat_timeout)
            }
            TimerState::Running | TimerState::QuiescentLeader => None,
        }
    }
}

/// How long a follower waits for a node heartbeat. Within openraft's randomized range, and different for each
/// replica of a group, so that they do not campaign simultaneously.
fn heartbeat_timeout(replica: ReplicaId, timers: &Timers) -> Duration {
    // Multiples of the golden ratio spread nearby ids far apart.
    let part = (replica.0 as f64 * 0.618_033_988_749_895).fract();
    let spread = timers.election_max.saturating_sub(timers.election_min);
    timers.election_max + timers.election_min + spread.mul_f64(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_of_a_group_have_distinct_timeouts() {
        let timers = Timers::default();
        let least = timers.election_max + timers.election_min;
        let most = timers.election_max * 2;
        for first in 0..1000 {
            let mut all: Vec<_> =
                (first..first + 5).map(|id| heartbeat_timeout(ReplicaId(id), &timers)).collect();
            all.sort();
            assert!(all.iter().all(|timeout| (least..=most).contains(timeout)), "{all:?}");
            let apart = all.windows(2).map(|two| two[1] - two[0]).min().unwrap();
            assert!(apart >= Duration::from_millis(20), "{all:?}");
        }
    }
}
