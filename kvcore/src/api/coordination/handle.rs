//! The shared state of a watch, lease or lock, which a forked child must neither use nor drop.

use std::sync::Arc;

use futures::FutureExt;

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::client::Holder;
use crate::types::{Error, Kind, Result};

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

    pub(in crate::api) fn lost(&self) -> Op<()> {
        match self.opened() {
            Ok(holder) => self.client.signal(holder.lost().boxed()),
            Err(_) => Op::ready(Ok(())),
        }
    }

    /// Fails with this message unless the block that starts is the first.
    pub(in crate::api) fn enter(&self, reused: &str) -> Result<()> {
        match self.get().is_none_or(Holder::enter) {
            true => Ok(()),
            false => Err(Error::new(Kind::InvalidArgument, reused)),
        }
    }

    pub(in crate::api) fn renew(&self) -> Op<()> {
        let timeout = self.client.timeout(&CallOptions::default());
        match self.opened() {
            Ok(holder) => self.client.start(|_| holder.renew(timeout)),
            Err(error) => Op::ready(Err(error)),
        }
    }

    pub(in crate::api) fn release<R: Send + 'static>(&self, result: fn(bool) -> R) -> Op<R> {
        let timeout = self.client.timeout(&CallOptions::default());
        match self.opened() {
            Ok(holder) => {
                self.client.start(|_| holder.release(timeout).map(move |held| held.map(result)))
            }
            Err(error) => Op::ready(Err(error)),
        }
    }
}
