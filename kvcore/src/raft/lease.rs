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
//!   before acknowledging them. A follower serves only entries that it was told are committed, and
//!   the leader reads only after applying up to the highest commit index it has sent.
//!
//! Followers with a shorter election timeout than the leader's are bound by
//! [`vote_hold`](super::vote_hold).
//!
//! The clock used here does not count system suspend; `partition::lease` detects that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::RaftMetrics;
use parking_lot::RwLock;
use tokio::time::Instant;

use super::types::Consensus;
use super::vote_hold::{MAX_GRANT, MAX_HOLD, PART};
use crate::types::config::Timers;
use crate::types::{Bug, planted};
use crate::wal::Position;

/// The lease of one replica, should it lead. Cheap to clone; clones share what is noted.
#[derive(Clone, Default)]
pub(super) struct Lease {
    lasts: Duration,
    /// The part of `lasts` that reads may rely on, whatever timers the followers have.
    for_reads: Duration,
    noted: Arc<RwLock<Noted>>,
}

#[derive(Default)]
struct Noted {
    applied: Option<Position>,
    said: Said,
    /// When each of the others was sent what it has acknowledged of that.
    heard: Vec<(u64, Instant)>,
}

/// What this replica has said as the leader of a term.
#[derive(Clone, Copy, Default)]
struct Said {
    term: u64,
    /// Up to where the log is committed.
    committed: u64,
    /// Where in the log the newest members stand.
    members: u64,
    /// That another one is to lead.
    farewell: bool,
}

/// What openraft has published of a leader.
#[derive(Clone, Copy)]
struct Published<'a> {
    replica: u64,
    term: u64,
    /// Where in the log the newest members stand.
    members: u64,
    /// Of each of these sets a majority decides.
    voters: &'a [BTreeSet<u64>],
}

impl Published<'_> {
    /// Nothing if the replica does not lead.
    fn of(metrics: &RaftMetrics<Consensus>) -> Option<Published<'_>> {
        let leads = metrics.running_state.is_ok() && metrics.state.is_leader();
        let members = &metrics.membership_config;
        leads.then(|| Published {
            replica: metrics.id,
            term: metrics.current_term,
            members: members.log_id().as_ref().map_or(0, |id| id.index),
            voters: members.membership().get_joint_config(),
        })
    }

    /// Whether there is no other voter.
    fn is_alone(&self) -> bool {
        self.voters.iter().flatten().all(|voter| *voter == self.replica)
    }
}

/// A lease that holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Held {
    /// The term of the leader.
    pub(super) term: u64,
    /// Up to there the log must be applied before it reads.
    pub(super) index: u64,
}

impl Lease {
    /// The lease of a replica with these timers.
    pub(super) fn of(timers: &Timers) -> Lease {
        let lasts = timers.election_max.mul_f64(PART).min(timers.election_min);
        Lease { lasts, for_reads: lasts.min(MAX_HOLD.mul_f64(PART)), noted: Arc::default() }
    }

    /// How long it lasts from when the leader sent what a quorum has acknowledged.
    pub(super) fn lasts(&self) -> Duration {
        self.lasts
    }

    /// The longest read lease for a follower. Waiting for its end takes less than a leadership transfer may.
    pub(super) fn longest_grant(&self) -> Duration {
        self.for_reads.mul_f64(PART).min(MAX_GRANT)
    }

    /// The time until the lease ends, if the replica has one and there are other voters.
    pub(super) fn remaining(&self, metrics: &RaftMetrics<Consensus>) -> Option<Duration> {
        let leader = Published::of(metrics)?;
        let noted = self.noted.read();
        noted.established(leader)?;
        let times = noted.heard.iter().map(|(_, sent)| *sent);
        let confirmed =
            times.filter(|since| noted.confirms(leader, |sent| sent >= *since)).max()?;
        self.for_reads.checked_sub(confirmed.elapsed())
    }

    /// Notes how far the state here is applied. To be called when that can be read.
    pub(super) fn note_applied(&self, position: Option<Position>) {
        self.noted.write().applied = position;
    }

    /// Whether the log is applied here up to that place.
    pub(super) fn has_applied(&self, index: u64) -> bool {
        self.noted.read().applied.is_some_and(|applied| applied.index >= index)
    }

    /// Notes what another replica is about to be told by the leader of a term: how far the log is committed, and where
    /// in it the newest members stand of whom it hears.
    pub(super) fn note_said(&self, term: u64, committed: Option<u64>, members: Option<u64>) {
        self.say(term, |said| {
            said.committed = said.committed.max(committed.unwrap_or(0));
            said.members = said.members.max(members.unwrap_or(0));
        });
    }

    /// Notes that this replica is about to vote or campaign in `term`, which ends its lease of any earlier term.
    pub(super) fn note_vote(&self, term: u64) {
        self.say(term, |_| {});
    }

