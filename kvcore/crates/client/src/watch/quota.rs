//! Limits on the watches that a node runs for gRPC callers: the memory of their unread events, and concurrent listings.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kvcore_types::{Budget, MemoryPermit, Owner, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Initial listings that read ahead at once, per node and per owner.
const LISTINGS: usize = 16;
const OWN_LISTINGS: usize = 4;

/// The limits of one node.
pub struct WatchLimits {
    memory: Budget,
    listings: Arc<Semaphore>,
    owners: Mutex<BTreeMap<Owner, Weak<Quota>>>,
}

/// One owner's share of the node's limits.
pub struct Quota {
    pub(super) owner: Owner,
    memory: Budget,
    listings: Arc<Semaphore>,
    own_listings: Semaphore,
}

impl WatchLimits {
    /// Limits whose watches all share `memory`.
    pub fn new(memory: Budget) -> WatchLimits {
        let listings = Arc::new(Semaphore::new(LISTINGS));
        WatchLimits { memory, listings, owners: Mutex::default() }
    }

    /// The quota that all watches of that owner share.
    pub fn quota(&self, owner: Owner) -> Arc<Quota> {
        let mut owners = self.owners.lock();
        owners.get(&owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let memory = self.memory.clone();
            let listings = self.listings.clone();
            let own_listings = Semaphore::new(OWN_LISTINGS);
            let quota = Arc::new(Quota { owner, memory, listings, own_listings });
            owners.retain(|_, quota| quota.strong_count() > 0);
            owners.insert(owner, Arc::downgrade(&quota));
            quota
        })
    }
}

impl Quota {
    /// Reserves memory for unread events.
    pub(super) fn take(&self, bytes: usize) -> Result<MemoryPermit> {
        self.memory.take_for(self.owner, bytes)
    }

    /// Waits until a listing may read ahead. The semaphores are never closed.
    pub(super) async fn listing(&self) -> [Option<SemaphorePermit<'_>>; 2] {
        [self.own_listings.acquire().await.ok(), self.listings.acquire().await.ok()]
    }
}
