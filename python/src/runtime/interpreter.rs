//! Limits the module to one interpreter, because PyO3's classes and our cached objects are process-wide.

use pyo3::exceptions::PyImportError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

/// # Errors
/// `ImportError` if another interpreter has imported the module.
pub fn check(py: Python<'_>) -> PyResult<()> {
    // Each interpreter has its own `sys`.
    static FIRST: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let sys = py.import("sys")?;
    if sys.is(FIRST.get_or_init(py, || sys.clone().unbind())) {
        return Ok(());
    }
    Err(PyImportError::new_err(
        "another interpreter of this process has imported distkv, and only one can; with mod_wsgi, give each site its own \
         WSGIDaemonProcess and set `WSGIApplicationGroup %{GLOBAL}`; with uWSGI, set `single-interpreter`",
    ))
}
