//! Handles requests from followers that serve reads: the read index, and read leases.

use kvcore_rpc::{Pool, message};
use kvcore_types::Result;
use prometheus::Histogram;

use super::replica::Replica;

impl Replica {
    /// The index that a follower must apply before serving linearizable reads.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead; as [`Group::read_index`](kvcore_raft::Group::read_index).
    pub async fn read_index(&self) -> Result<u64> {
        self.term()?;
        // Not `confirm`: a follower needs the commit index, because reads here see an entry before it counts as applied.
        let index = self.barrier.wait().await?;
        self.group().announce_commit(index);
        Ok(index)
    }

    /// Handles a follower's request for a read lease, or for its release.
    pub async fn grant_read_lease(
        &self,
        request: message::AskReadLease,
        pool: &Pool,
        waits: &Histogram,
    ) -> Result<message::ReadLease> {
        if request.release {
            self.group().revoke_read_lease(request.holder).await;
            return Ok(message::ReadLease::default());
        }
        let granted = self.group().grant_read_lease(request.holder, pool, waits).await?;
        // The group's clock does not count a suspend.
        match self.lease.holds(granted.term) {
            true => Ok(message::ReadLease { elapsed_us: self.sweeper.elapsed_time(), ..granted }),
            false => Err(self.not_the_leader()),
        }
    }
}
