//! Puts and deletes of one key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_types::{Change, Mutation, Outcome, Result, Revision};

use crate::batching::batcher;
use crate::batching::waiter::{BatchTask, Waiter};
use crate::operations::{AsyncClient, revision, unexpected};

impl AsyncClient {
    /// Sets a key and returns its new revision. With `if_revision`, only if the key has that revision (0: absent).
    ///
    /// # Errors
    /// `Conflict` on a revision mismatch; `InvalidArgument`, `TooLarge`, `Overloaded`, `Unavailable`, `Timeout`,
    /// `SessionExpired`; from the leader, `StorageFull` and `Internal`.
    pub async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<Revision> {
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        revision(self.mutate(Mutation::Put { key, value, if_revision }, timeout).await?)
    }

    /// Deletes a key and returns whether it existed. With `if_revision`, only if it has that revision.
    ///
    /// # Errors
    /// As [`put`](AsyncClient::put).
    pub async fn delete(
        &self,
        key: Bytes,
        if_revision: Option<Revision>,
        timeout: Duration,
    ) -> Result<bool> {
        self.limits.check_key(&key)?;
        match self.mutate(Mutation::Delete { key, if_revision }, timeout).await? {
            Outcome::Deleted { existed } => Ok(existed),
            _ => Err(unexpected()),
        }
    }

    async fn mutate(&self, mutation: Mutation, timeout: Duration) -> Result<Outcome> {
        let permit = self.in_flight.take(mutation.weight())?;
        // Not `self.partition`: a client inside a node does no routing, but still batches by partition.
        let partition = mutation.key().and_then(|key| self.layout.leaf_of(key));
        match (partition, mutation) {
            (Some(partition), Mutation::Put { key, value, if_revision: None })
                if batcher::is_batchable(&key, &value) =>
            {
                self.put_batched(partition, (key, value), None, permit, timeout).await
            }
            // Boxed, to keep the future of a batched put small.
            (partition, mutation) => Box::pin(self.submit(partition, mutation, timeout)).await,
        }
    }

    /// Adds a put to a batch for a caller without a task. Dropping the last handle cancels the batch. To be called
    /// inside the runtime.
    ///
    /// # Errors
    /// The key and value, if the put cannot or need not be batched, or is rejected; fall back to [`put`](AsyncClient::put).
    pub fn put_for(
        &self,
        waiter: impl FnOnce() -> Box<dyn Waiter>,
        (key, value): (Bytes, Bytes),
        timeout: Duration,
    ) -> std::result::Result<Arc<BatchTask>, (Bytes, Bytes)> {
        let fits = self.limits.check_key(&key).and_then(|()| self.limits.check_value(&value));
        let partition = self.layout.leaf_of(&key).filter(|_| fits.is_ok());
        let Some(partition) = partition.filter(|_| batcher::is_batchable(&key, &value)) else {
            return Err((key, value));
        };
        if self.slot_for_lone_put(partition, false).is_some() {
            return Err((key, value));
        }
        let put = Change::Put { key: &key, value: &value };
        let Ok(permit) = self.in_flight.take(put.weight()) else { return Err((key, value)) };
        Ok(self.put_batched_for(waiter(), partition, (key, value), permit, timeout))
    }
}
