//! Reads and changes the membership of a group.
//!
//! openraft uses joint consensus only if the old and the new quorums may be disjoint. Other changes, such as from two
//! voters to one, are a single entry that the new voters commit without the old ones.

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore_types::{Bug, Error, Kind, NodeId, ReplicaId, Result, injected};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};
use tokio::time::Instant;

use super::Group;
use crate::types::{Consensus, Location, Term};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The membership of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters {
    /// The voters. During joint consensus, both the old and the new ones.
    pub voters: BTreeSet<ReplicaId>,
    /// The non-voting replicas.
    pub learners: BTreeSet<ReplicaId>,
    /// Whether the group is in joint consensus.
    pub joint: bool,
}

impl Group {
    /// The latest membership known to this replica.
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

    /// Whether exactly these replicas are the voters and that membership is committed, so it survives failover.
    pub fn settled(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = &metrics.committed_membership_config;
        let voting: BTreeSet<ReplicaId> = committed.voter_ids().map(ReplicaId).collect();
        committed.log_id() == metrics.membership_config.log_id()
            && committed.get_joint_config().len() == 1
            && voting == *voters
    }

    /// Whether a majority of `replicas` is [caught up](Group::is_caught_up) or is this leader, so that they
    /// could commit as voters.
    pub(crate) fn has_majority(&self, replicas: &BTreeSet<ReplicaId>) -> bool {
        let is_caught_up = |id: &&ReplicaId| **id == self.tag.replica || self.is_caught_up(**id);
        replicas.iter().filter(is_caught_up).count() * 2 > replicas.len()
    }

    /// Whether a change to these voters can commit. It cannot be undone, so the new ones must be caught up, and a majority must
    /// answer after this call: a replica still counts as caught up for seconds after it has died.
    pub async fn can_change_to(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let since = Instant::now();
        let added = voters - &self.voters().voters;
        let is_possible =
            || self.has_majority(voters) && added.iter().all(|id| self.is_caught_up(*id));
        let answered = |id: &&ReplicaId| {
            **id == self.tag.replica
                || (self.is_caught_up(**id) && self.lease.acked_since(id.0, since))
        };
        self.quiescence.record_request();
        self.wake();
        if !is_possible() || self.raft.trigger().heartbeat().await.is_err() {
            return false;
        }
        while is_possible() && since.elapsed() < self.progress.liveness_window() {
            if voters.iter().filter(answered).count() * 2 > voters.len() {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// How many entries a replica lacks, if the leader here knows.
    pub fn lag_of(&self, replica: ReplicaId) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&replica.0)?.as_ref()?;
        Some(metrics.last_log_index?.saturating_sub(matched.index))
    }

    /// The most entries that any voter lacks. One that has not answered this leader is taken to have only what all
    /// members were last known to have.
    pub fn largest_lag(&self) -> u64 {
        let last = self.metrics.borrow_watched().last_log_index.unwrap_or(0);
        let unconfirmed = last.saturating_sub(self.progress.common_index());
        let followers = self.voters().voters.into_iter().filter(|id| *id != self.tag.replica);
        followers.map(|id| self.lag_of(id).unwrap_or(unconfirmed)).max().unwrap_or(0)
    }

    /// Adds a replica as a learner.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead or another change is in progress.
    pub async fn add_learner(&self, replica: ReplicaId, node: NodeId) -> Result<()> {
        let added = self.write(move |raft| async move {
            raft.add_learner(replica.0, Location { node }, false).await
        });
        added.await.map(drop).map_err(|error| self.not_changed(error))
    }

    /// Ends all read leases, and sets the voters. Former voters are removed, or become learners if `keep` is set.
    /// Repeating the call completes an interrupted change. `term` is the term in which the caller decided on the
    /// change; another leader may have invalidated that decision since.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead in `term`, another change is in progress, or a new voter is
    /// not yet a learner.
    pub async fn change_voters(
        &self,
        voters: &BTreeSet<ReplicaId>,
        keep: bool,
        term: u64,
    ) -> Result<()> {
        if injected(Bug::HalfChange) && self.voters().joint {
            return Ok(());
        }
        let last_index = self.log.last_index();
        // New leases are prevented first, because the revocation covers only those that exist when it begins.
        let mut suspension = self.grants.suspend(term, last_index);
        if !(injected(Bug::UnrevokedScaleIn) && voters.len() == 1) {
            self.grants.revoke_all(self.tag.group).await;
        }
        let voters: BTreeSet<u64> = voters.iter().map(|replica| replica.0).collect();
        let same = Precondition::CommittedLeaderId { committed_leader_id: Term::new(term) };
        let changed = self.write(move |raft| {
            let voters = voters.clone();
            let same = same.clone();
            async move { raft.change_membership_if(voters, keep, [same]).await }
        });
        // openraft appends the change even if this call is cancelled.
        suspension.is_submitted = true;
        let changed = changed.await;
        suspension.is_submitted = changed.is_ok();
        changed.map(drop).map_err(|error| self.not_changed(error))
    }

    /// Removes learners.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead or another change is in progress.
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
