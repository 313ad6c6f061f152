//! `distkv.Transaction`, and the methods `transact` and `commit` of `distkv.Client`.
//!
//! The blocking retry loop is here. The asyncio one is in `distkv._aio_transaction` and uses the private methods.

use std::sync::Arc;

use kvcore::api::{self, CommitOptions, Op, Result, ScanOptions};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyBytes;

use crate::client::{Client, object, plain_object};
use crate::convert::{self, argument};
use crate::coordination::{job, lock};
use crate::data::{check, expiry, many};
use crate::runtime::errors::{guard, raise};
use crate::runtime::handle::{Handle, Resource, get};

impl Resource for api::Transaction {
    const NAME: &'static str = "transaction";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        api::Transaction::close(self);
        Ok(())
    }
}

/// One attempt of a transaction; `Client.transact` passes it to its function.
///
/// Reads see the transaction's own writes, which are buffered until the function returns. After that, every
/// method raises ClosedError. Several threads may use it at once.
#[pyclass(frozen, module = "distkv")]
pub struct Transaction {
    client: Client,
    handle: Arc<Handle<api::Transaction>>,
}

impl Transaction {
    /// Like [`Client::call`], for an operation of this attempt.
    fn call<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce(&api::Transaction) -> Op<T> + Send,
        to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let attempt = get(py, &self.handle)?;
        self.client.call(py, move |_| start(&attempt), to_py)
    }

    fn write_argument(&self, name: &str, argument: &Bound<'_, PyAny>) -> PyResult<api::Bytes> {
        self.fail_on_error(argument.py(), convert::bytes(name, argument))
    }

    fn expiry(
        &self,
        py: Python<'_>,
        ttl: Option<&Bound<'_, PyAny>>,
        lease: Option<&Bound<'_, PyAny>>,
        keep_ttl: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<api::Expiry> {
        let keep_ttl = self.fail_on_error(py, keep_ttl.map_or(Ok(false), argument::keep_ttl))?;
        self.fail_on_error(py, expiry::expiry(py, ttl, lease, keep_ttl))
    }

    /// Checks a converted argument of a write. If it is invalid, the other writes must not commit either.
    fn fail_on_error<T>(&self, py: Python<'_>, converted: PyResult<T>) -> PyResult<T> {
        let attempt = get(py, &self.handle)?;
        converted.inspect_err(|error| {
            let message = format!("a write of the transaction was refused: {error}");
            attempt.fail(api::Error::new(api::Kind::InvalidArgument, message));
        })
    }

    /// Commits or aborts. The result is the next attempt, or None if there is none.
    fn finish<'py>(
        &self,
        py: Python<'py>,
        start: impl FnOnce(&api::Transaction) -> Op<Option<api::Transaction>> + Send,
    ) -> PyResult<Bound<'py, PyAny>> {
        let client = self.client.share();
        self.call(py, start, move |py, next| {
            object(py, next.map(|next| Transaction { client, handle: Handle::new(next) }))
        })
    }
}

/// Passes a conversion error on to the method, which must fail the transaction before it raises.
fn deferred_amount(by: &Bound<'_, PyAny>) -> PyResult<PyResult<i64>> {
    Ok(argument::by(by))
}

