//! Grants read leases to followers, and the `OwnerLeases` of the group's owner.
//!
//! A grant ends before the leader's own lease, so only the leader could cause an election during it. To do so it
//! first ends its own lease, and then checks the grants or the vote hold. Granting uses the opposite order, so at
//! least one of two concurrent operations observes the other.

use std::time::Duration;

use kvcore_rpc::{Pool, message};
use kvcore_types::{Error, Kind, NodeId, Result};
use openraft::async_runtime::watch::WatchReceiver;
use prometheus::Histogram;

use super::Group;
use crate::grants::OwnerLeases;
use crate::read_lease::ReadLease;
use crate::vote_hold::with_drift;

impl Group {
    /// This replica's lease as a follower.
    pub fn read_lease(&self) -> &ReadLease {
        &self.inbox.read_lease
    }

    /// Grants a read lease; the caller fills in `elapsed_us`. `waits` records how long leases delay writes.
    ///
    /// # Errors
    /// `Unavailable` if this replica has no leader lease, the membership is changing, or the follower is slow or no voter.
    pub async fn grant_read_lease(
        &self,
        holder: u64,
        pool: &Pool,
        waits: &Histogram,
    ) -> Result<message::ReadLease> {
        let refused = |cause| Error::new(Kind::Unavailable, cause).with("group", self.tag.group);
        let no_lease = || refused("the leader has no lease, or the membership is changing");
        let last = || self.log.last_index();
        let term = self.leads_in().ok_or_else(|| self.not_leader())?;
        let longest = self.lease.longest_grant();
        self.quiescence.record_request();
        let renewal = self.grants.is_holder(holder);
        if !renewal {
            self.announce_all();
        }
        if self.grantable(term, holder).is_none_or(|(_, left)| left < longest * 2 / 3) {
            self.read_index().await?;
        }
        if !self.grants.admits(term, holder, waits).await {
            return Err(refused("the follower is too slow for a read lease"));
        }
        let (node, _) = self.grantable(term, holder).ok_or_else(no_lease)?;
        self.grants.register(term, holder, pool.node(node), with_drift(longest));
        self.inbox.vote_hold.cover_grant(longest);
        // Checked again, because a revocation that began before the registration has not found the lease.
        let (_, left) = self.grantable(term, holder).ok_or_else(no_lease)?;
        if !renewal {
            // Ends a pause of deferred replication.
            self.announce_commit(last() + 1);
        }
        let duration_us = left.min(longest).as_micros() as u32;
        Ok(message::ReadLease { term, index: last(), duration_us, elapsed_us: 0 })
    }

    /// Ends a follower's read lease, so that writes no longer wait for it.
    pub async fn revoke_read_lease(&self, holder: u64) {
        self.grants.revoke(self.tag.group, holder).await;
    }

    /// Makes the replica revoke these leases whenever it revokes those of its followers. Call it once, before the first grant.
    pub fn set_owner_leases(&self, leases: Box<dyn OwnerLeases>) {
        self.grants.set_owner_leases(leases);
    }

    /// Whether the leader's own lease is too short for a grant, and needs a ReadIndex round.
    pub fn must_confirm_for_owner_lease(&self, term: u64) -> bool {
        self.quiescence.record_request();
        let own = self.grantable(term, self.tag.replica.0);
        own.is_none_or(|(_, left)| left < self.lease.longest_grant() * 2 / 3)
    }

    /// Grants one of the [`OwnerLeases`]. `register` gets the longest that a grant can last, and must make a revocation find the
    /// lease. Returns the duration from now, with the result of `register`; `None` if that refuses, this replica has no leader
    /// lease, or the membership is changing.
    pub fn grant_owner_lease<T>(
        &self,
        term: u64,
        register: impl FnOnce(Duration) -> Option<T>,
    ) -> Option<(Duration, T)> {
        let own = self.tag.replica.0;
        let longest = self.lease.longest_grant();
        self.grantable(term, own)?;
        let registered = register(longest)?;
        self.inbox.vote_hold.cover_grant(longest);
        // Checked again, because a revocation that began before the registration has not found the lease.
        let (_, left) = self.grantable(term, own)?;
        Some((left.min(longest), registered))
    }

    /// The node of a voter and the rest of the leader's lease, unless the membership is changing.
    fn grantable(&self, term: u64, holder: u64) -> Option<(NodeId, Duration)> {
        let metrics = self.metrics.borrow_watched();
        let config = &metrics.membership_config;
        let [voters] = config.membership().get_joint_config().as_slice() else { return None };
        let membership_index = config.log_id().as_ref().map_or(0, |id| id.index);
        let allowed = self.is_running(&metrics)
            && !self.grants.is_suspended(term, membership_index)
            && metrics.current_term == term
            && config.log_id() == metrics.committed_membership_config.log_id()
            && voters.contains(&metrics.id)
            && voters.contains(&holder);
        let node = config.membership().get_node(&holder).filter(|_| allowed)?.node;
        Some((node, self.lease.remaining(&metrics)?))
    }
}
