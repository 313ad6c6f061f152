//! Conversions that the Python modules call.

use bytesize::ByteSize;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::convert::argument::timeout;
use crate::convert::bytes;
use crate::runtime::errors::guard;

/// Converts a key or value to `bytes`, for the Python modules. `name` is the argument's.
#[pyfunction]
pub fn to_bytes<'py>(name: &str, given: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyBytes>> {
    match given.cast_exact::<PyBytes>() {
        Ok(bytes) => Ok(bytes.clone()),
        Err(_) => guard(given.py(), || Ok(PyBytes::new(given.py(), &bytes(name, given)?))),
    }
}

/// Converts a `timeout` to seconds, for the waits that `distkv.aio` limits itself.
#[pyfunction]
pub fn timeout_seconds(given: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    timeout(given)
}

/// The bytes of a size such as "256MiB", or None for any other text.
#[pyfunction]
pub fn size_bytes(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.as_u64())
}
