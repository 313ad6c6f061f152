//! `distkv.Client` as a mapping from keys to values. `distkv._client_mapping` adds the other methods.

use pyo3::exceptions::PyKeyError;
use pyo3::prelude::*;

use crate::client::Client;
use crate::scan::Scan;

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
        self.put(py, key, value, None, false, None, None, None, None).map(drop)
    }

    fn __delitem__<'py>(&self, py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<()> {
        match self.delete(py, key, None, None, None)?.is_truthy()? {
            true => Ok(()),
            false => Err(PyKeyError::new_err(key.clone().unbind())),
        }
    }

    fn __contains__<'py>(&self, py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<bool> {
        Ok(!self.get(py, key, None, "linearizable", "leader", true, None)?.is_none())
    }

    /// The keys, in the order of their bytes.
    fn __iter__(&self, py: Python<'_>) -> PyResult<Scan> {
        self.scan(py, None, None, None, false, None, true, "linearizable", "leader", None)
    }
}
