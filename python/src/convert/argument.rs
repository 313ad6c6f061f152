//! Extractors for `#[pyo3(from_py_with = ..)]`, one for each argument name.
//!
//! Their `TypeError` names the argument in its message. pyo3 does so only in a note, which `str(error)` omits.

use std::time::Duration;

use kvcore::api::{self, Error, Kind};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyBool;

use crate::convert;
use crate::runtime::errors::{exception, guard, raise};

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
    arg: &Bound<'_, PyAny>,
    convert: impl Fn(&Bound<'_, PyAny>) -> PyResult<T>,
) -> PyResult<Vec<T>> {
    let named = |error| named(arg.py(), name, error);
    arg.try_iter().map_err(named)?.map(|item| convert(&item?).map_err(named)).collect()
}

/// Defines extractors that use the conversion of the parameter's Rust type.
macro_rules! by_type {
    ($($name:ident)*) => {$(
        pub fn $name<'a, 'py, T: FromPyObject<'a, 'py>>(arg: &'a Bound<'py, PyAny>) -> PyResult<T> {
            arg.extract::<T>()
                .map_err(|error| $crate::convert::argument::named(arg.py(), stringify!($name), error.into()))
        }
    )*};
}

pub(crate) use by_type;

by_type! {
    by by_partition consistency copy data_dir if_absent if_revision initial keep_ttl keys_only label limit
    manual_renewal mark_synced max_attempts partitions path prefer replication_factor reverse revision
    revision_floor revisions keep_tokens shared
}

fn optional<T>(
    name: &str,
    arg: &Bound<'_, PyAny>,
    convert: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<T>,
) -> PyResult<Option<T>> {
    if arg.is_none() {
        return Ok(None);
    }
    convert(arg).map(Some).map_err(|error| named(arg.py(), name, error))
}

pub fn timeout(arg: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    optional("timeout", arg, convert::duration)
}

/// The `timeout` of `connect`, which cannot be None.
pub fn connect_timeout(arg: &Bound<'_, PyAny>) -> PyResult<f64> {
    convert::duration(arg).map_err(|error| named(arg.py(), "timeout", error))
}

/// Converts a duration that cannot be None.
pub fn duration(name: &str, arg: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let seconds = convert::duration(arg).map_err(|error| named(arg.py(), name, error))?;
    convert::seconds(arg.py(), name, seconds)
}

/// Converts a TTL given in any form of [`convert::duration`].
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` if it is not positive or too long.
pub fn ttl(arg: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let py = arg.py();
    match convert::duration(arg) {
        Ok(seconds) if !arg.is_instance_of::<PyBool>() => raise(py, api::ttl_from_seconds(seconds)),
        Err(error) if !error.is_instance_of::<PyTypeError>(py) => Err(error),
        _ => convert::not_a_duration("ttl must be", arg),
    }
}

pub fn delay(arg: &Bound<'_, PyAny>) -> PyResult<f64> {
    convert::duration(arg).map_err(|error| named(arg.py(), "delay", error))
}

pub fn dead_node_timeout(arg: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    optional("dead_node_timeout", arg, convert::duration)
}

pub fn rate(arg: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("rate", arg, |arg| convert::size("rate", arg))
}

pub fn move_rate(arg: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("move_rate", arg, |arg| convert::size("move_rate", arg))
}

pub fn split_size(arg: &Bound<'_, PyAny>) -> PyResult<Option<i64>> {
    optional("split_size", arg, |arg| convert::size("split_size", arg))
}

pub fn endpoints(arg: &Bound<'_, PyAny>) -> PyResult<String> {
    if guard(arg.py(), || arg.hasattr("__fspath__"))? {
        return directory_url(arg);
    }
    let addresses = convert::addresses(arg).map_err(|error| named(arg.py(), "endpoints", error))?;
    if addresses.iter().all(|address| address.trim().is_empty()) {
        let message = "address does not parse: `endpoints` is empty; pass the HOST:PORT of at least one \
                       node, such as \"127.0.0.1:7400\", or use open() for a store in this process";
        return Err(exception(arg.py(), &Error::new(Kind::InvalidArgument, message)));
    }
    Ok(addresses.join(","))
}

/// The location of an `os.PathLike`, which is a directory whatever its text looks like.
fn directory_url(arg: &Bound<'_, PyAny>) -> PyResult<String> {
    let directory = api::resolve_path(&arg.extract::<convert::PathArgument>()?.0);
    guard(arg.py(), || {
        let bytes = directory.as_os_str().as_encoded_bytes();
        let quoted = arg.py().import("urllib.parse")?.call_method1("quote", (bytes,))?;
        Ok(format!("distkv://{quoted}"))
    })
}
