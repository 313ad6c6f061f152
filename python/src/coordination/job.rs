//! `distkv.Job`, and the methods of `distkv.Client` that return queues and jobs. `distkv._queue` has `Queue`.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{self, ClaimOptions, JobOutcome, Kind, Result};
use pyo3::exceptions::{PyBaseException, PyException};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyString, PyTuple, PyType};

use crate::client::{Client, object};
use crate::convert::{self, argument};
use crate::coordination::renewable::{native_handle, wait_at_exit, wait_lost};
use crate::runtime::errors::guard;
use crate::runtime::handle::{Handle, Resource, get};

impl Resource for api::Job {
    const NAME: &'static str = "job";
    const LOGS: bool = false;

    fn close(&self) -> Result<()> {
        if !self.has_ended() {
            let outcome = Python::try_attach(|py| outcome_at_exit(py).ok()).flatten();
            wait_at_exit(self.end_block(outcome.unwrap_or(JobOutcome::Released)));
        }
        Ok(())
    }
}

/// The module that decides whether an attempt counts.
fn attempts(py: Python<'_>) -> PyResult<Bound<'_, PyModule>> {
    py.import("distkv._attempts")
}

/// Converts an error text, or None for an attempt that does not count.
fn failed_or_released(failure: &Bound<'_, PyAny>) -> PyResult<JobOutcome> {
    Ok(failure.extract::<Option<String>>()?.map_or(JobOutcome::Released, JobOutcome::Failed))
}

fn outcome_at_exit(py: Python<'_>) -> PyResult<JobOutcome> {
    failed_or_released(&attempts(py)?.call_method0("failure_at_exit")?)
}

/// Converts the argument `job`.
///
/// # Errors
/// `TypeError` for another type; `Forked` for a job of the parent process.
pub fn claimed(arg: &Bound<'_, PyAny>) -> PyResult<api::Job> {
    match native_handle(arg)?.cast::<Job>() {
        Ok(job) => get(arg.py(), &job.get().handle),
        Err(_) => convert::wrong_type("job must be a distkv.Job", arg),
    }
}

/// A claimed job; `Queue.claim` returns it. Any thread may use it.
///
/// The claim is renewed in the background, without the GIL. Unless the job has ended already, its `with` block
/// acknowledges it on success, releases it on SystemExit or KeyboardInterrupt, and fails it on another exception.
/// Garbage collection fails it. So does interpreter exit, except the orderly exit of a program that handles SIGTERM.
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Job {
    handle: Arc<Handle<api::Job>>,
    /// Keeps the client open.
    client: Client,
    /// Whether a thread of a worker runs it. No signal arrives there, so SystemExit is the handler's own failure.
    on_worker_thread: bool,
    /// The name of the job's queue, as bytes.
    #[pyo3(get)]
    queue: Py<PyBytes>,
    /// The job's id, which is the same in every attempt.
    #[pyo3(get)]
    id: String,
    /// The job's value.
    #[pyo3(get)]
    value: Py<PyBytes>,
    /// How many times the job has been claimed, including this time.
    #[pyo3(get)]
    attempts: u32,
}

impl Drop for Job {
    /// SystemExit frees the program's local variables before the exit handlers run.
    fn drop(&mut self) {
        let Some(job) = self.core().ok().filter(|job| !job.is_lost()) else { return };
        Python::try_attach(|py| {
            let propagating = PyErr::take(py);
            // If this fails, the attempt counts.
            drop(guard(py, || {
                // No Python code runs while the program does, because it would swallow a signal's exception.
                if py.import("sys")?.call_method0("_getframe").is_err()
                    && attempts(py)?.call_method0("program_has_ended")?.is_truthy()?
                {
                    let outcome = outcome_at_exit(py)?;
                    py.detach(|| wait_at_exit(job.end_block(outcome)));
                }
                Ok(())
            }));
            if let Some(error) = propagating {
                error.restore(py);
            }
        });
    }
}

impl Job {
    /// A job that the program has yet to receive; see `_delivered`.
    fn new(py: Python<'_>, client: Client, job: api::Job) -> Job {
        job.mark_undelivered();
        Job {
            on_worker_thread: false,
            queue: PyBytes::new(py, job.queue()).unbind(),
            id: job.id(),
            value: PyBytes::new(py, job.value()).unbind(),
            attempts: job.attempts(),
            handle: Handle::new(job),
            client,
        }
    }

    /// Like `new`, for a worker's handler.
    pub fn for_worker(py: Python<'_>, client: Client, job: api::Job) -> Job {
        let mut job = Job::new(py, client, job);
        job.on_worker_thread = job.client.is_blocking();
        job
    }

    /// The core's job; see [`Handle::get`].
    pub fn core(&self) -> Result<api::Job> {
        self.handle.get()
    }

    /// The outcome of a block or handler that ends with this exception, or with None.
    ///
    /// # Errors
    /// Any exception from a signal handler.
    pub fn outcome(&self, error: &Bound<'_, PyAny>) -> PyResult<JobOutcome> {
        if error.is_none() {
            return Ok(JobOutcome::Done);
        }
        let function = if self.on_worker_thread { "describe" } else { "failure" };
        failed_or_released(&attempts(error.py())?.call_method1(function, (error,))?)
    }
}

#[pymethods]
impl Job {
    /// Whether the claim may have ended: the job was acknowledged, retried or deleted, its client was closed, or no
    /// renewal was confirmed for a whole TTL. Once true, it stays true.
    #[getter]
    fn lost(&self, py: Python<'_>) -> PyResult<bool> {
        guard(py, || Ok(get(py, &self.handle)?.is_lost()))
    }

    /// Waits until `lost` is true, for at most `timeout` seconds (None: no limit), and returns `lost`.
    #[pyo3(signature = (timeout=None))]
    fn wait_lost(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<bool> {
        wait_lost(py, &self.handle, timeout, api::Job::is_lost, api::Job::lost)
    }

    /// Deletes the job, because it is done. ConflictError if the claim has ended.
    fn ack<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Job::ack)
    }

    /// Returns the job to the end of its queue after `delay`, by default the claim's backoff. After its last attempt it
    /// goes to the dead-letter list instead. ConflictError if the claim has ended.
    #[pyo3(signature = (delay=None))]
    fn retry<'py>(
        &self,
        py: Python<'py>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let delay =
            guard(py, || delay.map(|given| argument::duration("delay", given)).transpose())?;
        self.client.run_on(py, &self.handle, move |job| match delay {
            Some(delay) => job.retry(delay),
            None => job.fail(String::new()),
        })
    }

    /// As `retry`, with the claim's backoff as the delay. After the last attempt the dead-letter list keeps `error`,
    /// a text or an exception.
    fn fail<'py>(&self, py: Python<'py>, error: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let text = guard(py, || match error.cast::<PyString>() {
            Ok(text) => Ok(text.to_string_lossy().into_owned()),
            Err(_) if error.is_instance_of::<PyBaseException>() => {
                attempts(py)?.call_method1("describe", (error,))?.extract::<String>()
            }
            Err(_) => convert::wrong_type("error must be str or an exception", error),
        })?;
        self.client.run_on(py, &self.handle, move |job| job.fail(text))
    }

    /// Returns the job to the end of its queue, without using up an attempt. ConflictError if the claim has ended.
    fn release<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Job::release)
    }

    /// Restarts the TTL, as `manual_renewal=True` requires. ConflictError if the claim may have been lost.
    fn renew<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Job::renew)
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || get(py, &slf.get().handle).map(|_| slf))
    }

    #[pyo3(signature = (*exception))]
    fn __exit__(&self, py: Python<'_>, exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        if self.handle.check().is_err_and(|error| error.kind() == Kind::Forked) {
            return Ok(());
        }
        let failed = exception.iter().any(|item| !item.is_none());
        match self._end(py, exception) {
            // The job returns to its queue anyway, so the block's own exception matters more.
            Err(error) if failed && error.is_instance_of::<PyException>(py) => Ok(()),
            ended => ended.map(drop),
        }
    }

    /// Ends the job's block, given the arguments of `__exit__`. Renewal stops whatever happens.
    fn _end<'py>(
        &self,
        py: Python<'py>,
        exception: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let error = exception.iter().take(2).rfind(|item| !item.is_none());
        let outcome =
            guard(py, || error.map_or(Ok(JobOutcome::Done), |error| self.outcome(&error)))
                .inspect_err(|_| self._abandon(py))?;
        self.client.run_on(py, &self.handle, move |job| job.end_block(outcome))
    }

    /// Releases the job in the background, unless it has ended.
    fn _abandon(&self, py: Python<'_>) {
        if let Ok(job) = self.core() {
            py.detach(move || drop(job.end_block(JobOutcome::Released)));
        }
    }

    /// Until this is true, dropping the job uses up no attempt. A setter, because Python handles signals after a call.
    #[setter(_delivered)]
    fn set_delivered(&self, delivered: bool) {
        match self.core() {
            Ok(job) if delivered => job.mark_delivered(),
            Ok(job) => job.mark_undelivered(),
            Err(_) => {}
        }
    }

    /// A future that completes when the claim is lost, for `distkv.aio`.
    fn _lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.client.run_on(py, &self.handle, api::Job::lost)
    }

    fn __repr__(&self) -> String {
        format!("<distkv.Job id={} attempts={}>", self.id, self.attempts)
    }
}

