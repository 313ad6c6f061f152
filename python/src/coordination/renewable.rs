//! Code shared by leases, locks and jobs, which are renewed in the background and can be lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvcore::api::Op;
use parking_lot::Mutex;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::client::Client;
use crate::convert;
use crate::runtime::errors::guard;
use crate::runtime::handle::{Handle, Resource, get};
use crate::runtime::wait::{wait, wait_for};

/// The TTL of a lease or lock if none is given.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// How long interpreter shutdown waits to end a lease, lock or claim. After that, its TTL ends it.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);

/// Waits for such an end. Once one has timed out, the others run in the background until their client closes, so that
/// an outage does not delay the exit by a second for each.
pub fn wait_at_exit<T: Send + 'static>(ending: Op<T>) {
    static TIMED_OUT: AtomicBool = AtomicBool::new(false);
    let began = Instant::now();
    if !TIMED_OUT.load(Ordering::Relaxed) {
        drop(ending.wait_for(SHUTDOWN_WAIT));
        TIMED_OUT.fetch_or(began.elapsed() >= SHUTDOWN_WAIT, Ordering::Relaxed);
    }
}

/// A lease or lock to which the program no longer refers.
struct Kept {
    /// Owns the handle.
    is_lost: Box<dyn Fn() -> bool + Send>,
    /// Keeps the client open.
    _client: Client,
}

/// Keeps a lease or lock until it is lost, so that garbage collection does not end it. Needs the GIL.
pub fn keep<R: Resource>(handle: &Arc<Handle<R>>, client: &Client, is_lost: fn(&R) -> bool) {
    static KEPT: Mutex<Vec<Kept>> = Mutex::new(Vec::new());
    let handle = Arc::clone(handle);
    let is_lost = Box::new(move || handle.get().map_or(true, |resource| is_lost(&resource)));
    let mut kept = KEPT.lock();
    let mut lost = Vec::<Kept>::new();
    // Pruning only when full takes amortized constant time.
    if kept.len() == kept.capacity() {
        lost.extend(kept.extract_if(.., |entry| (entry.is_lost)()));
        let live = kept.len();
        kept.reserve(live);
    }
    kept.push(Kept { is_lost, _client: client.share() });
    // Dropping a handle releases the GIL, and the next thread may want the list.
    drop(kept);
    drop(lost);
}

/// The native handle inside a lease, lock or job of `distkv.aio`; any other object unchanged.
pub fn native_handle<'py>(arg: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    Ok(arg.getattr_opt(intern!(arg.py(), "_native"))?.unwrap_or_else(|| arg.clone()))
}

/// Waits for at most `timeout` seconds until the resource is lost, and returns whether it is.
pub fn wait_lost<R: Resource>(
    py: Python<'_>,
    handle: &Handle<R>,
    timeout: Option<f64>,
    is_lost: fn(&R) -> bool,
    lost: fn(&R) -> Op<()>,
) -> PyResult<bool> {
    guard(py, || {
        let timeout = convert::options(py, timeout)?.timeout;
        let resource = get(py, handle)?;
        Ok(is_lost(&resource) || wait_for(py, timeout, move || lost(&resource))?.is_some())
    })
}

/// Ends a lease or lock at the end of its `with` block.
///
/// It does nothing in a forked child, where the parent is the owner, or once interpreter exit has ended it. A failure never
/// replaces the block's own exception, because the TTL ends the lease or lock anyway.
///
/// # Errors
/// Those of `end`; `KeyboardInterrupt`.
pub fn exit<R: Resource, T: Send + 'static>(
    handle: &Handle<R>,
    exception: &Bound<'_, PyTuple>,
    end: fn(&R) -> Op<T>,
) -> PyResult<()> {
    let py = exception.py();
    let Ok(resource) = handle.get() else { return Ok(()) };
    let Err(error) = wait(py, move || end(&resource)) else { return Ok(()) };
    let has_raised = exception.iter().any(|item| !item.is_none());
    if has_raised && has_class(py, &error, "Error")? { Ok(()) } else { Err(error) }
}

/// Whether an exception is an instance of the package's class with this name.
pub fn has_class(py: Python<'_>, error: &PyErr, name: &str) -> PyResult<bool> {
    Ok(error.is_instance(py, &py.import("distkv._errors")?.getattr(name)?))
}
