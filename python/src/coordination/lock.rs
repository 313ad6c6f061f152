//! `distkv.Lock`, and the methods of `distkv.Client` for locks and elections.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{self, Fence, LockOptions, Result};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyTuple, PyType};

use crate::client::{Client, object, plain_object};
use crate::convert::{self, argument};
use crate::coordination::renewable::{
    DEFAULT_TTL, exit, keep, native_handle, wait_at_exit, wait_lost,
};
use crate::runtime::errors::{guard, raise};
use crate::runtime::handle::{Handle, Resource, get};

impl Resource for api::Lock {
    const NAME: &'static str = "lock";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        wait_at_exit(self.release());
        Ok(())
    }
}

/// The default of `fence`. Signatures show it as `...`.
pub const NO_FENCE: Option<&Bound<'_, PyAny>> = None;

/// Extracts a `fence` that the caller has passed.
///
/// # Errors
/// `TypeError` for None, which is what a failed `try_lock` returns.
pub fn given_fence<'a, 'py>(arg: &'a Bound<'py, PyAny>) -> PyResult<Option<&'a Bound<'py, PyAny>>> {
    if arg.is_none() {
        return Err(PyTypeError::new_err(
            "fence must be a lock, not None; check that the lock was acquired, or omit the argument",
        ));
    }
    Ok((!arg.is(arg.py().Ellipsis())).then_some(arg))
}

/// Converts a lock or a `distkv.Fence`.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` for a negative token.
pub fn fence(arg: &Bound<'_, PyAny>) -> PyResult<Fence> {
    let py = arg.py();
    if let Ok(lock) = native_handle(arg)?.cast::<Lock>() {
        return Ok(lock.get().fence.clone());
    }
    if !arg.is_instance(fence_class(py)?)? {
        return convert::wrong_type("fence must be a distkv.Lock or a distkv.Fence", arg);
    }
    let (key, token): (Bound<'_, PyAny>, i64) =
        arg.extract().map_err(|error| argument::named(py, "fence", error))?;
    Ok(Fence { key: convert::bytes("key", &key)?, token: convert::number(py, "token", token)? })
}

/// Builds a `distkv.Fence`.
fn fence_record<'py>(py: Python<'py>, fence: &Fence) -> PyResult<Bound<'py, PyAny>> {
    fence_class(py)?.call1((PyBytes::new(py, &fence.key), fence.token))
}

fn fence_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "distkv._coordination", "Fence")
}

/// An acquired lock, or the leadership of an election; `Client.lock`, `try_lock` and `campaign` return it.
/// Any thread may use it.
///
/// It is renewed in the background, without the GIL, until it is released or its client is closed. It can be
/// lost at any time, so pass it as `fence=` to the writes that it protects. Leaving its `with` block releases
/// it, and raises ConflictError if it was lost.
///
/// It is one acquisition, so a second `with` block raises InvalidArgumentError. `Mutex` is reusable.
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Lock {
    handle: Arc<Handle<api::Lock>>,
    /// Keeps the client open.
    client: Client,
    /// Kept outside the handle, because it stays valid as data in a forked child.
    fence: Fence,
}

impl Lock {
    fn new(client: Client, lock: api::Lock) -> Lock {
        Lock { fence: lock.fence(), handle: Handle::new(lock), client }
    }
}

fn options(label: Option<String>, manual_renewal: bool) -> LockOptions {
    let mut options = LockOptions::default();
    options.label = label;
    options.manual_renewal = manual_renewal;
    options
}

impl Drop for Lock {
    fn drop(&mut self) {
        // The wrapper of `distkv.aio` does this instead, so that the result of a cancelled call is not kept.
        if self.client.is_blocking() {
            self._keep_if_held();
        }
    }
}

#[pymethods]
impl Lock {
    /// The fencing token, which is greater than that of every earlier holder.
    #[getter]
    fn token(&self) -> api::Revision {
        self.fence.token
    }

    /// The lock as a `Fence`: plain data that another process can pass as `fence=`.
    #[getter]
    fn fence<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || fence_record(py, &self.fence))
    }

    /// Whether the lock may have been lost: it was released, its client was closed, or no renewal was
    /// confirmed for a whole TTL. Once true, it stays true.
    #[getter]
    fn lost(&self, py: Python<'_>) -> PyResult<bool> {
        guard(py, || Ok(get(py, &self.handle)?.is_lost()))
    }

    /// Waits until `lost` is true, for at most `timeout` seconds (None: no limit), and returns `lost`.
    #[pyo3(signature = (timeout=None))]
    fn wait_lost(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<bool> {
        wait_lost(py, &self.handle, timeout, api::Lock::is_lost, api::Lock::lost)
    }

    /// Restarts the TTL, as `manual_renewal=True` requires. ConflictError if the lock may have been lost.
    fn renew<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lock::renew)
    }

    /// Releases the lock, and returns whether it was still held.
    fn release<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let lock = get(py, &self.handle)?;
            self.client.run(py, move || lock.release(), plain_object)
        })
    }

    /// Gives up the leadership of an election; the same as `release`.
    fn resign<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.release(py)
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || raise(py, get(py, &slf.get().handle)?.enter()).map(|()| slf))
    }

    #[pyo3(signature = (*exception))]
    fn __exit__(&self, py: Python<'_>, exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        guard(py, || exit(&self.handle, exception, api::Lock::leave))
    }

    /// The end of an `async with` block, for `distkv.aio`.
    fn _leave<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lock::leave)
    }

    /// A future that completes when the lock is lost, for `distkv.aio`.
    fn _lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lock::lost)
    }

    /// Called when the program drops its last reference.
    fn _keep_if_held(&self) {
        if let Ok(lock) = self.handle.get()
            && !lock.is_lost()
        {
            lock.release_at_close();
            keep(&self.handle, &self.client, api::Lock::is_lost);
        }
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let key = PyBytes::new(py, &self.fence.key).repr()?;
        Ok(format!("<distkv.Lock key={key} token={}>", self.fence.token))
    }
}

