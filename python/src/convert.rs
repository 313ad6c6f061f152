//! Conversions between Python values and the core's types.

use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Consistency, Entry, Error, Kind, Prefer, parse_duration};
use kvcore::api::{Setting, SettingScope, SettingType, SettingValue};
use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDelta, PyString, PyType};
use serde::Serialize;

use crate::buffer;
use crate::errors::{exception, guard};

/// The longest timeout, in seconds: some thirty years, so that adding it to the time cannot overflow.
const LONGEST: f64 = 1e9;

/// A key or value: `bytes`, `str` as UTF-8, or the bytes of any buffer.
///
/// # Errors
/// `TypeError` naming the argument and what was given; `UnicodeEncodeError` for a `str` with lone
/// surrogates.
pub fn bytes(what: &str, given: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    if let Ok(bytes) = given.cast::<PyBytes>() {
        return Ok(buffer::of_bytes(bytes));
    }
    if let Ok(text) = given.cast::<PyString>() {
        return Ok(Bytes::from(text.to_cow()?.into_owned()));
    }
    match buffer::contents(given)? {
        Some(contents) => Ok(contents),
        None => wrong_type(&format!("{what} must be bytes, str or a buffer of plain data"), given),
    }
}

/// Converts a key or value to `bytes`, for the Python modules. `name` is the argument's.
#[pyfunction]
pub fn to_bytes<'py>(name: &str, given: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyBytes>> {
    match given.cast_exact::<PyBytes>() {
        Ok(bytes) => Ok(bytes.clone()),
        Err(_) => guard(given.py(), || Ok(PyBytes::new(given.py(), &bytes(name, given)?))),
    }
}

/// A `TypeError` that says what was expected and which type was given.
pub fn wrong_type<T>(expected: &str, given: &Bound<'_, PyAny>) -> PyResult<T> {
    Err(PyTypeError::new_err(format!("{expected}, not `{}`", given.get_type().name()?)))
}

/// An argument that must be a `str`.
///
/// # Errors
/// `TypeError` for anything else.
pub fn text(what: &str, given: &Bound<'_, PyAny>) -> PyResult<String> {
    if let Ok(text) = given.cast::<PyString>() {
        return Ok(text.to_cow()?.into_owned());
    }
    wrong_type(&format!("{what} must be str"), given)
}

/// The seconds of a number, a `timedelta` or text with a unit, such as `250ms`. The range is not checked.
///
/// # Errors
/// `TypeError` for anything else, including a number as text.
pub fn duration(given: &Bound<'_, PyAny>) -> PyResult<f64> {
    let py = given.py();
    if let Ok(text) = given.cast::<PyString>() {
        let text = text.to_string_lossy();
        return match parse_duration(&text) {
            Some(duration) if text.parse::<f64>().is_err() => Ok(duration.as_secs_f64()),
            _ => not_a_duration("must be", given),
        };
    }
    match given.extract::<f64>() {
        Err(error) if error.is_instance_of::<PyTypeError>(py) => guard(py, || {
            if !given.is_instance_of::<PyDelta>() {
                return not_a_duration("must be", given);
            }
            given.call_method0(intern!(py, "total_seconds"))?.extract()
        }),
        seconds => seconds,
    }
}

/// A `TypeError` that begins with `lead` and lists the forms of a duration.
pub fn not_a_duration<T>(lead: &str, given: &Bound<'_, PyAny>) -> PyResult<T> {
    let expected =
        format!("{lead} a number of seconds or a timedelta, or text with a unit such as '5s'");
    if given.is_instance_of::<PyString>() {
        return Err(PyTypeError::new_err(format!("{expected}, not {}", given.repr()?)));
    }
    wrong_type(&expected, given)
}

