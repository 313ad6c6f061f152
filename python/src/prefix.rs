//! The methods of `distkv.Client` that act on all keys with a prefix.

use pyo3::prelude::*;

use crate::argument;
use crate::client::{Client, number};
use crate::convert;
use crate::errors::guard;

#[pymethods]
impl Client {
    /// Returns the number of keys with a prefix; without one, of all keys. Like a scan, it is not a snapshot.
    /// `consistency` and `prefer` are as for `get`, and `timeout` applies to each page.
    ///
    ///     >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace", "visits": "3"})
    ///     >>> db.count("user/"), db.count()
    ///     (2, 3)
    #[pyo3(signature = (prefix=None, *, consistency="linearizable", prefer="leader", timeout=None))]
    fn count<'py>(
        &self,
        py: Python<'py>,
        prefix: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = prefix.map(|prefix| convert::bytes("prefix", prefix)).transpose()?;
            let options = convert::reading(py, timeout, consistency, prefer)?;
            self.call(py, move |client| client.count(prefix.unwrap_or_default(), options), number)
        })
    }

    /// Deletes the keys with a prefix and returns their number. It is not atomic: after an error, some may
    /// be deleted. An empty prefix needs `allow_all=True`. `timeout` applies to each page.
    ///
    ///     >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace", "visits": "3"})
    ///     >>> db.delete_prefix("user/"), list(db)
    ///     (2, [b'visits'])
    #[pyo3(signature = (prefix, *, allow_all=false, timeout=None))]
    fn delete_prefix<'py>(
        &self,
        py: Python<'py>,
        prefix: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::allow_all)] allow_all: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = convert::bytes("prefix", prefix)?;
            let options = convert::options(py, timeout)?;
            self.call(py, move |client| client.delete_prefix(prefix, allow_all, options), number)
        })
    }
}