#[pymethods]
impl Transaction {
    /// Returns the value of a key, or `default` if it is absent.
    #[pyo3(signature = (key, default=None))]
    fn get<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        default: Option<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            self.call(
                py,
                move |attempt| attempt.get(key),
                |py, value| match value {
                    Some(value) => object(py, PyBytes::new(py, &value)),
                    None => object(py, default),
                },
            )
        })
    }

    fn __contains__<'py>(&self, py: Python<'py>, key: &Bound<'py, PyAny>) -> PyResult<bool> {
        Ok(!self.get(py, key, None)?.is_none())
    }

    /// Returns a dict from each key, as bytes and in the order given, to its value or None.
    fn get_many<'py>(
        &self,
        py: Python<'py>,
        keys: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let keys = many::keys(keys)?;
            let requested = keys.clone();
            self.call(
                py,
                move |attempt| attempt.get_many(requested),
                move |py, values| {
                    let by_key = many::new_by_key(py)?;
                    for (key, value) in keys.iter().zip(values) {
                        let value = value.map(|value| PyBytes::new(py, &value));
                        by_key.set_item(PyBytes::new(py, key), value)?;
                    }
                    object(py, by_key)
                },
            )
        })
    }

    /// Returns a list of the `(key, value)` pairs in a range, or with `keys_only` of its keys. The arguments
    /// are those of `Client.scan`. A concurrent insert into the range is a conflict.
    #[pyo3(signature = (
        prefix=None, *, start=None, end=None, after=None, reverse=false, limit=None, keys_only=false
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn scan<'py>(
        &self,
        py: Python<'py>,
        prefix: Option<&Bound<'py, PyAny>>,
        start: Option<&Bound<'py, PyAny>>,
        end: Option<&Bound<'py, PyAny>>,
        after: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::reverse)] reverse: bool,
        #[pyo3(from_py_with = argument::limit)] limit: Option<i64>,
        #[pyo3(from_py_with = argument::keys_only)] keys_only: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = ScanOptions {
                prefix: convert::optional_bytes("prefix", prefix)?,
                start: convert::optional_bytes("start", start)?,
                end: convert::optional_bytes("end", end)?,
                after: convert::optional_bytes("after", after)?,
                reverse,
                keys_only,
                limit: limit.map(|limit| convert::number(py, "limit", limit)).transpose()?,
                ..ScanOptions::default()
            };
            self.call(
                py,
                move |attempt| attempt.scan(options),
                move |py, pairs| {
                    let items = pairs.iter().map(|(key, value)| match keys_only {
                        true => object(py, PyBytes::new(py, key)),
                        false => object(py, (PyBytes::new(py, key), PyBytes::new(py, value))),
                    });
                    object(py, items.collect::<PyResult<Vec<_>>>()?)
                },
            )
        })
    }

    /// Sets the value of a key when the transaction commits. `ttl`, `lease` and `keep_ttl` are as for `Client.put`.
    ///
    /// if_absent: reads the key first, and raises ConflictError if it exists. Without it, the call does not block.
    #[pyo3(signature = (key, value, *, if_absent=None, ttl=None, lease=None, keep_ttl=None))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn put<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'_, PyAny>,
        value: &Bound<'_, PyAny>,
        if_absent: Option<&Bound<'_, PyAny>>,
        ttl: Option<&Bound<'_, PyAny>>,
        lease: Option<&Bound<'_, PyAny>>,
        keep_ttl: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        guard(py, || {
            let key = self.write_argument("key", key)?;
            let value = self.write_argument("value", value)?;
            let expiry = self.expiry(py, ttl, lease, keep_ttl)?;
            if self.fail_on_error(py, if_absent.map_or(Ok(false), argument::if_absent))? {
                let put =
                    move |attempt: &api::Transaction| attempt.put_if_absent(key, value, expiry);
                return self.call(py, put, |py, ()| Ok(py.None())).map(Some);
            }
            raise(py, get(py, &self.handle)?.put(key, value, expiry)).map(|()| None)
        })
    }

    /// As `put`, for a mapping or an iterable of pairs. Does not block.
    #[pyo3(signature = (mapping_or_pairs, *, ttl=None, lease=None, keep_ttl=None))]
    fn put_many(
        &self,
        py: Python<'_>,
        mapping_or_pairs: &Bound<'_, PyAny>,
        ttl: Option<&Bound<'_, PyAny>>,
        lease: Option<&Bound<'_, PyAny>>,
        keep_ttl: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        guard(py, || {
            let pairs = self.fail_on_error(py, many::pairs(mapping_or_pairs))?;
            let expiry = self.expiry(py, ttl, lease, keep_ttl)?;
            let attempt = get(py, &self.handle)?;
            raise(
                py,
                pairs.into_iter().try_for_each(|(key, value)| attempt.put(key, value, expiry)),
            )
        })
    }

    /// Adds to an integer when the transaction commits, without reading it. Transactions that only add to a key do not
    /// conflict. An absent key counts as 0, and the key keeps its TTL or lease. Does not block.
    ///
    /// A later read of the key sees the sum, and can conflict like any read. If the value is no integer or the sum
    /// overflows, `transact` raises InvalidArgumentError.
    #[pyo3(signature = (key, by=Ok(1)), text_signature = "($self, key, by=1)")]
    fn add(
        &self,
        py: Python<'_>,
        key: &Bound<'_, PyAny>,
        #[pyo3(from_py_with = deferred_amount)] by: PyResult<i64>,
    ) -> PyResult<()> {
        guard(py, || {
            let key = self.write_argument("key", key)?;
            let by = self.fail_on_error(py, by)?;
            raise(py, get(py, &self.handle)?.add(key, by))
        })
    }

    /// Reads an integer, writes its sum with `by` when the transaction commits, and returns that sum. The key keeps
    /// its TTL or lease unless `keep_ttl` is False. `ttl` is as for `Client.increment`. Concurrent increments
    /// of a key conflict, so use `add` unless you need the sum.
    #[pyo3(
        signature = (key, by=Ok(1), *, ttl=None, keep_ttl=None),
        text_signature = "($self, key, by=1, *, ttl=None, keep_ttl=None)"
    )]
    fn increment<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = deferred_amount)] by: PyResult<i64>,
        ttl: Option<&Bound<'_, PyAny>>,
        keep_ttl: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = self.write_argument("key", key)?;
            let by = self.fail_on_error(py, by)?;
            let keep_ttl = self.fail_on_error(py, keep_ttl.map(argument::keep_ttl).transpose())?;
            let ttl = self.fail_on_error(py, expiry::ttl_options(ttl, keep_ttl))?;
            self.call(py, move |attempt| attempt.increment(key, by, ttl), plain_object)
        })
    }

    /// Makes the commit depend on a `Lock` or `Fence`. If that lock is no longer held, `transact` raises
    /// ConflictError without another attempt. Does not block.
    fn fence(&self, py: Python<'_>, lock: &Bound<'_, PyAny>) -> PyResult<()> {
        guard(py, || {
            let fence = self.fail_on_error(
                py,
                lock::fence(lock).map_err(|error| argument::named(py, "lock", error)),
            )?;
            raise(py, get(py, &self.handle)?.fence(fence))
        })
    }

    /// Deletes a key when the transaction commits. Does not block.
    fn delete(&self, py: Python<'_>, key: &Bound<'_, PyAny>) -> PyResult<()> {
        guard(py, || {
            let key = self.write_argument("key", key)?;
            raise(py, get(py, &self.handle)?.delete(key))
        })
    }

    /// Adds a job to the queue with this name when the transaction commits, and returns its id. Does not block.
    /// `delay` is as for `Queue.put`.
    #[pyo3(signature = (queue, value, *, delay=None), text_signature = "($self, queue, value, *, delay=0.0)")]
    fn enqueue(
        &self,
        py: Python<'_>,
        queue: &Bound<'_, PyAny>,
        value: &Bound<'_, PyAny>,
        delay: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<String> {
        guard(py, || {
            let queue = self.write_argument("queue", queue)?;
            let value = self.write_argument("value", value)?;
            let delay = self.fail_on_error(py, delay.map_or(Ok(0.0), argument::delay))?;
            let delay = self.fail_on_error(py, convert::seconds(py, "delay", delay))?;
            raise(py, get(py, &self.handle)?.enqueue(queue, value, delay))
        })
    }

    /// Acknowledges a `Job` when the transaction commits, so that its writes happen exactly once. If the claim is
    /// lost by then, `transact` raises ConflictError without another attempt. Does not block.
    fn ack(&self, py: Python<'_>, job: &Bound<'_, PyAny>) -> PyResult<()> {
        guard(py, || {
            let job = self.fail_on_error(py, job::claimed(job))?;
            raise(py, get(py, &self.handle)?.ack(&job))
        })
    }

    /// Commits. Gives the next attempt after a conflict, otherwise None.
    fn _commit<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.finish(py, |attempt| attempt.finish(true)))
    }

    /// Ends an attempt whose function failed. Gives the next attempt if its reads were inconsistent, otherwise None.
    fn _abort<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.finish(py, api::Transaction::abort))
    }

    /// Ends the attempt without a network call.
    fn _close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || self.handle.close(py))
    }

    fn __repr__(&self) -> &'static str {
        if self.handle.is_open() { "<distkv.Transaction>" } else { "<distkv.Transaction closed>" }
    }
}

