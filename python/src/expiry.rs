//! The arguments `ttl`, `lease` and `fence`, and the methods `ttl` and `set_ttl` of `distkv.Client`.

use std::time::Duration;

use kvcore::api::{self, Expiry, Fence, LeaseId};
use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyBytes, PyDict, PyInt, PyType};

use crate::argument;
use crate::client::{Client, number, object};
use crate::convert::{self, wrong_type};
use crate::errors::{guard, raise};
use crate::lease::Lease;
use crate::lock::Lock;

/// The TTL of a lease or lock if none is given.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// Converts a TTL given in any form of [`convert::duration`].
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` if it is not positive or too long.
pub fn ttl(given: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let py = given.py();
    match convert::duration(given) {
        Ok(seconds) if !given.is_instance_of::<PyBool>() => {
            raise(py, api::ttl_from_seconds(seconds))
        }
        Err(error) if !error.is_instance_of::<PyTypeError>(py) => Err(error),
        _ => convert::not_a_duration("ttl must be", given),
    }
}

/// Converts a lease or its id.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` for a negative id.
pub fn lease(given: &Bound<'_, PyAny>) -> PyResult<LeaseId> {
    if given.is_instance_of::<PyInt>() && !given.is_instance_of::<PyBool>() {
        return convert::number(given.py(), "lease", given.extract()?).map(LeaseId);
    }
    match unwrapped(given)?.cast::<Lease>() {
        Ok(lease) => Ok(LeaseId(lease.get().id)),
        Err(_) => wrong_type("lease must be a distkv.Lease or its id", given),
    }
}

/// Converts the arguments `ttl`, `lease` and `keep_ttl` of a put.
///
/// # Errors
/// As [`ttl`] and [`lease`]; `InvalidArgument` if more than one is given.
pub fn expiry(
    py: Python<'_>,
    given_ttl: Option<&Bound<'_, PyAny>>,
    given_lease: Option<&Bound<'_, PyAny>>,
    keep_ttl: bool,
) -> PyResult<Expiry> {
    let expiry = Expiry::new(given_ttl.map(ttl).transpose()?, given_lease.map(lease).transpose()?);
    raise(py, expiry.and_then(|expiry| expiry.keeping(keep_ttl)))
}

/// Converts the arguments `ttl` and `keep_ttl` of an increment or an update.
///
/// # Errors
/// As [`ttl`].
pub fn ttl_options(
    given_ttl: Option<&Bound<'_, PyAny>>,
    keep_ttl: Option<bool>,
) -> PyResult<api::TtlOptions> {
    Ok(api::TtlOptions { ttl: given_ttl.map(ttl).transpose()?, keep_ttl })
}

/// Converts the last item of `("put", key, value, {"ttl": .., "lease": ..})`.
///
/// # Errors
/// `TypeError` for an unknown key; as [`expiry`].
pub fn from_dict(given: &Bound<'_, PyDict>) -> PyResult<Expiry> {
    let known = [given.get_item("ttl")?, given.get_item("lease")?, given.get_item("keep_ttl")?];
    if given.len() > known.iter().flatten().count() {
        let keys = given.keys().repr()?;
        let message = format!("the options of a put are `ttl`, `lease` and `keep_ttl`, not {keys}");
        return Err(PyTypeError::new_err(message));
    }
    let [ttl, lease, keep] = known.map(|value| value.filter(|value| !value.is_none()));
    expiry(
        given.py(),
        ttl.as_ref(),
        lease.as_ref(),
        keep.as_ref().map_or(Ok(false), argument::keep_ttl)?,
    )
}

/// Converts a lock or a `distkv.Fence`.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` for a negative token.
pub fn fence(given: &Bound<'_, PyAny>) -> PyResult<Fence> {
    let py = given.py();
    if let Ok(lock) = unwrapped(given)?.cast::<Lock>() {
        return Ok(lock.get().fence.clone());
    }
    if !given.is_instance(fence_class(py)?)? {
        return wrong_type("fence must be a distkv.Lock or a distkv.Fence", given);
    }
    let (key, token): (Bound<'_, PyAny>, i64) =
        given.extract().map_err(|error| argument::named(py, "fence", error))?;
    Ok(Fence { key: convert::bytes("key", &key)?, token: convert::number(py, "token", token)? })
}

/// Builds a `distkv.Fence`.
pub fn fence_record<'py>(py: Python<'py>, fence: &Fence) -> PyResult<Bound<'py, PyAny>> {
    fence_class(py)?.call1((PyBytes::new(py, &fence.key), fence.token))
}

fn fence_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "distkv._coordination", "Fence")
}

/// The native handle inside a lease, lock or job of `distkv.aio`; any other object unchanged.
pub fn unwrapped<'py>(given: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    Ok(given.getattr_opt(intern!(given.py(), "_native"))?.unwrap_or_else(|| given.clone()))
}

#[pymethods]
impl Client {
    /// Returns when a key expires, as a `Ttl`, or None if the key is absent.
    ///
    ///     >>> revision = db.put("session/7", "ada", ttl=300)
    ///     >>> 0 < db.ttl("session/7").remaining <= 300
    ///     True
    #[pyo3(signature = (key, *, timeout=None))]
    fn ttl<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        guard(py, || {
            let (key, options) = (convert::bytes("key", key)?, convert::options(py, timeout)?);
            self.call(
                py,
                move |client| client.ttl(key, options),
                |py, found| {
                    let Some(found) = found else { return Ok(py.None()) };
                    let remaining = found.remaining.map(|remaining| remaining.as_secs_f64());
                    let class = CLASS.import(py, "distkv._coordination", "Ttl")?;
                    object(py, class.call1((remaining, found.leased, found.revision))?)
                },
            )
        })
    }

    /// Gives a key a new TTL, in seconds, as a timedelta or as text such as "5s"; None removes its TTL.
    /// Returns whether the key
    /// exists. The value and revision do not change, and watches get no event.
    ///
    ///     >>> revision = db.put("session/7", "ada", ttl=300)
    ///     >>> db.set_ttl("session/7", None), db.ttl("session/7").remaining
    ///     (True, None)
    #[pyo3(signature = (key, ttl, *, if_revision=None, timeout=None))]
    fn set_ttl<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        ttl: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::if_revision)] if_revision: Option<i64>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let (key, ttl) = (convert::bytes("key", key)?, ttl.map(self::ttl).transpose()?);
            let options = convert::condition(py, timeout, if_revision, false)?;
            self.call(py, move |client| client.set_ttl(key, ttl, options), number)
        })
    }
}
