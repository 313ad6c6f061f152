//! `distkv.Scan`: the keys of a range, page by page.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{self, Bytes, Error, Kind, Op, Pair, Result, ScanOptions};
use parking_lot::Mutex;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyType};

use crate::client::Client;
use crate::convert::{self, argument};
use crate::runtime::errors::{exception, guard, raise};
use crate::runtime::gevent::Hub;
use crate::runtime::handle::{Handle, Resource, ensure_open, get};
use crate::runtime::wait::wait_resumable;

/// How often a greenlet checks for the page that another greenlet waits for.
const PAGE_POLL: Duration = Duration::from_millis(1);

impl Resource for api::Scan {
    const NAME: &'static str = "scan";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        Ok(())
    }
}

/// The fetch state of the next page.
enum PageState {
    NotRequested,
    /// Requested by a call that was interrupted. Kept so that the page is not lost.
    InFlight(Op<Vec<Pair>>),
    /// A thread is waiting for the page.
    Awaited,
    Exhausted,
}

/// What a scan yields for each key.
#[derive(Clone, Copy)]
struct Fields {
    keys_only: bool,
    revisions: bool,
}

/// An ordered scan of a key range, with or without values; `Client.scan` returns it.
///
/// It is an iterator that reads on demand, and can be closed early or used in a `with` block. After an error or
/// Ctrl-C, iteration can resume at the same position. Only one thread may use it at a time.
///
///     >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace"})
///     >>> with db.scan(prefix="user/") as users:
///     ...     next(users)
///     (b'user/1', b'Ada')
///
/// Each page of a partition comes from one point-in-time view; different pages and partitions use different
/// views. A value above 1 MiB, or above 128 KiB with 64 partitions, is fetched individually when the scan
/// reaches it, and may be newer. A key that exists throughout the scan is returned exactly once, despite
/// concurrent writes. The scan of a `Snapshot` reads one instant.
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Scan {
    /// Keeps the client open.
    client: Client,
    handle: Arc<Handle<api::Scan>>,
    fields: Fields,
    // As for a handle: these are locked only with the GIL held, and never across anything that blocks.
    buffered: Mutex<VecDeque<Pair>>,
    page: Mutex<PageState>,
}

impl Scan {
    fn new(client: Client, scan: api::Scan, fields: Fields) -> Scan {
        Scan {
            client,
            handle: Handle::new(scan),
            fields,
            buffered: Mutex::default(),
            page: Mutex::new(PageState::NotRequested),
        }
    }

    /// The next pair; None at the end.
    fn next(&self, py: Python<'_>) -> PyResult<Option<Pair>> {
        loop {
            raise(py, self.client.check())?;
            raise(py, self.handle.check())?;
            let pair = self.buffered.lock().pop_front();
            if pair.is_some() {
                return Ok(pair);
            }
            // The greenlets of one thread may share a scan.
            let awaited = matches!(*self.page.lock(), PageState::Awaited);
            if awaited && let Some(hub) = Hub::current(py)? {
                hub.sleep(PAGE_POLL)?;
            } else {
                break;
            }
        }
        self.fetch(py)?;
        Ok(self.buffered.lock().pop_front())
    }

    /// Waits for the next page, if there is one.
    fn fetch(&self, py: Python<'_>) -> PyResult<()> {
        let before = std::mem::replace(&mut *self.page.lock(), PageState::Awaited);
        let op = match before {
            PageState::NotRequested => match get(py, &self.handle) {
                Ok(scan) => py.detach(move || scan.next()),
                Err(closed) => {
                    *self.page.lock() = PageState::NotRequested;
                    return Err(closed);
                }
            },
            PageState::InFlight(op) => op,
            PageState::Exhausted => {
                *self.page.lock() = PageState::Exhausted;
                return Ok(());
            }
            PageState::Awaited => {
                let busy = "another thread is reading this scan; use one thread at a time";
                return Err(exception(py, &Error::new(Kind::InvalidArgument, busy)));
            }
        };
        let (page, result) = match wait_resumable(py, &op) {
            Err(interrupt) => (PageState::InFlight(op), Err(interrupt)),
            Ok(Err(error)) => (PageState::NotRequested, Err(exception(py, &error))),
            Ok(Ok(pairs)) if pairs.is_empty() => (PageState::Exhausted, Ok(())),
            Ok(Ok(pairs)) => {
                self.buffered.lock().extend(pairs);
                (PageState::NotRequested, Ok(()))
            }
        };
        *self.page.lock() = page;
        result
    }
}

