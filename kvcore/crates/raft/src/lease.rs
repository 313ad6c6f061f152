//! Decides from local state whether a leader may serve a lease read, with no RPC, wait or thread
//! switch.
//!
//! A follower that acknowledges a leader refuses other candidates for a period, which the leader
//! measures from when it *sent* the acknowledged request (Ongaro's thesis, section 6.4.1). This
//! module records that time for each response. openraft tracks it too, but credits a response to
//! every request that ends at the same entry, including later ones. A leader that paused for longer
//! than its lease and then processed old responses would take them as fresh.
//!
//! The term and membership that openraft publishes lag behind the messages it has sent, for as long
//! as its task is delayed. So every outgoing message is recorded here before it is sent, and
//! published state counts only if no sent message supersedes it. For a read between two successful
//! checks in the same term, two invariants hold:
//!
//! - *There is no other leader.* A quorum cannot retract an acknowledgement, so a stale one only
//!   ends the lease sooner, and the lease ends well before the quorum may vote again. Neither the
//!   leader nor a replica that restarts grants a vote in that period (`replication::quiescence`).
//!   Once the leader does vote, it has no lease in any earlier term, whatever is still published or
//!   received. Two events could shorten the period. A leadership transfer asks followers to vote
//!   immediately, so the lease is revoked for that term before the first request is sent. A
//!   membership change alters the quorums, so there is no lease while any replica has been sent a
//!   newer membership than the published one. For the same reason a sole voter needs no
//!   acknowledgement: no other replica can be elected without it.
//! - *Every write that a client may have seen is applied locally.* Anything acknowledged or read in
//!   earlier terms precedes this term's first entry, which is applied. This leader applies writes
//!   before acknowledging them. A follower serves only entries that it knows to be committed, and
//!   the leader reads only after applying up to the highest commit index it has sent.
//!
//! Followers with a shorter election timeout than the leader's are bound by
//! [`vote_hold`](super::vote_hold).
//!
//! The clock used here does not count system suspend; `partition::lease` detects that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvcore_storage::wal::Position;
use kvcore_types::config::Timers;
use kvcore_types::{Bug, injected};
use openraft::RaftMetrics;
use parking_lot::RwLock;
use tokio::time::Instant;

use super::types::Consensus;
use super::vote_hold::{LEASE_RATIO, MAX_GRANT, MAX_HOLD};

/// The leader lease of one replica. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Lease {
    duration: Duration,
    /// The part of `duration` that reads may rely on, whatever timers the followers have.
    for_reads: Duration,
    state: Arc<RwLock<LeaseState>>,
}

#[derive(Default)]
struct LeaseState {
    applied: Option<Position>,
    sent: Sent,
    /// For each peer, the send time of the latest request that it acknowledged in `sent.term`.
    acks: Vec<(u64, Instant)>,
}

/// A summary of the messages sent as leader of `term`.
#[derive(Clone, Copy, Default)]
struct Sent {
    term: u64,
    /// The highest commit index.
    committed: u64,
    /// The log index of the latest membership.
    membership_index: u64,
    /// Whether a leadership transfer was requested.
    transferring: bool,
}

/// A leader's state according to openraft's metrics.
#[derive(Clone, Copy)]
struct Published<'a> {
    replica: u64,
    term: u64,
    /// The log index of the latest membership.
    membership_index: u64,
    /// A quorum needs a majority of each set.
    voters: &'a [BTreeSet<u64>],
}

