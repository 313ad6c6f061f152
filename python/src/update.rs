//! `Client.update`: an atomic read-modify-write that retries on conflict.
//!
//! The core passes each value to the calling thread, which runs Python's `change`. On a runtime thread, `change` could
//! block on the GIL, on a lock that the caller holds, or on the store itself.

use kvcore::api::{self, Bytes, CallOptions, Revision, Step};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::client::object;
use crate::connection::Connection;
use crate::convert;
use crate::wait::wait;

/// Updates a key; its new revision, or None if `change` wants nothing changed.
///
/// # Errors
/// Whatever `change` raises, with nothing changed; those of the core.
pub fn update(
    py: Python<'_>,
    connection: Connection,
    key: Bytes,
    change: &Bound<'_, PyAny>,
    ttl: api::TtlOptions,
    options: CallOptions,
) -> PyResult<Option<Revision>> {
    if !change.is_callable() {
        let type_name = change.get_type().name()?;
        return Err(PyTypeError::new_err(format!("change must be callable, not `{type_name}`")));
    }
    let update = py.detach(move || connection.client().begin_update_with(key, ttl, options));
    let mut made = None;
    loop {
        match wait(py, || update.next(made.take()))? {
            Step::Found(found) => {
                let found = found.map(|entry| PyBytes::new(py, &entry.value));
                made = value(&change.call1((found,))?)?;
            }
            Step::Over(revision) => return Ok(revision),
        }
    }
}

/// What `change` has returned.
///
/// # Errors
/// `TypeError` for what is no value.
pub fn value(changed: &Bound<'_, PyAny>) -> PyResult<Option<Bytes>> {
    if changed.is_none() {
        return Ok(None);
    }
    convert::bytes("the result of change", changed).map(Some)
}

/// An update in the hands of a caller who does not wait.
#[pyclass(frozen, module = "distkv._native")]
pub struct Update(pub api::Update);

/// What an update comes to next: whether it is over, and the new revision then, else the value that the key has.
pub fn show(py: Python<'_>, step: Step) -> PyResult<Py<PyAny>> {
    match step {
        Step::Found(found) => {
            object(py, (false, found.map(|entry| PyBytes::new(py, &entry.value))))
        }
        Step::Over(revision) => object(py, (true, revision)),
    }
}
