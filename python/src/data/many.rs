//! Converts the arguments and per-key results of multi-key operations.

use kvcore::api::{Bytes, Change, Changed, Error, Expiry, Kind, Result};
use pyo3::IntoPyObjectExt;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict, PyList, PyMapping, PyString, PyTuple};

use crate::convert::{self, argument};
use crate::data::expiry;
use crate::runtime::errors::exception;

/// Converts an iterable of keys.
///
/// # Errors
/// `TypeError` for a non-iterable, or a single key, which would be split into characters; as [`convert::bytes`].
pub fn keys(arg: &Bound<'_, PyAny>) -> PyResult<Vec<Bytes>> {
    if is_single_key(arg) {
        return type_error("keys must be an iterable of keys, not one", arg);
    }
    argument::items("keys", arg, |key| convert::bytes("key", key))
}

/// Converts a mapping or an iterable of key-value pairs.
///
/// # Errors
/// `TypeError` for anything else; as [`convert::bytes`].
pub fn pairs(arg: &Bound<'_, PyAny>) -> PyResult<Vec<(Bytes, Bytes)>> {
    let items = match arg.cast::<PyMapping>() {
        Ok(mapping) => mapping.items()?.into_any(),
        Err(_) => arg.clone(),
    };
    argument::items("mapping_or_pairs", &items, pair)
}

fn pair(arg: &Bound<'_, PyAny>) -> PyResult<(Bytes, Bytes)> {
    match parts(arg).as_deref() {
        Some([key, value]) => Ok((convert::bytes("key", key)?, convert::bytes("value", value)?)),
        _ => type_error("a pair must be a tuple of a key and a value, not", arg),
    }
}

/// Converts an iterable of changes.
///
/// # Errors
/// `TypeError` for a malformed change; `InvalidArgument` for an unknown kind; as [`convert::bytes`].
pub fn changes(arg: &Bound<'_, PyAny>) -> PyResult<Vec<Change>> {
    argument::items("changes", arg, change)
}

/// The writes of a commit: adds, and changes, of which a put may have a dict with `ttl` or `lease` as a fourth item.
///
/// # Errors
/// As [`changes`] and [`expiry::from_dict`].
pub fn writes(arg: &Bound<'_, PyAny>) -> PyResult<Vec<(Change, Expiry)>> {
    argument::items("writes", arg, write)
}

fn write(arg: &Bound<'_, PyAny>) -> PyResult<(Change, Expiry)> {
    let parts = parts(arg);
    if let Some([kind, key, by]) = parts.as_deref()
        && kind.cast::<PyString>().is_ok_and(|kind| kind == "add")
    {
        let add = Change::Add { key: convert::bytes("key", key)?, by: argument::by(by)? };
        return Ok((add, Expiry::Never));
    }
    let Some([kind, key, value, options]) = parts.as_deref() else {
        return Ok((change(arg)?, Expiry::Never));
    };
    let put = change(PyTuple::new(arg.py(), [kind, key, value])?.as_any())?;
    match options.cast::<PyDict>() {
        Ok(options) => Ok((put, expiry::from_dict(options)?)),
        Err(_) => {
            type_error("the options of a put must be a dict with `ttl` or `lease`, not", options)
        }
    }
}

fn change(arg: &Bound<'_, PyAny>) -> PyResult<Change> {
    let shape = "a change must be (\"put\", key, value) or (\"delete\", key), not";
    let parts = parts(arg);
    let Some([kind, operands @ ..]) = parts.as_deref() else { return type_error(shape, arg) };
    let Ok(kind) = kind.cast::<PyString>() else { return type_error(shape, arg) };
    match (&*kind.to_cow()?, operands) {
        ("put", [key, value]) => {
            let key = convert::bytes("key", key)?;
            let value = convert::bytes("value", value)?;
            Ok(Change::Put { key, value })
        }
        ("delete", [key]) => Ok(Change::Delete { key: convert::bytes("key", key)? }),
        ("put" | "delete", _) => type_error(shape, arg),
        (kind, _) => {
            let error = Error::new(Kind::InvalidArgument, "no such change")
                .with("change", kind)
                .with("allowed", "put, delete, and in a commit add");
            Err(exception(arg.py(), &error))
        }
    }
}

