//! Converts the arguments and per-key results of multi-key operations.

use kvcore::api::{Bytes, Change, Changed, Error, Expiry, Kind, Result};
use pyo3::IntoPyObjectExt;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict, PyList, PyMapping, PyString, PyTuple};

use crate::errors::exception;
use crate::{argument, convert, expiry};

/// Keys, out of anything that can be iterated.
///
/// # Errors
/// `TypeError` for what cannot, or is one key, which could also be taken for many of one letter; as
/// [`convert::bytes`].
pub fn keys(given: &Bound<'_, PyAny>) -> PyResult<Vec<Bytes>> {
    if is_one(given) {
        return wrong("keys must be an iterable of keys, not one", given);
    }
    argument::items("keys", given, |key| convert::bytes("key", key))
}

/// Pairs of a key and a value, out of a mapping or anything that can be iterated.
///
/// # Errors
/// `TypeError` for anything else; as [`convert::bytes`].
pub fn pairs(given: &Bound<'_, PyAny>) -> PyResult<Vec<(Bytes, Bytes)>> {
    let items = match given.cast::<PyMapping>() {
        Ok(mapping) => mapping.items()?.into_any(),
        Err(_) => given.clone(),
    };
    argument::items("mapping_or_pairs", &items, pair)
}

fn pair(given: &Bound<'_, PyAny>) -> PyResult<(Bytes, Bytes)> {
    match parts(given).as_deref() {
        Some([key, value]) => Ok((convert::bytes("key", key)?, convert::bytes("value", value)?)),
        _ => wrong("a pair must be a tuple of a key and a value, not", given),
    }
}

/// Changes, out of anything that can be iterated.
///
/// # Errors
/// `TypeError` for what has another shape; `InvalidArgument` for a change of a kind that is not known; as
/// [`convert::bytes`].
pub fn changes(given: &Bound<'_, PyAny>) -> PyResult<Vec<Change>> {
    argument::items("changes", given, change)
}

/// The writes of a commit: changes, of which a put may have a dict with `ttl` or `lease` as a fourth item.
///
/// # Errors
/// As [`changes`] and [`expiry::from_dict`].
pub fn writes(given: &Bound<'_, PyAny>) -> PyResult<Vec<(Change, Expiry)>> {
    argument::items("writes", given, write)
}

fn write(given: &Bound<'_, PyAny>) -> PyResult<(Change, Expiry)> {
    let parts = parts(given);
    let Some([kind, key, value, options]) = parts.as_deref() else {
        return Ok((change(given)?, Expiry::Never));
    };
    let put = change(PyTuple::new(given.py(), [kind, key, value])?.as_any())?;
    match options.cast::<PyDict>() {
        Ok(options) => Ok((put, expiry::from_dict(options)?)),
        Err(_) => wrong("the options of a put must be a dict with `ttl` or `lease`, not", options),
    }
}

fn change(given: &Bound<'_, PyAny>) -> PyResult<Change> {
    let shape = "a change must be (\"put\", key, value) or (\"delete\", key), not";
    let parts = parts(given);
    let Some([kind, of @ ..]) = parts.as_deref() else { return wrong(shape, given) };
    let Ok(kind) = kind.cast::<PyString>() else { return wrong(shape, given) };
    match (&*kind.to_cow()?, of) {
        ("put", [key, value]) => {
            let (key, value) = (convert::bytes("key", key)?, convert::bytes("value", value)?);
            Ok(Change::Put { key, value })
        }
        ("delete", [key]) => Ok(Change::Delete { key: convert::bytes("key", key)? }),
        ("put" | "delete", _) => wrong(shape, given),
        (kind, _) => {
            let error = Error::new(Kind::InvalidArgument, "no such change")
                .with("change", kind)
                .with("allowed", "put, delete");
            Err(exception(given.py(), &error))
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

/// What is in a tuple or a list. Other things that can be iterated are more likely to be a mistake.
fn parts<'py>(given: &Bound<'py, PyAny>) -> Option<Vec<Bound<'py, PyAny>>> {
    if let Ok(tuple) = given.cast::<PyTuple>() {
        return Some(tuple.iter().collect());
    }
    given.cast::<PyList>().ok().map(|list| list.iter().collect())
}

fn is_one(given: &Bound<'_, PyAny>) -> bool {
    given.is_instance_of::<PyString>() || PyBuffer::<u8>::get(given).is_ok()
}

fn wrong<T>(sentence: &str, given: &Bound<'_, PyAny>) -> PyResult<T> {
    let type_name = given.get_type().name()?;
    let size = match parts(given) {
        Some(parts) => format!(" of {}", parts.len()),
        None => String::new(),
    };
    Err(PyTypeError::new_err(format!("{sentence} `{type_name}`{size}")))
}

/// How many keys failed, and the first failure.
#[derive(Default)]
struct Failures {
    first: Option<Error>,
    failed: usize,
    of: usize,
}

impl Failures {
    /// What each answer is in Python: what `show` makes of it, or an exception.
    fn sort_out<'py, T>(
        &mut self,
        py: Python<'py>,
        answers: Vec<Result<T>>,
        show: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
    ) -> PyResult<Vec<Bound<'py, PyAny>>> {
        self.of += answers.len();
        let shown = answers.into_iter().map(|answer| match answer {
            Ok(answer) => show(answer),
            Err(error) => {
                let failure = exception(py, &error).into_value(py).into_bound(py).into_any();
                self.failed += 1;
                self.first.get_or_insert(error);
                Ok(failure)
            }
        });
        shown.collect()
    }

    /// The answers, or the first failure with all of them.
    fn or_raise<'py, A>(self, answers: Bound<'py, A>) -> PyResult<Bound<'py, A>> {
        let Some(first) = self.first else { return Ok(answers) };
        let py = answers.py();
        let raised = exception(py, &first.with("failed", self.failed).with("of", self.of));
        raised.value(py).setattr("answers", answers.as_any())?;
        Err(raised)
    }
}

/// An empty `distkv.ByKey`.
pub fn new_by_key(py: Python<'_>) -> PyResult<Bound<'_, PyDict>> {
    static BY_KEY: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    Ok(BY_KEY.import(py, "distkv._by_key", "ByKey")?.call0()?.cast_into()?)
}

/// What became of each key, by key, in their order.
///
/// # Errors
/// The first failure, with all answers.
pub fn by_key<'py, T>(
    py: Python<'py>,
    keys: &[Bytes],
    answers: Vec<Result<T>>,
    show: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyDict>> {
    let mut failures = Failures::default();
    let shown = failures.sort_out(py, answers, show)?;
    let by_key = new_by_key(py)?;
    for (key, answer) in keys.iter().zip(shown) {
        by_key.set_item(PyBytes::new(py, key), answer)?;
    }
    failures.or_raise(by_key)
}

/// What each change came to, in their order.
///
/// # Errors
/// The first failure, with all answers.
pub fn in_order<'py, T>(
    py: Python<'py>,
    answers: Vec<Result<T>>,
    show: impl Fn(T) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyList>> {
    let mut failures = Failures::default();
    let shown = failures.sort_out(py, answers, show)?;
    failures.or_raise(PyList::new(py, shown)?)
}