    /// Notes that the leader of a term is about to ask for another one.
    pub(super) fn note_farewell(&self, term: u64) {
        self.say(term, |said| said.farewell = true);
    }

    /// Whether the leader of that term has asked for another one.
    pub(super) fn has_said_farewell(&self, term: u64) -> bool {
        let said = self.noted.read().said;
        said.term == term && said.farewell
    }

    fn say(&self, term: u64, say: impl FnOnce(&mut Said)) {
        let Noted { said, heard, .. } = &mut *self.noted.write();
        if term > said.term {
            *said = Said { term, ..Said::default() };
            heard.clear();
        }
        // What is still said of an earlier term, nobody believes who knows of this one.
        if term == said.term {
            say(said);
        }
    }

    /// Notes that another replica has acknowledged what the leader of a term told it, and sent it then.
    pub(super) fn note_heard(&self, term: u64, replica: u64, sent: Instant) {
        let Noted { said, heard, .. } = &mut *self.noted.write();
        if term != said.term {
            return;
        }
        match heard.iter_mut().find(|(known, _)| *known == replica) {
            Some((_, before)) => *before = sent.max(*before),
            None => heard.push((replica, sent)),
        }
    }

    /// The lease, if the replica leads and has one.
    pub(super) fn held(&self, metrics: &RaftMetrics<Consensus>) -> Option<Held> {
        self.judge(Published::of(metrics)?, Instant::now())
    }

    /// The lease, if it is one whatever the time: where there is no other voter, nobody else can be elected.
    pub(super) fn held_alone(&self, metrics: &RaftMetrics<Consensus>) -> Option<Held> {
        let leader = Published::of(metrics).filter(Published::is_alone)?;
        self.judge(leader, Instant::now())
    }

    /// What a read here must wait for, if a quorum confirms the term afterwards.
    pub(super) fn if_confirmed(&self, metrics: &RaftMetrics<Consensus>) -> Option<Held> {
        let leader = Published::of(metrics)?;
        self.noted.read().established(leader)
    }

    /// Whether a quorum has acknowledged what this replica has sent since then as the leader of that term.
    pub(super) fn confirmed_since(
        &self,
        then: Instant,
        term: u64,
        metrics: &RaftMetrics<Consensus>,
    ) -> bool {
        // What was published is looked at before what was noted, so that the latter is never the older one.
        Published::of(metrics)
            .filter(|leader| leader.term == term)
            .is_some_and(|leader| self.noted.read().confirms(leader, |sent| sent >= then))
    }

    /// Whether the replica leads and a quorum has answered within [`lasts`](Lease::lasts). With long timers that is
    /// longer than reads may rely on.
    pub(super) fn has_quorum(&self, metrics: &RaftMetrics<Consensus>) -> bool {
        Published::of(metrics)
            .and_then(|leader| self.judge_within(self.lasts, leader, Instant::now()))
            .is_some()
    }

    fn judge(&self, leader: Published<'_>, now: Instant) -> Option<Held> {
        self.judge_within(self.for_reads, leader, now)
    }

    fn judge_within(&self, span: Duration, leader: Published<'_>, now: Instant) -> Option<Held> {
        let noted = self.noted.read();
        let lately = |sent| now.saturating_duration_since(sent) < span;
        let leads = noted.confirms(leader, lately) || planted(Bug::EndlessLease);
        noted.established(leader).filter(|_| leads)
    }
}

impl Noted {
    /// The conditions of a read other than a quorum's confirmation: the term's first entry is applied, and neither a
    /// leadership transfer nor an unpublished membership was sent.
    fn established(&self, leader: Published<'_>) -> Option<Held> {
        let said = self.said_by(leader)?;
        let begun = self.applied.is_some_and(|applied| applied.term == leader.term);
        (begun && !said.farewell && said.members <= leader.members)
            .then_some(Held { term: leader.term, index: said.committed })
    }

    /// What a leader has said in its term; nothing if there is a later one.
    fn said_by(&self, leader: Published<'_>) -> Option<Said> {
        match self.said.term {
            term if term > leader.term => None,
            term if term < leader.term => Some(Said::default()),
            _ => Some(self.said),
        }
    }

