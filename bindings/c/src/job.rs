//! `distkv_job`: exports to claim and end the jobs of a queue. The other calls on queues are generated.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;
use std::ptr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvcore::api::limits::{KEY_BYTES, VALUE_BYTES};
use kvcore::api::{Bytes, ClaimOptions, Job, Op, Result};

use crate::bytes::{distkv_bytes, distkv_slice};
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::{self, distkv_future};
use crate::handles::{Out, Slot};
use crate::options::{assign, distkv_options};
use crate::transaction::{self, distkv_transaction};
use crate::{bytes, guard, handles, lease, unwind};

/// A claimed job of a queue. By default the library renews the claim in the background. Freeing a job that was not
/// acknowledged retries it. May be used from any number of threads at once.
pub struct distkv_job {
    job: Slot<Job>,
    queue: Bytes,
    id: Bytes,
    value: Bytes,
    attempts: u32,
}

impl distkv_job {
    pub(crate) fn new(job: Job) -> Result<distkv_job> {
        let queue = Bytes::copy_from_slice(job.queue());
        let id = job.id().into();
        let value = job.value().clone();
        let attempts = job.attempts();
        Ok(distkv_job { job: Slot::new("job", job)?, queue, id, value, attempts })
    }

    fn if_claimed(job: Option<Job>) -> Result<Option<distkv_job>> {
        job.map(distkv_job::new).transpose()
    }

    fn get(job: *const distkv_job) -> Result<Job> {
        handles::with_ref(job, "job", |job| job.job.get())
    }
}

/// Claim or worker: a job that was claimed this often and not acknowledged goes to the dead-letter list. At least 1.
/// Default: 25.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_max_attempts(
    options: *mut distkv_options,
    attempts: u32,
) -> *mut distkv_error {
    assign(options, |options| {
        options.claim.max_attempts = attempts;
        options.worker.max_attempts = attempts;
    })
}

/// Claims the first ready job of a queue, and blocks while there is none.
///
/// @param queue   The name of the queue. Borrowed for the call.
/// @param ttl_ms  How long the claim lasts without renewal, in milliseconds; at least 100.
/// @param wait_ms Maximum wait in milliseconds; 0 for no limit. A ready job is claimed however short the wait is.
/// @param options Options (max attempts, backoff, max backoff, manual renewal), NULL for the defaults.
///                Read during the call only.
/// @param job     Receives the job; NULL if there was none in time, which is not an error, and on failure. Free it
///                with distkv_job_free, before the client.
/// @return As distkv_client_enqueue.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_claim(
    client: *const distkv_client,
    queue: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
    job: *mut *mut distkv_job,
) -> *mut distkv_error {
    guard::nullable_output(job, "job", &|| {
        let start = || claim(client, queue, ttl_ms, wait_ms, options, Some(thread_id()));
        distkv_job::if_claimed(guard::wait(start)?)
    })
}

/// Asynchronous form of distkv_client_claim, with the same arguments. Cancel the future to stop waiting; freeing it
/// does not.
///
/// @return A future, never NULL; distkv_future_get_job returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_claim_async(
    client: *const distkv_client,
    queue: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(
        || claim(client, queue, ttl_ms, wait_ms, options, None),
        distkv_job::if_claimed,
    )
}

/// `std::thread::current` would allocate a handle that leak checkers report on the main thread.
fn thread_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    thread_local!(static ID: u64 = NEXT.fetch_add(1, Ordering::Relaxed));
    ID.with(|id| *id)
}

fn claim(
    client: *const distkv_client,
    queue: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    given: *const distkv_options,
    consumer: Option<u64>,
) -> Result<Op<Option<Job>>> {
    let client = distkv_client::get(client)?;
    let mut options = handles::with_optional(given, |given| {
        given.map_or_else(ClaimOptions::default, |given| given.claim)
    });
    options.ttl = Duration::from_millis(ttl_ms);
    options.wait = future::limit(wait_ms);
    options.manual_renewal = distkv_options::for_lock(given).manual_renewal;
    options.consumer = consumer;
    Ok(client.claim(bytes::copy(queue, "queue", KEY_BYTES)?, options))
}

/// Takes the result of distkv_client_claim_async. Blocks until the future is complete. A job that is never taken is
/// released when the future is freed, without using up an attempt.
///
/// @param job Receives the job; NULL if there was none in time, and on failure. Free it with distkv_job_free.
/// @return As distkv_client_claim; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_job(
    future: *const distkv_future,
    job: *mut *mut distkv_job,
) -> *mut distkv_error {
    guard::nullable_output(job, "job", &|| distkv_future::take(future))
}

/// Returns the id of a job, which is the same in every attempt. Borrowed, not NUL-terminated, and valid until
/// distkv_job_free. Empty if `job` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_id(job: *const distkv_job) -> distkv_slice {
    handles::read(job, distkv_slice::empty(), |job| distkv_slice::borrowed(&job.id))
}

/// Returns the name of a job's queue. Borrowed, not NUL-terminated, and valid until distkv_job_free. Empty if `job` is
/// NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_queue(job: *const distkv_job) -> distkv_slice {
    handles::read(job, distkv_slice::empty(), |job| distkv_slice::borrowed(&job.queue))
}

