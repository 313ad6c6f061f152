//! `distkv_future`: exports to wait for, poll, cancel and take the result of an asynchronous call.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::any::Any;
use std::ffi::c_void;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore::api::{Bytes, Error, Kind, Op, Result, Revision};

use crate::answers::distkv_answers;
use crate::bytes::distkv_bytes;
use crate::error::distkv_error;
use crate::handles::{Slot, UserData};
use crate::{guard, handles, unwind};

/// An asynchronous call and its result. Every _async function returns a future immediately, never NULL, and
/// reports all errors through it, including invalid arguments. Owned by the caller, who frees it with
/// distkv_future_free. May be used from any number of threads at once, and outlives the client, scan or node it
/// came from. It always completes: by the call's timeout, on cancellation, or when its client or node closes.
/// Waits for a lock, a job, an event or the loss of a lease have no timeout by default.
pub struct distkv_future {
    call: Slot<Arc<dyn Call>>,
    has_callback: AtomicBool,
}

/// A completion callback. It receives the registered user_data, which the library never dereferences. It must
/// return, and not leave by longjmp or a C++ exception.
pub type distkv_callback = Option<extern "C" fn(user_data: *mut c_void)>;

/// Blocks until a future is complete.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit but the call's own timeout.
/// @param ready      Receives whether it is complete, false on timeout and on failure. May be NULL.
/// @return NULL, even if the call itself failed; or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED,
/// DISTKV_WOULD_DEADLOCK. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_wait(
    future: *const distkv_future,
    timeout_ms: u32,
    ready: *mut bool,
) -> *mut distkv_error {
    let timeout = limit(timeout_ms).unwrap_or(FOREVER);
    guard::scalar_output(ready, || distkv_future::get(future)?.is_ready_within(timeout))
}

/// Whether a future is complete, so that its result can be taken without blocking. true also for one that can
/// never be waited for (NULL, or created before a fork): taking its result returns the error. Never blocks.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_is_ready(future: *const distkv_future) -> bool {
    unwind::catch_or(true, || distkv_future::get(future).map_or(true, |call| call.is_ready()))
}

/// Registers a callback that runs exactly once when the future completes, even if its client or node is closed.
/// If the future is already complete, the callback runs on the calling thread before this returns. Otherwise it
/// runs on the library's callback thread, where it may block but delays other callbacks. A callback may take the
/// result, start asynchronous calls and free futures, including this one. Library calls that would block return
/// DISTKV_WOULD_DEADLOCK.
///
/// @param callback  The function. A future has one at most.
/// @param user_data Passed to it. May be NULL. It must stay valid until the callback has run, even if the future
///                  is freed before.
/// @return NULL, or, without registering the callback, DISTKV_INVALID_ARGUMENT (such as a second callback),
/// DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_on_ready(
    future: *const distkv_future,
    callback: distkv_callback,
    user_data: *mut c_void,
) -> *mut distkv_error {
    guard::call(|| {
        let callback = callback.ok_or_else(|| handles::null_argument("callback"))?;
        let user_data = UserData::new(user_data);
        let call = distkv_future::get(future)?;
        handles::with_ref(future, "future", |future| {
            if future.has_callback.swap(true, Ordering::AcqRel) {
                return Err(Error::new(Kind::InvalidArgument, "the future has a callback already"));
            }
            Ok(())
        })?;
        // The callback may free the future, so only `call` is used from here on.
        call.on_ready(Box::new(move || callback(user_data.get())));
        Ok(())
    })
}

/// Blocks until the future completes and returns its error, if any. Use it for calls with no result, such as
/// distkv_client_leave_async. Does not consume the result, and allocates a new error each time.
///
/// @return NULL if the call succeeded, else what the blocking form of the call returns; also
/// DISTKV_INVALID_ARGUMENT (`future` is NULL), DISTKV_FORKED, DISTKV_WOULD_DEADLOCK. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_error(future: *const distkv_future) -> *mut distkv_error {
    guard::call(|| distkv_future::get(future)?.wait())
}

