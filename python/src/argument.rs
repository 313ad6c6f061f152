//! Extractors for `#[pyo3(from_py_with = ..)]`, one for each argument name.
//!
//! Their `TypeError` names the argument in its message. pyo3 does so only in a note, which `str(error)` omits.

use std::time::Duration;

use kvcore::api::{Error, Kind};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

use crate::convert;
use crate::errors::{exception, guard};

/// Adds an argument's name to a `TypeError`. Other errors are unchanged.
pub fn named(py: Python<'_>, name: &str, error: PyErr) -> PyErr {
    if !error.get_type(py).is(py.get_type::<PyTypeError>()) {
        return error;
    }
    let renamed = PyTypeError::new_err(format!("argument '{name}': {}", error.value(py)));
    renamed.set_cause(py, error.cause(py));
    renamed.set_traceback(py, error.traceback(py));
    renamed
}

/// Converts each item of an iterable argument. An exception that the iterator raises is unchanged.
///
/// # Errors
/// `TypeError` if it is not iterable; those of the iterator and of `convert`.
pub fn items<T>(
    name: &str,
    given: &Bound<'_, PyAny>,
    convert: impl Fn(&Bound<'_, PyAny>) -> PyResult<T>,
) -> PyResult<Vec<T>> {
    let named = |error| named(given.py(), name, error);
    given.try_iter().map_err(named)?.map(|item| convert(&item?).map_err(named)).collect()
}

/// Defines extractors that use the conversion of the parameter's Rust type.
macro_rules! by_type {
    ($($name:ident)*) => {$(
        pub fn $name<'a, 'py, T: FromPyObject<'a, 'py>>(given: &'a Bound<'py, PyAny>) -> PyResult<T> {
            given.extract::<T>()
                .map_err(|error| $crate::argument::named(given.py(), stringify!($name), error.into()))
        }
    )*};
}

pub(crate) use by_type;

by_type! {
    by by_partition consistency copy data_dir if_absent if_revision initial keep_ttl keys_only label limit
    manual_renewal mark_synced max_attempts partitions path prefer replication_factor reverse revision
    revision_floor shared
}

fn optional<T>(
    name: &str,
    given: &Bound<'_, PyAny>,
    convert: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<T>,
) -> PyResult<Option<T>> {
    if given.is_none() {
        return Ok(None);
    }
    convert(given).map(Some).map_err(|error| named(given.py(), name, error))
}

pub fn timeout(given: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    optional("timeout", given, convert::duration)
}

/// The `timeout` of `connect`, which cannot be None.
pub fn connect_timeout(given: &Bound<'_, PyAny>) -> PyResult<f64> {
    convert::duration(given).map_err(|error| named(given.py(), "timeout", error))
}

/// Converts a duration that cannot be None.
pub fn duration(name: &str, given: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let seconds = convert::duration(given).map_err(|error| named(given.py(), name, error))?;
    convert::seconds(given.py(), name, seconds)
}

pub fn delay(given: &Bound<'_, PyAny>) -> PyResult<f64> {
    convert::duration(given).map_err(|error| named(given.py(), "delay", error))
}

pub fn dead_node_timeout(given: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    optional("dead_node_timeout", given, convert::duration)
}

pub fn rate(given: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("rate", given, |given| convert::size("rate", given))
}

pub fn move_rate(given: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("move_rate", given, |given| convert::size("move_rate", given))
}

pub fn split_size(given: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("split_size", given, |given| convert::size("split_size", given))
}

pub fn endpoints(given: &Bound<'_, PyAny>) -> PyResult<String> {
    if guard(given.py(), || given.hasattr("__fspath__"))? {
        return directory_url(given);
    }
    let addresses =
        convert::addresses(given).map_err(|error| named(given.py(), "endpoints", error))?;
    if addresses.iter().all(|address| address.trim().is_empty()) {
        let message = "address does not parse: `endpoints` is empty; pass the HOST:PORT of at least one \
                       node, such as \"127.0.0.1:7400\", or use open() for a store in this process";
        return Err(exception(given.py(), &Error::new(Kind::InvalidArgument, message)));
    }
    Ok(addresses.join(","))
}

/// The location of an `os.PathLike`, which is a directory whatever its text looks like.
fn directory_url(given: &Bound<'_, PyAny>) -> PyResult<String> {
    let directory = kvcore::api::resolve_path(&given.extract::<crate::settings::DataDir>()?.0);
    guard(given.py(), || {
        let bytes = directory.as_os_str().as_encoded_bytes();
        let quoted = given.py().import("urllib.parse")?.call_method1("quote", (bytes,))?;
        Ok(format!("distkv://{quoted}"))
    })
}

/// Converts a `timeout` to seconds, for the waits that `distkv.aio` limits itself.
#[pyfunction]
pub fn timeout_seconds(given: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    timeout(given)
}