#[pymethods]
impl Client {
    /// Runs `function` in a strictly serializable transaction, commits its writes, and returns its result.
    ///
    /// function: called with a `Transaction` on the calling thread, and again after each conflict, so it
    ///     should have no other side effects. If it raises, nothing is committed and the exception
    ///     propagates, unless its reads were inconsistent: then it is called again. A coroutine function
    ///     or generator function is a TypeError.
    /// timeout: seconds for all attempts together. ConflictError if conflicts last that long.
    ///
    ///     >>> revisions = db.put_many({"a": "10", "b": "0"})
    ///     >>> def move(tx):
    ///     ...     tx.put("a", str(int(tx.get("a")) - 5))
    ///     ...     tx.put("b", str(int(tx.get("b")) + 5))
    ///     ...     return tx.get("b")
    ///     >>> db.transact(move)
    ///     b'5'
    #[pyo3(signature = (function, *, timeout=None))]
    fn transact<'py>(
        &self,
        py: Python<'py>,
        function: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let mut attempt = Bound::new(py, self._begin(py, function, timeout)?)?;
            loop {
                let outcome = run(function, &attempt);
                attempt.get().handle.close(py)?;
                match outcome? {
                    Outcome::Committed(result) => return Ok(result),
                    Outcome::Retry(next) => attempt = next.cast_into()?,
                }
            }
        })
    }

    /// Applies all writes atomically if all checks hold, and returns a result per write, as `batch` does.
    ///
    /// checks: `Check` objects. If one fails, nothing is written, and ConflictError has its index as `check`.
    /// writes: `("put", key, value)`, `("delete", key)` and `("add", key, amount)`, applied in order. A key expires with
    ///     `("put", key, value, {"ttl": 30})` or `("put", key, value, {"lease": lease})`, and keeps its expiry
    ///     with `{"keep_ttl": True}`.
    /// fence: as for `put`.
    ///
    ///     >>> checks = [distkv.Check.absent("user/1"), distkv.Check.absent("name/Ada")]
    ///     >>> revisions = db.commit(checks, [("put", "user/1", "Ada"), ("put", "name/Ada", "1")])
    ///     >>> try:
    ///     ...     db.commit([distkv.Check.absent("name/Ada")], [("put", "user/2", "Ada")])
    ///     ... except distkv.ConflictError as conflict:
    ///     ...     conflict.check
    ///     0
    #[pyo3(signature = (checks, writes, *, fence=lock::NO_FENCE, timeout=None))]
    fn commit<'py>(
        &self,
        py: Python<'py>,
        checks: &Bound<'py, PyAny>,
        writes: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = lock::given_fence)] fence: Option<&Bound<'py, PyAny>>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let checks = check::checks(checks)?;
            let (writes, expiries) = many::writes(writes)?.into_iter().unzip();
            let fence = fence.map(lock::fence).transpose()?;
            let options = convert::options(py, timeout)?;
            self.call(
                py,
                move |client| {
                    client.commit(checks, writes, CommitOptions { call: options, expiries, fence })
                },
                |py, results| {
                    let results = results.into_iter().map(|changed| many::changed(py, changed));
                    object(py, results.collect::<PyResult<Vec<_>>>()?)
                },
            )
        })
    }

    /// Validates the arguments of `transact` and returns the first attempt.
    fn _begin(
        &self,
        py: Python<'_>,
        function: &Bound<'_, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Transaction> {
        guard(py, || {
            if !function.is_callable() {
                return convert::wrong_type("function must be callable", function);
            }
            let options = convert::options(py, timeout)?;
            let connection = self.connection(py)?;
            let first = py.detach(move || connection.client().begin_transaction(options));
            Ok(Transaction { client: self.share(), handle: Handle::new(raise(py, first)?) })
        })
    }
}

