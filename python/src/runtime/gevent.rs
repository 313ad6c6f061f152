//! Waits by switching to the hub of gevent or eventlet, so that the thread's other greenlets run. `distkv._gevent` and
//! `distkv._eventlet` are the Python half.
//!
//! The switch happens beneath Rust frames, and greenlets resume in any order. That is sound under these rules:
//!
//! - It never happens inside `detach`, which saves and restores pyo3's attach count and the thread state. Elsewhere
//!   that count and the one in `thread_exit` are only incremented and decremented, so the order does not matter.
//! - It never happens with a lock held, in a `Drop`, or while a `PyOnceLock` is being initialized.
//! - The stack of a suspended greenlet is overwritten, so other threads get only `'static` data.

use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{Error, Kind, Op, Process};
use parking_lot::Mutex;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;

use crate::runtime::errors::{exception, guard, raise};
use crate::runtime::wakeup::Receiver;

/// Whether the program has imported gevent or eventlet. Programs without greenlets pay one lookup.
pub fn is_imported(py: Python<'_>) -> PyResult<bool> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    let modules = MODULES.import(py, "sys", "modules")?;
    Ok(modules.contains(intern!(py, "greenlet"))?
        && (modules.contains(intern!(py, "gevent"))?
            || modules.contains(intern!(py, "eventlet"))?))
}

/// The hub of the calling thread.
pub struct Hub<'py> {
    /// The `Waiters` of either module.
    waiters: Bound<'py, PyAny>,
    wakeups: Bound<'py, Wakeups>,
}

impl<'py> Hub<'py> {
    /// The hub, if there is one and the caller may switch to it.
    pub fn current(py: Python<'py>) -> PyResult<Option<Hub<'py>>> {
        static CURRENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        if !is_imported(py)? {
            return Ok(None);
        }
        let waiters = CURRENT.import(py, "distkv._gevent", "current")?.call0()?;
        if waiters.is_none() {
            return Ok(None);
        }
        let wakeups = waiters.getattr(intern!(py, "wakeups"))?.cast_into()?;
        Ok(Some(Hub { waiters, wakeups }))
    }

    /// Suspends the greenlet until the operation is complete or about `timeout` has passed.
    ///
    /// # Errors
    /// An exception thrown into the greenlet, such as `gevent.Timeout`; `Forked` if it resumes in a forked child.
    pub fn wait<T: Send + 'static>(&self, op: &Op<T>, timeout: Option<Duration>) -> PyResult<()> {
        let (waiter, wake) = self.waiter()?;
        op.on_ready(wake);
        self.suspend(&waiter, timeout)
    }

    /// Suspends the greenlet for about `duration`.
    ///
    /// # Errors
    /// As [`wait`](Hub::wait).
    pub fn sleep(&self, duration: Duration) -> PyResult<()> {
        self.suspend(&self.waiter()?.0, Some(duration))
    }

    /// Whether the process has forked since the hub was looked up. Its operations then belong to the parent.
    pub fn is_inherited(&self) -> bool {
        !self.wakeups.get().process.is_current()
    }

    /// A new waiter, and a function with which any thread wakes it.
    fn waiter(&self) -> PyResult<(Bound<'py, PyAny>, impl FnOnce() + Send + use<>)> {
        let waiter = self.waiters.call_method0(intern!(self.waiters.py(), "new_waiter"))?;
        let sender = self.wakeups.get().receiver.sender();
        let sent = waiter.clone().unbind();
        Ok((waiter, move || sender.send(sent)))
    }

    fn suspend(&self, waiter: &Bound<'py, PyAny>, timeout: Option<Duration>) -> PyResult<()> {
        let py = waiter.py();
        let seconds = timeout.map(|timeout| timeout.as_secs_f64());
        self.waiters.call_method1(intern!(py, "wait"), (waiter, seconds))?;
        if self.is_inherited() {
            return Err(exception(py, &Error::new(Kind::Forked, "the call began before a fork")));
        }
        Ok(())
    }
}

/// Runs blocking work without the GIL, and under gevent on another thread. It cannot be cancelled.
///
/// # Errors
/// An exception thrown into the greenlet, once the work is done.
pub fn run_blocking<T: Send + 'static>(
    py: Python<'_>,
    work: impl FnOnce() -> T + Send + 'static,
) -> PyResult<T> {
    let Ok(Some(hub)) = Hub::current(py) else { return Ok(py.detach(work)) };
    let Ok((waiter, wake)) = hub.waiter() else { return Ok(py.detach(work)) };
    // Shared, so that the work can be done here if no thread starts.
    let work = Arc::new(Mutex::new(Some(work)));
    let run = move || {
        let work = work.lock().take();
        work.map(|work| work())
    };
    let run_here = run.clone();
    let thread = std::thread::Builder::new().name("distkv-blocking".into()).spawn(move || {
        kvcore::api::block_signals();
        let _wake = OnDrop(Some(wake));
        run()
    });
    let result = match thread {
        Err(_) => py.detach(run_here),
        Ok(thread) => {
            let waited = hub.suspend(&waiter, None);
            if waited.is_err() && !hub.is_inherited() {
                // After a second exception, `join` blocks.
                drop(hub.suspend(&waiter, None));
            }
            if hub.is_inherited() {
                std::mem::forget(thread);
                waited.map(|()| None)?
            } else {
                let joined = py.detach(|| thread.join());
                waited.map(|()| joined.ok().flatten())?
            }
        }
    };
    result.ok_or_else(|| exception(py, &Error::internal("a blocking call panicked")))
}

/// Calls a function when dropped, also by a panic.
struct OnDrop<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        if let Some(function) = self.0.take() {
            function();
        }
    }
}

/// The waiters of one hub that are ready to resume.
#[pyclass(frozen, module = "distkv._native")]
pub struct Wakeups {
    receiver: Receiver<Py<PyAny>>,
    process: Process,
}

#[pymethods]
impl Wakeups {
    #[new]
    fn new(py: Python<'_>) -> PyResult<Wakeups> {
        Ok(Wakeups { receiver: raise(py, Receiver::new())?, process: Process::current() })
    }

    /// Whether this was created before a fork. Reading the socket would then take the parent's wakeups.
    #[getter]
    fn inherited(&self) -> bool {
        !self.process.is_current()
    }

    /// The descriptor that becomes readable when `resume` has work.
    fn fileno(&self) -> RawFd {
        self.receiver.descriptor()
    }

    /// Switches to each ready waiter. In Python, a signal handler's exception could end this loop and lose the rest.
    fn resume(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || {
            let mut resumed = Ok(());
            for waiter in self.receiver.take() {
                let switched = waiter.call_method1(py, intern!(py, "switch"), (py.None(),));
                resumed = resumed.and(switched.map(drop));
            }
            resumed
        })
    }
}
