//! Groups in which nothing happens, and whose leaders say nothing.
//!
//! A leader tells the others several times a second that it leads, and every replica looks at its clock more often than
//! that: for hundreds of groups it is most of what an idle node does. So where nothing happens a group becomes quiet. The
//! clocks of its replicas stand still, and the *node* of the leader says for all its quiet groups at once what their
//! leaders would have said (the floor above sees to that; CockroachDB and TiKV do the same).
//!
//! To hear of the leader so is as good as to hear from it, and for as long:
//!
//! - *Votes.* For `election_max` after that the replica votes for nobody else, unless the leader itself hands over. Nor
//!   does the leader, for as long after it has asked what all have agreed to.
//! - *Elections.* A replica that hears nothing for longer than it would wait for a heartbeat has its clock go on, and
//!   stands for election.
//! - *Reads.* A quiet leader has no lease, since that rests on what replicas have acknowledged themselves. The first read
//!   or write asks a majority, and whatever is asked of the leader has its clock go on, and those of the others with the
//!   first that they hear from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::group::{Group, Raft};
use super::types::{LeaderId, LogId, Vote, position_from_wire, position_to_wire, vote_to_wire};
use crate::rpc::message;
use crate::types::config::Timers;
use crate::types::{GroupId, NodeId, ReplicaId};

/// What the clock of a replica does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Clock {
    Runs,
    /// It stands still, and the replica leads.
    Leads,
    /// It stands still, and the replica has heard of its leader then.
    Follows(Instant),
}