    /// Whether a majority of each set of voters has acknowledged something that was sent at such a time. The leader itself
    /// needs no telling.
    fn confirms(&self, leader: Published<'_>, such: impl Fn(Instant) -> bool) -> bool {
        let Some(said) = self.said_by(leader) else { return false };
        let heard = if said.term == leader.term { self.heard.as_slice() } else { &[] };
        let confirms = |voter: &&u64| {
            **voter == leader.replica || heard.iter().any(|(by, sent)| by == *voter && such(*sent))
        };
        said.members <= leader.members
            && leader.voters.iter().all(|set| set.iter().filter(confirms).count() > set.len() / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(10);

    /// What is published of replica 1, which leads three in term 3.
    fn published(voters: &[BTreeSet<u64>]) -> Published<'_> {
        Published { replica: 1, term: 3, members: 10, voters }
    }

    fn three() -> [BTreeSet<u64>; 1] {
        [BTreeSet::from([1, 2, 3])]
    }

    fn alone() -> [BTreeSet<u64>; 1] {
        [BTreeSet::from([1])]
    }

    /// It has a lease for as long as one lasts from then on.
    fn leader() -> (Lease, Instant) {
        let (lease, sent) = (Lease::of(&Timers::default()), Instant::now());
        lease.note_said(3, Some(20), Some(10));
        lease.note_applied(Some(Position { term: 3, index: 21 }));
        lease.note_heard(3, 2, sent);
        (lease, sent)
    }

    #[test]
    fn a_lease_ends_before_a_quorum_may_elect_another_leader() {
        let ((lease, sent), three, alone) = (leader(), three(), alone());
        let held = Some(Held { term: 3, index: 20 });
        assert_eq!(lease.judge(published(&three), sent), held);
        assert_eq!(lease.judge(published(&three), sent + lease.lasts() - SOON), held);
        assert_eq!(lease.judge(published(&three), sent + lease.lasts()), None);
        assert!(lease.lasts() < Timers::default().election_max);
        assert_eq!(lease.judge(published(&alone), sent + lease.lasts()), held);
    }

    #[test]
    fn long_timers_do_not_extend_reads_beyond_the_longest_hold() {
        let ((default, sent), three) = (leader(), three());
        let timers = Timers::new(None, Some(Duration::from_secs(10))).unwrap();
        let lease = Lease { noted: default.noted.clone(), ..Lease::of(&timers) };
        assert!(lease.judge(published(&three), sent + default.lasts() - SOON).is_some());
        assert!(lease.judge(published(&three), sent + default.lasts()).is_none());
    }

    #[test]
    fn a_majority_of_each_set_of_voters_must_have_answered_in_this_term() {
        let (lease, sent) = leader();
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 3, 4, 5])];
        assert!(lease.judge(published(&joint), sent).is_none());
        lease.note_heard(3, 4, sent);
        assert!(lease.judge(published(&joint), sent).is_none(), "two of four are no majority");
        lease.note_heard(2, 5, sent);
        assert!(lease.judge(published(&joint), sent).is_none(), "that was another leader's");
        lease.note_heard(3, 5, sent);
        assert!(lease.judge(published(&joint), sent).is_some());
        lease.note_said(4, None, None);
        let next = Published { term: 4, ..published(&joint) };
        lease.note_applied(Some(Position { term: 4, index: 22 }));
        assert!(lease.judge(next, sent).is_none(), "nobody has answered that one yet");
    }

    #[test]
    fn who_hands_over_has_no_lease_in_that_term_any_more() {
        let ((lease, sent), three, alone) = (leader(), three(), alone());
        lease.note_farewell(2);
        assert!(lease.judge(published(&three), sent).is_some(), "that was long ago");
        lease.note_farewell(3);
        assert!(lease.judge(published(&three), sent).is_none());
        assert!(lease.judge(published(&alone), sent).is_none());
        lease.note_applied(Some(Position { term: 5, index: 30 }));
        let again = Published { term: 5, ..published(&alone) };
        assert!(lease.judge(again, sent).is_some(), "elected anew");
        lease.note_vote(5);
        assert!(lease.judge(again, sent).is_some(), "that was for itself");
        lease.note_vote(6);
        assert!(lease.judge(again, sent).is_none(), "not published yet");
    }

    #[test]
    fn others_who_know_of_newer_members_may_elect_as_they_do() {
        let ((lease, sent), three, alone) = (leader(), three(), alone());
        lease.note_said(3, None, Some(22));
        assert!(lease.judge(published(&three), sent).is_none());
        assert!(lease.judge(published(&alone), sent).is_none());
        let newer = Published { members: 22, ..published(&three) };
        assert!(lease.judge(newer, sent).is_some());
    }

    #[test]
    fn a_new_leader_first_applies_what_there_was_before_it() {
        let ((lease, sent), three) = (leader(), three());
        lease.note_applied(Some(Position { term: 2, index: 19 }));
        assert!(lease.judge(published(&three), sent).is_none());
        // And any leader what it has told others that they may apply.
        lease.note_applied(Some(Position { term: 3, index: 20 }));
        lease.note_said(3, Some(21), None);
        let held = lease.judge(published(&three), sent).unwrap();
        assert!(!lease.has_applied(held.index));
        lease.note_applied(Some(Position { term: 3, index: 21 }));
        assert!(lease.has_applied(held.index));
    }
}