#[pymethods]
impl Client {
    /// Returns the `Queue` with this name, without a network call. Queues need not be created.
    ///
    ///     >>> mail = db.queue("mail")
    ///     >>> job_id = mail.put("hello")
    ///     >>> with mail.claim() as job:
    ///     ...     job.value, job.attempts
    ///     (b'hello', 1)
    fn queue<'py>(slf: &Bound<'py, Self>, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        guard(slf.py(), || CLASS.import(slf.py(), "distkv._queue", "Queue")?.call1((slf, name)))
    }

    /// Implements `Queue.claim`.
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn _claim<'py>(
        &self,
        py: Python<'py>,
        queue: &Bound<'py, PyAny>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
        #[pyo3(from_py_with = argument::ttl)] ttl: Duration,
        #[pyo3(from_py_with = argument::max_attempts)] max_attempts: i64,
        #[pyo3(from_py_with = argument::manual_renewal)] manual_renewal: bool,
        backoff: &Bound<'py, PyAny>,
        max_backoff: &Bound<'py, PyAny>,
        consumer: Option<u64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let queue = convert::bytes("queue", queue)?;
            let client = self.share();
            let mut options = ClaimOptions::default();
            options.wait = convert::options(py, timeout)?.timeout;
            options.ttl = ttl;
            options.max_attempts = convert::number(py, "max_attempts", max_attempts)?;
            options.manual_renewal = manual_renewal;
            options.backoff = argument::duration("backoff", backoff)?;
            options.max_backoff = argument::duration("max_backoff", max_backoff)?;
            options.consumer = consumer;
            self.call(
                py,
                move |client| client.claim(queue, options),
                move |py, job| object(py, job.map(|job| Job::new(py, client, job))),
            )
        })
    }
}
