//! Reads of one key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::client::batching::read_batcher::{Class, ReadResult, Request, Target};
use crate::client::batching::waiter::{Answer, Sending, Waiter};
use crate::client::operations::{Client, unexpected};
use crate::rpc::message::{self, execute, executed};
use crate::types::{Consistency, Freshness, Result, Revision};

/// What a read found, and how it was done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// The value with its revision; nothing if the key is absent.
    pub value: Option<(Bytes, Revision)>,
    /// As fresh as was wanted, or fresher.
    pub consistency: Consistency,
}

impl Found {
    /// What a batched get found.
    ///
    /// # Errors
    /// `Internal` if the result is not that of a get.
    pub fn of(result: ReadResult) -> Result<Found> {
        match result {
            ReadResult::Value(value) => found(value),
            ReadResult::Page(_) => Err(unexpected()),
        }
    }
}

impl Client {
    /// The value of a key with its revision, and how it was read.
    ///
    /// # Errors
    /// `InvalidArgument`, `TooLarge`, `Overloaded`, `Unavailable`, `Timeout`, and what the leader met.
    pub async fn get(&self, key: Bytes, freshness: Freshness, timeout: Duration) -> Result<Found> {
        self.limits.check_key(&key)?;
        let _room = self.in_flight.take(key.len())?;
        if let Some((class, request)) = self.batchable_get(&key, freshness, timeout) {
            return Found::of(self.read_batched(class, request).await?);
        }
        let partition = self.partition(&key);
        let operation = execute::Operation::Get(message::Get {
            key,
            consistency: freshness.consistency.number(),
            nearest: freshness.nearest,
        });
        let execute =
            message::Execute { operation: Some(operation), ..message::Execute::default() };
        match self.execute(partition, execute, freshness, timeout).await?.result {
            Some(executed::Result::Value(value)) => found(value),
            _ => Err(unexpected()),
        }
    }

    /// Adds a get to a batch on behalf of a caller without a task. The call ends with the last holder of the result. To
    /// be called inside the runtime.
    ///
    /// `None` if the get cannot be batched or is refused; [`get`](Client::get) then serves it or says why not.
    pub fn get_for(
        &self,
        waiter: impl FnOnce() -> Box<dyn Waiter<ReadResult>>,
        key: &Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Option<Arc<Sending>> {
        self.limits.check_key(key).ok()?;
        let (class, request) = self.batchable_get(key, freshness, timeout)?;
        let room = self.in_flight.take(key.len()).ok()?;
        Some(self.join_batch(class, request, Answer::Waiter(waiter()), Some(room)))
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

/// What a read found, as it arrives.
pub(in crate::client) fn found(value: message::Value) -> Result<Found> {
    let consistency = Consistency::from_number(value.consistency)?;
    let value = value.found.then_some((value.value, value.revision));
    Ok(Found { value, consistency })
}
