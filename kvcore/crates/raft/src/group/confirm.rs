//! Confirms leadership for a linearizable read without a call into openraft.
//!
//! A leader of a later term needs the votes of a majority, and each voter raises its `highest_term` before its vote
//! leaves. So if a majority reports no later term after a read has arrived, no other leader had been elected when it
//! arrived. `raft::lease` explains why the published membership and the read index can be trusted.
//!
//! A follower can report its term with the read itself, as a [`Witness`]. Among three voters, the leader then asks nobody.

use std::time::Duration;

use kvcore_rpc::message::LeaderTerm;
use kvcore_types::{Bug, ReplicaId, Result, injected};
use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::lease::ValidLease;
use crate::replication::confirmer::{Confirmer, Voter};

/// How long a confirmed read waits for its index to be applied.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A replica's latest term at some time after a read began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Witness {
    /// The replica.
    pub replica: ReplicaId,
    /// It had not voted in any later term.
    pub term: u64,
}

impl Witness {
    fn confirms(self, leader: &LeaderTerm) -> bool {
        self.replica.0 == leader.to && (self.term <= leader.term || injected(Bug::UncheckedWitness))
    }
}

impl Group {
    /// Prepares a linearizable read of this replica: returns true once a majority has confirmed it as the leader, and every
    /// commit that a client may have seen is readable here. It shares its messages with the node's other groups and renews
    /// no lease.
    ///
    /// False if the caller must use [`read_index`](Group::read_index): this replica is not an established leader, the
    /// voters are changing, or no majority confirms.
    ///
    /// # Errors
    /// As [`applied`](Group::applied).
    pub async fn confirm(&self, confirmer: &Confirmer, witness: Option<Witness>) -> Result<bool> {
        let Some((held, mut others)) = self.other_voters() else { return Ok(false) };
        self.quiescence.record_request();
        // With this replica, a majority.
        let mut needed = others.len().div_ceil(2);
        let has_confirmed = |voter: &mut Voter| witness.is_some_and(|it| it.confirms(&voter.1));
        needed -= others.extract_if(.., has_confirmed).count();
        if needed > 0
            && !injected(Bug::StaleConfirmation)
            && !confirmer.confirm(others, needed).await
        {
            return Ok(false);
        }
        self.applied(held.index, APPLY_TIMEOUT).await?;
        Ok(true)
    }

    /// The index that any replica must apply for a linearizable read. Unlike [`read_index`](Group::read_index), which it falls
    /// back to, it sends nothing to the learners.
    pub async fn confirmed_index(&self, confirmer: &Confirmer) -> Result<u64> {
        let index =
            match self.confirm(confirmer, None).await?.then(|| self.lease.applied()).flatten() {
                Some(applied) => applied,
                None => self.read_index().await?,
            };
        // The replica that reads waits for this index, which deferred replication could otherwise hold back.
        self.announce_commit(index);
        Ok(index)
    }

    fn other_voters(&self) -> Option<(ValidLease, Vec<Voter>)> {
        let (held, config) = {
            let metrics = self.metrics.borrow_watched();
            let held = self.lease.if_confirmed(&metrics).filter(|_| self.is_running(&metrics))?;
            let config = &metrics.membership_config;
            let committed = config.log_id() == metrics.committed_membership_config.log_id();
            (held, committed.then(|| config.clone())?)
        };
        let membership = config.membership();
        let own = self.tag.replica.0;
        let [voters] = membership.get_joint_config().as_slice() else { return None };
        if voters.len() < 2 || !voters.contains(&own) || self.log.highest_term() > held.term {
            return None;
        }
        let group = self.tag.group.number();
        let term = held.term;
        let others = voters
            .iter()
            .filter(|voter| **voter != own)
            .map(|&to| Some((membership.get_node(&to)?.node, LeaderTerm { group, to, term })));
        Some((held, others.collect::<Option<_>>()?))
    }

    /// This replica's witness for a read that has begun, unless it has stopped.
    pub fn witness(&self) -> Option<Witness> {
        let term = self.log.highest_term();
        self.confirms(term).then_some(Witness { replica: self.tag.replica, term })
    }

    /// Whether this replica leads as far as it knows, and has applied every commit that a client may have seen if it does.
    pub async fn leads_unconfirmed(&self) -> bool {
        let Some((held, _)) = self.other_voters() else { return false };
        self.quiescence.record_request();
        self.applied(held.index, APPLY_TIMEOUT).await.is_ok()
    }

    /// Whether this replica runs and knows of no later term.
    pub fn confirms(&self, term: u64) -> bool {
        // The term first: a replica that has stopped may have been started again with another `LogStore`.
        self.log.highest_term() <= term && self.is_running(&self.metrics.borrow_watched())
    }
}