impl Published<'_> {
    /// `None` unless the replica is the leader.
    fn from_metrics(metrics: &RaftMetrics<Consensus>) -> Option<Published<'_>> {
        let leads = metrics.running_state.is_ok() && metrics.state.is_leader();
        let membership = &metrics.membership_config;
        leads.then(|| Published {
            replica: metrics.id,
            term: metrics.current_term,
            membership_index: membership.log_id().as_ref().map_or(0, |id| id.index),
            voters: membership.membership().get_joint_config(),
        })
    }

    /// Whether there is no other voter.
    fn is_sole_voter(&self) -> bool {
        self.voters.iter().flatten().all(|voter| *voter == self.replica)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ValidLease {
    /// The term of the leader.
    pub(super) term: u64,
    /// A read must wait until this index is applied.
    pub(super) index: u64,
}

impl Lease {
    pub(super) fn new(timers: &Timers) -> Lease {
        let duration = timers.election_max.mul_f64(LEASE_RATIO).min(timers.election_min);
        Lease {
            duration,
            for_reads: duration.min(MAX_HOLD.mul_f64(LEASE_RATIO)),
            state: Arc::default(),
        }
    }

    /// The lease duration, measured from the send time of the request that a quorum acknowledged.
    pub(super) fn duration(&self) -> Duration {
        self.duration
    }

    /// The longest read lease for a follower. Waiting for its end takes less than a leadership transfer may.
    pub(super) fn longest_grant(&self) -> Duration {
        self.for_reads.mul_f64(LEASE_RATIO).min(MAX_GRANT)
    }

    /// The time for which the lease lasts at least, if the replica has one.
    pub(super) fn remaining(&self, metrics: &RaftMetrics<Consensus>) -> Option<Duration> {
        let leader = Published::from_metrics(metrics)?;
        let state = self.state.read();
        state.established(leader)?;
        if leader.is_sole_voter() {
            return Some(self.for_reads);
        }
        let times = state.acks.iter().map(|(_, sent)| *sent);
        let confirmed =
            times.filter(|since| state.confirms(leader, |sent| sent >= *since)).max()?;
        self.for_reads.checked_sub(confirmed.elapsed())
    }

    /// Call this once the state at `position` is readable.
    pub(super) fn record_applied(&self, position: Option<Position>) {
        self.state.write().applied = position;
    }

    pub(super) fn has_applied(&self, index: u64) -> bool {
        self.applied().is_some_and(|applied| applied >= index)
    }

    pub(super) fn applied(&self) -> Option<u64> {
        Some(self.state.read().applied?.index)
    }

    pub(super) fn has_applied_in(&self, term: u64) -> bool {
        self.state.read().has_applied_in(term)
    }

    /// Records the commit index and the latest membership index of a message, before it is sent.
    pub(super) fn record_sent(&self, term: u64, committed: Option<u64>, membership: Option<u64>) {
        self.update_sent(term, |summary| {
            summary.committed = summary.committed.max(committed.unwrap_or(0));
            summary.membership_index = summary.membership_index.max(membership.unwrap_or(0));
        });
    }

    /// Records that this replica is about to vote or campaign in `term`, which ends its lease of any earlier term.
    pub(super) fn record_vote(&self, term: u64) {
        self.update_sent(term, |_| {});
    }

    /// Records a leadership transfer, before its request is sent.
    pub(super) fn record_transfer(&self, term: u64) {
        self.update_sent(term, |summary| summary.transferring = true);
    }

    pub(super) fn is_transferring(&self, term: u64) -> bool {
        let summary = self.state.read().sent;
        summary.term == term && summary.transferring
    }

    fn update_sent(&self, term: u64, update: impl FnOnce(&mut Sent)) {
        let LeaseState { sent: summary, acks, .. } = &mut *self.state.write();
        if term > summary.term {
            *summary = Sent { term, ..Sent::default() };
            acks.clear();
        }
        // Messages of earlier terms do not matter: replicas that know this term reject them.
        if term == summary.term {
            update(summary);
        }
    }

    /// Records that `replica` acknowledged a request of `term` that was sent at `sent`.
    pub(super) fn record_ack(&self, term: u64, replica: u64, sent: Instant) {
        let LeaseState { sent: summary, acks, .. } = &mut *self.state.write();
        if term != summary.term {
            return;
        }
        match acks.iter_mut().find(|(known, _)| *known == replica) {
            Some((_, before)) => *before = sent.max(*before),
            None => acks.push((replica, sent)),
        }
    }

    /// The lease, if the replica leads and has one.
    pub(super) fn held(&self, metrics: &RaftMetrics<Consensus>) -> Option<ValidLease> {
        self.check(Published::from_metrics(metrics)?, Instant::now())
    }

    /// The lease of a sole voter. It does not expire, because no other replica can be elected.
    pub(super) fn held_as_sole_voter(
        &self,
        metrics: &RaftMetrics<Consensus>,
    ) -> Option<ValidLease> {
        let leader = Published::from_metrics(metrics).filter(Published::is_sole_voter)?;
        self.check(leader, Instant::now())
    }

    /// The term and read index to use if a quorum confirms the term afterwards.
    pub(super) fn if_confirmed(&self, metrics: &RaftMetrics<Consensus>) -> Option<ValidLease> {
        let leader = Published::from_metrics(metrics)?;
        self.state.read().established(leader)
    }

    /// Whether a quorum has acknowledged a request of `term` sent at or after `since`.
    pub(super) fn confirmed_since(
        &self,
        since: Instant,
        term: u64,
        metrics: &RaftMetrics<Consensus>,
    ) -> bool {
        // The metrics are read first, so that the lease state is at least as recent.
        Published::from_metrics(metrics)
            .filter(|leader| leader.term == term)
            .is_some_and(|leader| self.state.read().confirms(leader, |sent| sent >= since))
    }

    /// Whether `replica` has acknowledged a request that was sent at or after `since`.
    pub(super) fn acked_since(&self, replica: u64, since: Instant) -> bool {
        self.state.read().acks.iter().any(|(by, sent)| *by == replica && *sent >= since)
    }

    /// Whether the replica leads and a quorum has responded within [`duration`](Lease::duration). With long
    /// timers that is longer than reads may rely on.
    pub(super) fn has_quorum(&self, metrics: &RaftMetrics<Consensus>) -> bool {
        Published::from_metrics(metrics)
            .and_then(|leader| self.check_within(self.duration, leader, Instant::now()))
            .is_some()
    }

    fn check(&self, leader: Published<'_>, now: Instant) -> Option<ValidLease> {
        self.check_within(self.for_reads, leader, now)
    }

    fn check_within(
        &self,
        span: Duration,
        leader: Published<'_>,
        now: Instant,
    ) -> Option<ValidLease> {
        let state = self.state.read();
        let is_recent = |sent| now.saturating_duration_since(sent) < span;
        let leads = state.confirms(leader, is_recent) || injected(Bug::EndlessLease);
        state.established(leader).filter(|_| leads)
    }
}

impl LeaseState {
    /// Whether the last applied entry is of that term.
    fn has_applied_in(&self, term: u64) -> bool {
        self.applied.is_some_and(|applied| applied.term == term)
    }

    /// The conditions of a read other than a quorum's confirmation: the term's first entry is applied, and neither a
    /// leadership transfer nor an unpublished membership was sent.
    fn established(&self, leader: Published<'_>) -> Option<ValidLease> {
        let summary = self.sent_by(leader)?;
        let started = self.has_applied_in(leader.term);
        (started && !summary.transferring && summary.membership_index <= leader.membership_index)
            .then_some(ValidLease { term: leader.term, index: summary.committed })
    }

    /// The summary for the leader's term; `None` if there is a later term.
    fn sent_by(&self, leader: Published<'_>) -> Option<Sent> {
        match self.sent.term {
            term if term > leader.term => None,
            term if term < leader.term => Some(Sent::default()),
            _ => Some(self.sent),
        }
    }

    /// Whether a majority of each voter set, counting the leader, acknowledged a request whose send time `is_fresh`.
    fn confirms(&self, leader: Published<'_>, is_fresh: impl Fn(Instant) -> bool) -> bool {
        let Some(summary) = self.sent_by(leader) else { return false };
        let acks = if summary.term == leader.term { self.acks.as_slice() } else { &[] };
        let confirms = |voter: &&u64| {
            **voter == leader.replica
                || acks.iter().any(|(by, sent)| by == *voter && is_fresh(*sent))
        };
        summary.membership_index <= leader.membership_index
            && leader.voters.iter().all(|set| set.iter().filter(confirms).count() > set.len() / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARGIN: Duration = Duration::from_millis(10);

    /// Replica 1 as the leader of term 3.
    fn published(voters: &[BTreeSet<u64>]) -> Published<'_> {
        Published { replica: 1, term: 3, membership_index: 10, voters }
    }

    fn three() -> [BTreeSet<u64>; 1] {
        [BTreeSet::from([1, 2, 3])]
    }

    fn alone() -> [BTreeSet<u64>; 1] {
        [BTreeSet::from([1])]
    }

    /// A valid lease and its start time.
    fn leader() -> (Lease, Instant) {
        let lease = Lease::new(&Timers::default());
        let sent = Instant::now();
        lease.record_sent(3, Some(20), Some(10));
        lease.record_applied(Some(Position { term: 3, index: 21 }));
        lease.record_ack(3, 2, sent);
        (lease, sent)
    }

    #[test]
    fn a_lease_ends_before_a_quorum_may_elect_another_leader() {
        let (lease, sent) = leader();
        let three = three();
        let alone = alone();
        let held = Some(ValidLease { term: 3, index: 20 });
        assert_eq!(lease.check(published(&three), sent), held);
        assert_eq!(lease.check(published(&three), sent + lease.duration() - MARGIN), held);
        assert_eq!(lease.check(published(&three), sent + lease.duration()), None);
        assert!(lease.duration() < Timers::default().election_max);
        assert_eq!(lease.check(published(&alone), sent + lease.duration()), held);
    }

    #[test]
    fn long_timers_do_not_extend_reads_beyond_the_longest_hold() {
        let (default, sent) = leader();
        let three = three();
        let timers = Timers::new(None, Some(Duration::from_secs(10))).unwrap();
        let lease = Lease { state: default.state.clone(), ..Lease::new(&timers) };
        assert!(lease.check(published(&three), sent + default.duration() - MARGIN).is_some());
        assert!(lease.check(published(&three), sent + default.duration()).is_none());
    }

    #[test]
    fn a_majority_of_each_set_of_voters_must_have_answered_in_this_term() {
        let (lease, sent) = leader();
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 3, 4, 5])];
        assert!(lease.check(published(&joint), sent).is_none());
        lease.record_ack(3, 4, sent);
        assert!(lease.check(published(&joint), sent).is_none(), "two of four are no majority");
        lease.record_ack(2, 5, sent);
        assert!(lease.check(published(&joint), sent).is_none(), "ack of an earlier term");
        lease.record_ack(3, 5, sent);
        assert!(lease.check(published(&joint), sent).is_some());
        lease.record_sent(4, None, None);
        let next = Published { term: 4, ..published(&joint) };
        lease.record_applied(Some(Position { term: 4, index: 22 }));
        assert!(lease.check(next, sent).is_none(), "no ack in the new term");
    }

    #[test]
    fn a_leadership_transfer_ends_the_lease_for_its_term() {
        let (lease, sent) = leader();
        let three = three();
        let alone = alone();
        lease.record_transfer(2);
        assert!(lease.check(published(&three), sent).is_some(), "an earlier term");
        lease.record_transfer(3);
        assert!(lease.check(published(&three), sent).is_none());
        assert!(lease.check(published(&alone), sent).is_none());
        lease.record_applied(Some(Position { term: 5, index: 30 }));
        let again = Published { term: 5, ..published(&alone) };
        assert!(lease.check(again, sent).is_some(), "re-elected");
        lease.record_vote(5);
        assert!(lease.check(again, sent).is_some(), "its own election");
        lease.record_vote(6);
        assert!(lease.check(again, sent).is_none(), "not published yet");
    }

    #[test]
    fn there_is_no_lease_while_a_sent_membership_is_unpublished() {
        let (lease, sent) = leader();
        let three = three();
        let alone = alone();
        lease.record_sent(3, None, Some(22));
        assert!(lease.check(published(&three), sent).is_none());
        assert!(lease.check(published(&alone), sent).is_none());
        let newer = Published { membership_index: 22, ..published(&three) };
        assert!(lease.check(newer, sent).is_some());
    }

    #[test]
    fn a_new_leader_first_applies_the_entries_of_earlier_terms() {
        let (lease, sent) = leader();
        let three = three();
        lease.record_applied(Some(Position { term: 2, index: 19 }));
        assert!(lease.check(published(&three), sent).is_none());
        // A leader must also apply up to the highest commit index that it has sent.
        lease.record_applied(Some(Position { term: 3, index: 20 }));
        lease.record_sent(3, Some(21), None);
        let held = lease.check(published(&three), sent).unwrap();
        assert!(!lease.has_applied(held.index));
        lease.record_applied(Some(Position { term: 3, index: 21 }));
        assert!(lease.has_applied(held.index));
    }
}