/// Takes the result of distkv_client_put_async or distkv_client_update_async. Blocks until the future is
/// complete.
///
/// @param revision Receives the value's revision, 0 on failure, and if an update has changed nothing. May be
///                 NULL.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also for a future of another result type,
/// which keeps its result, and for a result that was already taken. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_revision(
    future: *const distkv_future,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::scalar_output(revision, || distkv_future::take::<Revision>(future))
}

/// Takes the result of distkv_client_get_async, distkv_transaction_get_async or distkv_client_leader_async. Blocks
/// until the future is complete.
///
/// @param found    Receives whether the key has a value, false on failure. May be NULL.
/// @param value    Receives the value, NULL if the key is absent and on failure; an empty value is not NULL.
///                 Free it with distkv_bytes_free.
/// @param revision Receives the revision that wrote the value, 0 if the key is absent and on failure. May be
///                 NULL.
/// @return As distkv_client_get; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_value(
    future: *const distkv_future,
    found: *mut bool,
    value: *mut *mut distkv_bytes,
    revision: *mut u64,
) -> *mut distkv_error {
    guard::entry_output(found, value, revision, || distkv_future::take(future))
}

/// Takes the result of distkv_client_delete_async, distkv_client_set_ttl_async, distkv_client_clear_ttl_async,
/// distkv_lock_release_async, distkv_client_requeue_job_async or distkv_client_delete_job_async. Blocks until the
/// future is complete.
///
/// @param existed Receives whether the key or job existed or the lock was held, false on failure. May be NULL.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_existed(
    future: *const distkv_future,
    existed: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(existed, || distkv_future::take::<bool>(future))
}

/// Takes the result of distkv_client_get_many_async, distkv_client_put_many_async, distkv_client_batch_async,
/// distkv_client_commit_async, distkv_scan_next_many_async, distkv_transaction_get_many_async or
/// distkv_transaction_scan_async. Blocks until the future is complete.
///
/// @param answers Receives the answers, NULL on failure. Free them with distkv_answers_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_answers(
    future: *const distkv_future,
    answers: *mut *mut distkv_answers,
) -> *mut distkv_error {
    guard::output(answers, "answers", &|| distkv_future::take(future))
}

/// Takes the result of a call that returns JSON, such as distkv_client_status_json_async or
/// distkv_client_backup_async. Blocks until the future is complete.
///
/// @param json Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_json(
    future: *const distkv_future,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::bytes_output(json, "json", || distkv_future::take::<Bytes>(future))
}

/// Takes the result of distkv_client_create_token_async, distkv_client_enqueue_async or distkv_node_metrics_async.
/// Blocks until the future is complete.
///
/// @param text Receives the text, in UTF-8 and not NUL-terminated, NULL on failure. Free it with
///             distkv_bytes_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_text(
    future: *const distkv_future,
    text: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    guard::bytes_output(text, "text", || distkv_future::take::<String>(future))
}

/// Takes the result of distkv_client_increment_async. Blocks until the future is complete.
///
/// @param value Receives the new value, 0 on failure. May be NULL.
/// @return As distkv_client_increment; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_integer(
    future: *const distkv_future,
    value: *mut i64,
) -> *mut distkv_error {
    guard::scalar_output(value, || distkv_future::take::<i64>(future))
}

/// A number of keys. It has its own type so that it cannot be taken as a revision.
pub(crate) struct Count(pub(crate) u64);

/// Takes the result of distkv_client_count_async or distkv_client_delete_prefix_async. Blocks until the future is
/// complete.
///
/// @param count Receives the number of keys, 0 on failure. May be NULL.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_count(
    future: *const distkv_future,
    count: *mut u64,
) -> *mut distkv_error {
    guard::scalar_output(count, || Ok(distkv_future::take::<Count>(future)?.0))
}

/// Cancels a call: its future fails with DISTKV_CANCELLED unless it is already complete. A write already sent
/// may still be applied. NULL does nothing; neither does a future created before a fork, in the child.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_cancel(future: *const distkv_future) {
    unwind::catch_or((), || {
        if let Ok(call) = distkv_future::get(future) {
            call.cancel();
        }
    });
}