#[pymethods]
impl Scan {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        guard(py, || {
            let Some(pair) = self.next(py)? else { return Ok(None) };
            pair_to_py(py, &pair, self.fields).map(Some)
        })
    }

    /// A future of the next page, a list that is empty at the end; for `distkv.aio`.
    fn _page<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            raise(py, self.client.check())?;
            let scan = get(py, &self.handle)?;
            if self.client.is_blocking() {
                return Err(exception(py, &Error::internal("a blocking scan cannot be awaited")));
            }
            let fields = self.fields;
            self.client.run(
                py,
                move || scan.next(),
                move |py, pairs| {
                    let pairs = pairs.iter().map(|pair| pair_to_py(py, pair, fields));
                    Ok(PyList::new(py, pairs.collect::<PyResult<Vec<_>>>()?)?.into_any().unbind())
                },
            )
        })
    }

    /// Ends the scan and discards prefetched data; further iteration raises ClosedError. Closing twice is not
    /// an error.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || {
            self.handle.close(py)?;
            let page = std::mem::replace(&mut *self.page.lock(), PageState::Exhausted);
            let buffered = std::mem::take(&mut *self.buffered.lock());
            drop((page, buffered));
            Ok(())
        })
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || ensure_open(py, &slf.get().handle).map(|()| slf))
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyAny>) -> PyResult<()> {
        self.close(py)
    }

    /// For annotations: `Scan[bytes]` gives keys, `Scan[tuple[bytes, bytes]]` keys and values.
    #[classmethod]
    #[pyo3(signature = (item, /))]
    fn __class_getitem__<'py>(
        cls: &Bound<'py, PyType>,
        item: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        cls.py().import("types")?.getattr("GenericAlias")?.call1((cls, item))
    }

    fn __repr__(&self) -> &'static str {
        if self.handle.is_open() { "<distkv.Scan>" } else { "<distkv.Scan closed>" }
    }
}

fn pair_to_py<'py>(py: Python<'py>, pair: &Pair, fields: Fields) -> PyResult<Bound<'py, PyAny>> {
    let key = PyBytes::new(py, &pair.key);
    let value = || PyBytes::new(py, &pair.value);
    match fields {
        Fields { keys_only: true, revisions: false } => Ok(key.into_any()),
        Fields { keys_only: true, revisions: true } => (key, pair.revision).into_bound_py_any(py),
        Fields { keys_only: false, revisions: false } => (key, value()).into_bound_py_any(py),
        Fields { keys_only: false, revisions: true } => {
            (key, value(), pair.revision).into_bound_py_any(py)
        }
    }
}

#[pymethods]
impl Client {
    /// Returns an iterator of `(key, value)`, in byte order, over the keys with `prefix` from `start` (inclusive) to
    /// `end` (exclusive). It reads page by page, and nothing before iteration starts. See `Scan` for the effect of
    /// concurrent writes.
    ///
    /// after: continue after this key, in the direction of the scan. Pass the last key of one page to get the next.
    /// reverse: scan in descending key order.
    /// limit: the maximum number of keys. None: all.
    /// keys_only: yield only keys; values are not transferred.
    /// revisions: yield `(key, value, revision)`, or with `keys_only`, `(key, revision)`.
    /// consistency, prefer: as for `get`, for each page.
    /// timeout: seconds that each page may take.
    ///
    ///     >>> revisions = db.put_many({"user/1": "Ada", "user/2": "Grace"})
    ///     >>> for key, value in db.scan(prefix="user/"):
    ///     ...     print(key, value)
    ///     b'user/1' b'Ada'
    ///     b'user/2' b'Grace'
    ///     >>> next(db.scan(prefix="user/", reverse=True, limit=1, keys_only=True), None)
    ///     b'user/2'
    #[pyo3(signature = (
        prefix=None, *, start=None, end=None, after=None, reverse=false, limit=None, keys_only=false,
        revisions=false, consistency="linearizable", prefer="leader", timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    pub fn scan(
        &self,
        py: Python<'_>,
        prefix: Option<&Bound<'_, PyAny>>,
        start: Option<&Bound<'_, PyAny>>,
        end: Option<&Bound<'_, PyAny>>,
        after: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = argument::reverse)] reverse: bool,
        #[pyo3(from_py_with = argument::limit)] limit: Option<i64>,
        #[pyo3(from_py_with = argument::keys_only)] keys_only: bool,
        #[pyo3(from_py_with = argument::revisions)] revisions: bool,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Scan> {
        guard(py, || {
            let read_options = convert::read_options(py, timeout, consistency, prefer)?;
            let options = ScanOptions {
                prefix: convert::optional_bytes("prefix", prefix)?,
                start: convert::optional_bytes("start", start)?,
                end: convert::optional_bytes("end", end)?,
                after: convert::optional_bytes("after", after)?,
                reverse,
                keys_only,
                limit: limit.map(|limit| convert::number(py, "limit", limit)).transpose()?,
                timeout: read_options.timeout,
                consistency: read_options.consistency,
                prefer: read_options.prefer,
            };
            let connection = self.connection(py)?;
            let scan = py.detach(move || connection.client().scan(options));
            Ok(Scan::new(self.share(), raise(py, scan)?, Fields { keys_only, revisions }))
        })
    }

    /// Scans a prefix, without the keys of locks, elections and queues unless it names them. `limit` applies to each
    /// range between those.
    #[pyo3(signature = (prefix, *, reverse=false, keys_only=false, limit=None))]
    pub fn _scan_mapping(
        &self,
        py: Python<'_>,
        prefix: &[u8],
        reverse: bool,
        keys_only: bool,
        limit: Option<u64>,
    ) -> PyResult<Scan> {
        guard(py, || {
            let prefix = Some(Bytes::copy_from_slice(prefix));
            let options =
                ScanOptions { prefix, reverse, keys_only, limit, ..ScanOptions::default() };
            let connection = self.connection(py)?;
            let scan = py.detach(move || connection.client().scan_mapping(options));
            Ok(Scan::new(self.share(), raise(py, scan)?, Fields { keys_only, revisions: false }))
        })
    }
}
