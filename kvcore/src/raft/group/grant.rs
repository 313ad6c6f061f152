//! Grants read leases to followers and to caches.
//!
//! A grant ends before the leader's own lease, so only the leader could cause an election during it. To do so it
//! first ends its own lease, and then checks the grants or the vote hold. Granting uses the opposite order, so at
//! least one of two concurrent operations observes the other.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use prometheus::Histogram;

use super::Group;
use crate::raft::cache_leases::CacheLeases;
use crate::raft::read_lease::ReadLease;
use crate::raft::vote_hold::with_drift;
use crate::rpc::{Pool, message};
use crate::types::{Error, Kind, NodeId, Result};

impl Group {
    /// This replica's lease as a follower.
    pub(crate) fn read_lease(&self) -> &ReadLease {
        &self.inbox.read_lease
    }

    /// Grants a read lease; the caller fills in `elapsed_us`. `waits` records how long leases delay writes.
    ///
    /// # Errors
    /// `Unavailable` if this replica has no leader lease, the membership is changing, or the follower is slow or no voter.
    pub(crate) async fn grant_read_lease(
        &self,
        holder: u64,
        pool: &Pool,
        waits: &Histogram,
    ) -> Result<message::ReadLease> {
        let refused = |cause| Error::new(Kind::Unavailable, cause).with("group", self.tag.group);
        let no_lease = || refused("the leader has no lease, or the membership is changing");
        let last = || self.log.state().last.map_or(0, |last| last.index);
        let (term, longest) =
            (self.leads_in().ok_or_else(|| self.not_leader())?, self.lease.longest_grant());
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
        let (_, left) = self.grantable(term, holder).ok_or_else(no_lease)?;
        if !renewal {
            // Ends a pause of deferred replication.
            self.announce_commit(last() + 1);
        }
        let duration_us = left.min(longest).as_micros() as u32;
        Ok(message::ReadLease { term, index: last(), duration_us, elapsed_us: 0 })
    }

    /// Ends a follower's read lease, so that writes no longer wait for it.
    pub(crate) async fn revoke_read_lease(&self, holder: u64) {
        self.grants.revoke(self.tag.group, holder).await;
    }

    /// The leases that this replica has granted to caches.
    pub(crate) fn cache_leases(&self) -> &CacheLeases {
        self.grants.caches()
    }

    /// Whether the leader's own lease is too short for a grant, and needs a ReadIndex round.
    pub(crate) fn must_confirm_for_caches(&self, term: u64) -> bool {
        self.quiescence.record_request();
        let own = self.grantable(term, self.tag.replica.0);
        own.is_none_or(|(_, left)| left < self.lease.longest_grant() * 2 / 3)
    }

    /// Adds or extends the lease of a cache. Returns its duration from now, and the keys that the holder must drop first.
    ///
    /// Renewals are due at common times of `boot_time`, so that those of a holder's partitions share their packets.
    ///
    /// # Errors
    /// `Unavailable` if the lease has ended, this replica has no leader lease, or the membership is changing.
    pub(crate) fn grant_cache_lease(
        &self,
        lease: u64,
        is_new: bool,
        term: u64,
        boot_time: Duration,
    ) -> Result<(Duration, Vec<u64>)> {
        let (own, longest) = (self.tag.replica.0, self.lease.longest_grant());
        let period = (longest / 3).as_micros().max(1);
        let renew_in = Duration::from_micros((period - boot_time.as_micros() % period) as u64);
        let granted = self.grantable(term, own).and_then(|_| {
            if is_new {
                self.cache_leases().add(lease, term);
            }
            let invalidated =
                self.cache_leases().extend(lease, term, with_drift(longest), renew_in)?;
            self.inbox.vote_hold.cover_grant(longest);
            Some((self.grantable(term, own)?.1.min(longest), invalidated))
        });
        granted.ok_or_else(|| {
            let cause = "the cache lease has ended, or the leader can grant none now";
            Error::new(Kind::Unavailable, cause).with("group", self.tag.group).blocked()
        })
    }

    /// The node of a voter and the rest of the leader's lease, unless the membership is changing.
    fn grantable(&self, term: u64, holder: u64) -> Option<(NodeId, Duration)> {
        let metrics = self.metrics.borrow_watched();
        let config = &metrics.membership_config;
        let [voters] = config.membership().get_joint_config().as_slice() else { return None };
        let allowed = self.is_running(&metrics)
            && metrics.current_term == term
            && config.log_id() == metrics.committed_membership_config.log_id()
            && voters.contains(&metrics.id)
            && voters.contains(&holder);
        let node = config.membership().get_node(&holder).filter(|_| allowed)?.node;
        Some((node, self.lease.remaining(&metrics)?))
    }
}
