//! Conversions between Python values and the core's types.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Consistency, Entry, Error, Kind, Prefer, parse_duration};
use kvcore::api::{Setting, SettingScope, SettingType, SettingValue};
use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDelta, PyString, PyType};
use serde::Serialize;

use super::buffer;
use crate::runtime::errors::{exception, guard};

/// About 30 years, so that computing a deadline cannot overflow.
const MAX_SECONDS: f64 = 1e9;

/// A key or value: `bytes`, `str` as UTF-8, or the bytes of any buffer.
///
/// # Errors
/// `TypeError` for another type; `UnicodeEncodeError` for a `str` with lone surrogates.
pub fn bytes(label: &str, arg: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    if let Ok(bytes) = arg.cast::<PyBytes>() {
        return Ok(buffer::from_bytes(bytes));
    }
    if let Ok(text) = arg.cast::<PyString>() {
        return Ok(Bytes::from(text.to_cow()?.into_owned()));
    }
    match buffer::contents(arg)? {
        Some(contents) => Ok(contents),
        None => wrong_type(&format!("{label} must be bytes, str or a buffer of plain data"), arg),
    }
}

/// Like [`bytes()`], for an optional argument.
pub fn optional_bytes(label: &str, arg: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Bytes>> {
    arg.map(|arg| bytes(label, arg)).transpose()
}

/// A `TypeError` with the expected and the actual type.
pub fn wrong_type<T>(expected: &str, arg: &Bound<'_, PyAny>) -> PyResult<T> {
    Err(PyTypeError::new_err(format!("{expected}, not `{}`", arg.get_type().name()?)))
}

/// An argument that must be a `str`.
///
/// # Errors
/// `TypeError` for anything else.
pub fn text(label: &str, arg: &Bound<'_, PyAny>) -> PyResult<String> {
    if let Ok(text) = arg.cast::<PyString>() {
        return Ok(text.to_cow()?.into_owned());
    }
    wrong_type(&format!("{label} must be str"), arg)
}

/// The seconds of a number, a `timedelta` or text with a unit, such as `250ms`. The range is not checked.
///
/// # Errors
/// `TypeError` for anything else, including a number as text.
pub fn duration(arg: &Bound<'_, PyAny>) -> PyResult<f64> {
    let py = arg.py();
    if let Ok(text) = arg.cast::<PyString>() {
        let text = text.to_string_lossy();
        return match parse_duration(&text) {
            Some(duration) if text.parse::<f64>().is_err() => Ok(duration.as_secs_f64()),
            _ => not_a_duration("must be", arg),
        };
    }
    match arg.extract::<f64>() {
        Err(error) if error.is_instance_of::<PyTypeError>(py) => guard(py, || {
            if !arg.is_instance_of::<PyDelta>() {
                return not_a_duration("must be", arg);
            }
            arg.call_method0(intern!(py, "total_seconds"))?.extract()
        }),
        seconds => seconds,
    }
}

/// A `TypeError` that begins with `prefix` and lists the forms of a duration.
pub fn not_a_duration<T>(prefix: &str, arg: &Bound<'_, PyAny>) -> PyResult<T> {
    let expected =
        format!("{prefix} a number of seconds or a timedelta, or text with a unit such as '5s'");
    if arg.is_instance_of::<PyString>() {
        let units = "; write 'm' for minutes and 'months' for months";
        let units = if arg.to_string().contains('M') { units } else { "" };
        return Err(PyTypeError::new_err(format!("{expected}, not {}{units}", arg.repr()?)));
    }
    wrong_type(&expected, arg)
}

/// A number of bytes, given as an integer or as text such as `64MiB`.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` naming the argument for text that is not a size.
pub fn size(name: &str, arg: &Bound<'_, PyAny>) -> PyResult<i64> {
    let py = arg.py();
    let Ok(text) = arg.cast::<PyString>() else {
        return match arg.extract::<i64>() {
            Err(error) if error.is_instance_of::<PyTypeError>(py) => {
                wrong_type("must be an integer or a size such as \"64MiB\"", arg)
            }
            size => size,
        };
    };
    let text = text.to_cow()?;
    // The core parses sizes only as settings, and all of that type have the same syntax.
    let parsed = Setting::all(SettingScope::Node)
        .find(|setting| setting.value_type() == SettingType::Bytes)
        .and_then(|setting| setting.check(&*text).ok());
    if let Some(SettingValue::Integer(size)) = parsed
        && let Ok(size) = i64::try_from(size)
    {
        return Ok(size);
    }
    let error = Error::new(Kind::InvalidArgument, "invalid size")
        .with("argument", name)
        .with("value", &*text)
        .with("expected", SettingType::Bytes.expected());
    Err(exception(py, &error))
}

/// The items of an iterable of `str`, or one `str` as the only item.
///
/// # Errors
/// `TypeError` for another type.
pub fn addresses(arg: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    guard(arg.py(), || {
        if arg.is_instance_of::<PyString>() {
            return Ok(vec![text("an address", arg)?]);
        }
        match arg.try_iter() {
            Ok(items) if !arg.is_instance_of::<PyBytes>() => {
                items.map(|item| text("an address", &item?)).collect()
            }
            _ => wrong_type("must be a str or a list of str", arg),
        }
    })
}

/// Converts seconds to a duration.
///
/// # Errors
/// `InvalidArgument` naming the argument, if it is negative, NaN or too large.
pub fn seconds(py: Python<'_>, name: &str, arg: f64) -> PyResult<Duration> {
    if (0.0..=MAX_SECONDS).contains(&arg) {
        return Ok(Duration::from_secs_f64(arg));
    }
    let error = Error::new(Kind::InvalidArgument, "time out of range")
        .with("argument", name)
        .with("value", arg)
        .with("allowed", format!("0 to {MAX_SECONDS} seconds"));
    Err(exception(py, &error))
}

/// The options of one call.
///
/// # Errors
/// As [`seconds`].
pub fn options(py: Python<'_>, timeout: Option<f64>) -> PyResult<CallOptions> {
    let timeout = timeout.map(|arg| seconds(py, "timeout", arg)).transpose()?;
    Ok(CallOptions { timeout, ..CallOptions::default() })
}

/// The options of a single-key write.
///
/// # Errors
/// As [`seconds`]; `InvalidArgument` for a revision below 0.
pub fn write_options(
    py: Python<'_>,
    timeout: Option<f64>,
    if_revision: Option<i64>,
    if_absent: bool,
) -> PyResult<CallOptions> {
    let if_revision = if_revision.map(|arg| number(py, "if_revision", arg)).transpose()?;
    Ok(CallOptions { if_revision, if_absent, ..options(py, timeout)? })
}

/// The options of a read.
///
/// # Errors
/// As [`seconds`]; `InvalidArgument` for a consistency or a preference that is not known.
pub fn read_options(
    py: Python<'_>,
    timeout: Option<f64>,
    consistency: &str,
    prefer: &str,
) -> PyResult<CallOptions> {
    let consistency = one_of(py, "consistency", consistency, &CONSISTENCIES, consistency_name)?;
    let prefer = one_of(py, "prefer", prefer, &PREFERENCES, preference_name)?;
    Ok(CallOptions { consistency, prefer, ..options(py, timeout)? })
}

const CONSISTENCIES: [Consistency; 3] =
    [Consistency::Linearizable, Consistency::Lease, Consistency::Stale];

const PREFERENCES: [Prefer; 2] = [Prefer::Leader, Prefer::Nearest];

fn consistency_name(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Lease => "lease",
        Consistency::Stale => "stale",
    }
}

