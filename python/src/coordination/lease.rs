//! `distkv.Lease`, and the methods `lease` and `revoke_lease` of `distkv.Client`.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{self, LeaseId, LeaseOptions, Result};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyInt, PyTuple};

use crate::client::{Client, object};
use crate::convert::{self, argument};
use crate::coordination::renewable::{
    DEFAULT_TTL, exit, has_class, keep, native_handle, wait_at_exit, wait_lost,
};
use crate::runtime::errors::{guard, raise};
use crate::runtime::handle::{Handle, Resource, get};

impl Resource for api::Lease {
    const NAME: &'static str = "lease";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        wait_at_exit(self.revoke());
        Ok(())
    }
}

/// Converts a lease or its id.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` for a negative id.
pub fn lease_id(arg: &Bound<'_, PyAny>) -> PyResult<LeaseId> {
    if arg.is_instance_of::<PyInt>() && !arg.is_instance_of::<PyBool>() {
        return convert::number(arg.py(), "lease", arg.extract()?).map(LeaseId);
    }
    match native_handle(arg)?.cast::<Lease>() {
        Ok(lease) => Ok(LeaseId(lease.get().id)),
        Err(_) => convert::wrong_type("lease must be a distkv.Lease or its id", arg),
    }
}

/// Keeps the keys that are put with `lease=` alive; `Client.lease` creates it. Any thread may use it.
///
/// It is renewed in the background, without the GIL, until it is revoked or its client is closed. Leaving its
/// `with` block revokes it.
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Lease {
    handle: Arc<Handle<api::Lease>>,
    /// Keeps the client open.
    client: Client,
    /// The lease's id, which another process may pass as `lease=` or to `Client.revoke_lease`.
    #[pyo3(get)]
    id: u64,
    /// The lease's TTL in seconds.
    #[pyo3(get)]
    ttl: f64,
}

impl Drop for Lease {
    fn drop(&mut self) {
        // The wrapper of `distkv.aio` does this instead, so that the result of a cancelled call is not kept.
        if self.client.is_blocking() {
            self._keep_if_held();
        }
    }
}

#[pymethods]
impl Lease {
    /// Whether the lease may have ended: it was revoked, its client was closed, or no renewal was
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
        wait_lost(py, &self.handle, timeout, api::Lease::is_lost, api::Lease::lost)
    }

    /// Restarts the TTL, as `manual_renewal=True` requires. NotFoundError if the lease may have been lost.
    fn renew<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lease::renew)
    }

    /// Ends the lease and waits until its keys are deleted. Revoking twice is not an error.
    fn revoke<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lease::revoke)
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || raise(py, get(py, &slf.get().handle)?.enter()).map(|()| slf))
    }

    #[pyo3(signature = (*exception))]
    fn __exit__(&self, py: Python<'_>, exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        guard(py, || match exit(&self.handle, exception, api::Lease::revoke) {
            Err(error) if has_class(py, &error, "ClosedError")? => Ok(()),
            ended => ended,
        })
    }

    /// A future that completes when the lease is lost, for `distkv.aio`.
    fn _lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Lease::lost)
    }

    /// Called when the program drops its last reference.
    fn _keep_if_held(&self) {
        if self.handle.get().is_ok_and(|lease| !lease.is_over()) {
            keep(&self.handle, &self.client, api::Lease::is_over);
        }
    }

    fn __repr__(&self) -> String {
        // Without the id, which gives control over the lease.
        format!("<distkv.Lease ttl={}>", self.ttl)
    }
}

#[pymethods]
impl Client {
    /// Creates a `Lease`. Its keys are deleted when it is revoked, or `ttl` after its last renewal.
    ///
    /// ttl: seconds, a timedelta or text such as "5s"; at least 0.1 seconds.
    /// manual_renewal: only `Lease.renew` renews it, so a holder that hangs loses it.
    ///
    ///     >>> with db.lease(ttl=10) as lease:
    ///     ...     revision = db.put("workers/a", "10.0.0.1:80", lease=lease)
    ///     >>> "workers/a" in db
    ///     False
    #[pyo3(
        signature = (ttl=DEFAULT_TTL, *, timeout=None, manual_renewal=false),
        text_signature = "($self, ttl=10.0, *, timeout=None, manual_renewal=False)"
    )]
    fn lease<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::ttl)] ttl: Duration,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
        #[pyo3(from_py_with = argument::manual_renewal)] manual_renewal: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let mut options = LeaseOptions::default();
            let client = self.share();
            options.timeout = convert::options(py, timeout)?.timeout;
            options.manual_renewal = manual_renewal;
            self.call(
                py,
                move |client| client.lease(ttl, options),
                move |py, lease| {
                    let id = lease.id().0;
                    let ttl = lease.ttl().as_secs_f64();
                    object(py, Lease { handle: Handle::new(lease), client, id, ttl })
                },
            )
        })
    }

    /// Revokes a lease of any process, given its id, and waits until its keys are deleted. Revoking a lease
    /// that has ended is not an error.
    #[pyo3(signature = (lease, *, timeout=None))]
    fn revoke_lease<'py>(
        &self,
        py: Python<'py>,
        lease: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let id = lease_id(lease)?;
            let options = convert::options(py, timeout)?;
            self.call(py, move |client| client.revoke_lease(id, options), |py, ()| Ok(py.None()))
        })
    }
}