/// The quiescence of one replica.
pub(super) struct Quiescence {
    raft: Raft,
    /// For how long a replica that has heard of its leader votes for no other.
    keeps: Duration,
    /// For how long it waits to hear of it again.
    waits: Duration,
    /// Whether anything was asked of the replica since that was last looked at.
    asked: AtomicBool,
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
    /// A replica that starts: it owes its vote to the leader whom it followed before, if any. That one may be reading by
    /// its lease, of which openraft forgets over a restart that it was granted.
    pub(super) fn new(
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
    pub(super) fn promised(&self) -> Option<Vote> {
        let state = self.state.lock();
        state.promised.filter(|_| Instant::now() < state.until)
    }

    /// Notes that something is asked of the replica. If it leads, its clock goes on.
    pub(super) fn note_asked(&self) {
        // All reads and writes come by here: they only look, as a rule.
        if !self.asked.load(Ordering::SeqCst) {
            self.asked.store(true, Ordering::SeqCst);
        }
        self.wake(|clock| clock == Clock::Leads);
    }

    /// Notes that the leader itself was heard.
    pub(super) fn note_heard(&self) {
        self.state.lock().heard = Some(Instant::now());
        self.wake(|_| true);
    }

    /// Whether all others have agreed to something that they were asked within that time.
    pub(super) fn agreed_within(&self, time: Duration) -> bool {
        self.agreed_age().is_some_and(|age| age <= time)
    }

    /// How long ago all others were asked what they last agreed to.
    pub(super) fn agreed_age(&self) -> Option<Duration> {
        self.state.lock().agreed.map(|asked| asked.elapsed())
    }

    /// How long ago this follower heard from or of its leader.
    pub(super) fn heard_age(&self) -> Option<Duration> {
        self.state.lock().heard.map(|heard| heard.elapsed())
    }

    /// Has the clock go on if it stands still in such a way.
    fn wake(&self, such: impl FnOnce(Clock) -> bool) {
        if !self.quiet.load(Ordering::SeqCst) {
            return;
        }
        let mut state = self.state.lock();
        if state.clock != Clock::Runs && such(state.clock) {
            state.clock = Clock::Runs;
            self.quiet.store(false, Ordering::SeqCst);
            self.raft.runtime_config().tick(true);
        }
    }

    fn stop_clock(&self, clock: Clock, leader: Vote, heard: Instant) {
        let mut state = self.state.lock();
        state.promised = Some(leader);
        state.until = state.until.max(heard + self.keeps);
        if clock == Clock::Leads {
            state.agreed = Some(heard);
        }
        state.heard = Some(heard);
        state.clock = clock;
        self.quiet.store(true, Ordering::SeqCst);
        self.raft.runtime_config().tick(false);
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

/// A group in which nothing happens, as its leader knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Idle {
    leader: LeaderId,
    last: LogId,
    others: Vec<(ReplicaId, NodeId)>,
}

impl Idle {
    /// The other replicas, and where they are.
    pub fn others(&self) -> &[(ReplicaId, NodeId)] {
        &self.others
    }

    /// What one of them is asked to agree to.
    pub fn ask(&self, group: GroupId, to: ReplicaId) -> message::QuietGroup {
        message::QuietGroup {
            group: group.number(),
            to: to.0,
            leader: Some(vote_to_wire(&self.vote())),
            last: Some(position_to_wire(&self.last)),
        }
    }

    fn vote(&self) -> Vote {
        Vote { leader_id: self.leader, committed: true }
    }
}

impl Group {
    /// What is to be agreed on for the group to be quiet, if this replica leads it and nothing happens: nothing was asked
    /// of it since the last call, all have the whole log, and nobody is about to come or go. If that is not so a leader's
    /// clock goes on, and so does that of one who followed quietly before it was elected.
    pub fn idle(&self) -> Option<Idle> {
        let asked = self.quiescence.asked.swap(false, Ordering::SeqCst);
        let idle = if asked { None } else { self.all_is_done() };
        self.quiescence.wake(|clock| match clock {
            Clock::Leads => idle.is_none(),
            Clock::Follows(_) => self.leads(),
            Clock::Runs => false,
        });
        idle
    }

    fn all_is_done(&self) -> Option<Idle> {
        let metrics = self.metrics.borrow_watched();
        if !self.runs(&metrics) || !metrics.state.is_leader() {
            return None;
        }
        let (members, last) = (&metrics.membership_config, metrics.last_applied?);
        let membership = members.membership();
        let settled = membership.get_joint_config().len() == 1
            && membership.learner_ids().next().is_none()
            && metrics.committed_membership_config.log_id() == members.log_id();
        let applied = metrics.last_log_index == Some(last.index)
            && metrics.cluster_committed == Some(last)
            && last.leader_id.term == metrics.current_term;
        if !settled || !applied || self.lease.has_said_farewell(metrics.current_term) {
            return None;
        }
        let replication = metrics.replication.as_ref()?;
        let others = membership.nodes().filter(|(id, _)| **id != metrics.id);
        let others = others.map(|(id, home)| {
            let has_all = replication.get(id)?.as_ref() == Some(&last);
            has_all.then_some((ReplicaId(*id), home.node))
        });
        let leader = LeaderId { term: metrics.current_term, voted_for: metrics.id };
        Some(Idle { leader, last, others: others.collect::<Option<_>>()? })
    }

    /// Has the clock of this leader stand still: all others have agreed to what they were asked then.
    pub fn quiesce(&self, idle: &Idle, asked: Instant) {
        self.quiescence.stop_clock(Clock::Leads, idle.vote(), asked);
        if self.leads_in() != Some(idle.leader.term) || self.quiescence.asked.load(Ordering::SeqCst)
        {
            self.quiescence.wake(|_| true);
        }
    }

    /// Agrees to hear of the leader from now on instead of hearing from it, if this replica follows it and has applied
    /// all that there is.
    pub fn follow_quietly(&self, quiet: &message::QuietGroup) -> bool {
        let (Some(leader), Some(last)) = (&quiet.leader, &quiet.last) else { return false };
        let (leader, last) =
            (LeaderId { term: leader.term, voted_for: leader.replica }, position_from_wire(last));
        {
            let metrics = self.metrics.borrow_watched();
            let follows = self.runs(&metrics)
                && metrics.state == ServerState::Follower
                && metrics.current_term == leader.term
                && metrics.current_leader == Some(leader.voted_for);
            let has_all =
                metrics.last_log_index == Some(last.index) && metrics.last_applied == Some(last);
            // A restarted replica needs a real heartbeat first: see `can_take_over`.
            if !follows || !has_all || !self.progress.has_appended() {
                return false;
            }
        }
        let (vote, now) = (Vote { leader_id: leader, committed: true }, Instant::now());
        self.quiescence.stop_clock(Clock::Follows(now), vote, now);
        true
    }

    /// When the clock of this follower is to go on unless it hears of its leader before, if it stands still.
    pub fn waits_until(&self) -> Option<Instant> {
        if !self.quiescence.quiet.load(Ordering::SeqCst) {
            return None;
        }
        match self.quiescence.state.lock().clock {
            Clock::Follows(heard) => Some(heard + self.quiescence.waits),
            Clock::Runs | Clock::Leads => None,
        }
    }

    /// Has the replica's clock go on.
    pub fn wake(&self) {
        self.quiescence.wake(|_| true);
    }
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