/// A number of bytes, given as an integer or as text such as `64MiB`.
///
/// # Errors
/// `TypeError` for another type; `InvalidArgument` naming the argument for text that is not a size.
pub fn size(name: &str, given: &Bound<'_, PyAny>) -> PyResult<i64> {
    let py = given.py();
    let Ok(text) = given.cast::<PyString>() else {
        return match given.extract::<i64>() {
            Err(error) if error.is_instance_of::<PyTypeError>(py) => {
                wrong_type("must be an integer or a size such as \"64MiB\"", given)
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
pub fn addresses(given: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    guard(given.py(), || {
        if given.is_instance_of::<PyString>() {
            return Ok(vec![text("an address", given)?]);
        }
        match given.try_iter() {
            Ok(items) if !given.is_instance_of::<PyBytes>() => {
                items.map(|item| text("an address", &item?)).collect()
            }
            _ => wrong_type("must be a str or a list of str", given),
        }
    })
}

/// A span of time given in seconds.
///
/// # Errors
/// `InvalidArgument` naming the argument, if it is negative, no number or beyond all reason.
pub fn seconds(py: Python<'_>, name: &str, given: f64) -> PyResult<Duration> {
    if (0.0..=LONGEST).contains(&given) {
        return Ok(Duration::from_secs_f64(given));
    }
    let error = Error::new(Kind::InvalidArgument, "time out of range")
        .with("argument", name)
        .with("value", given)
        .with("allowed", format!("0 to {LONGEST} seconds"));
    Err(exception(py, &error))
}

/// The options of one call.
///
/// # Errors
/// As [`seconds`].
pub fn options(py: Python<'_>, timeout: Option<f64>) -> PyResult<CallOptions> {
    let timeout = timeout.map(|given| seconds(py, "timeout", given)).transpose()?;
    Ok(CallOptions { timeout, ..CallOptions::default() })
}

/// The options of one call that changes a key.
///
/// # Errors
/// As [`seconds`]; `InvalidArgument` for a revision below 0.
pub fn condition(
    py: Python<'_>,
    timeout: Option<f64>,
    if_revision: Option<i64>,
    if_absent: bool,
) -> PyResult<CallOptions> {
    let if_revision = if_revision.map(|given| number(py, "if_revision", given)).transpose()?;
    Ok(CallOptions { if_revision, if_absent, ..options(py, timeout)? })
}

/// The options of a call that reads.
///
/// # Errors
/// As [`seconds`]; `InvalidArgument` for a consistency or a preference that is not known.
pub fn reading(
    py: Python<'_>,
    timeout: Option<f64>,
    consistency: &str,
    prefer: &str,
) -> PyResult<CallOptions> {
    let consistency = one_of(py, "consistency", consistency, &CONSISTENCIES, name_of)?;
    let prefer = one_of(py, "prefer", prefer, &PREFERENCES, name_of_preference)?;
    Ok(CallOptions { consistency, prefer, ..options(py, timeout)? })
}

const CONSISTENCIES: [Consistency; 3] =
    [Consistency::Linearizable, Consistency::Lease, Consistency::Stale];

const PREFERENCES: [Prefer; 2] = [Prefer::Leader, Prefer::Nearest];

fn name_of(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Lease => "lease",
        Consistency::Stale => "stale",
    }
}

fn name_of_preference(prefer: Prefer) -> &'static str {
    match prefer {
        Prefer::Leader => "leader",
        Prefer::Nearest => "nearest",
    }
}

fn one_of<T: Copy>(
    py: Python<'_>,
    what: &str,
    given: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> PyResult<T> {
    if let Some(value) = all.iter().find(|value| name(**value) == given) {
        return Ok(*value);
    }
    let allowed: Vec<&str> = all.iter().map(|value| name(*value)).collect();
    let error = Error::new(Kind::InvalidArgument, format!("no such {what}"))
        .with(what, given)
        .with("allowed", allowed.join(", "));
    Err(exception(py, &error))
}

/// A setting that is narrower in the core than Python's integers.
///
/// # Errors
/// `InvalidArgument` naming the setting; the core checks what lies within its type.
pub fn setting<T: TryFrom<i64>>(
    py: Python<'_>,
    name: &str,
    given: Option<i64>,
) -> PyResult<Option<T>> {
    given.map(|given| narrow(py, "setting", name, given)).transpose()
}

/// An argument that is narrower in the core than Python's integers.
///
/// # Errors
/// `InvalidArgument` naming the argument.
pub fn number<T: TryFrom<i64>>(py: Python<'_>, name: &str, given: i64) -> PyResult<T> {
    narrow(py, "argument", name, given)
}

fn narrow<T: TryFrom<i64>>(
    py: Python<'_>,
    what: &'static str,
    name: &str,
    given: i64,
) -> PyResult<T> {
    T::try_from(given).map_err(|_| {
        let error = Error::new(Kind::InvalidArgument, format!("{what} out of range"))
            .with(what, name)
            .with("value", given);
        exception(py, &error)
    })
}

/// A value, its revision and how it was read, as `distkv.Entry`.
pub fn entry<'py>(py: Python<'py>, entry: &Entry) -> PyResult<Bound<'py, PyAny>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let value = PyBytes::new(py, &entry.value);
    let consistency = name_of(entry.consistency);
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