#[pymethods]
impl Client {
    /// Waits for a lock and returns it as a `Lock`. Locks are not reentrant.
    ///
    /// ttl: how long the lock outlasts a holder that has crashed; a duration as for `put`, at least 0.1 seconds.
    /// timeout: seconds to wait, then ConflictError, which names the holder. None: no limit.
    /// label: up to 256 bytes of text that describe this holder, besides its host and process id.
    /// manual_renewal: only `Lock.renew` renews it, so a holder that hangs loses it.
    ///
    ///     >>> with db.lock("reindex", ttl=10) as lock:
    ///     ...     revision = db.put("index/state", "done", fence=lock)
    #[pyo3(
        signature = (name, *, ttl=DEFAULT_TTL, timeout=None, label=None, manual_renewal=false),
        text_signature = "($self, name, *, ttl=10.0, timeout=None, label=None, manual_renewal=False)"
    )]
    fn lock<'py>(
        &self,
        py: Python<'py>,
        name: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::ttl)] ttl: Duration,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
        #[pyo3(from_py_with = argument::label)] label: Option<String>,
        #[pyo3(from_py_with = argument::manual_renewal)] manual_renewal: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let name = convert::bytes("name", name)?;
            let client = self.share();
            let wait = convert::options(py, timeout)?.timeout;
            self.call(
                py,
                move |client| client.lock(name, ttl, wait, options(label, manual_renewal)),
                move |py, lock| object(py, Lock::new(client, lock)),
            )
        })
    }

    /// Like `lock`, but returns None instead of waiting if the lock is held.
    ///
    ///     >>> with db.try_lock("reindex"):
    ///     ...     db.try_lock("reindex") is None
    ///     True
    #[pyo3(
        signature = (name, *, ttl=DEFAULT_TTL, label=None, manual_renewal=false),
        text_signature = "($self, name, *, ttl=10.0, label=None, manual_renewal=False)"
    )]
    fn try_lock<'py>(
        &self,
        py: Python<'py>,
        name: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::ttl)] ttl: Duration,
        #[pyo3(from_py_with = argument::label)] label: Option<String>,
        #[pyo3(from_py_with = argument::manual_renewal)] manual_renewal: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let name = convert::bytes("name", name)?;
            let client = self.share();
            self.call(
                py,
                move |client| client.try_lock(name, ttl, options(label, manual_renewal)),
                move |py, lock| object(py, lock.map(|lock| Lock::new(client, lock))),
            )
        })
    }

    /// Waits until elected, and returns the leadership as a `Lock`. `value`, usually the candidate's address,
    /// is what `leader` and `observe` report. The other arguments are as for `lock`.
    ///
    ///     >>> leadership = db.campaign("scheduler", "10.0.0.1:80")
    ///     >>> db.leader("scheduler").value
    ///     b'10.0.0.1:80'
    ///     >>> leadership.resign(), db.leader("scheduler")
    ///     (True, None)
    #[pyo3(
        signature = (name, value, *, ttl=DEFAULT_TTL, timeout=None, manual_renewal=false),
        text_signature = "($self, name, value, *, ttl=10.0, timeout=None, manual_renewal=False)"
    )]
    fn campaign<'py>(
        &self,
        py: Python<'py>,
        name: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::ttl)] ttl: Duration,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
        #[pyo3(from_py_with = argument::manual_renewal)] manual_renewal: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let name = convert::bytes("name", name)?;
            let value = convert::bytes("value", value)?;
            let wait = convert::options(py, timeout)?.timeout;
            let client = self.share();
            self.call(
                py,
                move |client| {
                    client.campaign(name, value, ttl, wait, options(None, manual_renewal))
                },
                move |py, lock| object(py, Lock::new(client, lock)),
            )
        })
    }

    /// Returns the leader of an election as an `Entry` whose revision is its token, or None if there is none.
    #[pyo3(signature = (name, *, timeout=None))]
    fn leader<'py>(
        &self,
        py: Python<'py>,
        name: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let name = convert::bytes("name", name)?;
            let options = convert::options(py, timeout)?;
            self.call(
                py,
                move |client| client.leader(name, options),
                |py, entry| object(py, entry.map(|entry| convert::entry(py, &entry)).transpose()?),
            )
        })
    }
}
