//! `distkv.Client` as a mapping from keys to values. `distkv._client_mapping` adds the other methods.

use kvcore::api::{self, Bytes, Entry, Limits, Op};
use pyo3::exceptions::{PyKeyError, PyUnicodeEncodeError};
use pyo3::prelude::*;

use crate::client::{Client, plain_object};
use crate::convert;
use crate::data::scan::Scan;
use crate::runtime::errors::guard;

#[pymethods]
impl Client {
    fn __getitem__<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let value = self.get(py, key, None, "linearizable", "leader", true, None)?;
        if value.is_none() { Err(PyKeyError::new_err(key.clone().unbind())) } else { Ok(value) }
    }

    fn __setitem__<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
    ) -> PyResult<()> {
        self.put(py, key, value, None, false, None, None, false, None, None).map(drop)
    }

    fn __delitem__<'py>(&self, py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<()> {
        match self.delete(py, key, None, None, None)?.is_truthy()? {
            true => Ok(()),
            false => Err(PyKeyError::new_err(key.clone().unbind())),
        }
    }

    /// A key that cannot be stored is absent.
    fn __contains__<'py>(&self, py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<bool> {
        guard(py, || {
            let key = match convert::bytes("key", key) {
                Err(error) if error.is_instance_of::<PyUnicodeEncodeError>(py) => return Ok(false),
                key => key?,
            };
            let options = convert::read_options(py, None, "linearizable", "leader")?;
            let possible = Limits::default().check_key(&key).is_ok();
            let start = move |client: &api::Client| match possible {
                true => client.get(key, options),
                false => Op::ready(Ok(None)),
            };
            let to_py = |py: Python<'_>, entry: Option<Entry>| plain_object(py, entry.is_some());
            self.call(py, start, to_py)?.is_truthy()
        })
    }

    /// Iterates over the keys in byte order, except those of locks, elections and queues.
    fn __iter__(&self, py: Python<'_>) -> PyResult<Scan> {
        self._scan_mapping(py, b"", false, true, None)
    }

    /// Counts the keys of `_scan_mapping`.
    fn _count_mapping<'py>(&self, py: Python<'py>, prefix: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = Bytes::copy_from_slice(prefix);
            self.call(py, move |client| client.count_mapping(prefix), plain_object)
        })
    }
}
