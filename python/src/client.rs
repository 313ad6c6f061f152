//! `distkv.Client` and its key-value operations.

use std::sync::Arc;

use kvcore::api::{self, CallOptions, Op, ScanOptions};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyTuple};

use crate::argument;
use crate::bridge::Bridges;
use crate::buffer;
use crate::connection::Connection;
use crate::convert;
use crate::errors::{guard, raise};
use crate::expiry;
use crate::handle::{Handle, get};
use crate::job;
use crate::misuse;
use crate::scan::Scan;
use crate::update::{self, Update};
use crate::wait::wait;

/// A key-value client, created by `connect`, `open` or `Node.client`. Any number of threads may use it at once.
///
/// Keys have 1 byte to 16 KiB, values up to 8 MiB; both are bytes, any other buffer, or str, which is taken
/// as UTF-8. `timeout` is seconds, a timedelta or text such as "250ms";
/// None means the client's timeout, 5 s by default.
///
/// It is a `MutableMapping` of the whole store, and `distkv.Map` is one of a prefix. Unlike a dict, a client is
/// always true, is hashable, and equals no other client.
///
///     >>> db["fruit"] = "apple"
///     >>> db["fruit"], "fruit" in db, list(db)
///     (b'apple', True, [b'fruit'])
///     >>> del db["fruit"]
#[pyclass(frozen, mapping, module = "distkv", weakref)]
pub struct Client {
    handle: Arc<Handle<Connection>>,
    /// Where results go that are not waited for: to the event loop that runs.
    bridges: Option<Arc<Bridges>>,
}

impl Client {
    /// A client that is open.
    pub fn new(connection: Connection) -> Client {
        Client { handle: Handle::new(connection), bridges: None }
    }

    /// Another reference to this client; closing either closes both.
    pub fn share(&self) -> Client {
        Client { handle: Arc::clone(&self.handle), bridges: self.bridges.clone() }
    }

    /// The connection, as [`Handle::get`] gives it.
    pub fn connection(&self, py: Python<'_>) -> PyResult<Connection> {
        get(py, &self.handle)
    }

    /// What a call comes to, as `show` makes it; or a future of that, for a client that does not wait.
    pub fn call<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce(&api::Client) -> Op<T> + Send,
        show: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let connection = get(py, &self.handle)?;
        self.run(py, move || start(connection.client()), show)
    }

    /// Like [`call`](Client::call), for an operation of a watch, lease or lock, which may outlive the connection.
    pub fn run<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce() -> Op<T> + Send,
        show: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        match &self.bridges {
            None => Ok(show(py, wait(py, start)?)?.into_bound(py)),
            Some(bridges) => bridges.begin(py, start, show),
        }
    }

    /// Whether calls return their results, and not futures.
    pub fn is_blocking(&self) -> bool {
        self.bridges.is_none()
    }

    fn read<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        default: Option<Py<PyAny>>,
        options: CallOptions,
        show: impl FnOnce(Python<'_>, api::Entry) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let key = convert::bytes("key", key)?;
        self.call(
            py,
            move |client| client.get(key, options),
            move |py, entry| match entry {
                Some(entry) => show(py, entry),
                None => Ok(default.unwrap_or_else(|| py.None())),
            },
        )
    }
}

