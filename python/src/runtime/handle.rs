//! A handle that can be closed at any time, and the list of those that are open.

use std::io::Write;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore::api::{Error, Kind, Process, Result};
use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::runtime::errors::{exception, guard, raise};
use crate::runtime::gevent;
use crate::runtime::logs::{self, Source};

/// A core object that a [`Handle`] owns.
pub trait Resource: Clone + Send + Sync + 'static {
    /// Its name in error messages.
    const NAME: &'static str;

    /// Whether log records are forwarded for as long as it is open.
    const LOGS: bool = true;

    /// Whether closing or dropping it may stop a node, which takes long enough to hold up other greenlets.
    const STOPS_NODE: bool = false;

    /// Whether interpreter exit closes it before the other kinds.
    const CLOSES_FIRST: bool = false;

    /// Closes it; may block.
    fn close(&self) -> Result<()>;

    /// Its replacement in a forked child, if its kind has one. Runs with the GIL, so it must not wait for the network.
    fn after_fork(&self) -> Option<Result<Self>> {
        None
    }
}

/// Owns a resource until it is closed.
///
/// Its locks are taken only with the GIL held and never across a blocking call. They are therefore free at a fork, and
/// cannot deadlock with the GIL.
pub struct Handle<R: Resource> {
    open: Mutex<Option<R>>,
    /// The resource while a close is in progress.
    closing: Mutex<Option<R>>,
    process: Process,
    /// The forked child in which the resource was last replaced.
    replaced_in: Mutex<Option<Process>>,
    source: Mutex<Option<Source>>,
}

impl<R: Resource> Handle<R> {
    /// Creates a handle, and registers it to be closed at interpreter exit.
    pub fn new(resource: R) -> Arc<Handle<R>> {
        if R::STOPS_NODE {
            super::sigterm::after_open();
        }
        let handle = Arc::new(Handle {
            open: Mutex::new(Some(resource)),
            closing: Mutex::new(None),
            process: Process::current(),
            replaced_in: Mutex::new(None),
            source: Mutex::new(R::LOGS.then(Source::new)),
        });
        let weak: Weak<dyn Close> = Arc::downgrade(&(handle.clone() as Arc<dyn Close>));
        let mut open = OPEN.lock();
        // Pruning only when full keeps this amortized constant time with thousands of open watches.
        if open.len() == open.capacity() {
            open.retain(|handle| handle.strong_count() > 0);
            let live = open.len();
            open.reserve(live);
        }
        open.push(weak);
        handle
    }

    /// Clones the resource. Drop the clone inside `detach`, because it may be the last reference by then.
    ///
    /// # Errors
    /// `Closed`, or `Forked` in a child of the process that opened it.
    pub fn get(&self) -> Result<R> {
        self.check_process()?;
        let resource = self.open.lock().clone();
        resource.ok_or_else(closed::<R>)
    }

    /// Checks that the handle is usable.
    ///
    /// # Errors
    /// As [`get`](Handle::get).
    pub fn check(&self) -> Result<()> {
        self.check_process()?;
        if self.is_open() { Ok(()) } else { Err(closed::<R>()) }
    }

    fn check_process(&self) -> Result<()> {
        if self.inherited() {
            let name = R::NAME;
            return Err(Error::new(
                Kind::Forked,
                format!("the {name} was opened before a fork: open another in the child"),
            ));
        }
        Ok(())
    }

    /// Whether it is still open.
    pub fn is_open(&self) -> bool {
        self.open.lock().is_some()
    }

    /// Closes it without holding the GIL. Idempotent; a second close waits for the first.
    ///
    /// # Errors
    /// Those of [`Resource::close`]. The handle is closed regardless.
    pub fn close(&self, py: Python<'_>) -> PyResult<()> {
        let taken = self.take();
        if self.inherited() {
            return Ok(());
        }
        let resource = match taken {
            Some(resource) => {
                *self.closing.lock() = Some(resource.clone());
                resource
            }
            None => match self.closing.lock().clone() {
                Some(resource) => resource,
                None => return Ok(()),
            },
        };
        let closed = Self::blocking(py, move || resource.close());
        if self.inherited() {
            // Another greenlet has forked meanwhile, and this is the child.
            return closed.map(drop);
        }
        let closing = self.closing.lock().take();
        let dropped = Self::blocking(py, move || drop(closing));
        let was_source = self.source.lock().take().is_some();
        raise(py, closed?)?;
        dropped?;
        if was_source { logs::flush(py) } else { Ok(()) }
    }

