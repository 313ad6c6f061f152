//! Hands the core's log records to `distkv._logs`, which passes them to `logging`.
//!
//! Nothing here waits for a record: under gevent the caller is a greenlet, and waiting would stop the whole program.

use kvcore::api::{LogLevel, Logs, Process};
use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::errors::guard;

/// Locked only with the GIL held and never across Python code, so it is free at a fork.
static SUBSCRIPTION: Mutex<Option<(Process, Logs)>> = Mutex::new(None);

/// Starts forwarding, once per process. Not done at import, because `python -m distkv` has its own subscriber.
///
/// # Errors
/// `KeyboardInterrupt`, or whatever else a signal handler raises.
pub fn start(py: Python<'_>) -> PyResult<()> {
    {
        let mut subscription = SUBSCRIPTION.lock();
        if subscription.as_ref().is_some_and(|(process, _)| process.is_current()) {
            return Ok(());
        }
        // This fails only if the CLI ran in this process; its subscriber then gets the records.
        let Ok(logs) = Logs::subscribe(LogLevel::Debug) else { return Ok(()) };
        // A queue inherited through a fork may be half written, so it is not dropped.
        std::mem::forget(subscription.replace((Process::current(), logs)));
    }
    py.import("distkv._logs")?.call_method0("start")?;
    Ok(())
}

/// Takes the queued records as `(logger, level, message)`, and sets whether debug records are captured from now on.
#[pyfunction]
pub fn take_logs(py: Python<'_>, debug: bool) -> PyResult<Vec<(String, u8, String)>> {
    guard(py, || {
        let level = if debug { LogLevel::Debug } else { LogLevel::Info };
        Logs::set_level(level);
        let queued = match SUBSCRIPTION.lock().as_ref() {
            Some((process, logs)) if process.is_current() => logs.take_queued(),
            _ => Vec::new(),
        };
        Ok(queued
            .into_iter()
            .map(|record| (record.logger, python_level(record.level), record.message))
            .collect())
    })
}

fn python_level(level: LogLevel) -> u8 {
    match level {
        LogLevel::Error => 40,
        LogLevel::Warn => 30,
        LogLevel::Info => 20,
        LogLevel::Debug => 10,
    }
}
