//! Delivers results to asyncio futures on the event loop's own thread.
//!
//! An operation completes on one of a few shared runtime threads, which must never wait for the GIL. That thread only
//! queues the result and, unless a wakeup is pending, wakes the loop through a socket pair. The loop then resolves all
//! queued futures in one batch.

use std::sync::Arc;

use kvcore::api::{Op, Result};
use parking_lot::Mutex;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyAny;

use crate::runtime::errors::{guard, raise};
use crate::runtime::wait::discard;
use crate::runtime::wakeup::{Receiver, Sender};

/// Resolves one future.
type Resolve = Box<dyn FnOnce(Python<'_>) + Send>;

/// Caches a client's bridge to the event loop that last used it.
#[derive(Default)]
pub struct Bridges(Mutex<Option<Arc<Bridge>>>);

impl Bridges {
    /// Starts an operation without the GIL, and returns an asyncio future of its result, converted by `to_py`.
    /// Cancelling the future cancels the operation.
    ///
    /// # Errors
    /// `RuntimeError` if no event loop is running.
    pub fn begin<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce() -> Op<T> + Send,
        to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let bridge = self.running(py)?;
        let future = bridge.event_loop.bind(py).call_method0(intern!(py, "create_future"))?;
        let op = Arc::new(py.detach(start));
        if let Some(result) = op.take() {
            resolve(&future, result, to_py)?;
            return Ok(future);
        }
        let in_flight = Arc::clone(&op);
        let cancel = Cancel(Box::new(move || in_flight.cancel()));
        future.call_method1(intern!(py, "add_done_callback"), (Bound::new(py, cancel)?,))?;
        let completed = Arc::clone(&op);
        let owned_future = future.clone().unbind();
        op.on_ready(move || {
            bridge.push(Box::new(move |py| {
                let Some(result) = completed.take() else { return };
                let future = owned_future.bind(py);
                if let Err(error) = guard(py, || resolve(future, result, to_py)) {
                    error.write_unraisable(py, Some(future));
                }
            }));
        });
        Ok(future)
    }

    /// The bridge to the loop that runs on this thread.
    fn running(&self, py: Python<'_>) -> PyResult<Arc<Bridge>> {
        let running = running_loop(py)?;
        let cached = self.0.lock().clone().filter(|bridge| !bridge.sender.is_inherited());
        if let Some(bridge) = cached.filter(|bridge| bridge.event_loop.is(&running)) {
            return Ok(bridge);
        }
        let bridge = Bridge::new(&running)?;
        let before = self.0.lock().replace(bridge.clone());
        drop(before);
        Ok(bridge)
    }
}

/// The channel to one event loop, shared by the client and its operations in flight.
struct Bridge {
    event_loop: Py<PyAny>,
    /// `None` is the last item.
    sender: Arc<Sender<Option<Resolve>>>,
}

impl Bridge {
    fn new(event_loop: &Bound<'_, PyAny>) -> PyResult<Arc<Bridge>> {
        let py = event_loop.py();
        let receiver = raise(py, Receiver::new())?;
        let fd = receiver.descriptor();
        let sender = receiver.sender();
        event_loop
            .call_method1(intern!(py, "add_reader"), (fd, Bound::new(py, Drain(receiver))?))?;
        Ok(Arc::new(Bridge { event_loop: event_loop.clone().unbind(), sender }))
    }

    fn push(&self, resolve: Resolve) {
        self.sender.send(Some(resolve));
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        // This may run on any thread, so it must not wait for the GIL.
        self.sender.send(None);
    }
}

/// The loop that runs on this thread.
fn running_loop(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    static RUNNING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    RUNNING.import(py, "asyncio", "get_running_loop")?.call0()
}

/// The loop's reader callback, which resolves the queued futures.
#[pyclass(frozen, module = "distkv._native")]
struct Drain(Receiver<Option<Resolve>>);

#[pymethods]
impl Drain {
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        for item in self.0.take() {
            if let Some(resolve) = item {
                resolve(py);
            } else {
                // The loop holds the only reference to this object, so removing it closes the socket.
                let fd = self.0.descriptor();
                running_loop(py)?.call_method1(intern!(py, "remove_reader"), (fd,))?;
            }
        }
        Ok(())
    }
}

/// A future's done callback, which forwards a cancellation to the operation.
#[pyclass(frozen, module = "distkv._native")]
struct Cancel(Box<dyn Fn() + Send + Sync>);

#[pymethods]
impl Cancel {
    fn __call__(&self, py: Python<'_>, future: &Bound<'_, PyAny>) -> PyResult<()> {
        if future.call_method0(intern!(py, "cancelled"))?.is_truthy()? {
            py.detach(|| (self.0)());
        }
        Ok(())
    }
}

/// Sets a future's result or exception, unless it is already done.
fn resolve<T: Send + 'static>(
    future: &Bound<'_, PyAny>,
    result: Result<T>,
    to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>>,
) -> PyResult<()> {
    let py = future.py();
    if future.call_method0(intern!(py, "done"))?.is_truthy()? {
        // The result may be a node, which must not be closed while holding the GIL.
        py.detach(|| discard(result));
        return Ok(());
    }
    match raise(py, result).and_then(|result| to_py(py, result)) {
        Ok(value) => future.call_method1(intern!(py, "set_result"), (value,))?,
        Err(error) => future.call_method1(intern!(py, "set_exception"), (error.into_value(py),))?,
    };
    Ok(())
}
