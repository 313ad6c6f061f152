//! Starts the puts and gets that share a request with others. They need no task of their own.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::{Found, ReadResult, Waiter};
use kvcore_types::{Freshness, Outcome, Result, Revision};

use crate::api::client::{Client, Entry};
use crate::api::execution::op::{Completer, Op};
use crate::api::execution::runtime::enter;

/// Completes an operation with its result from a batch.
struct Caller<T> {
    /// Keeps the client open while the call is in flight. It is the first field so that it is dropped first.
    client: Client,
    completer: Completer<T>,
}

impl<T> Caller<T> {
    /// Releases the client before the program sees the result, for the reason given at `Client::unless_closed`.
    fn complete(self, result: Result<T>) {
        drop(self.client);
        self.completer.complete(result);
    }
}

impl Waiter for Caller<Revision> {
    fn has_given_up(&self) -> bool {
        self.completer.is_cancelled()
    }

    fn tell(self: Box<Self>, outcome: Result<Outcome>) {
        self.complete(outcome.and_then(kvcore_client::revision));
    }
}

impl Waiter<ReadResult> for Caller<Option<Entry>> {
    fn has_given_up(&self) -> bool {
        self.completer.is_cancelled()
    }

    fn tell(self: Box<Self>, result: Result<ReadResult>) {
        self.complete(result.and_then(Found::of).map(Entry::of));
    }
}

impl Client {
    /// Starts a put in a batch, or returns its key and value if it cannot join one.
    pub(in crate::api) fn put_batched(
        &self,
        pair: (Bytes, Bytes),
        timeout: Duration,
    ) -> std::result::Result<Op<Revision>, (Bytes, Bytes)> {
        let Ok(client) = self.opened() else { return Err(pair) };
        let Some(_entered) = enter(self.runtime()) else { return Err(pair) };
        let (put, completer) = Op::batched(self.runtime());
        let waiter = || -> Box<dyn Waiter> { Box::new(Caller { client: self.clone(), completer }) };
        put.hold(client.put_for(waiter, pair, timeout)?);
        Ok(put)
    }

    /// Starts a get in a batch, if it can join one.
    pub(in crate::api) fn get_batched(
        &self,
        key: &Bytes,
        freshness: Freshness,
        timeout: Duration,
    ) -> Option<Op<Option<Entry>>> {
        let client = self.opened().ok()?;
        let _entered = enter(self.runtime())?;
        let (get, completer) = Op::batched(self.runtime());
        let waiter = || -> Box<dyn Waiter<ReadResult>> {
            Box::new(Caller { client: self.clone(), completer })
        };
        get.hold(client.get_for(waiter, key, freshness, timeout)?);
        Some(get)
    }
}
