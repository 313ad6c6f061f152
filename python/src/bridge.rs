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

use crate::errors::{guard, raise};
use crate::job::discard;
use crate::wakeup::{Receiver, Sender};

/// Settles one future.
type Settle = Box<dyn FnOnce(Python<'_>) + Send>;

/// The ways of a client to the event loops that it is used in, one at a time.
#[derive(Default)]
pub struct Bridges(Mutex<Option<Arc<Bridge>>>);

impl Bridges {
    /// Starts an operation without the GIL. What it comes to is what the future that is returned comes to, as
    /// `show` makes it. Who cancels the future cancels the operation.
    ///
    /// # Errors
    /// `RuntimeError` where no event loop runs.
    pub fn begin<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce() -> Op<T> + Send,
        show: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let bridge = self.running(py)?;
        let future = bridge.event_loop.bind(py).call_method0(intern!(py, "create_future"))?;
        let op = Arc::new(py.detach(start));
        if let Some(result) = op.take() {
            settle(&future, result, show)?;
            return Ok(future);
        }
        let under_way = Arc::clone(&op);
        let cancel = Cancel(Box::new(move || under_way.cancel()));
        future.call_method1(intern!(py, "add_done_callback"), (Bound::new(py, cancel)?,))?;
        let (ended, kept) = (Arc::clone(&op), future.clone().unbind());
        op.on_ready(move || {
            bridge.push(Box::new(move |py| {
                let Some(result) = ended.take() else { return };
                let future = kept.bind(py);
                if let Err(error) = guard(py, || settle(future, result, show)) {
                    error.write_unraisable(py, Some(future));
                }
            }));
        });
        Ok(future)
    }

    /// The bridge to the loop that runs on this thread.
    fn running(&self, py: Python<'_>) -> PyResult<Arc<Bridge>> {
        let running = running_loop(py)?;
        let known = self.0.lock().clone().filter(|bridge| !bridge.sender.is_inherited());
        if let Some(bridge) = known.filter(|bridge| bridge.event_loop.is(&running)) {
            return Ok(bridge);
        }
        let bridge = Bridge::to(&running)?;
        let before = self.0.lock().replace(bridge.clone());
        drop(before);
        Ok(bridge)
    }
}

/// The way to one event loop: held by the client that is used in it, and by each operation that is to end in it.
struct Bridge {
    event_loop: Py<PyAny>,
    /// `None` is the last item.
    sender: Arc<Sender<Option<Settle>>>,
}

impl Bridge {
    fn to(event_loop: &Bound<'_, PyAny>) -> PyResult<Arc<Bridge>> {
        let py = event_loop.py();
        let receiver = raise(py, Receiver::new())?;
        let (fd, sender) = (receiver.descriptor(), receiver.sender());
        event_loop
            .call_method1(intern!(py, "add_reader"), (fd, Bound::new(py, Drain(receiver))?))?;
        Ok(Arc::new(Bridge { event_loop: event_loop.clone().unbind(), sender }))
    }

    fn push(&self, settle: Settle) {
        self.sender.send(Some(settle));
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        // It may be the loop's own thread or any other: nobody is to wait for the GIL here.
        self.sender.send(None);
    }
}

/// The loop that runs on this thread.
fn running_loop(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    static RUNNING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    RUNNING.import(py, "asyncio", "get_running_loop")?.call0()
}

/// What the loop calls when it was woken.
#[pyclass(frozen, module = "distkv._native")]
struct Drain(Receiver<Option<Settle>>);

#[pymethods]
impl Drain {
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        for item in self.0.take() {
            if let Some(settle) = item {
                settle(py);
            } else {
                // The socket is closed with this, which is the loop's alone.
                let fd = self.0.descriptor();
                running_loop(py)?.call_method1(intern!(py, "remove_reader"), (fd,))?;
            }
        }
        Ok(())
    }
}

/// What a future calls when it is done.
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

/// Tells a future what it has come to, unless somebody has.
fn settle<T: Send + 'static>(
    future: &Bound<'_, PyAny>,
    result: Result<T>,
    show: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>>,
) -> PyResult<()> {
    let py = future.py();
    if future.call_method0(intern!(py, "done"))?.is_truthy()? {
        // It may be a node, which must not be closed with the GIL.
        py.detach(|| discard(result));
        return Ok(());
    }
    match raise(py, result).and_then(|result| show(py, result)) {
        Ok(value) => future.call_method1(intern!(py, "set_result"), (value,))?,
        Err(error) => future.call_method1(intern!(py, "set_exception"), (error.into_value(py),))?,
    };
    Ok(())
}
