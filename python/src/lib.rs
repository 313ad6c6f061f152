//! `distkv._native`: the extension module of the Python package.
//!
//! `distkv.Node`, `distkv.Client` and `distkv.Scan` wrap the handles of `kvcore::api`. The layers, lowest first, are
//! `runtime`, `convert`, `client`, `coordination`, `data` and `cluster`. `calls` has the generated methods. Invariants:
//!
//! - A blocking call releases the GIL and checks for signals every 50 ms, so other threads run and
//!   Ctrl-C works (`wait`). Under gevent it switches to the hub instead (`gevent`).
//! - Any thread, the garbage collector or interpreter shutdown may close a handle at any time. Later
//!   calls raise `ClosedError`. The GIL is never held while closing (`handle`).
//! - Each error kind is raised as its class in `distkv._errors`. A panic becomes `InternalError`,
//!   because `except Exception` does not catch `PanicException` (`errors`).
//! - Arguments are copied, so the store holds no Python objects (`convert`, `many`, `ring`,
//!   `settings`). The exception is large immutable values (`buffer`).
//! - A Python callback runs on the calling thread, never on a runtime thread (`update`, `transaction`).
//! - asyncio futures are resolved on the event loop's thread; no runtime thread waits for the GIL
//!   (`bridge`).
//! - Log handlers run on a Python thread that polls a bounded queue (`logs`).

mod calls;
mod client;
mod cluster;
mod connection;
mod convert;
mod coordination;
mod data;
mod program;
mod runtime;

use distkv_allocator as _;
use kvcore::api::{self, Bytes, CallOptions, SettingScope};
use pyo3::prelude::*;

use crate::cluster::{backup, node, opening};
use crate::convert::{exports, settings};
use crate::coordination::{job, lease, lock, watch};
use crate::data::{check, key_parts, scan, transaction};
use crate::runtime::errors::{self, guard};
use crate::runtime::{gevent, handle, interpreter, logs, process_exit, sigterm};

#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    interpreter::check(module.py())?;
    sigterm::parent::share();
    module.add("__version__", api::VERSION)?;
    module.add("KINDS", errors::table(module.py())?)?;
    module.add("NODE_SETTINGS", settings::table(SettingScope::Node))?;
    module.add("CLIENT_SETTINGS", settings::table(SettingScope::Client))?;
    module.add_class::<node::Node>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<scan::Scan>()?;
    module.add_class::<transaction::Transaction>()?;
    module.add_class::<check::Check>()?;
    module.add_class::<watch::Watch>()?;
    module.add_class::<watch::Event>()?;
    module.add_class::<lease::Lease>()?;
    module.add_class::<lock::Lock>()?;
    module.add_class::<job::Job>()?;
    module.add_class::<opening::Awaited>()?;
    module.add_class::<gevent::Wakeups>()?;
    module.add_function(wrap_pyfunction!(exports::size_bytes, module)?)?;
    module.add_function(wrap_pyfunction!(exports::timeout_seconds, module)?)?;
    module.add_function(wrap_pyfunction!(exports::to_bytes, module)?)?;
    module.add_function(wrap_pyfunction!(convert::settings::is_ephemeral, module)?)?;
    module.add_function(wrap_pyfunction!(key_parts::key, module)?)?;
    module.add_function(wrap_pyfunction!(key_parts::key_parts, module)?)?;
    module.add_function(wrap_pyfunction!(opening::connect, module)?)?;
    module.add_function(wrap_pyfunction!(opening::connect_child, module)?)?;
    module.add_function(wrap_pyfunction!(opening::open, module)?)?;
    module.add_function(wrap_pyfunction!(backup::restore, module)?)?;
    module.add_function(wrap_pyfunction!(backup::verify_backup, module)?)?;
    module.add_function(wrap_pyfunction!(handle::close_all, module)?)?;
    module.add_function(wrap_pyfunction!(process_exit::close_before_uwsgi_reload, module)?)?;
    module.add_function(wrap_pyfunction!(sigterm::block_signals, module)?)?;
    module.add_function(wrap_pyfunction!(sigterm::deliver_sigterm, module)?)?;
    module.add_function(wrap_pyfunction!(sigterm::parent::drain_children, module)?)?;
    module.add_function(wrap_pyfunction!(logs::take_logs, module)?)?;
    module.add_function(wrap_pyfunction!(logs::wait_for_logs, module)?)?;
    module.add_function(wrap_pyfunction!(logs::print_logs, module)?)?;
    module.add_function(wrap_pyfunction!(logs::logs_draining, module)?)?;
    module.add_function(wrap_pyfunction!(logs::end_logs, module)?)?;
    module.add_function(wrap_pyfunction!(program::run, module)?)?;
    module.add_function(wrap_pyfunction!(_panic, module)?)
}

/// Panics on the calling thread, or with a client inside the core. Tests check that this raises `InternalError`.
#[pyfunction]
#[pyo3(signature = (client=None))]
#[expect(clippy::panic, reason = "tests panic handling")]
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