    fn blocking<T: Send + 'static>(
        py: Python<'_>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> PyResult<T> {
        if R::STOPS_NODE { gevent::run_blocking(py, work) } else { Ok(py.detach(work)) }
    }

    /// Takes the resource, unless it was inherited through a fork.
    fn take(&self) -> Option<R> {
        let resource = self.open.lock().take();
        if self.inherited() {
            // A forked child has none of the parent's threads: closing would hang, and could touch the parent's files.
            std::mem::forget(resource);
            return None;
        }
        resource
    }

    fn inherited(&self) -> bool {
        !self.process.is_current() && !self.replaced_in.lock().is_some_and(Process::is_current)
    }

    /// Replaces an inherited resource, if its kind allows that.
    #[cold]
    fn replace_inherited(&self, py: Python<'_>) -> PyResult<()> {
        // No Python code runs until the handle is updated, so only one thread replaces it.
        let replacement = self.open.lock().as_ref().map_or(Some(Err(closed::<R>())), R::after_fork);
        let Some(replacement) = replacement else { return Ok(()) };
        let replacement = raise(py, replacement)?;
        std::mem::forget(self.open.lock().replace(replacement));
        *self.replaced_in.lock() = Some(Process::current());
        let source = logs::start(py)?;
        *self.source.lock() = self.is_open().then_some(source);
        Ok(())
    }
}

fn closed<R: Resource>() -> Error {
    Error::new(Kind::Closed, format!("the {} is closed", R::NAME))
}

impl<R: Resource> Drop for Handle<R> {
    fn drop(&mut self) {
        let mut last = self.take();
        if last.is_some() {
            // Does nothing after interpreter shutdown, when there is no GIL to release.
            Python::try_attach(|py| py.detach(|| drop(last.take())));
        }
    }
}

/// A handle of any kind.
trait Close: Send + Sync {
    fn closes_first(&self) -> bool;
    fn stop_node(&self);
    fn close(&self, py: Python<'_>) -> PyResult<()>;
}

impl<R: Resource> Close for Handle<R> {
    fn closes_first(&self) -> bool {
        R::CLOSES_FIRST
    }

    fn stop_node(&self) {
        if R::STOPS_NODE && !self.inherited() {
            let resource = self.open.try_lock_for(EXIT_WAIT).and_then(|open| open.clone());
            if let Some(Err(error)) = resource.map(|resource| resource.close()) {
                // Python's logging may be gone.
                drop(writeln!(std::io::stderr(), "distkv: cannot close the {}: {error}", R::NAME));
            }
        }
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        Handle::close(self, py)
    }
}

/// The handles that may still be open, oldest first.
static OPEN: Mutex<Vec<Weak<dyn Close>>> = Mutex::new(Vec::new());

/// Closes all open handles, newest first, so that clients close before their nodes. Called at interpreter exit.
#[pyfunction]
pub fn close_all(py: Python<'_>) -> PyResult<()> {
    guard(py, || {
        py.detach(kvcore::api::cancel_ephemeral_starts);
        let open = std::mem::take(&mut *OPEN.lock());
        let mut open = Vec::from_iter(open.iter().rev().filter_map(Weak::upgrade));
        open.sort_by_key(|handle| !handle.closes_first());
        for handle in open {
            if let Err(error) = handle.close(py) {
                error.write_unraisable(py, None);
            }
        }
        py.detach(drain_dropped_stores);
        Ok(())
    })
}

/// A store that the program has dropped may still be closing in another thread, or be kept open by a cancelled call.
/// The drain reports its own failure.
fn drain_dropped_stores() {
    drop(kvcore::api::drain_for_stop().wait());
}

/// How long [`stop_nodes`] waits for a lock. Its own thread may hold it, if a signal handler exits.
const EXIT_WAIT: Duration = Duration::from_secs(1);

/// Closes the clients and nodes at the exit of the process, without the GIL.
pub fn stop_nodes() {
    logs::stop_capturing();
    kvcore::api::cancel_ephemeral_starts();
    let open = OPEN.try_lock_for(EXIT_WAIT).map(|open| open.clone()).unwrap_or_default();
    for handle in open.iter().rev().filter_map(Weak::upgrade) {
        handle.stop_node();
        // Dropping the last reference would take the GIL.
        std::mem::forget(handle);
    }
    drain_dropped_stores();
}

/// The resource of a handle, or the exception. In a forked child, this is where a client reconnects.
pub fn get<R: Resource>(py: Python<'_>, handle: &Handle<R>) -> PyResult<R> {
    handle.get().or_else(|error| {
        if error.kind() != Kind::Forked {
            return Err(exception(py, &error));
        }
        handle.replace_inherited(py)?;
        raise(py, handle.get())
    })
}

/// Fails as [`get`] does, for `__enter__`.
pub fn ensure_open<R: Resource>(py: Python<'_>, handle: &Handle<R>) -> PyResult<()> {
    get(py, handle).map(|resource| py.detach(|| drop(resource)))
}
