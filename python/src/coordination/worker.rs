//! The core's worker, for `distkv._worker` and `distkv._aio_worker`, which run the handlers.

use std::sync::Arc;

use kvcore::api::{self, JobOutcome, Result, WorkerOptions};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::client::{Client, object, plain_object};
use crate::convert::{self, argument};
use crate::coordination::job::Job;
use crate::runtime::errors::{guard, raise};
use crate::runtime::handle::{Handle, Resource};
use crate::runtime::wait::wait_for;

impl Resource for api::Worker {
    const NAME: &'static str = "worker";
    const LOGS: bool = false;
    // It would claim the jobs that the exit releases.
    const CLOSES_FIRST: bool = true;

    fn close(&self) -> Result<()> {
        self.stop_now();
        drop(self.stopped().wait());
        Ok(())
    }
}

/// A running worker. In a forked child, its waits raise ForkedError and its other methods do nothing.
#[pyclass(frozen, module = "distkv._native")]
pub struct Worker {
    worker: api::Worker,
    /// Stops it at exit, and drops the last reference without the GIL.
    _handle: Arc<Handle<api::Worker>>,
    client: Client,
}

#[pymethods]
impl Worker {
    /// The next job, or None once the worker is stopping.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let client = self.client.share();
        let to_py = move |py: Python<'_>, job: Option<api::Job>| {
            object(py, job.map(|job| Job::for_worker(py, client, job)))
        };
        guard(py, || self.client.run(py, || self.worker.next(), to_py))
    }

    /// Reports that a handler has returned, or failed with this error.
    fn finish(&self, py: Python<'_>, job: &Job, error: Option<String>) -> PyResult<()> {
        guard(py, || {
            self.report(job, error.map_or(JobOutcome::Done, JobOutcome::Failed));
            Ok(())
        })
    }

    /// Returns a job without using up an attempt.
    fn release(&self, py: Python<'_>, job: &Job) -> PyResult<()> {
        guard(py, || {
            self.report(job, JobOutcome::Released);
            Ok(())
        })
    }

    /// A future of whether the job's handler is to be cancelled.
    fn interrupted<'py>(&self, py: Python<'py>, job: &Job) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let job = raise(py, job.core())?;
            self.client.run(py, move || self.worker.cancellation(&job), plain_object)
        })
    }

    fn stop(&self, py: Python<'_>) {
        py.detach(|| self.worker.stop());
    }

    fn stop_now(&self, py: Python<'_>) {
        py.detach(|| self.worker.stop_now());
    }

    /// Completes when the worker has stopped and stored its outcomes.
    fn stopped<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.client.run(py, || self.worker.stopped(), |py, ()| Ok(py.None())))
    }

    /// Blocks for at most `timeout` seconds until the worker has stopped, and returns whether it has.
    fn wait_stopped(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<bool> {
        guard(py, || {
            let timeout = convert::options(py, timeout)?.timeout;
            Ok(wait_for(py, timeout, || self.worker.stopped())?.is_some())
        })
    }
}

impl Worker {
    fn report(&self, job: &Job, outcome: JobOutcome) {
        if let Ok(job) = job.core() {
            self.worker.finish(&job, outcome);
        }
    }
}

fn options(arg: &Bound<'_, PyDict>) -> PyResult<WorkerOptions> {
    let py = arg.py();
    let mut options = WorkerOptions::default();
    options.caller_logs_errors = true;
    for (name, value) in arg {
        let name = name.extract::<String>()?;
        let count = || {
            let count =
                value.extract::<i64>().map_err(|error| argument::named(py, &name, error))?;
            convert::number(py, &name, count)
        };
        match name.as_str() {
            "concurrency" => options.concurrency = count()?,
            "max_attempts" => options.max_attempts = count()?,
            "ttl" => options.ttl = argument::ttl(&value)?,
            "backoff" => options.backoff = argument::duration(&name, &value)?,
            "max_backoff" => options.max_backoff = argument::duration(&name, &value)?,
            "time_limit" => options.time_limit = argument::duration(&name, &value)?,
            "stop_timeout" => options.stop_timeout = argument::duration(&name, &value)?,
            _ => {
                let message = format!("work() got an unexpected keyword argument '{name}'");
                return Err(PyTypeError::new_err(message));
            }
        }
    }
    Ok(options)
}

#[pymethods]
impl Client {
    /// Runs one worker for up to 64 queues, which take turns and share its `concurrency`. See `Queue.work`.
    ///
    /// handlers: maps the name of each queue to its handler.
    ///
    ///     >>> import threading
    ///     >>> stop = threading.Event()
    ///     >>> def send(job):
    ///     ...     print(job.queue, job.value)
    ///     ...     stop.set()
    ///     >>> job_id = db.queue("sms").put("hello")
    ///     >>> db.work({"mail": send, "sms": send}, stop=stop)
    ///     b'sms' b'hello'
    #[pyo3(signature = (handlers, *, stop=None, **options))]
    fn work(
        slf: &Bound<'_, Self>,
        handlers: &Bound<'_, PyAny>,
        stop: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<()> {
        guard(slf.py(), || {
            let module = slf.py().import("distkv._worker")?;
            module.call_method("work", (slf, handlers, stop), options).map(drop)
        })
    }

    /// Starts a worker, and returns it with its concurrency.
    fn _worker(
        &self,
        py: Python<'_>,
        queues: &Bound<'_, PyAny>,
        keywords: &Bound<'_, PyDict>,
    ) -> PyResult<(Worker, u32)> {
        guard(py, || {
            let queues = argument::items("handlers", queues, |name| convert::bytes("queue", name))?;
            let options = options(keywords)?;
            let connection = self.connection(py)?;
            let worker =
                raise(py, py.detach(move || connection.client().worker(&queues, options)))?;
            let _handle = Handle::new(worker.clone());
            Ok((Worker { worker, _handle, client: self.share() }, options.concurrency))
        })
    }
}
