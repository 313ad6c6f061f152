//! `Client.update`: an atomic read-modify-write that retries on conflict.
//!
//! The core passes each value to the calling thread, which runs Python's `change`. On a runtime thread, `change` could
//! block on the GIL, on a lock that the caller holds, or on the store itself.

use kvcore::api::{self, Bytes, CallOptions, Revision, Step, UpdateOptions};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::client::{Client, object};
use crate::connection::Connection;
use crate::convert::{self, argument};
use crate::data::expiry;
use crate::runtime::errors::guard;
use crate::runtime::wait::wait;

/// Updates a key and returns its new revision, or None if `change` returns None.
///
/// # Errors
/// Any exception from `change`, which leaves the key unchanged; those of the core.
fn update(
    py: Python<'_>,
    connection: Connection,
    key: Bytes,
    change: &Bound<'_, PyAny>,
    ttl: api::TtlOptions,
    options: CallOptions,
) -> PyResult<Option<Revision>> {
    if !change.is_callable() {
        return convert::wrong_type("change must be callable", change);
    }
    let update = py.detach(move || {
        connection.client().begin_update(key, UpdateOptions { call: options, ttl })
    });
    let mut new_value = None;
    loop {
        match wait(py, || update.next(new_value.take()))? {
            Step::Found(found) => {
                let found = found.map(|entry| PyBytes::new(py, &entry.value));
                new_value = value(&change.call1((found,))?)?;
            }
            Step::Over(revision) => return Ok(revision),
        }
    }
}

/// Converts the result of `change`.
///
/// # Errors
/// `TypeError` if it is neither a value nor None.
fn value(changed: &Bound<'_, PyAny>) -> PyResult<Option<Bytes>> {
    if changed.is_none() {
        return Ok(None);
    }
    convert::bytes("the result of change", changed).map(Some)
}

/// An update in progress, driven by `distkv.aio`.
#[pyclass(frozen, module = "distkv._native")]
pub struct Update(api::Update);

/// Converts a step to `(False, current value)`, or to `(True, new revision)` when the update is complete.
fn step_to_py(py: Python<'_>, step: Step) -> PyResult<Py<PyAny>> {
    match step {
        Step::Found(found) => {
            object(py, (false, found.map(|entry| PyBytes::new(py, &entry.value))))
        }
        Step::Over(revision) => object(py, (true, revision)),
    }
}

#[pymethods]
impl Client {
    /// The read-modify-write form of `update`, which `distkv._client_mapping` defines.
    #[pyo3(signature = (key, change, *, ttl=None, keep_ttl=None, timeout=None))]
    fn _update_key(
        &self,
        py: Python<'_>,
        key: &Bound<'_, PyAny>,
        change: &Bound<'_, PyAny>,
        ttl: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = argument::keep_ttl)] keep_ttl: Option<bool>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Option<Revision>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let options = convert::options(py, timeout)?;
            let connection = self.connection(py)?;
            update(py, connection, key, change, expiry::ttl_options(ttl, keep_ttl)?, options)
        })
    }

    /// Begins a read-modify-write that the caller drives with `_next`.
    #[pyo3(signature = (key, *, ttl=None, keep_ttl=None, timeout=None))]
    fn _update(
        &self,
        py: Python<'_>,
        key: &Bound<'_, PyAny>,
        ttl: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = argument::keep_ttl)] keep_ttl: Option<bool>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Update> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let options = convert::options(py, timeout)?;
            let connection = self.connection(py)?;
            let ttl = expiry::ttl_options(ttl, keep_ttl)?;
            Ok(Update(py.detach(move || {
                connection.client().begin_update(key, UpdateOptions { call: options, ttl })
            })))
        })
    }

    /// Submits the last result of `change`, or None on the first call, and returns the next step; see `step_to_py`.
    fn _next<'py>(
        &self,
        py: Python<'py>,
        update: &Bound<'py, Update>,
        changed: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let new_value = value(changed)?;
            let update = update.get();
            self.call(py, move |_| update.0.next(new_value), step_to_py)
        })
    }
}