/// Frees a future, and with it a result that was not taken. A call in flight is neither waited for nor
/// cancelled, and its callback will still run. NULL does nothing; neither does a future created before a fork,
/// in the child. No other thread may be using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_free(future: *mut distkv_future) {
    handles::free(future, |future| future.call.destroy(|_| Ok(())));
}

const FOREVER: Duration = Duration::MAX;

/// The time limit of a wait; 0 means none.
pub(crate) fn limit(timeout_ms: u32) -> Option<Duration> {
    (timeout_ms != 0).then(|| Duration::from_millis(timeout_ms.into()))
}

impl distkv_future {
    /// Wraps the operation from `start` in a future. An error from `start` fails the future. `convert` runs when
    /// the result is taken.
    pub(crate) fn begin<T: Send + 'static, R: 'static>(
        start: impl FnOnce() -> Result<Op<T>>,
        convert: fn(T) -> Result<R>,
    ) -> *mut distkv_future {
        let op = unwind::catch(start).unwrap_or_else(|error| Op::ready(Err(error)));
        unwind::catch_or(ptr::null_mut(), || {
            let call: Arc<dyn Call> = Arc::new(TypedCall { op, convert });
            let future = |call| distkv_future { call, has_callback: AtomicBool::new(false) };
            // Fails only if registering the fork handler runs out of memory.
            Slot::new("future", call)
                .map_or(ptr::null_mut(), |call| handles::into_raw(future(call)))
        })
    }

    fn get(future: *const distkv_future) -> Result<Arc<dyn Call>> {
        handles::with_ref(future, "future", |future| future.call.get())
    }

    /// Waits for the result and takes it as an `R`.
    pub(crate) fn take<R: 'static>(future: *const distkv_future) -> Result<R> {
        let mut out: Option<R> = None;
        distkv_future::get(future)?.take_into(&mut out)?;
        out.ok_or_else(|| Error::internal("a completed future returned no result"))
    }
}

/// A call with a type-erased result.
trait Call: Send + Sync {
    fn is_ready(&self) -> bool;
    fn is_ready_within(&self, timeout: Duration) -> Result<bool>;
    /// Blocks until the call completes, and returns its error, if any.
    fn wait(&self) -> Result<()>;
    /// Moves the result into `out`, which must be an `Option` of the result type.
    fn take_into(&self, out: &mut dyn Any) -> Result<()>;
    fn on_ready(&self, callback: Box<dyn FnOnce() + Send>);
    fn cancel(&self);
}

struct TypedCall<T, R> {
    op: Op<T>,
    convert: fn(T) -> Result<R>,
}

impl<T: Send + 'static, R: 'static> Call for TypedCall<T, R> {
    fn is_ready(&self) -> bool {
        self.op.is_ready()
    }

    fn is_ready_within(&self, timeout: Duration) -> Result<bool> {
        self.op.is_ready_within(timeout)
    }

    fn wait(&self) -> Result<()> {
        // Check before waiting: a callback may take a ready result, but must not block.
        while !self.op.is_ready() {
            self.op.is_ready_within(FOREVER)?;
        }
        self.op.error().map_or(Ok(()), Err)
    }

    fn take_into(&self, out: &mut dyn Any) -> Result<()> {
        let Some(out) = out.downcast_mut::<Option<R>>() else {
            let message = "the future has another kind of result; use the matching distkv_future_get function";
            return Err(Error::new(Kind::InvalidArgument, message));
        };
        self.wait()?;
        let result =
            self.op.take().ok_or_else(|| Error::internal("the future's result is missing"))?;
        *out = Some((self.convert)(result?)?);
        Ok(())
    }

    fn on_ready(&self, callback: Box<dyn FnOnce() + Send>) {
        self.op.on_ready_apart(callback);
    }

    fn cancel(&self) {
        self.op.cancel();
    }
}

#[cfg(test)]
#[path = "future_test.rs"]
mod tests;
