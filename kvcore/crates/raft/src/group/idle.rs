//! Decides when a group is idle, and moves its leader and followers into [quiescence](crate::replication::quiescence).

use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_rpc::message;
use kvcore_types::{GroupId, NodeId, ReplicaId};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Group;
use crate::replication::quiescence::TimerState;
use crate::types::{LeaderId, LogId, Vote, position_from_wire, position_to_wire, vote_to_wire};

/// The leader's view of an idle group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Idle {
    leader: LeaderId,
    last: LogId,
    others: Vec<(ReplicaId, NodeId)>,
}

impl Idle {
    /// The other replicas and their nodes.
    pub fn others(&self) -> &[(ReplicaId, NodeId)] {
        &self.others
    }

    /// The request for follower `to` to quiesce.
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
    /// `Some` if this replica leads an idle group: no request since the last call, all replicas have the whole
    /// log, and no membership change is pending. Wakes a quiescent leader that is not idle, and a quiescent
    /// follower that has been elected.
    pub fn idle(&self) -> Option<Idle> {
        let active = self.quiescence.had_request.swap(false, Ordering::SeqCst);
        let idle = if active { None } else { self.idle_state() };
        self.quiescence.wake(|timer_state| match timer_state {
            TimerState::QuiescentLeader => idle.is_none(),
            TimerState::QuiescentFollower(_) => self.leads(),
            TimerState::Running => false,
        });
        idle
    }

    fn idle_state(&self) -> Option<Idle> {
        let metrics = self.metrics.borrow_watched();
        if !self.is_running(&metrics) || !metrics.state.is_leader() {
            return None;
        }
        let members = &metrics.membership_config;
        let last = metrics.last_applied?;
        let membership = members.membership();
        let settled = membership.get_joint_config().len() == 1
            && membership.non_write_voter_ids().next().is_none()
            && metrics.committed_membership_config.log_id() == members.log_id();
        let applied = metrics.last_log_index == Some(last.index)
            && metrics.cluster_committed == Some(last)
            && last.leader_id.term == metrics.current_term;
        if !settled || !applied || self.lease.is_transferring(metrics.current_term) {
            return None;
        }
        let replication = metrics.replication.as_ref()?;
        let others = membership.nodes().filter(|(id, _)| **id != metrics.id);
        let others = others.map(|(id, location)| {
            let has_all = replication.get(id)?.as_ref() == Some(&last);
            has_all.then_some((ReplicaId(*id), location.node))
        });
        let leader = LeaderId { term: metrics.current_term, voted_for: metrics.id };
        Some(Idle { leader, last, others: others.collect::<Option<_>>()? })
    }

    /// Stops this leader's timers, after all followers accepted the requests that were sent at `sent`.
    pub fn quiesce(&self, idle: &Idle, sent: Instant) {
        self.quiescence.stop_timers(TimerState::QuiescentLeader, idle.vote(), sent);
        if self.leads_in() != Some(idle.leader.term)
            || self.quiescence.had_request.load(Ordering::SeqCst)
        {
            self.quiescence.wake(|_| true);
        }
    }

    /// Quiesces this replica if it follows that leader and has applied the whole log. Returns whether it did.
    pub fn quiesce_follower(&self, request: &message::QuietGroup) -> bool {
        let (Some(leader), Some(last)) = (&request.leader, &request.last) else { return false };
        let leader = LeaderId { term: leader.term, voted_for: leader.replica };
        let last = position_from_wire(last);
        {
            let metrics = self.metrics.borrow_watched();
            let follows = self.is_running(&metrics)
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
        let vote = Vote { leader_id: leader, committed: true };
        let now = Instant::now();
        self.quiescence.stop_timers(TimerState::QuiescentFollower(now), vote, now);
        true
    }

    /// When this quiescent follower must be woken, unless a node heartbeat arrives first.
    pub fn wake_deadline(&self) -> Option<Instant> {
        self.quiescence.wake_deadline()
    }

    /// Whether the replica's timers are stopped.
    pub fn is_quiescent(&self) -> bool {
        self.quiescence.is_quiescent()
    }

    /// The time that the replica has spent applying entries, without waits.
    pub fn apply_time(&self) -> Duration {
        Duration::from_nanos(self.apply_nanos.load(Ordering::Relaxed))
    }

    /// Resumes the replica's timers.
    pub fn wake(&self) {
        self.quiescence.wake(|_| true);
    }
}