/// The result of one write: the new revision of a put, or whether a deleted key existed.
pub fn changed(py: Python<'_>, changed: Changed) -> PyResult<Bound<'_, PyAny>> {
    match changed {
        Changed::Put { revision } => revision.into_bound_py_any(py),
        Changed::Deleted { existed } => existed.into_bound_py_any(py),
    }
}

/// The items of a tuple or list. Any other iterable is probably a mistake.
fn parts<'py>(arg: &Bound<'py, PyAny>) -> Option<Vec<Bound<'py, PyAny>>> {
    if let Ok(tuple) = arg.cast::<PyTuple>() {
        return Some(tuple.iter().collect());
    }
    arg.cast::<PyList>().ok().map(|list| list.iter().collect())
}

fn is_single_key(arg: &Bound<'_, PyAny>) -> bool {
    arg.is_instance_of::<PyString>() || PyBuffer::<u8>::get(arg).is_ok()
}

fn type_error<T>(message: &str, arg: &Bound<'_, PyAny>) -> PyResult<T> {
    let type_name = arg.get_type().name()?;
    let size = match parts(arg) {
        Some(parts) => format!(" of {}", parts.len()),
        None => String::new(),
    };
    Err(PyTypeError::new_err(format!("{message} `{type_name}`{size}")))
}

/// How many keys failed, and the first failure.
#[derive(Default)]
struct Failures {
    first: Option<Error>,
    failed: usize,
    total: usize,
}

impl Failures {
    /// Converts each result with `to_py` or to an exception, and counts the failures.
    fn convert_results<'py, T>(
        &mut self,
        py: Python<'py>,
        results: Vec<Result<T>>,
        to_py: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
    ) -> PyResult<Vec<Bound<'py, PyAny>>> {
        self.total += results.len();
        let objects = results.into_iter().map(|result| match result {
            Ok(result) => to_py(result),
            Err(error) => {
                let failure = exception(py, &error).into_value(py).into_bound(py).into_any();
                self.failed += 1;
                self.first.get_or_insert(error);
                Ok(failure)
            }
        });
        objects.collect()
    }

    /// Returns the results, or raises the first failure with them as its `answers`.
    fn or_raise<'py, A>(self, results: Bound<'py, A>) -> PyResult<Bound<'py, A>> {
        let Some(first) = self.first else { return Ok(results) };
        let py = results.py();
        let raised = exception(py, &first.with("failed", self.failed).with("of", self.total));
        raised.value(py).setattr("answers", results.as_any())?;
        Err(raised)
    }
}

/// An empty `distkv.ByKey`.
pub fn new_by_key(py: Python<'_>) -> PyResult<Bound<'_, PyDict>> {
    static BY_KEY: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    Ok(BY_KEY.import(py, "distkv._by_key", "ByKey")?.call0()?.cast_into()?)
}

/// Builds a dict of the results by key, in input order.
///
/// # Errors
/// The first failure, with all results attached.
pub fn by_key<'py, T>(
    py: Python<'py>,
    keys: &[Bytes],
    results: Vec<Result<T>>,
    to_py: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyDict>> {
    let mut failures = Failures::default();
    let objects = failures.convert_results(py, results, to_py)?;
    let by_key = new_by_key(py)?;
    for (key, result) in keys.iter().zip(objects) {
        by_key.set_item(PyBytes::new(py, key), result)?;
    }
    failures.or_raise(by_key)
}

/// Builds a list of the results, in input order.
///
/// # Errors
/// The first failure, with all results attached.
pub fn in_order<'py, T>(
    py: Python<'py>,
    results: Vec<Result<T>>,
    to_py: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyList>> {
    let mut failures = Failures::default();
    let objects = failures.convert_results(py, results, to_py)?;
    failures.or_raise(PyList::new(py, objects)?)
}