fn preference_name(prefer: Prefer) -> &'static str {
    match prefer {
        Prefer::Leader => "leader",
        Prefer::Nearest => "nearest",
    }
}

fn one_of<T: Copy>(
    py: Python<'_>,
    label: &str,
    arg: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> PyResult<T> {
    if let Some(value) = all.iter().find(|value| name(**value) == arg) {
        return Ok(*value);
    }
    let allowed: Vec<&str> = all.iter().map(|value| name(*value)).collect();
    let error = Error::new(Kind::InvalidArgument, format!("no such {label}"))
        .with(label, arg)
        .with("allowed", allowed.join(", "));
    Err(exception(py, &error))
}

/// Narrows an optional setting to the core's integer type.
///
/// # Errors
/// `InvalidArgument` if it does not fit. The core does any further range checks.
pub fn setting<T: TryFrom<i64>>(
    py: Python<'_>,
    name: &str,
    arg: Option<i64>,
) -> PyResult<Option<T>> {
    arg.map(|arg| narrow(py, "setting", name, arg)).transpose()
}

/// Narrows an argument to the core's integer type.
///
/// # Errors
/// `InvalidArgument` naming the argument.
pub fn number<T: TryFrom<i64>>(py: Python<'_>, name: &str, arg: i64) -> PyResult<T> {
    narrow(py, "argument", name, arg)
}

fn narrow<T: TryFrom<i64>>(
    py: Python<'_>,
    label: &'static str,
    name: &str,
    arg: i64,
) -> PyResult<T> {
    T::try_from(arg).map_err(|_| {
        let error = Error::new(Kind::InvalidArgument, format!("{label} out of range"))
            .with(label, name)
            .with("value", arg);
        exception(py, &error)
    })
}

/// Builds a `distkv.Entry`.
pub fn entry<'py>(py: Python<'py>, entry: &Entry) -> PyResult<Bound<'py, PyAny>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let value = PyBytes::new(py, &entry.value);
    let consistency = consistency_name(entry.consistency);
    CLASS.import(py, "distkv._entry", "Entry")?.call1((value, entry.revision, consistency))
}

/// Builds the dataclass `distkv.<class>` from the serde form of a record, or a list of them from a list.
pub fn record<'py>(
    py: Python<'py>,
    class: &str,
    record: &impl Serialize,
) -> PyResult<Bound<'py, PyAny>> {
    static DECODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let json = serde_json::to_string(record).map_err(|error| {
        exception(py, &Error::internal("cannot serialize a status record").because(error))
    })?;
    DECODE.import(py, "distkv._records", "decode")?.call1((class, json))
}

/// The result of a check, as `distkv.Verdict`. With a list, `if db.ok_to_stop(node)` would mean the opposite.
pub fn verdict(py: Python<'_>, problems: Vec<String>) -> PyResult<Py<PyAny>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    Ok(CLASS.import(py, "distkv._verdict", "Verdict")?.call1((problems,))?.unbind())
}

/// Converts a `str`, `bytes` or `os.PathLike`.
pub fn path(arg: &Bound<'_, PyAny>) -> PyResult<PathBuf> {
    let path = arg.py().import("os")?.call_method1("fsencode", (arg,))?;
    Ok(OsStr::from_bytes(path.cast::<PyBytes>()?.as_bytes()).into())
}

/// A path argument. Converting it runs `__fspath__`, before the guard of the function that receives it.
pub struct PathArgument(pub PathBuf);

impl FromPyObject<'_, '_> for PathArgument {
    type Error = PyErr;

    fn extract(arg: Borrowed<'_, '_, PyAny>) -> PyResult<PathArgument> {
        guard(arg.py(), || path(&arg).map(PathArgument))
    }
}
