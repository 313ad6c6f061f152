//! Waits for an operation with the GIL released, and stops waiting on Ctrl-C. Under gevent, other greenlets run.

use std::time::{Duration, Instant};

use kvcore::api::{Error, Op, Result};
use pyo3::prelude::*;

use crate::errors::{exception, raise};
use crate::gevent::{self, Hub};
use crate::job::discard;

/// How long Ctrl-C may have to wait before it is seen.
const SLICE: Duration = Duration::from_millis(50);

/// How long a cancelled operation gets to let go of what it holds (a port, a directory), so that the
/// program may at once try again.
const GRACE: Duration = Duration::from_secs(1);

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

/// As [`wait`], but for so long at most; then the operation is cancelled, and there is no result.
///
/// # Errors
/// As [`wait`].
pub fn wait_for<T: Send + 'static>(
    py: Python<'_>,
    patience: Option<Duration>,
    start: impl FnOnce() -> Op<T> + Send,
) -> PyResult<Option<T>> {
    let until = patience.map(|patience| Instant::now() + patience);
    let left = || until.map(|until| until.saturating_duration_since(Instant::now()));
    let may_block = !gevent::is_imported(py)?;
    let (op, result) = py.detach(|| {
        let op = start();
        // What lies in this process is there at once, and needs no clock.
        let result = op.take().or_else(|| may_block.then(|| op.wait_for(slice(left()))).flatten());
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

fn slice(left: Option<Duration>) -> Duration {
    left.map_or(SLICE, |left| left.min(SLICE))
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
            None => py.detach(|| op.wait_for(slice(left))),
        };
        if result.is_some() {
            return Ok(result);
        }
    }
}

/// Cancels an operation and waits up to [`GRACE`] for its end.
fn cancel<T: Send + 'static>(py: Python<'_>, hub: Option<&Hub<'_>>, op: Op<T>) -> PyResult<()> {
    if hub.is_some_and(Hub::is_inherited) {
        std::mem::forget(op);
        return Ok(());
    }
    py.detach(|| op.cancel());
    let (waited, grace) = match hub {
        Some(hub) => (hub.wait(&op, Some(GRACE)), Duration::ZERO),
        None => (Ok(()), GRACE),
    };
    // A result that arrives all the same may be a node, which must not be closed with the GIL.
    py.detach(move || op.wait_for(grace).into_iter().for_each(discard));
    waited
}

/// Waits for an operation that goes on if the wait for it is interrupted: its result can then be waited for
/// again.
///
/// # Errors
/// `KeyboardInterrupt`, or whatever else a signal handler of the program raises.
pub fn follow<T: Send + 'static>(py: Python<'_>, op: &Op<T>) -> PyResult<Result<T>> {
    let hub = Hub::current(py)?;
    complete(py, hub.as_ref(), op, || None)?.ok_or_else(|| no_result(py))
}

fn no_result(py: Python<'_>) -> PyErr {
    exception(py, &Error::internal("the wait ended without a result"))
}
