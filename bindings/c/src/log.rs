//! Delivers log records to a C callback.
//!
//! Each registration has a thread that takes records from the core's queue. It first joins the thread of the previous
//! registration, so callbacks never overlap, and waiting for the latest thread waits for all of them. The registry is
//! never locked during a callback. The locks are those of `std`, which share no state that a fork could leave locked.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvcore::api::{Error, Kind, LogLevel, Logs, Result, may_wait};

use crate::error::distkv_error;
use crate::future::distkv_callback;
use crate::handles::UserData;
use crate::process::{self, Process};
use crate::{bytes, guard, handles, unwind};

/// Log level: a failure.
pub const DISTKV_LOG_ERROR: c_int = 1;
/// Log level: something that needs attention.
pub const DISTKV_LOG_WARN: c_int = 2;
/// Log level: a normal event, such as a join or an administrative action.
pub const DISTKV_LOG_INFO: c_int = 3;
/// Log level: detail for diagnosis.
pub const DISTKV_LOG_DEBUG: c_int = 4;

/// Receives a log record. `level` is a DISTKV_LOG_ constant; `logger` is "distkv.audit" or names a layer, as in
/// "distkv.node"; `message` is one line with control characters escaped. Both strings are NUL-terminated UTF-8,
/// valid until the callback returns. It must not leave by longjmp or a C++ exception.
pub type distkv_log_callback = Option<
    extern "C" fn(
        level: c_int,
        logger: *const c_char,
        message: *const c_char,
        user_data: *mut c_void,
    ),
>;

/// Sends the log records of all nodes and clients in this process to a callback. An earlier callback is removed as
/// by distkv_log_clear_callback.
///
/// The callback runs on one library thread and may call the library. If it is slow, records are dropped and counted;
/// nodes never wait for it. A forked child starts without a callback. exit() discards queued records and waits up
/// to a second for a running callback, before it destroys the static objects constructed before this call.
///
/// @param level     The most verbose level to deliver, a DISTKV_LOG_ constant.
/// @param callback  The function.
/// @param release   Called once on the same thread after the last record, to free user_data; not called if this
///                  function fails. May be NULL.
/// @param user_data Passed to both functions. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT or DISTKV_WOULD_DEADLOCK (inside a future's callback), which change
/// nothing; or DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_log_set_callback(
    level: c_int,
    callback: distkv_log_callback,
    release: distkv_callback,
    user_data: *mut c_void,
) -> *mut distkv_error {
    guard::call(|| {
        let callback = callback.ok_or_else(|| handles::null_argument("callback"))?;
        let level = parse_level(level)?;
        replace(Some(Handler { level, callback, release, user_data: UserData::new(user_data) }))
    })
}

/// Removes the log callback, if any. Delivers queued records for up to a second, then waits for the callback to
/// return, so do not hold a lock that it needs. Inside the log callback it discards queued records and returns at
/// once. Either way the callback is not called again.
///
/// @return NULL, or DISTKV_WOULD_DEADLOCK (inside a future's callback; nothing changes), DISTKV_INTERNAL.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_log_clear_callback() -> *mut distkv_error {
    guard::call(|| replace(None))
}

/// How long a removed callback still gets queued records, and how long `exit` waits for a running one.
const GRACE: Duration = Duration::from_secs(1);

/// The latest worker, by fork generation: a child must not wait for a lock that a thread of its parent held.
static REGISTRY: [Mutex<Option<Arc<Worker>>>; 8] = [const { Mutex::new(None) }; 8];
static NEXT_ID: AtomicU64 = AtomicU64::new(1);
/// Workers up to this id deliver no more records.
static STOPPED_UP_TO: AtomicU64 = AtomicU64::new(0);
/// Set when `exit` gives up on a blocked callback, so that later exit handlers do not wait for it.
static ABANDONED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static ON_LOG_THREAD: Cell<bool> = const { Cell::new(false) };
}

struct Handler {
    level: LogLevel,
    callback: extern "C" fn(c_int, *const c_char, *const c_char, *mut c_void),
    release: distkv_callback,
    user_data: UserData,
}

/// The thread of one registration.
struct Worker {
    id: u64,
    process: Process,
    thread: Mutex<Option<JoinHandle<()>>>,
    finished: Mutex<bool>,
    on_finish: Condvar,
}

