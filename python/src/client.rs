//! `distkv.Client`: its lifecycle, and blocking or asyncio dispatch. Other modules add the operations.

use std::sync::Arc;

use kvcore::api::{self, Op};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::connection::Connection;
use crate::convert::{self, argument};
use crate::runtime::bridge::Bridges;
use crate::runtime::errors::guard;
use crate::runtime::handle::{Handle, Resource, ensure_open, get};
use crate::runtime::wait::wait;

/// A key-value client, created by `connect`, `open` or `Node.client`. Any number of threads may use it at once.
///
/// Keys have 1 byte to 16 KiB, values up to 8 MiB; both are bytes, any other buffer, or str, which is taken
/// as UTF-8. `timeout` is seconds, a timedelta or text such as "250ms";
/// None means the client's timeout, 5 s by default.
///
/// It is a `MutableMapping` of the whole store, and `distkv.Map` is one of a prefix. Unlike a dict, a client is
/// always true, is hashable, and equals no other client.
///
///     >>> db["fruit"] = "apple"
///     >>> db["fruit"], "fruit" in db, list(db)
///     (b'apple', True, [b'fruit'])
///     >>> del db["fruit"]
#[pyclass(frozen, mapping, module = "distkv", weakref)]
pub struct Client {
    handle: Arc<Handle<Connection>>,
    /// Set for an asyncio client: delivers results to the running event loop.
    bridges: Option<Arc<Bridges>>,
    /// Set by `connect`: what another process needs to open the same store.
    origin: Option<Arc<Py<PyAny>>>,
}

impl Client {
    /// Creates a blocking client.
    pub fn new(connection: Connection) -> Client {
        Client { handle: Handle::new(connection), bridges: None, origin: None }
    }

    /// Lets the client be pickled. `origin` is a `distkv._pickling.Origin`.
    pub fn with_origin(self, origin: Py<PyAny>) -> Client {
        Client { origin: Some(Arc::new(origin)), ..self }
    }

    /// Another reference to this client; closing either closes both.
    pub fn share(&self) -> Client {
        Client {
            handle: Arc::clone(&self.handle),
            bridges: self.bridges.clone(),
            origin: self.origin.clone(),
        }
    }

    /// The connection; see [`Handle::get`].
    pub fn connection(&self, py: Python<'_>) -> PyResult<Connection> {
        get(py, &self.handle)
    }

    /// Runs an operation and converts its result with `to_py`. An asyncio client returns a future instead.
    pub fn call<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce(&api::Client) -> Op<T> + Send,
        to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let connection = self.connection(py)?;
        self.run(py, move || start(connection.client()), to_py)
    }

    /// Like [`call`](Client::call), for an operation of a watch, lease or lock, which may outlive the connection.
    pub fn run<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce() -> Op<T> + Send,
        to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        match &self.bridges {
            None => Ok(to_py(py, wait(py, start)?)?.into_bound(py)),
            Some(bridges) => bridges.begin(py, start, to_py),
        }
    }

    /// Like [`run`](Client::run) inside [`guard`], for an operation on a handle's resource that returns None.
    pub fn run_on<'py, R: Resource>(
        &self,
        py: Python<'py>,
        handle: &Handle<R>,
        start: impl FnOnce(&R) -> Op<()> + Send,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let resource = get(py, handle)?;
            self.run(py, move || start(&resource), |py, ()| Ok(py.None()))
        })
    }

    /// See [`Handle::check`].
    pub fn check(&self) -> api::Result<()> {
        self.handle.check()
    }

    /// Whether calls return their results, and not futures.
    pub fn is_blocking(&self) -> bool {
        self.bridges.is_none()
    }
}

#[pymethods]
impl Client {
    /// Closes the client; calls in flight and later ones raise ClosedError or CancelledError. Closing twice is not
    /// an error.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || self.handle.close(py))
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || ensure_open(py, &slf.get().handle).map(|()| slf))
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(slf: &Bound<'_, Self>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        let py = slf.py();
        let released = guard(py, || match _exception.iter().all(|item| item.is_none()) {
            true => Ok(()),
            false => py
                .import("distkv._attempts")?
                .call_method1("leave_client", (slf, _exception))
                .map(drop),
        });
        released.and(slf.get().close(py))
    }

    /// A view of this client whose calls return futures of the running event loop.
    fn _awaiting(&self) -> Client {
        let bridges = Some(self.bridges.clone().unwrap_or_default());
        Client { bridges, ..self.share() }
    }

    /// A blocking client that reads one instant; for `Snapshot`.
    fn _snapshot<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let connection = self.connection(py)?;
            self.call(
                py,
                move |client| client.snapshot(options),
                move |py, snapshot| object(py, Client::new(connection.with_snapshot(snapshot))),
            )
        })
    }

    /// None unless it is from `connect`.
    fn _origin(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.origin.as_ref().map(|origin| origin.clone_ref(py))
    }

    /// Whether its node or shared store has `local_reads`.
    fn _has_local_reads(&self, py: Python<'_>) -> PyResult<bool> {
        guard(py, || Ok(self.connection(py)?.client().has_local_reads()))
    }

    fn __repr__(&self) -> &'static str {
        if self.handle.is_open() { "<distkv.Client>" } else { "<distkv.Client closed>" }
    }
}

/// Converts a value to a Python object.
pub fn object<'py, T: IntoPyObjectExt<'py>>(py: Python<'py>, value: T) -> PyResult<Py<PyAny>> {
    value.into_py_any(py)
}

/// [`object`] for a plain Rust value, usable as the `to_py` of [`Client::call`].
pub fn plain_object<T: for<'py> IntoPyObject<'py>>(
    py: Python<'_>,
    value: T,
) -> PyResult<Py<PyAny>> {
    object(py, value)
}
