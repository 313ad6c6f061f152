//! Operations that block, and so need a thread of their own.

use std::sync::Arc;

use kvcore_runtime::os::{block_signals, no_thread};
use kvcore_types::{Error, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{Completer, Op, Shared, Work, cancelled, panicked};
use crate::api::execution::callbacks::in_callback;

impl<T: Send + 'static> Op<T> {
    /// Runs `work` on a runtime, then passes its result to `finalize` on a new thread, which may block and completes
    /// the operation. Cancellation aborts `work`, but `finalize` still runs.
    pub(in crate::api) fn spawn_with_finalizer<U, F>(
        runtime: &Handle,
        work: F,
        finalize: impl FnOnce(Result<U>) -> Result<T> + Send + 'static,
    ) -> Op<T>
    where
        F: Future<Output = Result<U>> + Send + 'static,
        U: Send + 'static,
    {
        let task = runtime.spawn(work);
        let waiter = runtime.clone();
        let abort = task.abort_handle();
        let mut op = Op::on_thread("distkv-settle", move || {
            finalize(waiter.block_on(task).unwrap_or_else(|error| {
                Err(if error.is_panic() { panicked() } else { cancelled() })
            }))
        });
        if op.is_ready() {
            // Either the task has ended, or the thread did not start.
            abort.abort();
        }
        op.work = Work::Task(abort);
        op
    }

    /// Runs blocking work on a new thread. It cannot be cancelled.
    pub(in crate::api) fn on_thread(
        name: &str,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Op<T> {
        Op::try_on_thread(name, work).unwrap_or_else(|(error, _)| Op::ready(Err(error)))
    }

    /// As [`on_thread`](Op::on_thread), for a close or a drain. If no thread can start, it blocks a caller that may wait.
    pub(in crate::api) fn on_thread_or_here(
        name: &str,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Op<T> {
        let may_block = !in_callback() && Handle::try_current().is_err();
        Op::try_on_thread(name, work).unwrap_or_else(|(error, work)| {
            Op::ready(work.filter(|_| may_block).map_or(Err(error), |work| work()))
        })
    }

    fn try_on_thread<F: FnOnce() -> Result<T> + Send + 'static>(
        name: &str,
        work: F,
    ) -> std::result::Result<Op<T>, (Error, Option<F>)> {
        let shared = Shared::pending(None);
        let work = Arc::new(Mutex::new(Some(work)));
        let completer = Completer { shared: shared.clone() };
        let taken = work.clone();
        let run = move || {
            block_signals();
            let work = taken.lock().take();
            if let Some(work) = work {
                completer.complete(work());
            }
        };
        match std::thread::Builder::new().name(name.into()).spawn(run) {
            Ok(_) => Ok(Op::new(shared, Work::Done)),
            Err(error) => Err((no_thread(error), work.lock().take())),
        }
    }
}
