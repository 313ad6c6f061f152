//! Waits for an operation with the GIL released, and stops waiting on Ctrl-C. Under gevent, other greenlets run.

use std::any::Any;
use std::time::{Duration, Instant};

use kvcore::api::{self, Error, Op, Result};
use pyo3::prelude::*;

use crate::runtime::errors::{exception, raise};
use crate::runtime::gevent::{self, Hub};

/// The longest delay before Ctrl-C is handled.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The time a cancelled operation gets to release its port or directory, so that the program can retry at once.
const CANCEL_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Starts an operation and waits for its result, both without the GIL.
///
/// # Errors
/// The operation's own. `KeyboardInterrupt`, or whatever else a signal handler of the program raises, or an
/// exception thrown into the greenlet; the operation is then cancelled.
pub fn wait<T: Send + 'static>(
    py: Python<'_>,
    start: impl FnOnce() -> Op<T> + Send,
) -> PyResult<T> {
    wait_for(py, None, start)?.ok_or_else(|| no_result(py))
}

/// Like [`wait`], but cancels the operation and returns None after the timeout.
///
/// # Errors
/// As [`wait`].
pub fn wait_for<T: Send + 'static>(
    py: Python<'_>,
    timeout: Option<Duration>,
    start: impl FnOnce() -> Op<T> + Send,
) -> PyResult<Option<T>> {
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let left = || deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    let may_block = !gevent::is_imported(py)?;
    let (op, result) = py.detach(|| {
        let op = start();
        // An in-process result is ready at once, so avoid reading the clock.
        let result =
            op.take().or_else(|| may_block.then(|| op.wait_for(next_interval(left()))).flatten());
        (op, result)
    });
    if let Some(result) = result {
        return raise(py, result).map(Some);
    }
    let (hub, waited) = match Hub::current(py) {
        Ok(hub) => {
            let waited = complete(py, hub.as_ref(), &op, left);
            (hub, waited)
        }
        Err(error) => (None, Err(error)),
    };
    match waited {
        Ok(Some(result)) => raise(py, result).map(Some),
        unfinished => {
            let cancelled = cancel(py, hub.as_ref(), op);
            unfinished.and(cancelled).map(|()| None)
        }
    }
}

fn next_interval(left: Option<Duration>) -> Duration {
    left.map_or(SIGNAL_CHECK_INTERVAL, |left| left.min(SIGNAL_CHECK_INTERVAL))
}

/// Waits for the result until no time is `left`.
fn complete<T: Send + 'static>(
    py: Python<'_>,
    hub: Option<&Hub<'_>>,
    op: &Op<T>,
    left: impl Fn() -> Option<Duration>,
) -> PyResult<Option<Result<T>>> {
    loop {
        py.check_signals()?;
        let left = left();
        if left.is_some_and(|left| left.is_zero()) {
            return Ok(op.take());
        }
        let result = match hub {
            Some(hub) => hub.wait(op, left).map(|()| op.take())?,
            None => py.detach(|| op.wait_for(next_interval(left))),
        };
        if result.is_some() {
            return Ok(result);
        }
    }
}

/// Cancels an operation and waits up to [`CANCEL_GRACE_PERIOD`] for its end.
fn cancel<T: Send + 'static>(py: Python<'_>, hub: Option<&Hub<'_>>, op: Op<T>) -> PyResult<()> {
    if hub.is_some_and(Hub::is_inherited) {
        std::mem::forget(op);
        return Ok(());
    }
    py.detach(|| op.cancel());
    let (waited, grace) = match hub {
        Some(hub) => (hub.wait(&op, Some(CANCEL_GRACE_PERIOD)), Duration::ZERO),
        None => (Ok(()), CANCEL_GRACE_PERIOD),
    };
    // A late result may be a node, which must not be closed while holding the GIL.
    py.detach(move || op.wait_for(grace).into_iter().for_each(discard));
    waited
}

/// Waits for an operation without cancelling it on an interrupt, so the caller can wait again.
///
/// # Errors
/// `KeyboardInterrupt`, or whatever else a signal handler of the program raises.
pub fn wait_resumable<T: Send + 'static>(py: Python<'_>, op: &Op<T>) -> PyResult<Result<T>> {
    let hub = Hub::current(py)?;
    complete(py, hub.as_ref(), op, || None)?.ok_or_else(|| no_result(py))
}

fn no_result(py: Python<'_>) -> PyErr {
    exception(py, &Error::internal("the wait ended without a result"))
}

/// Drops the result of a cancelled call. If it is a job, that uses up no attempt.
pub fn discard<T: 'static>(result: Result<T>) {
    if let Some(Ok(Some(job))) = (&result as &dyn Any).downcast_ref::<Result<Option<api::Job>>>() {
        job.mark_undelivered();
    }
    drop(result);
}
