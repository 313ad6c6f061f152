//! The callers that wait for a batched call, and the task that they own together.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kvcore_types::{Outcome, Result};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// How often a [`Waiter`] whose call is sent alone is checked for cancellation.
const CANCEL_CHECK: Duration = Duration::from_millis(10);

/// The task that sends a batch. It is aborted when the last of its callers drops it.
pub struct BatchTask(AbortHandle);

impl BatchTask {
    /// Takes a boxed future, because Tokio compiles task code for each type that is spawned.
    pub(crate) fn spawn(task: BoxFuture<'static, ()>) -> Arc<BatchTask> {
        Arc::new(BatchTask(tokio::spawn(task).abort_handle()))
    }
}

impl Drop for BatchTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A caller that waits for a result without a task of its own.
pub trait Waiter<T = Outcome>: Send + Sync {
    /// Whether it has cancelled the call.
    fn has_given_up(&self) -> bool;

    /// Delivers the result.
    fn tell(self: Box<Self>, outcome: Result<T>);
}

/// Delivers a result to its caller.
pub(crate) enum Responder<T> {
    Task(oneshot::Sender<Result<T>>),
    Waiter(Box<dyn Waiter<T>>),
}

impl<T> Responder<T> {
    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Responder::Task(task) => task.is_closed(),
            Responder::Waiter(waiter) => waiter.has_given_up(),
        }
    }

    /// Returns when the caller has cancelled the call.
    pub(crate) async fn closed(&mut self) {
        match self {
            Responder::Task(task) => task.closed().await,
            Responder::Waiter(waiter) => {
                while !waiter.has_given_up() {
                    tokio::time::sleep(CANCEL_CHECK).await;
                }
            }
        }
    }

    pub(crate) fn send(self, outcome: Result<T>) {
        match self {
            // The caller may have cancelled.
            Responder::Task(task) => drop(task.send(outcome)),
            Responder::Waiter(waiter) => waiter.tell(outcome),
        }
    }
}
