//! `distkv.Check`: a condition of `Client.commit`.

use kvcore::api;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::convert::{self, argument};
use crate::runtime::errors::guard;

/// A condition of `Client.commit`. Create one with `revision`, `absent`, `range` or `prefix`.
///
///     >>> distkv.Check.revision("a", 7)
///     distkv.Check.revision(b'a', 7)
#[pyclass(frozen, module = "distkv")]
pub struct Check(api::Check);

#[pymethods]
impl Check {
    /// The key has this revision; 0 means that it is absent.
    #[staticmethod]
    fn revision(
        py: Python<'_>,
        key: &Bound<'_, PyAny>,
        #[pyo3(from_py_with = argument::revision)] revision: i64,
    ) -> PyResult<Check> {
        guard(py, || {
            let revision = convert::number(py, "revision", revision)?;
            Ok(Check(api::Check::revision(convert::bytes("key", key)?, revision)))
        })
    }

    /// The key is absent.
    #[staticmethod]
    fn absent(py: Python<'_>, key: &Bound<'_, PyAny>) -> PyResult<Check> {
        guard(py, || Ok(Check(api::Check::absent(convert::bytes("key", key)?))))
    }

    /// There are no keys from `start` (inclusive) to `end` (exclusive; None: unbounded), except those that
    /// `revision` checks of the same commit name.
    #[staticmethod]
    #[pyo3(signature = (start, end=None))]
    fn range(
        py: Python<'_>,
        start: &Bound<'_, PyAny>,
        end: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Check> {
        guard(py, || {
            let start = convert::bytes("start", start)?;
            let end = convert::optional_bytes("end", end)?;
            Ok(Check(api::Check::range(start, end)))
        })
    }

    /// There are no keys with this prefix, except those that `revision` checks of the same commit name.
    #[staticmethod]
    fn prefix(py: Python<'_>, prefix: &Bound<'_, PyAny>) -> PyResult<Check> {
        guard(py, || Ok(Check(api::Check::prefix(convert::bytes("prefix", prefix)?))))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let (name, arguments) = match &self.0 {
            api::Check::Revision { key, revision } => {
                ("revision", (PyBytes::new(py, key), *revision).into_pyobject(py)?)
            }
            api::Check::Range { start, end } => {
                let end = end.as_ref().map(|end| PyBytes::new(py, end));
                ("range", (PyBytes::new(py, start), end).into_pyobject(py)?)
            }
        };
        Ok(format!("distkv.Check.{name}{}", arguments.repr()?))
    }
}

/// Converts an iterable of checks.
///
/// # Errors
/// `TypeError` if it is not iterable or has an item that is not a `Check`.
pub fn checks(arg: &Bound<'_, PyAny>) -> PyResult<Vec<api::Check>> {
    argument::items("checks", arg, |item| match item.cast::<Check>() {
        Ok(check) => Ok(check.get().0.clone()),
        Err(_) => convert::wrong_type("a check must be a distkv.Check", item),
    })
}