impl Worker {
    fn start(handler: Handler, previous: Option<Arc<Worker>>) -> Result<Arc<Worker>> {
        // For every registration: exit handlers run in reverse order, and this one must run before the destructors
        // of the objects that this callback uses.
        process::at_exit(stop_at_exit)?;
        let worker = Arc::new(Worker {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            process: Process::current()?,
            thread: Mutex::new(None),
            finished: Mutex::new(false),
            on_finish: Condvar::new(),
        });
        let logs = Logs::subscribe(handler.level)?;
        let shared = Arc::clone(&worker);
        let thread = thread::Builder::new()
            .name("distkv-log".into())
            .spawn(move || shared.run(&logs, &handler, previous))
            .map_err(|error| Error::internal("cannot start the log thread").because(error))?;
        *lock(&worker.thread) = Some(thread);
        Ok(worker)
    }

    fn run(&self, logs: &Logs, handler: &Handler, previous: Option<Arc<Worker>>) {
        kvcore::api::block_signals();
        ON_LOG_THREAD.set(true);
        if let Some(previous) = previous {
            previous.join();
        }
        while let Some(record) = logs.next() {
            let logger = bytes::to_c_string(record.logger);
            let message = bytes::to_c_string(record.message);
            if self.id <= STOPPED_UP_TO.load(Ordering::Acquire) {
                break;
            }
            (handler.callback)(
                record.level as c_int,
                logger.as_ptr(),
                message.as_ptr(),
                handler.user_data.get(),
            );
        }
        if let Some(release) = handler.release {
            release(handler.user_data.get());
        }
        *lock(&self.finished) = true;
        self.on_finish.notify_all();
    }

    /// Makes this worker and all earlier ones discard their queued records.
    fn stop(&self) {
        STOPPED_UP_TO.fetch_max(self.id, Ordering::AcqRel);
    }

    fn finishes_within(&self, timeout: Duration) -> bool {
        self.on_finish
            .wait_timeout_while(lock(&self.finished), timeout, |finished| !*finished)
            .is_ok_and(|(finished, _)| *finished)
    }

    fn join(&self) {
        // Held during the join, so that a second caller waits too.
        let mut slot = lock(&self.thread);
        if let Some(thread) = slot.take() {
            drop(thread.join());
        }
    }
}

fn replace(handler: Option<Handler>) -> Result<()> {
    let wait = should_wait();
    if wait {
        may_wait()?;
    }
    let mut latest = registry()?;
    let previous = latest.clone();
    let started = handler.map(|handler| Worker::start(handler, previous.clone())).transpose();
    match &started {
        Ok(Some(worker)) => *latest = Some(Arc::clone(worker)),
        // The previous worker stays registered: it may still be running, and later callers must wait for it.
        _ => Logs::unsubscribe(),
    }
    drop(latest);
    if let Some(previous) = previous {
        if !wait || !previous.finishes_within(GRACE) {
            previous.stop();
        }
        if wait {
            previous.join();
        }
    }
    started.map(|_| ())
}

extern "C" fn stop_at_exit() {
    unwind::catch_or((), || {
        let Ok(latest) = registry() else { return };
        let Some(worker) = latest.clone() else { return };
        // Queued records are discarded: the callback may use variables of `main`, which has returned.
        worker.stop();
        Logs::unsubscribe();
        drop(latest);
        if should_wait() && worker.finishes_within(GRACE) {
            worker.join();
        } else {
            ABANDONED.store(true, Ordering::Release);
        }
    });
}

fn should_wait() -> bool {
    !ON_LOG_THREAD.get() && !ABANDONED.load(Ordering::Acquire)
}

fn registry() -> Result<MutexGuard<'static, Option<Arc<Worker>>>> {
    let index = Process::current()?.generation() as usize % REGISTRY.len();
    let mut latest = lock(REGISTRY.get(index).unwrap_or(&REGISTRY[0]));
    // An ancestor's thread does not exist here, and can be neither joined nor detached.
    std::mem::forget(latest.take_if(|worker| !worker.process.is_current()));
    Ok(latest)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn parse_level(level: c_int) -> Result<LogLevel> {
    match level {
        DISTKV_LOG_ERROR => Ok(LogLevel::Error),
        DISTKV_LOG_WARN => Ok(LogLevel::Warn),
        DISTKV_LOG_INFO => Ok(LogLevel::Info),
        DISTKV_LOG_DEBUG => Ok(LogLevel::Debug),
        _ => {
            Err(Error::new(Kind::InvalidArgument, "unknown log level; use a DISTKV_LOG_ constant")
                .with("level", level))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_levels_match_the_core() {
        for level in DISTKV_LOG_ERROR..=DISTKV_LOG_DEBUG {
            assert_eq!(parse_level(level).unwrap() as c_int, level);
        }
    }
}
