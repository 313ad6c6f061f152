//! Reads of one key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_types::{Freshness, Result};

use super::found::{Found, found};
use crate::batching::read_queue::{Class, ReadResult, Request, Target};
use crate::batching::waiter::{BatchTask, Responder, Waiter};
use crate::operations::{AsyncClient, unexpected};

impl AsyncClient {
    /// Reads the value and revision of a key.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge`, `Overloaded`, `Unavailable`, `Timeout`, and errors from the leader.
    pub async fn get(&self, key: Bytes, freshness: Freshness, timeout: Duration) -> Result<Found> {
        self.limits.check_key(&key)?;
        let _permit = self.in_flight.take(key.len())?;
        if let Some((class, request)) = self.batchable_get(&key, freshness, timeout) {
            return Found::of(self.read_batched(class, request).await?);
        }
        let partition = self.partition(&key);
        let operation = execute::Operation::Get(message::Get {
            key,
            consistency: freshness.consistency.number(),
            nearest: freshness.nearest,
        });
        match self.execute(partition, operation.into(), freshness, timeout).await?.result {
            Some(executed::Result::Value(value)) => found(value),
            _ => Err(unexpected()),
        }
    }

    /// Adds a get to a batch for a caller without a task. Dropping the last handle cancels the batch. To be called
    /// inside the runtime.
    ///
    /// `None` if the get cannot be batched or is rejected; [`get`](AsyncClient::get) then serves it or returns the error.
    pub fn get_for(
        &self,
        waiter: impl FnOnce() -> Box<dyn Waiter<ReadResult>>,
        key: &Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Option<Arc<BatchTask>> {
        self.limits.check_key(key).ok()?;
        let (class, request) = self.batchable_get(key, freshness, timeout)?;
        let permit = self.in_flight.take(key.len()).ok()?;
        Some(self.join_batch(class, request, Responder::Waiter(waiter()), Some(permit)))
    }

    fn batchable_get(
        &self,
        key: &Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Option<(Class, Request)> {
        let partition = self.partition(key)?;
        let request = Request { partition, target: Target::Key(key.clone()), freshness, timeout };
        Some((self.class(&request)?, request))
    }
}