enum Outcome<'py> {
    /// The function's result.
    Committed(Bound<'py, PyAny>),
    /// The next attempt.
    Retry(Bound<'py, PyAny>),
}

/// Runs the function on one attempt of a blocking client, then commits or aborts it.
fn run<'py>(
    function: &Bound<'py, PyAny>,
    attempt: &Bound<'py, Transaction>,
) -> PyResult<Outcome<'py>> {
    static REJECT_DEFERRED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    static INTERRUPTED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = function.py();
    let returned = function.call1((attempt,)).and_then(|result| {
        REJECT_DEFERRED.import(py, "distkv._deferred", "reject_deferred")?.call1((&result,))?;
        Ok(result)
    });
    match returned {
        Ok(result) => {
            // Ctrl-C may have arrived while the function ran native code.
            py.check_signals()?;
            let next = attempt.get()._commit(py)?;
            Ok(if next.is_none() { Outcome::Committed(result) } else { Outcome::Retry(next) })
        }
        Err(failure)
            if !INTERRUPTED
                .import(py, "distkv._interrupted", "interrupted")?
                .call1((
                    failure.clone_ref(py).into_value(py),
                    py.import("sys")?.call_method0("exception")?,
                ))?
                .is_truthy()? =>
        {
            match attempt.get()._abort(py) {
                Ok(next) if next.is_none() => Err(failure),
                Ok(next) => Ok(Outcome::Retry(next)),
                Err(error) => {
                    error.value(py).setattr("__context__", failure.into_value(py))?;
                    Err(error)
                }
            }
        }
        // A signal or a cancellation must neither wait for the network nor cause a retry.
        Err(interrupt) => Err(interrupt),
    }
}