/// Returns the value of a job. Borrowed, and valid until distkv_job_free. Empty if `job` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_value(job: *const distkv_job) -> distkv_slice {
    handles::read(job, distkv_slice::empty(), |job| distkv_slice::borrowed(&job.value))
}

/// Returns how often a job has been claimed, including this time. 0 if `job` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_attempts(job: *const distkv_job) -> u32 {
    handles::read(job, 0, |job| job.attempts)
}

/// Deletes a job, because it is done. The handle must still be freed.
///
/// @return As distkv_client_put; DISTKV_CONFLICT if the claim has ended.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_ack(job: *const distkv_job) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_job::get(job)?.ack())))
}

/// Asynchronous form of distkv_job_ack. The job may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_ack_async(job: *const distkv_job) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.ack()), Ok)
}

/// Returns a job to the end of its queue after `delay_ms` milliseconds. After its last attempt it goes to the
/// dead-letter list instead. The handle must still be freed. To use the claim's backoff, call distkv_job_fail.
///
/// @return As distkv_job_ack.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_retry(job: *const distkv_job, delay_ms: u64) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_job::get(job)?.retry(Duration::from_millis(delay_ms)))))
}

/// Asynchronous form of distkv_job_retry. The job may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_retry_async(
    job: *const distkv_job,
    delay_ms: u64,
) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.retry(Duration::from_millis(delay_ms))), Ok)
}

/// As distkv_job_retry, with the claim's backoff as the delay.
///
/// @param error The text that the dead-letter list keeps after the last attempt, cut to 1,000 bytes. NUL-terminated;
///              invalid UTF-8 is replaced. May be NULL. Borrowed for the call.
/// @return As distkv_job_ack.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_fail(
    job: *const distkv_job,
    error: *const c_char,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_job::get(job)?.fail(bytes::lossy_text(error)))))
}

/// Asynchronous form of distkv_job_fail. The job may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_fail_async(
    job: *const distkv_job,
    error: *const c_char,
) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.fail(bytes::lossy_text(error))), Ok)
}

/// Returns a job to the end of its queue, without using up an attempt. The handle must still be freed.
///
/// @return As distkv_job_ack.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_release(job: *const distkv_job) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_job::get(job)?.release())))
}

/// Asynchronous form of distkv_job_release. The job may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_release_async(job: *const distkv_job) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.release()), Ok)
}

/// Restarts the TTL of a claim; see distkv_options_set_manual_renewal.
///
/// @return As distkv_client_put; DISTKV_CONFLICT if the claim may have been lost.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_renew(job: *const distkv_job) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_job::get(job)?.renew())))
}

/// Asynchronous form of distkv_job_renew. The job may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_renew_async(job: *const distkv_job) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.renew()), Ok)
}

/// Returns whether a claim may have ended: no renewal was confirmed for a whole TTL, the job was acknowledged,
/// retried or deleted, or its client was closed. Once true, it stays true. true also if `job` is NULL, and in a
/// forked child. Never blocks. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_is_lost(job: *const distkv_job) -> bool {
    unwind::catch_or(true, || distkv_job::get(job).map_or(true, |job| job.is_lost()))
}

/// Blocks until distkv_job_is_lost is true.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
/// @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
/// @return As distkv_lease_wait_lost.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_wait_lost(
    job: *const distkv_job,
    timeout_ms: u32,
    lost: *mut bool,
) -> *mut distkv_error {
    lease::wait_lost(&|| Ok(distkv_job::get(job)?.lost()), timeout_ms, lost)
}

/// Asynchronous form of distkv_job_wait_lost, without a time limit. Cancel the future to stop waiting.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_wait_lost_async(job: *const distkv_job) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_job::get(job)?.lost()), Ok)
}

/// Frees a job without blocking. Unless it was acknowledged or retried, or a call in flight does so, it is retried
/// in the background. NULL does nothing; neither does a job claimed before a fork, in the child. No other thread may
/// be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_job_free(job: *mut distkv_job) {
    handles::free(job, |handle| handle.job.destroy(|_| Ok(())));
}

/// Adds a job to a queue when the transaction commits. The arguments are as for distkv_client_enqueue. Does not
/// block.
///
/// @param id Receives the id of the job, NULL on failure. Free it with distkv_bytes_free. May be NULL.
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_enqueue(
    transaction: *const distkv_transaction,
    queue: distkv_slice,
    value: distkv_slice,
    delay_ms: u64,
    id: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    let out = Out::optional(id, ptr::null_mut());
    transaction::write(transaction, |attempt| {
        let queue = bytes::copy(queue, "queue", KEY_BYTES)?;
        let value = bytes::copy(value, "value", VALUE_BYTES)?;
        let id = attempt.enqueue(queue, value, Duration::from_millis(delay_ms))?;
        out.set_with(|| handles::into_raw(distkv_bytes::new(id.into())));
        Ok(())
    })
}

/// Acknowledges a job when the transaction commits, so that its writes happen exactly once. If the claim is lost by
/// then, the commit returns DISTKV_CONFLICT and is not retried. Does not block.
///
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_ack(
    transaction: *const distkv_transaction,
    job: *const distkv_job,
) -> *mut distkv_error {
    transaction::write(transaction, |attempt| attempt.ack(&distkv_job::get(job)?))
}
