//! `distkv.Watch` and `distkv.Event`, and the methods `watch` and `observe` of `distkv.Client`.
//!
//! Waiting and taking an event are separate steps, so an interrupted or cancelled wait loses nothing.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use kvcore::api::{self, Result, WatchOptions};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::client::{Client, object};
use crate::convert::{self, argument};
use crate::runtime::errors::{guard, raise};
use crate::runtime::handle::{Handle, Resource, get};
use crate::runtime::wait::wait_for;

impl Resource for api::Watch {
    const NAME: &'static str = "watch";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        api::Watch::close(self);
        Ok(())
    }
}

/// One change of a key, from a `Watch`.
#[pyclass(frozen, module = "distkv")]
pub struct Event(api::Event);

#[pymethods]
impl Event {
    /// The key.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.0.key)
    }

    /// The new value, or None if the key was deleted or has expired.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.0.value.as_ref().map(|value| PyBytes::new(py, value))
    }

    /// The revision of the change.
    #[getter]
    fn revision(&self) -> api::Revision {
        self.0.revision
    }

    /// Whether this is the marker that `mark_synced` asks for. It is not a change, and its key is empty.
    #[getter]
    fn synced(&self) -> bool {
        self.0.synced
    }

    /// Text that resumes a watch after this event, in any process: `watch(..., cursor=event.cursor)`.
    #[getter]
    fn cursor(&self, py: Python<'_>) -> PyResult<String> {
        guard(py, || Ok(self.0.cursor()))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        if self.0.synced {
            return Ok("<distkv.Event synced>".into());
        }
        let kind = if self.0.value.is_some() { "put" } else { "delete" };
        Ok(format!(
            "<distkv.Event {kind} key={} revision={}>",
            self.key(py).repr()?,
            self.0.revision
        ))
    }
}

/// An iterator of `Event`s, in order per key; `Client.watch` and `Client.observe` return it.
///
/// Iteration blocks until there is an event, and ends after `close`, which any thread may call. It can
/// continue after Ctrl-C. It raises NotFoundError if the watcher has fallen so far behind that events are lost,
/// and ClosedError if the client is closed.
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Watch {
    handle: Arc<Handle<api::Watch>>,
    /// Keeps the client open.
    client: Client,
    /// The cursor at the time of `close`.
    last_cursor: OnceLock<String>,
}

impl Watch {
    fn new(client: Client, watch: api::Watch) -> Watch {
        Watch { handle: Handle::new(watch), client, last_cursor: OnceLock::new() }
    }

    fn take(&self, py: Python<'_>) -> PyResult<Option<Event>> {
        Ok(raise(py, get(py, &self.handle)?.try_next())?.map(Event))
    }

    /// Waits for an event; None at the deadline, or if the watch is closed.
    fn receive(&self, py: Python<'_>, deadline: Option<Instant>) -> PyResult<Option<Event>> {
        loop {
            // A pending Ctrl-C would otherwise be raised as the call returns, and discard the event.
            py.check_signals()?;
            if self.closed() {
                return Ok(None);
            }
            if let Some(event) = self.take(py)? {
                return Ok(Some(event));
            }
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                return Ok(None);
            }
            let watch = get(py, &self.handle)?;
            wait_for(py, left, move || watch.ready())?;
        }
    }
}

#[pymethods]
impl Watch {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Event>> {
        guard(py, || self.receive(py, None))
    }

    /// Returns the next event, or None if there is none within `timeout` seconds (None: no limit).
    /// ClosedError after `close`.
    #[pyo3(signature = (timeout=None))]
    fn next(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Option<Event>> {
        guard(py, || {
            let timeout = convert::options(py, timeout)?.timeout;
            let event = self.receive(py, timeout.map(|timeout| Instant::now() + timeout))?;
            raise(py, self.handle.check()).map(|()| event)
        })
    }

    /// The cursor after the last event that was taken. It also advances while there are no events, and
    /// remains readable after `close`.
    #[getter]
    fn cursor(&self, py: Python<'_>) -> PyResult<String> {
        guard(py, || match self.last_cursor.get() {
            Some(cursor) => Ok(cursor.clone()),
            None => Ok(get(py, &self.handle)?.cursor()),
        })
    }

    /// Whether `close` was called.
    #[getter]
    fn closed(&self) -> bool {
        !self.handle.is_open()
    }

    /// Ends the watch and its iteration. Closing twice is not an error.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || {
            if let Ok(watch) = self.handle.get() {
                self.last_cursor.get_or_init(|| watch.cursor());
            }
            self.handle.close(py)
        })
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || raise(py, slf.get().handle.check()).map(|()| slf))
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyAny>) -> PyResult<()> {
        self.close(py)
    }

    /// Takes an event if one is buffered, for `distkv.aio`.
    fn _take(&self, py: Python<'_>) -> PyResult<Option<Event>> {
        guard(py, || self.take(py))
    }

    /// A future that completes when `_take` has an event or an error, for `distkv.aio`.
    fn _ready<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Watch::ready)
    }

    fn __repr__(&self) -> &'static str {
        if self.closed() { "<distkv.Watch closed>" } else { "<distkv.Watch>" }
    }
}

#[pymethods]
impl Client {
    /// Returns a `Watch` of one key, or of all keys with `prefix`. It gets every change made after this call.
    ///
    /// initial: first report the existing keys, in key order, with no gap before the changes.
    /// mark_synced: add one event whose `synced` is true, once the watch has caught up with its start.
    /// cursor: resume after the event with this cursor, instead of now; `initial` is then ignored.
    /// timeout: seconds to open the watch. Afterwards it reconnects without limit.
    ///
    ///     >>> with db.watch(prefix="config/") as events:
    ///     ...     revision = db.put("config/colour", "green")
    ///     ...     event = next(events)
    ///     >>> event.key, event.value, event.revision == revision
    ///     (b'config/colour', b'green', True)
    #[pyo3(signature = (
        key=None, *, prefix=None, initial=false, mark_synced=false, cursor=None, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn watch<'py>(
        &self,
        py: Python<'py>,
        key: Option<&Bound<'py, PyAny>>,
        prefix: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::initial)] initial: bool,
        #[pyo3(from_py_with = argument::mark_synced)] mark_synced: bool,
        cursor: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let mut options = WatchOptions::default();
            options.key = convert::optional_bytes("key", key)?;
            options.prefix = convert::optional_bytes("prefix", prefix)?;
            options.initial = initial;
            options.mark_synced = mark_synced;
            options.cursor = cursor.map(|cursor| convert::text("cursor", cursor)).transpose()?;
            options.timeout = convert::options(py, timeout)?.timeout;
            let client = self.share();
            self.call(
                py,
                move |client| client.watch(options),
                move |py, watch| object(py, Watch::new(client, watch)),
            )
        })
    }

    /// Returns a `Watch` of an election: first its current leader, if any, then every change. An event's value
    /// is the leader's, or None if there is no leader, and its revision is the leader's token.
    ///
    ///     >>> with db.campaign("scheduler", "10.0.0.1:80"), db.observe("scheduler") as leaders:
    ///     ...     next(leaders).value
    ///     b'10.0.0.1:80'
    #[pyo3(signature = (name, *, timeout=None))]
    fn observe<'py>(
        &self,
        py: Python<'py>,
        name: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let name = convert::bytes("name", name)?;
            let options = convert::options(py, timeout)?;
            let client = self.share();
            self.call(
                py,
                move |client| client.observe(name, options),
                move |py, watch| object(py, Watch::new(client, watch)),
            )
        })
    }
}
