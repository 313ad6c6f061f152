//! Decides when a group is idle, and moves its leader and followers into [quiescence](crate::raft::replication::quiescence).

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Group;
use crate::raft::replication::quiescence::Clock;
use crate::raft::types::{
    LeaderId, LogId, Vote, position_from_wire, position_to_wire, vote_to_wire,
};
use crate::rpc::message;
use crate::types::{GroupId, NodeId, ReplicaId};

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
            && membership.non_write_voter_ids().next().is_none()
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
        self.quiescence.waits_until()
    }

    /// Whether the replica's timers are stopped.
    pub fn is_quiescent(&self) -> bool {
        self.quiescence.is_quiet()
    }

    /// The time that the replica has spent applying entries, without waits.
    pub fn apply_time(&self) -> Duration {
        Duration::from_nanos(self.apply_nanos.load(Ordering::Relaxed))
    }

    /// Has the replica's clock go on.
    pub fn wake(&self) {
        self.quiescence.wake(|_| true);
    }
}
