//! The calls by which a node drives the split of a replica.

use std::time::Duration;

use kvcore_types::coordination::Coordination;
use kvcore_types::{Bug, Error, Layout, Outcome, ReplicaId, Result, injected};
use tokio::time::Instant;

use super::copy::Copier;
use crate::partition::replica::Replica;

/// The longest that transactions are held back for one attempt to seal.
const DRAIN: Duration = Duration::from_millis(200);

impl Replica {
    /// Starts copying this replica into its children.
    pub fn copier(&self, layout: Layout) -> Copier {
        Copier::new(self.engine.clone(), &self.tracker, layout, self.partition())
    }

    /// Whether the seal has been applied here.
    pub fn is_sealed(&self) -> bool {
        self.tracker.is_sealed()
    }

    /// Completes once the seal is in this node's engine.
    pub async fn sealed(&self) {
        self.tracker.sealed().await;
    }

    /// Call after a read: the children of a sealed partition may have newer data.
    pub(in crate::partition) fn check_unsealed(&self) -> Result<()> {
        match self.is_sealed() && !injected(Bug::ServingParent) {
            true => Err(Error::sealed().with("partition", self.partition())),
            false => Ok(()),
        }
    }

    /// Seals the partition for a split, once no transaction holds locks in it.
    ///
    /// # Errors
    /// `Unavailable` if locks remain; `Conflict` if the split was cancelled or there are too many sessions;
    /// as [`write`](Replica::write).
    pub async fn seal(&self, split: ReplicaId) -> Result<()> {
        let _draining = self.tracker.drain();
        let unlocked = || (self.locks.prepared() == 0).then_some(());
        self.locks.wait(Instant::now() + DRAIN, unlocked).await.ok_or_else(Error::locked)?;
        self.submit(Coordination::Seal(split)).await?.into_result()?;
        // Other nodes need the commit index to start the children.
        self.group().announce_all();
        Ok(())
    }

    /// Cancels a split permanently.
    ///
    /// # Errors
    /// `Unavailable` if the partition is sealed; as [`write`](Replica::write).
    pub async fn cancel_split(&self, split: ReplicaId) -> Result<()> {
        match self.submit(Coordination::CancelSplit(split)).await?.into_result()? {
            Outcome::Found(false) => Ok(()),
            _ => Err(Error::sealed()),
        }
    }
}
