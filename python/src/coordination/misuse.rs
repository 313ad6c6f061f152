//! Emits the core's warnings about locks and leases as a `RuntimeWarning`, which names the caller's line.

use kvcore::api::Misuse;
use pyo3::prelude::*;

/// The default of `fence`. Signatures show it as `...`.
pub const NO_FENCE: Option<&Bound<'_, PyAny>> = None;

fn warn(py: Python<'_>, misuse: Misuse) -> PyResult<()> {
    let Some(message) = misuse.message() else { return Ok(()) };
    py.import("distkv._coordination")?.call_method1("warn", (message,)).map(drop)
}

/// Warns from a destructor, which may run while an exception propagates and cannot raise one.
pub fn warn_in_drop(misuse: Misuse) {
    Python::try_attach(|py| {
        let propagating = PyErr::take(py);
        if let Err(error) = warn(py, misuse) {
            error.write_unraisable(py, None);
        }
        if let Some(error) = propagating {
            error.restore(py);
        }
    });
}

/// Logs the core's warning, as `clear` does, if a mapping has deleted a key of a lock or a job.
#[pyfunction]
pub fn warn_of_deleting(py: Python<'_>, key: &[u8]) {
    if let Some(misuse) = Misuse::of_deleting(key) {
        py.detach(|| misuse.warn());
    }
}

/// Extracts a `fence` that the caller has passed. None may come from a failed `try_lock`.
pub fn fence<'a, 'py>(arg: &'a Bound<'py, PyAny>) -> PyResult<Option<&'a Bound<'py, PyAny>>> {
    if arg.is_none() {
        return warn(arg.py(), Misuse::NullFence).map(|()| None);
    }
    Ok((!arg.is(arg.py().Ellipsis())).then_some(arg))
}
