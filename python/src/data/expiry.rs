//! The expiry arguments of writes, and the methods `ttl` and `set_ttl` of `distkv.Client`.

use kvcore::api::{self, Expiry};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyType};

use crate::client::{Client, object, plain_object};
use crate::convert::{self, argument};
use crate::coordination::lease::lease_id;
use crate::runtime::errors::{guard, raise};

/// Converts the arguments `ttl`, `lease` and `keep_ttl` of a put.
///
/// # Errors
/// As [`argument::ttl`] and [`lease_id`]; `InvalidArgument` if more than one is given.
pub fn expiry(
    py: Python<'_>,
    ttl: Option<&Bound<'_, PyAny>>,
    lease: Option<&Bound<'_, PyAny>>,
    keep_ttl: bool,
) -> PyResult<Expiry> {
    let expiry = Expiry::new(ttl.map(argument::ttl).transpose()?, lease.map(lease_id).transpose()?);
    raise(py, expiry.and_then(|expiry| expiry.keeping(keep_ttl)))
}

/// Converts the arguments `ttl` and `keep_ttl` of an increment or an update.
///
/// # Errors
/// As [`argument::ttl`].
pub fn ttl_options(
    ttl: Option<&Bound<'_, PyAny>>,
    keep_ttl: Option<bool>,
) -> PyResult<api::TtlOptions> {
    Ok(api::TtlOptions { ttl: ttl.map(argument::ttl).transpose()?, keep_ttl })
}

/// Converts the last item of `("put", key, value, {"ttl": .., "lease": ..})`.
///
/// # Errors
/// `TypeError` for an unknown key; as [`expiry`].
pub fn from_dict(arg: &Bound<'_, PyDict>) -> PyResult<Expiry> {
    let known = [arg.get_item("ttl")?, arg.get_item("lease")?, arg.get_item("keep_ttl")?];
    if arg.len() > known.iter().flatten().count() {
        let keys = arg.keys().repr()?;
        let message = format!("the options of a put are `ttl`, `lease` and `keep_ttl`, not {keys}");
        return Err(PyTypeError::new_err(message));
    }
    let [ttl, lease, keep] = known.map(|value| value.filter(|value| !value.is_none()));
    expiry(
        arg.py(),
        ttl.as_ref(),
        lease.as_ref(),
        keep.as_ref().map_or(Ok(false), argument::keep_ttl)?,
    )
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
            let key = convert::bytes("key", key)?;
            let options = convert::options(py, timeout)?;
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
    /// Returns whether the key exists. The value and revision do not change, and watches get no event.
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
            let key = convert::bytes("key", key)?;
            let ttl = ttl.map(argument::ttl).transpose()?;
            let options = convert::write_options(py, timeout, if_revision, false)?;
            self.call(py, move |client| client.set_ttl(key, ttl, options), plain_object)
        })
    }
}
