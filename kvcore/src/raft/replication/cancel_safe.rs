//! Makes calls into openraft cancel-safe.
//!
//! The first call to find openraft's core stopped joins its task, taking the handle that other
//! calls depend on for the outcome. If that call is cancelled, the others panic. So a call
//! cancelled at that point finishes in the background, which is brief.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::runtime::Handle;

use super::progress::Metrics;
use crate::raft::storage::state_machine::StateMachine;
use crate::raft::types::Consensus;

pub(crate) type Raft = openraft::Raft<Consensus, StateMachine>;

/// Something that openraft is asked.
pub(crate) struct Asked<T: Send + 'static> {
    call: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    metrics: Metrics,
}

/// Asks a replica's core for something.
pub(crate) fn ask<T, F>(raft: &Raft, call: impl FnOnce(Raft) -> F) -> Asked<T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    Asked { call: Some(Box::pin(call(raft.clone()))), metrics: raft.metrics() }
}

impl<T: Send + 'static> Future for Asked<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(call) = &mut self.call else { return Poll::Pending };
        let answer = ready!(call.as_mut().poll(context));
        self.call = None;
        Poll::Ready(answer)
    }
}

impl<T: Send + 'static> Drop for Asked<T> {
    fn drop(&mut self) {
        let Some(call) = self.call.take() else { return };
        let stopped = self.metrics.borrow_watched().running_state.is_err();
        // One that has panicked has not said so.
        let mut gone = || {
            drop(self.metrics.borrow_and_update());
            matches!(self.metrics.changed().now_or_never(), Some(Err(_)))
        };
        if (stopped || gone())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(call);
        }
    }
}
