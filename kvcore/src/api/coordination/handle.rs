//! The shared state of a watch, lease, lock, job or worker, which a forked child must neither use nor drop.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kvcore_client::Holder;
use kvcore_types::{Error, Result};

use crate::api::client::Client;
use crate::api::execution::op::Op;

/// A value with the client that it came from.
pub(in crate::api) struct Handle<T> {
    pub(in crate::api) client: Client,
    /// `None` only during the drop.
    value: Option<T>,
}

impl<T> Handle<T> {
    pub(in crate::api) fn new(client: Client, value: T) -> Arc<Handle<T>> {
        Arc::new(Handle { client, value: Some(value) })
    }

    /// The value, except in a forked child.
    pub(in crate::api) fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| !self.client.is_forked())
    }

    /// The value, if the client is open.
    pub(in crate::api) fn opened(&self) -> Result<&T> {
        self.client.opened()?;
        self.value.as_ref().ok_or_else(|| Error::internal("the handle was dropped"))
    }

    /// Starts an operation on the value, with the client's default timeout.
    pub(super) fn start<'a, R: Send + 'static, F: Future<Output = Result<R>> + Send + 'static>(
        &'a self,
        work: impl FnOnce(kvcore_client::AsyncClient, &'a T, Duration) -> F,
    ) -> Op<R> {
        match self.opened() {
            Ok(value) => {
                self.client.start(|client| work(client, value, self.client.default_timeout()))
            }
            Err(error) => Op::ready(Err(error)),
        }
    }

    /// Completes when `event` does, or immediately if the client is not open.
    pub(super) fn signal<'a, F: Future<Output = ()> + Send + 'static>(
        &'a self,
        event: impl FnOnce(&'a T) -> F,
    ) -> Op<()> {
        match self.opened() {
            Ok(value) => self.client.signal(event(value).boxed()),
            Err(_) => Op::ready(Ok(())),
        }
    }
}

impl<T> Drop for Handle<T> {
    fn drop(&mut self) {
        let value = self.value.take();
        if self.client.is_forked() {
            // Its locks may be held by threads that do not exist here.
            std::mem::forget(value);
        }
    }
}

impl Handle<Holder> {
    pub(in crate::api) fn is_lost(&self) -> bool {
        self.opened().map_or(true, Holder::is_lost)
    }

    /// Marks the start of a scoped block. Fails with the message `reused` unless it is the first.
    pub(in crate::api) fn enter(&self, reused: &str) -> Result<()> {
        match self.get().is_none_or(Holder::enter) {
            true => Ok(()),
            false => Err(Error::invalid_argument(reused)),
        }
    }
}
