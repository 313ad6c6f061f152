//! Hands the core's log records to `distkv._logs`, which passes them to `logging`.
//!
//! Only `wait_for_logs` waits for a record. A greenlet must not call it, since that would stop the whole program.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore::api::{LogLevel, LogRecord, Logs, Process};
use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::runtime::errors::guard;

/// Locked only with the GIL held and never across Python code, so it is free at a fork.
static SUBSCRIPTION: Mutex<Option<Subscription>> = Mutex::new(None);

struct Subscription {
    process: Process,
    logs: Arc<Logs>,
    /// The record that ended a wait.
    first: Option<LogRecord>,
    /// Each [`Source`] holds a clone.
    sources: Arc<()>,
    /// Whether a Python thread polls for records.
    polled: bool,
}

impl Subscription {
    fn has_sources(&self) -> bool {
        Arc::strong_count(&self.sources) > 1
    }
}

/// Held for a node or client, from the start of its opening until it is closed. Polling ends after the last one.
pub struct Source {
    counted: Option<Arc<()>>,
}

impl Source {
    pub fn new() -> Source {
        Source { counted: current(|subscription| subscription.sources.clone()) }
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.counted = None;
        Logs::interrupt();
    }
}

/// Uses the subscription, unless there is none or it was inherited through a fork.
fn current<T>(with: impl FnOnce(&mut Subscription) -> T) -> Option<T> {
    SUBSCRIPTION.lock().as_mut().filter(|subscription| subscription.process.is_current()).map(with)
}

/// Starts forwarding, unless it runs. Not done at import, because `python -m distkv` has its own subscriber.
///
/// # Errors
/// `KeyboardInterrupt`, or whatever else a signal handler raises.
pub fn start(py: Python<'_>) -> PyResult<Source> {
    // Subscribing fails only if the CLI ran in this process; its subscriber then gets the records.
    if current(|_| ()).is_none()
        && let Ok(logs) = Logs::subscribe(LogLevel::Debug)
    {
        let process = Process::current();
        let subscription = Subscription {
            process,
            logs: logs.into(),
            first: None,
            sources: Arc::default(),
            polled: false,
        };
        // A queue inherited through a fork may be half written, so it is not dropped.
        std::mem::forget(SUBSCRIPTION.lock().replace(subscription));
    }
    let source = Source::new();
    if current(|subscription| std::mem::replace(&mut subscription.polled, true)) == Some(false) {
        let started = py.import("distkv._logs").and_then(|logs| logs.call_method0("start"));
        if let Err(error) = started {
            // Otherwise no later call would start the thread.
            current(|subscription| subscription.polled = false);
            return Err(error);
        }
    }
    Ok(source)
}

/// After the last source is gone, waits for a limited time until the queued records are delivered.
///
/// # Errors
/// As [`start`].
pub fn flush(py: Python<'_>) -> PyResult<()> {
    if logs_draining() {
        py.import("distkv._logs")?.call_method0("flush")?;
    }
    Ok(())
}

/// Whether the polling thread still runs although no node or client is open.
#[pyfunction]
pub fn logs_draining() -> bool {
    current(|subscription| subscription.polled && !subscription.has_sources()) == Some(true)
}

/// Lets the polling thread exit even if sources are still open. Returns whether it is running.
#[pyfunction]
pub fn end_logs() -> bool {
    let polled = current(|subscription| {
        subscription.sources = Arc::default();
        Logs::interrupt();
        subscription.polled
    });
    polled == Some(true)
}

/// Takes the queued records as `(logger, level, message)`, and sets whether debug records are captured from now on.
/// `None` tells the polling thread to end.
#[pyfunction]
pub fn take_logs(py: Python<'_>, debug: bool) -> PyResult<Option<Vec<(String, u8, String)>>> {
    guard(py, || {
        set_level(if debug { LogLevel::Debug } else { LogLevel::Info });
        let queued = current(|subscription| {
            let has_sources = subscription.has_sources();
            let first = subscription.first.take().into_iter();
            let queued = Vec::from_iter(first.chain(subscription.logs.take_queued()));
            subscription.polled = has_sources || !queued.is_empty();
            subscription.polled.then_some(queued)
        });
        let fields =
            |record: LogRecord| (record.logger, python_level(record.level), record.message);
        Ok(queued.flatten().map(|queued| queued.into_iter().map(fields).collect()))
    })
}

/// Waits without the GIL for a record, or for the end of the last source. A debug record counts, because the program may
/// have changed its log level meanwhile.
#[pyfunction]
pub fn wait_for_logs(py: Python<'_>) -> PyResult<()> {
    guard(py, || {
        if let Some(logs) =
            current(|state| state.has_sources().then(|| state.logs.clone())).flatten()
        {
            set_level(LogLevel::Debug);
            let first = py.detach(|| logs.next());
            current(|subscription| subscription.first = first);
        }
        Ok(())
    })
}

/// For the rest of this process, writes warnings to stderr from a thread that never takes the GIL.
#[pyfunction]
pub fn print_logs(py: Python<'_>, also_info: bool) -> PyResult<()> {
    guard(py, || {
        let Some(logs) = current(|state| state.logs.clone()) else { return Ok(()) };
        set_level(if also_info { LogLevel::Info } else { LogLevel::Warn });
        // A forked child could inherit the lock of `stderr()`.
        let mut stderr = File::from(std::io::stderr().as_fd().try_clone_to_owned()?);
        std::thread::Builder::new().name("distkv-logs".into()).spawn(move || {
            kvcore::api::block_signals();
            // This process never ends its subscription, so `None` is an interrupt.
            for record in std::iter::repeat_with(|| logs.next()).flatten() {
                let line = format!("{}: {}\n", record.logger, record.message);
                drop(stderr.write_all(line.as_bytes()));
            }
        })?;
        Ok(())
    })
}

static EXITING: AtomicBool = AtomicBool::new(false);

/// For an exit that may deliver no more records: makes the core write its warnings of data at risk to stderr.
pub fn stop_capturing() {
    EXITING.store(true, Ordering::SeqCst);
    Logs::set_level(LogLevel::Error);
}

fn set_level(level: LogLevel) {
    Logs::set_level(if EXITING.load(Ordering::SeqCst) { LogLevel::Error } else { level });
}

fn python_level(level: LogLevel) -> u8 {
    match level {
        LogLevel::Error => 40,
        LogLevel::Warn => 30,
        LogLevel::Info => 20,
        LogLevel::Debug => 10,
    }
}
