//! Reads and changes the membership of a group, through joint consensus.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};

use super::Group;
use crate::raft::types::{Consensus, Home, Term};
use crate::types::{Bug, Error, Kind, NodeId, ReplicaId, Result, planted};

/// Who is in a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters {
    /// The replicas whose votes count. While a change is under way, those of before and after.
    pub voters: BTreeSet<ReplicaId>,
    /// The replicas that only listen.
    pub learners: BTreeSet<ReplicaId>,
    /// Whether a change is under way, so that majorities of two sets are needed.
    pub joint: bool,
}

impl Group {
    /// Who is in the group, as far as this replica knows.
    pub fn voters(&self) -> Voters {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        Voters {
            voters: membership.voter_ids().map(ReplicaId).collect(),
            learners: membership.non_write_voter_ids().map(ReplicaId).collect(),
            joint: membership.get_joint_config().len() > 1,
        }
    }

    /// Whether exactly these replicas vote, and a majority has agreed on that: a membership that is
    /// only in the leader's log may still be lost with it.
    pub fn settled(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = &metrics.committed_membership_config;
        let voting: BTreeSet<ReplicaId> = committed.voter_ids().map(ReplicaId).collect();
        committed.log_id() == metrics.membership_config.log_id()
            && committed.get_joint_config().len() == 1
            && voting == *voters
    }

    /// Whether the leader here has a majority of these replicas behind it: those that [follow closely], and itself if
    /// it is one of them. As voters they could agree on something then.
    ///
    /// [follow closely]: Group::follows_closely
    pub fn has_majority(&self, replicas: &BTreeSet<ReplicaId>) -> bool {
        let there = |id: &&ReplicaId| **id == self.tag.replica || self.follows_closely(**id);
        replicas.iter().filter(there).count() * 2 > replicas.len()
    }

    /// How many entries a replica lacks, if the leader here knows.
    pub fn lag_of(&self, replica: ReplicaId) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&replica.0)?.as_ref()?;
        Some(metrics.last_log_index?.saturating_sub(matched.index))
    }

    /// The most entries that any voter lacks. One that has not answered this leader is taken to have only what all
    /// members were last known to have.
    pub(crate) fn largest_lag(&self) -> u64 {
        let last = self.metrics.borrow_watched().last_log_index.unwrap_or(0);
        let unconfirmed = last.saturating_sub(self.progress.common());
        let followers = self.voters().voters.into_iter().filter(|id| *id != self.tag.replica);
        followers.map(|id| self.lag_of(id).unwrap_or(unconfirmed)).max().unwrap_or(0)
    }

    /// Lets a replica listen, so that it can catch up.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead or another change is under way.
    pub async fn add_learner(&self, replica: ReplicaId, node: NodeId) -> Result<()> {
        let added = self.write(move |raft| async move {
            raft.add_learner(replica.0, Home { node }, false).await
        });
        added.await.map(drop).map_err(|error| self.not_changed(error))
    }

    /// Makes exactly these replicas the voters, through a joint configuration; whoever voted before
    /// and is not among them leaves the group, or goes on listening if `keep` is set. A change that was
    /// broken off is finished by asking for it again. What led to it was found out in a certain term: in a later
    /// one another leader may have done something else meanwhile.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead in that term, another change is under way, or one of them
    /// was not let in before.
    pub async fn change_voters(
        &self,
        voters: &BTreeSet<ReplicaId>,
        keep: bool,
        term: u64,
    ) -> Result<()> {
        if planted(Bug::HalfChange) && self.voters().joint {
            return Ok(());
        }
        let voters: BTreeSet<u64> = voters.iter().map(|replica| replica.0).collect();
        let same = Precondition::CommittedLeaderId { committed_leader_id: Term::new(term) };
        let changed = self.write(move |raft| {
            let (voters, same) = (voters.clone(), same.clone());
            async move { raft.change_membership_if(voters, keep, [same]).await }
        });
        changed.await.map(drop).map_err(|error| self.not_changed(error))
    }

    /// Lets go of replicas that only listen.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead or another change is under way.
    pub async fn remove_learners(&self, learners: &BTreeSet<ReplicaId>) -> Result<()> {
        let gone: BTreeSet<u64> = learners.iter().map(|replica| replica.0).collect();
        let changed = self.write(move |raft| {
            let gone = ChangeMembers::RemoveNodes(gone.clone());
            async move { raft.change_membership(gone, true).await }
        });
        changed.await.map(drop).map_err(|error| self.not_changed(error))
    }

    fn not_changed(&self, error: RaftError<Consensus, ClientWriteError<Consensus>>) -> Error {
        Error::new(Kind::Unavailable, "membership was not changed")
            .with("group", self.tag.group)
            .because(error)
    }
}
