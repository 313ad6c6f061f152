//! The methods of `distkv.Client` that read or write one key.

use kvcore::api::{self, CallOptions, DeleteOptions, PutOptions};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::client::{Client, object, plain_object};
use crate::convert::{self, argument, buffer};
use crate::coordination::lock;
use crate::data::expiry;
use crate::runtime::errors::guard;

impl Client {
    fn read<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        default: Option<Py<PyAny>>,
        options: CallOptions,
        to_py: impl FnOnce(Python<'_>, api::Entry) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let key = convert::bytes("key", key)?;
        self.call(
            py,
            move |client| client.get(key, options),
            move |py, entry| match entry {
                Some(entry) => to_py(py, entry),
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
    /// fence: a `Lock` or `Fence`. ConflictError, and no write, if that lock is no longer held. None is a
    ///     TypeError.
    ///
    ///     >>> first = db.put("greeting", "hello")
    ///     >>> db.put("greeting", "good morning", if_revision=first) > first
    ///     True
    #[pyo3(signature = (
        key, value, *, if_revision=None, if_absent=false, ttl=None, lease=None, keep_ttl=false,
        fence=lock::NO_FENCE, timeout=None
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
        #[pyo3(from_py_with = lock::given_fence)] fence: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let value = convert::bytes("value", value)?;
            let options = convert::write_options(py, timeout, if_revision, if_absent)?;
            if ttl.is_none() && lease.is_none() && !keep_ttl && fence.is_none() {
                return self.call(py, move |client| client.put(key, value, options), plain_object);
            }
            let expiry = expiry::expiry(py, ttl, lease, keep_ttl)?;
            let fence = fence.map(lock::fence).transpose()?;
            self.call(
                py,
                move |client| client.put(key, value, PutOptions { call: options, expiry, fence }),
                plain_object,
            )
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
    ///     >>> db.get("greeting"), db.get("missing"), db.get("missing", b"bye")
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
            let options = convert::read_options(py, timeout, consistency, prefer)?;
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
            let options = convert::read_options(py, timeout, consistency, prefer)?;
            self.read(py, key, None, options, |py, entry| object(py, convert::entry(py, &entry)?))
        })
    }

    /// Deletes a key and returns whether it existed. `if_revision` and `fence` are as for `put`.
    ///
    ///     >>> db["greeting"] = "hello"
    ///     >>> db.delete("greeting"), db.delete("greeting")
    ///     (True, False)
    #[pyo3(signature = (key, *, if_revision=None, fence=lock::NO_FENCE, timeout=None))]
    pub fn delete<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::if_revision)] if_revision: Option<i64>,
        #[pyo3(from_py_with = lock::given_fence)] fence: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let options = convert::write_options(py, timeout, if_revision, false)?;
            let fence = fence.map(lock::fence).transpose()?;
            self.call(
                py,
                move |client| client.delete(key, DeleteOptions { call: options, fence }),
                plain_object,
            )
        })
    }
}