#[pymethods]
impl Client {
    /// Sets the value of a key and returns its new revision. `if_revision` requires the key to have that revision
    /// (0: absent), and `if_absent` requires it to be absent. A failed condition raises `ConflictError`, whose
    /// `revision` is the current one.
    ///
    /// ttl: seconds, a timedelta or text such as "5m", after which the key is deleted.
    /// lease: a `Lease` or its id; the key is deleted when it ends. NotFoundError if it has ended.
    /// keep_ttl: the key keeps the TTL or lease that it has. A put with none of these three makes the key permanent.
    /// fence: a `Lock` or `Fence`. ConflictError, and no write, if that lock is no longer held.
    ///
    ///     >>> first = db.put("greeting", "hello")
    ///     >>> db.put("greeting", "good morning", if_revision=first) > first
    ///     True
    #[pyo3(signature = (
        key, value, *, if_revision=None, if_absent=false, ttl=None, lease=None, keep_ttl=false,
        fence=misuse::NO_FENCE, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    pub fn put<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::if_revision)] if_revision: Option<i64>,
        #[pyo3(from_py_with = argument::if_absent)] if_absent: bool,
        ttl: Option<&Bound<'py, PyAny>>,
        lease: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::keep_ttl)] keep_ttl: bool,
        #[pyo3(from_py_with = misuse::fence)] fence: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let (key, value) = (convert::bytes("key", key)?, convert::bytes("value", value)?);
            let options = convert::condition(py, timeout, if_revision, if_absent)?;
            if ttl.is_none() && lease.is_none() && !keep_ttl && fence.is_none() {
                return self.call(py, move |client| client.put(key, value, options), number);
            }
            let expiry = expiry::expiry(py, ttl, lease, keep_ttl)?;
            let fence = fence.map(expiry::fence).transpose()?;
            self.call(py, move |client| client.put_with(key, value, expiry, fence, options), number)
        })
    }

    /// Returns the value of a key, or `default` if it is absent.
    ///
    /// consistency: the consistency level. `"linearizable"`: sees every previously acknowledged write.
    ///     `"lease"`: the same if the nodes' clocks run at nearly the same rate; the leader uses its lease
    ///     instead of a quorum round trip. `"stale"`: reads any replica, which may be out of date; a
    ///     later read may return an older value. Stale reads work without a quorum.
    /// prefer: which replica serves the read. `"leader"`, or `"nearest"`: the in-process replica or any
    ///     connected one, which asks the leader only for the read index. Any replica may serve a stale
    ///     read.
    /// copy: if False, returns a `memoryview` instead of `bytes`, which avoids copying a large value.
    ///
    ///     >>> db.put("greeting", "hello")
    ///     1
    ///     >>> db.get("greeting"), db.get("farewell"), db.get("farewell", b"bye")
    ///     (b'hello', None, b'bye')
    ///     >>> with db.get("greeting", copy=False) as view:
    ///     ...     bytes(view[:4])
    ///     b'hell'
    #[pyo3(signature = (
        key, default=None, *, consistency="linearizable", prefer="leader", copy=true, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    pub fn get<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        default: Option<Py<PyAny>>,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::copy)] copy: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::reading(py, timeout, consistency, prefer)?;
            self.read(py, key, default, options, move |py, entry| match copy {
                true => object(py, PyBytes::new(py, &entry.value)),
                false => object(py, buffer::view(py, entry.value)?),
            })
        })
    }

    /// Returns a key's value, revision and read consistency level, or None if it is absent. See `get`.
    ///
    ///     >>> revision = db.put("greeting", "hello")
    ///     >>> db.get_entry("greeting") == distkv.Entry(b"hello", revision, "linearizable")
    ///     True
    #[pyo3(signature = (key, *, consistency="linearizable", prefer="leader", timeout=None))]
    fn get_entry<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::reading(py, timeout, consistency, prefer)?;
            self.read(py, key, None, options, |py, entry| object(py, convert::entry(py, &entry)?))
        })
    }

    /// Returns an iterator of `(key, value)`, in byte order, over the keys with `prefix` from `start` (inclusive) to
    /// `end` (exclusive). It reads page by page, and nothing before iteration starts. See `Scan` for the effect of
    /// concurrent writes.
    ///
    /// reverse: scan in descending key order.
    /// limit: the maximum number of keys. None: all.
    /// keys_only: yield only keys; values are not transferred.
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
        *, prefix=None, start=None, end=None, reverse=false, limit=None, keys_only=false,
        consistency="linearizable", prefer="leader", timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    pub fn scan(
        &self,
        py: Python<'_>,
        prefix: Option<&Bound<'_, PyAny>>,
        start: Option<&Bound<'_, PyAny>>,
        end: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = argument::reverse)] reverse: bool,
        #[pyo3(from_py_with = argument::limit)] limit: Option<i64>,
        #[pyo3(from_py_with = argument::keys_only)] keys_only: bool,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Scan> {
        guard(py, || {
            let reading = convert::reading(py, timeout, consistency, prefer)?;
            let options = ScanOptions {
                prefix: prefix.map(|prefix| convert::bytes("prefix", prefix)).transpose()?,
                start: start.map(|start| convert::bytes("start", start)).transpose()?,
                end: end.map(|end| convert::bytes("end", end)).transpose()?,
                reverse,
                keys_only,
                limit: limit.map(|limit| convert::number(py, "limit", limit)).transpose()?,
                timeout: reading.timeout,
                consistency: reading.consistency,
                prefer: reading.prefer,
            };
            let connection = get(py, &self.handle)?;
            let scan = py.detach(move || connection.client().scan(options));
            let client = (Arc::clone(&self.handle), self.bridges.clone());
            Ok(Scan::new(client, raise(py, scan)?, keys_only))
        })
    }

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
    ) -> PyResult<Option<api::Revision>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let options = convert::options(py, timeout)?;
            update::update(
                py,
                get(py, &self.handle)?,
                key,
                change,
                expiry::ttl_options(ttl, keep_ttl)?,
                options,
            )
        })
    }

    /// Deletes a key and returns whether it existed. `if_revision` and `fence` are as for `put`.
    ///
    ///     >>> db["greeting"] = "hello"
    ///     >>> db.delete("greeting"), db.delete("greeting")
    ///     (True, False)
    #[pyo3(signature = (key, *, if_revision=None, fence=misuse::NO_FENCE, timeout=None))]
    pub fn delete<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::if_revision)] if_revision: Option<i64>,
        #[pyo3(from_py_with = misuse::fence)] fence: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let options = convert::condition(py, timeout, if_revision, false)?;
            let show = |py: Python<'_>, existed| object(py, PyBool::new(py, existed));
            let fence = fence.map(expiry::fence).transpose()?;
            self.call(py, move |client| client.delete_with(key, fence, options), show)
        })
    }

    /// Closes the client; calls in flight and later ones raise ClosedError or CancelledError. Closing twice is not
    /// an error.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || self.handle.close(py))
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || {
            let connection = get(py, &slf.get().handle)?;
            py.detach(|| drop(connection));
            Ok(slf)
        })
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(slf: &Bound<'_, Self>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        let py = slf.py();
        let released = guard(py, || match _exception.iter().all(|item| item.is_none()) {
            true => Ok(()),
            false => job::attempts(py)?.call_method1("leave_client", (slf, _exception)).map(drop),
        });
        released.and(slf.get().close(py))
    }

    /// The same client, whose calls are not waited for but come to futures of the event loop that runs.
    fn _awaiting(&self) -> Client {
        let bridges = Some(self.bridges.clone().unwrap_or_default());
        Client { handle: Arc::clone(&self.handle), bridges }
    }

    /// Whether its node or shared store has `local_reads`.
    fn _has_local_reads(&self, py: Python<'_>) -> PyResult<bool> {
        guard(py, || Ok(self.connection(py)?.client().has_local_reads()))
    }

    /// An update whose new values the caller makes, for `_next`.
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
            let connection = get(py, &self.handle)?;
            let ttl = expiry::ttl_options(ttl, keep_ttl)?;
            Ok(Update(py.detach(move || connection.client().begin_update_with(key, ttl, options))))
        })
    }

    /// Hands in what `change` has returned last, at first None, and goes on; see `update::show`.
    fn _next<'py>(
        &self,
        py: Python<'py>,
        update: &Bound<'py, Update>,
        changed: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let made = update::value(changed)?;
            let update = update.get();
            self.call(py, move |_| update.0.next(made), update::show)
        })
    }

    fn __repr__(&self) -> &'static str {
        if self.handle.is_open() { "<distkv.Client>" } else { "<distkv.Client closed>" }
    }
}

/// Something of the core's as an object of Python.
pub fn object<'py, T: IntoPyObjectExt<'py>>(py: Python<'py>, value: T) -> PyResult<Py<PyAny>> {
    value.into_py_any(py)
}

/// [`object`] for an integer, boolean or string, usable as the `show` of [`Client::call`].
pub fn number<T: for<'py> IntoPyObject<'py>>(py: Python<'_>, number: T) -> PyResult<Py<PyAny>> {
    object(py, number)
}
