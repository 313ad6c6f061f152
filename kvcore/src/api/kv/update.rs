//! Atomic read-modify-write of one key, as a compare-and-swap loop on its revision.

use std::future::{self, Future};
use std::sync::Arc;

use bytes::Bytes;
use kvcore_runtime::os::as_process;
use kvcore_types::{Consistency, Error, Result, Revision};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::api::client::{Client, Entry};
use crate::api::config::write_options::UpdateOptions;
use crate::api::execution::callbacks;
use crate::api::execution::op::{self, Op};

/// The current entry, and the channel for its new value.
type ValueRequest = (Option<Entry>, oneshot::Sender<Option<Bytes>>);

/// A read-modify-write that the caller drives step by step. Dropping it abandons the update.
pub struct Update {
    client: Client,
    state: Arc<Mutex<State>>,
}

/// The next step of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The current entry, from which to compute the new value; `None` if the key is absent.
    Found(Option<Entry>),
    /// The update is complete: the new revision, or `None` if no change was requested.
    Over(Option<Revision>),
}

struct State {
    update: Op<Option<Revision>>,
    requests: mpsc::Receiver<ValueRequest>,
    /// The reply channel of the last request.
    reply: Option<oneshot::Sender<Option<Bytes>>>,
}

impl Client {
    /// Reads a value, applies `change`, and writes the result if the key is unchanged. Retries conflicts with
    /// backoff, within the call's timeout and for at most 1000 attempts. Returns the new revision, or `None` if
    /// `change` requested no write. `change` runs on a library thread and must not block. It may run several
    /// times; only its last result is written. The key keeps its TTL or lease, unless the options say otherwise.
    ///
    /// # Errors
    /// `Conflict` if every attempt conflicted; `InvalidArgument` if there is a condition among the options; as
    /// [`put`](Client::put) and [`get`](Client::get).
    pub fn update(
        &self,
        key: Bytes,
        mut change: impl FnMut(Option<Entry>) -> Option<Bytes> + Send + 'static,
        options: impl Into<UpdateOptions>,
    ) -> Op<Option<Revision>> {
        let change = move |found| future::ready(Ok(as_process(|| change(found))));
        self.start_update(key, change, options.into())
    }

    /// Like `update`, for a `change` that may block or fail. It is called and dropped on the callback thread;
    /// see [`Op::on_ready_apart`].
    ///
    /// # Errors
    /// As [`update`](Client::update), and any error from `change`, with nothing changed.
    pub fn update_apart(
        &self,
        key: Bytes,
        change: impl FnMut(Option<Entry>) -> Result<Option<Bytes>> + Send + 'static,
        options: impl Into<UpdateOptions>,
    ) -> Op<Option<Revision>> {
        let change = BlockingCallback::new(change);
        self.start_update(key, move |found| change.call(found), options.into())
    }

    /// Blocking form of `update`. `change` runs on the calling thread and may block; its error aborts the
    /// update.
    ///
    /// # Errors
    /// As [`update`](Client::update), and any error from `change`, with nothing changed; `WouldDeadlock` inside
    /// a callback.
    pub fn update_here(
        &self,
        key: Bytes,
        mut change: impl FnMut(Option<Entry>) -> Result<Option<Bytes>>,
        options: impl Into<UpdateOptions>,
    ) -> Result<Option<Revision>> {
        op::may_wait()?;
        let update = self.begin_update(key, options);
        let mut new_value = None;
        loop {
            match update.next(new_value).wait()? {
                Step::Found(found) => new_value = change(found)?,
                Step::Over(revision) => return Ok(revision),
            }
        }
    }

    /// Starts an update that is driven with [`Update::next`], for callers that can neither block nor take
    /// callbacks.
    pub fn begin_update(&self, key: Bytes, options: impl Into<UpdateOptions>) -> Update {
        // At most one request is outstanding.
        let (request, requests) = mpsc::channel::<ValueRequest>(1);
        let request = move |found| {
            let (reply, new_value) = oneshot::channel();
            // If the `Update` is gone, this drops the reply channel, and nothing is written.
            drop(request.try_send((found, reply)));
            async move { Ok(new_value.await.ok().flatten()) }
        };
        let update = self.start_update(key, request, options.into());
        let state = Arc::new(Mutex::new(State { update, requests, reply: None }));
        Update { client: self.clone(), state }
    }

    fn start_update<F>(
        &self,
        key: Bytes,
        mut change: impl FnMut(Option<Entry>) -> F + Send + 'static,
        options: UpdateOptions,
    ) -> Op<Option<Revision>>
    where
        F: Future<Output = Result<Option<Bytes>>> + Send + 'static,
    {
        let UpdateOptions { call: options, ttl } = options;
        let condition = options.condition();
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            if condition?.is_some() {
                return Err(Error::invalid_argument(
                    "update does not accept a condition (if_revision, if_absent)",
                ));
            }
            let change = |found: Option<(Bytes, Revision)>| {
                let consistency = Consistency::Linearizable;
                change(found.map(|(value, revision)| Entry { value, revision, consistency }))
            };
            client.update(key, change, ttl, timeout).await
        })
    }
}

impl Update {
    /// Submits the new value, or `None` for no change. Returns the current entry again after a conflict,
    /// otherwise the final result. The first call has no value to submit.
    ///
    /// # Errors
    /// As [`Client::update`]. An error ends the update.
    pub fn next(&self, new_value: Option<Bytes>) -> Op<Step> {
        let state = Arc::clone(&self.state);
        // A closed client's runtime may have stopped.
        if let Some(error) = state.try_lock().ok().and_then(|state| state.update.error()) {
            return Op::ready(Err(error));
        }
        self.client.spawn_continuation(async move {
            let mut state = state.lock().await;
            if let Some(reply) = state.reply.take() {
                // The send fails if the update has ended; its result is returned below.
                drop(reply.send(new_value));
            }
            let Some((found, reply)) = state.requests.recv().await else {
                return (&mut state.update).await.map(Step::Over);
            };
            state.reply = Some(reply);
            Ok(Step::Found(found))
        })
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.update.cancel();
    }
}

/// A function that is called and dropped on the thread for blocking callbacks.
struct BlockingCallback<F: Send + 'static>(Option<Arc<parking_lot::Mutex<F>>>);

impl<F> BlockingCallback<F>
where
    F: FnMut(Option<Entry>) -> Result<Option<Bytes>> + Send + 'static,
{
    fn new(function: F) -> BlockingCallback<F> {
        BlockingCallback(Some(Arc::new(parking_lot::Mutex::new(function))))
    }

    fn call(
        &self,
        found: Option<Entry>,
    ) -> impl Future<Output = Result<Option<Bytes>>> + Send + 'static + use<F> {
        let (reply, new_value) = oneshot::channel();
        let function = self.0.clone();
        callbacks::run_on_callback_thread(Box::new(move || {
            // Skip the call if the update was cancelled.
            if let Some(function) = function.filter(|_| !reply.is_closed()) {
                drop(reply.send((function.lock())(found)));
            }
        }));
        async move {
            new_value
                .await
                .unwrap_or_else(|_| Err(Error::internal("the update callback did not return")))
        }
    }
}

impl<F: Send + 'static> Drop for BlockingCallback<F> {
    fn drop(&mut self) {
        let function = self.0.take();
        callbacks::run_on_callback_thread(Box::new(move || drop(function)));
    }
}

#[cfg(test)]
#[path = "update_test.rs"]
mod tests;
