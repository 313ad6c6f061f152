//! `distkv._native`: the part of the Python package that is written in Rust.
//!
//! Python's `distkv.Node`, `distkv.Client` and `distkv.Scan` are the handles of the same names in
//! `kvcore::api`. Six rules hold for all that stands here:
//!
//! - A call that may block lets go of the GIL and looks for signals every 50 ms, so that other threads
//!   run and Ctrl-C works (`wait`).
//! - A handle may be closed at any moment by any thread, by the garbage collector or at the end of the
//!   interpreter; later calls raise `ClosedError`, and closing never happens with the GIL held
//!   (`handle`).
//! - An error is raised as the class that `distkv._errors` has for its kind; a panic becomes
//!   `InternalError`, since `PanicException` would slip through `except Exception` (`errors`).
//! - What comes in from Python is copied, so that the store never holds on to the interpreter's objects
//!   (`convert`, `many`, `ring`); but for large values that nobody can change (`buffer`).
//! - What Python hands in to be called is called by the thread that handed it in, never by one of the
//!   library's (`update`).
//! - What asyncio waits for is settled by the event loop's own thread; none of the library's waits for the GIL
//!   (`bridge`).

mod administration;
mod bridge;
mod buffer;
mod client;
mod connection;
mod convert;
mod errors;
mod handle;
mod many;
mod mapping;
mod node;
mod opening;
mod program;
mod ring;
mod scan;
mod thread_exit;
mod update;
mod wait;

use kvcore::api::{self, Bytes, CallOptions};
use pyo3::prelude::*;

use errors::guard;

#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("__version__", api::VERSION)?;
    module.add("KINDS", errors::table(module.py())?)?;
    module.add_class::<node::Node>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<scan::Scan>()?;
    module.add_class::<opening::Awaited>()?;
    module.add_function(wrap_pyfunction!(opening::connect, module)?)?;
    module.add_function(wrap_pyfunction!(opening::open, module)?)?;
    module.add_function(wrap_pyfunction!(handle::close_all, module)?)?;
    module.add_function(wrap_pyfunction!(program::run, module)?)?;
    module.add_function(wrap_pyfunction!(_panic, module)?)
}

/// Panics, for the tests that a panic is raised as `InternalError`: on the thread that calls, or, with a client, in
/// the middle of the core.
#[pyfunction]
#[pyo3(signature = (client=None))]
#[expect(clippy::panic, reason = "it is there to panic")]
fn _panic<'py>(
    py: Python<'py>,
    client: Option<&Bound<'py, client::Client>>,
) -> PyResult<Bound<'py, PyAny>> {
    let Some(client) = client else {
        let panics = || -> PyResult<()> { panic!("on purpose") };
        return guard(py, || py.detach(panics).map(|()| py.None().into_bound(py)));
    };
    let key = Bytes::from_static(b"panic");
    let update = |client: &api::Client| {
        client.update(key, |_| panic!("on purpose, in the core"), CallOptions::default())
    };
    client.get().call(py, update, |py, _| Ok(py.None()))
}
