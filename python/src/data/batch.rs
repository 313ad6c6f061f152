//! The methods of `distkv.Client` that read or write many keys in one call.

use kvcore::api::{BatchOptions, Change};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::client::{Client, object};
use crate::convert::{self, argument};
use crate::data::{expiry, many};
use crate::runtime::errors::guard;

#[pymethods]
impl Client {
    /// Reads an iterable of keys in one call. Returns a dict from each key, as bytes and in the order given, to
    /// its value, or None if it is absent. The keys are read at one instant, unless the read is stale;
    /// with `by_partition`, only those of one partition are (see `batch`). The limits are 10,000
    /// keys and 256 MiB of values. `consistency` and `prefer` are as for `get`. With `revisions`, the dict has an
    /// `Entry` in place of each value.
    ///
    ///     >>> db["a"] = "1"
    ///     >>> db.get_many(["a", "b"])
    ///     {b'a': b'1', b'b': None}
    ///
    /// If some keys fail `by_partition`, the first failure in input order is raised. Its `answers` is that dict, with an
    /// exception in place of each value that could not be read.
    #[pyo3(signature = (
        keys, *, revisions=false, consistency="linearizable", prefer="leader", by_partition=false, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn get_many<'py>(
        &self,
        py: Python<'py>,
        keys: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::revisions)] revisions: bool,
        #[pyo3(from_py_with = argument::consistency)] consistency: &str,
        #[pyo3(from_py_with = argument::prefer)] prefer: &str,
        #[pyo3(from_py_with = argument::by_partition)] by_partition: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let keys = many::keys(keys)?;
            let options = convert::read_options(py, timeout, consistency, prefer)?;
            let requested = keys.clone();
            self.call(
                py,
                move |client| match by_partition {
                    true => client.get_many_by_partition(requested, options),
                    false => client.get_many(requested, options),
                },
                move |py, results| {
                    let results = many::by_key(py, &keys, results, |entry| match entry {
                        Some(entry) if revisions => convert::entry(py, &entry),
                        Some(entry) => Ok(PyBytes::new(py, &entry.value).into_any()),
                        None => Ok(py.None().into_bound(py)),
                    });
                    object(py, results?)
                },
            )
        })
    }

    /// Sets the values of many keys, from a mapping or an iterable of pairs, in one call. Returns a dict from
    /// each key, as bytes, to its new revision. Atomicity, `by_partition` and the limits are as for `batch`.
    /// `ttl`, `lease` and `keep_ttl` are as for `put`, and apply to every key.
    ///
    ///     >>> list(db.put_many({"a": "1", "b": "2"}))
    ///     [b'a', b'b']
    ///     >>> list(db.put_many((f"user/{n}", name) for n, name in enumerate(["Ada", "Grace"])))
    ///     [b'user/0', b'user/1']
    ///
    /// If some keys fail `by_partition`, the first failure in input order is raised. Its `answers` is that dict, with an
    /// exception in place of the revision of each key that failed.
    #[pyo3(signature = (
        mapping_or_pairs, *, ttl=None, lease=None, keep_ttl=false, by_partition=false, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn put_many<'py>(
        &self,
        py: Python<'py>,
        mapping_or_pairs: &Bound<'py, PyAny>,
        ttl: Option<&Bound<'py, PyAny>>,
        lease: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::keep_ttl)] keep_ttl: bool,
        #[pyo3(from_py_with = argument::by_partition)] by_partition: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let expiry = expiry::expiry(py, ttl, lease, keep_ttl)?;
            let pairs = many::pairs(mapping_or_pairs)?;
            let options = convert::options(py, timeout)?;
            let keys: Vec<_> = pairs.iter().map(|(key, _)| key.clone()).collect();
            let puts = pairs.into_iter().map(|(key, value)| Change::Put { key, value }).collect();
            self.call(
                py,
                move |client| {
                    client.batch(puts, BatchOptions { call: options, expiry, by_partition })
                },
                move |py, results| {
                    let to_py = |changed| many::changed(py, changed);
                    object(py, many::by_key(py, &keys, results, to_py)?)
                },
            )
        })
    }

    /// Applies many changes in one call, each `("put", key, value)` or `("delete", key)`. Returns a list with the
    /// new revision for each put, and for each delete whether the key existed. The limits are 10,000 changes and
    /// 16 MiB. For conditions, use `commit`.
    ///
    /// The changes are applied in order, all or none. With `by_partition`, only those of one partition are, which
    /// avoids a transaction; partitions then succeed or fail independently.
    ///
    ///     >>> revision, existed = db.batch([("put", "a", "1"), ("delete", "b")])
    ///     >>> revision > 0, existed
    ///     (True, False)
    ///
    /// If some changes fail `by_partition`, the first failure in input order is raised. Its `answers` is that list, with an
    /// exception in place of the result of each change that failed.
    #[pyo3(signature = (changes, *, by_partition=false, timeout=None))]
    fn batch<'py>(
        &self,
        py: Python<'py>,
        changes: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::by_partition)] by_partition: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let changes = many::changes(changes)?;
            let options = convert::options(py, timeout)?;
            self.call(
                py,
                move |client| {
                    client.batch(
                        changes,
                        BatchOptions { call: options, by_partition, ..BatchOptions::default() },
                    )
                },
                |py, results| {
                    let results = many::in_order(py, results, |changed| many::changed(py, changed));
                    object(py, results?)
                },
            )
        })
    }
}
