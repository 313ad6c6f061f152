//! `distkv.key` and `distkv.key_parts`.

use kvcore::api::{self, KeyPart};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::{PyOverflowError, PyTypeError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyInt, PyString, PyTuple};

use crate::convert;
use crate::runtime::errors::{guard, raise};

/// Joins texts and integers into a key. No text can reach into another part, and integers sort by value. The result
/// is also the prefix of all keys that begin with these parts, and of no others.
///
///     >>> distkv.key("tickets", "a/b", 42)
///     'tickets/a%2Fb/#b42/'
///     >>> db[distkv.key("tickets", "a/b", 42)] = "open"
///     >>> db.count(distkv.key("tickets", "a/b")), db.count(distkv.key("tickets", "a"))
///     (1, 0)
#[pyfunction]
#[pyo3(signature = (first, /, *parts))]
pub fn key(
    py: Python<'_>,
    first: Bound<'_, PyAny>,
    parts: &Bound<'_, PyTuple>,
) -> PyResult<String> {
    guard(py, || {
        let parts = std::iter::once(first).chain(parts).map(|part| convert_part(&part));
        Ok(api::key(&parts.collect::<PyResult<Vec<_>>>()?))
    })
}

/// Returns the parts of a key that `key` has made. InvalidArgumentError for any other.
///
///     >>> distkv.key_parts(b"tickets/a%2Fb/#b42/")
///     ('tickets', 'a/b', 42)
#[pyfunction]
pub fn key_parts<'py>(py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyTuple>> {
    guard(py, || {
        let parts = raise(py, api::key_parts(&convert::bytes("key", key)?))?;
        let parts = parts.into_iter().map(|part| match part {
            KeyPart::Text(text) => text.into_py_any(py),
            KeyPart::Integer(number) => number.into_py_any(py),
        });
        PyTuple::new(py, parts.collect::<PyResult<Vec<_>>>()?)
    })
}

fn convert_part(part: &Bound<'_, PyAny>) -> PyResult<KeyPart> {
    if part.is_instance_of::<PyString>() {
        Ok(KeyPart::Text(part.extract()?))
    } else if part.is_instance_of::<PyInt>() && !part.is_instance_of::<PyBool>() {
        let message = "an integer in a key must fit into 64 signed bits; give a larger id as str";
        part.extract().map(KeyPart::Integer).map_err(|_| PyOverflowError::new_err(message))
    } else {
        let name = part.get_type().name()?;
        Err(PyTypeError::new_err(format!("a part of a key must be str or int, not `{name}`")))
    }
}
