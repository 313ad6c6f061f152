//! `python -m distkv`: runs the CLI in this process.

use std::ffi::OsString;

use pyo3::prelude::*;

use crate::runtime::errors::guard;

/// Runs the CLI and returns its exit code. The first argument is the program name.
#[pyfunction]
pub fn run(py: Python<'_>, arguments: Vec<OsString>) -> PyResult<u8> {
    guard(py, || Ok(py.detach(|| distkv_standalone::run(arguments))))
}
