//! `distkv_worker`: runs a C handler for each job of the core's worker, on one thread for each slot.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_void;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{ptr, thread};

use kvcore::api::limits::{KEY_BYTES, READ_KEYS};
use kvcore::api::{Error, JobOutcome, Kind, Result, Worker, may_wait};

use crate::bytes::{ArrayLimits, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::handles::UserData;
use crate::job::distkv_job;
use crate::options::distkv_options;
use crate::{guard, handles, unwind};

/// The core enforces lower limits, with more specific errors.
const QUEUES: ArrayLimits = ArrayLimits {
    name: "queues",
    element_name: "queue",
    max_len: READ_KEYS,
    max_element_bytes: KEY_BYTES,
    max_total_bytes: READ_KEYS * KEY_BYTES,
};
/// A signal handler may not take locks, so a stop is only a flag, which is read this often and around each job.
const STOP_POLL: Duration = Duration::from_millis(50);
/// The stack size that C programs expect on Linux. Rust's default is 2 MiB.
const STACK_BYTES: usize = 8 << 20;

/// Runs handlers for the jobs of queues until it is stopped. It needs no client until it runs, so it can be created
/// before a signal handler is installed. May be used from any number of threads at once.
pub struct distkv_worker(Arc<StopFlags>);

#[derive(Default)]
struct StopFlags {
    graceful: AtomicBool,
    now: AtomicBool,
}

impl StopFlags {
    /// Passes a requested stop to the core, and returns whether there is one.
    fn apply(&self, worker: &Worker) -> bool {
        if self.now.load(Ordering::Acquire) {
            worker.stop_now();
        } else if self.graceful.load(Ordering::Acquire) {
            worker.stop();
        } else {
            return false;
        }
        true
    }
}

/// Handles one job, on a thread of the worker. It may block and call the library. It returns NULL to acknowledge the
/// job, or an error to fail the attempt: one from a call or from distkv_error_new, which the library frees. It may
/// instead end the job itself, with a blocking call or distkv_transaction_ack. The job is borrowed until it returns.
/// It must return, and not leave by longjmp, pthread_exit or a C++ exception.
pub type distkv_worker_handler =
    Option<extern "C" fn(job: *const distkv_job, user_data: *mut c_void) -> *mut distkv_error>;

/// Creates a worker; never NULL. Free it with distkv_worker_free. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_worker_new() -> *mut distkv_worker {
    unwind::catch_or(ptr::null_mut(), || handles::into_raw(distkv_worker(Arc::default())))
}

/// Calls a handler for each job of the queues, which take turns. Failed jobs are retried with backoff, and outages of
/// the store are waited out. A handler's error goes to the log callback, or to stderr if there is none.
///
/// Blocks until the worker has stopped and all handlers have returned. After its time limit or the stop timeout a
/// handler loses its job but is not interrupted, so a long one should check distkv_job_is_lost.
///
/// @param queues    An array of `count` names, 1 to 64. Borrowed for the call.
/// @param options   Options (concurrency, TTL of a claim, max attempts, backoff, max backoff, time limit, stop
///                  timeout), NULL for the defaults. The default TTL is 30 s. Read during the call only.
/// @param user_data Passed to the handler. May be NULL. It is not used after the call.
/// @return NULL after a stop; DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK; DISTKV_OVERLOADED if a
/// thread cannot be started; DISTKV_CLOSED or DISTKV_CANCELLED if the client is closed; or an error that waiting
/// cannot resolve, such as DISTKV_PERMISSION_DENIED. Thread-safe; a stop ends all runs of the worker.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_worker_run(
    worker: *const distkv_worker,
    client: *const distkv_client,
    queues: *const distkv_slice,
    count: usize,
    options: *const distkv_options,
    handler: distkv_worker_handler,
    user_data: *mut c_void,
) -> *mut distkv_error {
    guard::call(|| {
        may_wait()?;
        let stop = handles::with_ref(worker, "worker", |worker| Ok(worker.0.clone()))?;
        let handler = handler.ok_or_else(|| handles::null_argument("handler"))?;
        let options = distkv_options::for_worker(options);
        let worker = distkv_client::get(client)?.worker(&QUEUES.copy(queues, count)?, options)?;
        let mut threads = Vec::new();
        // The threads use `user_data`, so they are joined even after a panic.
        let stopped = unwind::catch(|| {
            for _ in 0..options.concurrency {
                let worker = worker.clone();
                let stop = stop.clone();
                let data = UserData::new(user_data);
                threads.push(spawn(move || {
                    unwind::catch(|| serve(&worker, &stop, |job| handler(job, data.get())))
                        .inspect_err(|_| worker.stop())
                })?);
            }
            let stopped = worker.stopped();
            loop {
                stop.apply(&worker);
                if let Some(result) = stopped.wait_for(STOP_POLL) {
                    return result;
                }
            }
        });
        worker.stop_now();
        threads.into_iter().filter_map(|thread| thread.join().ok()).fold(stopped, Result::and)
    })
}

fn spawn(
    work: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<thread::JoinHandle<Result<()>>> {
    let builder = thread::Builder::new().name("distkv-handler".into()).stack_size(STACK_BYTES);
    builder.spawn(work).map_err(|error| {
        Error::new(Kind::Overloaded, "cannot start a handler's thread; lower the concurrency")
            .because(error)
    })
}

fn serve(
    worker: &Worker,
    stop: &StopFlags,
    handler: impl Fn(*const distkv_job) -> *mut distkv_error,
) -> Result<()> {
    while let Some(job) = worker.next().wait()? {
        if stop.apply(worker) {
            worker.finish(&job, JobOutcome::Released);
            break;
        }
        let handle = distkv_job::new(job.clone())?;
        let outcome = match handles::from_raw(handler(&raw const handle)) {
            // The handler may have returned early.
            _ if stop.now.load(Ordering::Acquire) => JobOutcome::Released,
            None => JobOutcome::Done,
            Some(error) => JobOutcome::Failed(error.text()),
        };
        // Before the slot is free, so that nothing more is claimed.
        if stop.graceful.load(Ordering::Acquire) || outcome == JobOutcome::Released {
            worker.stop();
        }
        worker.finish(&job, outcome);
    }
    Ok(())
}

/// Stops a worker permanently, also before it runs. Running handlers get the stop timeout; then their jobs are
/// released without using up an attempt. NULL does nothing. Never blocks. Thread-safe and async-signal-safe, so a
/// SIGTERM handler may call it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_worker_stop(worker: *const distkv_worker) {
    request(worker, |stop| &stop.graceful);
}

/// As distkv_worker_stop, but releases the jobs of running handlers without the stop timeout. Thread-safe and
/// async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_worker_stop_now(worker: *const distkv_worker) {
    request(worker, |stop| &stop.now);
}

fn request(worker: *const distkv_worker, flag: fn(&StopFlags) -> &AtomicBool) {
    handles::with_optional(worker, |worker| {
        if let Some(worker) = worker {
            flag(&worker.0).store(true, Ordering::Release);
        }
    });
}

/// Frees a worker. NULL does nothing. No other thread or signal handler may be using it.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_worker_free(worker: *mut distkv_worker) {
    handles::free(worker, drop);
}
