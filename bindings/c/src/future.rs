//! `distkv_future`: exports to wait for, poll, cancel and take the result of an asynchronous call.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::any::Any;
use std::ffi::c_void;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore::api::{Bytes, Entry, Error, Kind, Op, Result, Revision};

use crate::answers::distkv_answers;
use crate::bytes::distkv_bytes;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::handles::{Out, Slot, UserData};
use crate::node::distkv_node;
use crate::transaction::distkv_transaction;
use crate::{guard, handles};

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
    guard::call(|| {
        let out = Out::optional(ready, false);
        let call = distkv_future::get(future)?;
        out.set(call.is_ready_within(limit(timeout_ms).unwrap_or(FOREVER))?);
        Ok(())
    })
}

/// Whether a future is complete, so that its result can be taken without blocking. true also for one that can
/// never be waited for (NULL, or created before a fork): taking its result returns the error. Never blocks.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_is_ready(future: *const distkv_future) -> bool {
    guard::answer(true, || distkv_future::get(future).map_or(true, |call| call.is_ready()))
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
        let callback = callback.ok_or_else(|| handles::null("callback"))?;
        let user_data = UserData::new(user_data);
        let call = distkv_future::get(future)?;
        handles::look(future, "future", |future| {
            if future.has_callback.swap(true, Ordering::AcqRel) {
                return Err(Error::new(Kind::InvalidArgument, "the future has a callback already"));
            }
            Ok(())
        })?;
        // The callback may free the future: from here on only the call itself is touched.
        call.call_back(Box::new(move || callback(user_data.get())));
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
    guard::call(|| distkv_future::get(future)?.settle())
}

/// Takes the result of distkv_node_open_async. Blocks until the future is complete. A node that is never taken
/// is closed when the future is freed.
///
/// @param node Receives the node, NULL on failure. Stop it with distkv_node_close, free it with
///             distkv_node_free.
/// @return As distkv_node_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_node(
    future: *const distkv_future,
    node: *mut *mut distkv_node,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(node, "node", ptr::null_mut())?;
        out.set(handles::give(distkv_future::take::<distkv_node>(future)?));
        Ok(())
    })
}

/// Takes the result of distkv_client_open_async. Blocks until the future is complete.
///
/// @param client Receives the client, NULL on failure. Free it with distkv_client_free.
/// @return As distkv_client_open; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_client(
    future: *const distkv_future,
    client: *mut *mut distkv_client,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(client, "client", ptr::null_mut())?;
        out.set(handles::give(distkv_future::take::<distkv_client>(future)?));
        Ok(())
    })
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
    guard::call(|| {
        let out = Out::optional(revision, 0);
        out.set(distkv_future::take::<Revision>(future)?);
        Ok(())
    })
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
    guard::call(|| {
        let found = Out::optional(found, false);
        let revision = Out::optional(revision, 0);
        let value = Out::required(value, "value", ptr::null_mut())?;
        if let Some(entry) = distkv_future::take::<Option<Entry>>(future)? {
            found.set(true);
            revision.set(entry.revision);
            value.set(handles::give(distkv_bytes::read(entry)));
        }
        Ok(())
    })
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
    guard::call(|| {
        let out = Out::optional(existed, false);
        out.set(distkv_future::take::<bool>(future)?);
        Ok(())
    })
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
    guard::call(|| {
        let out = Out::required(answers, "answers", ptr::null_mut())?;
        out.set(handles::give(distkv_future::take::<distkv_answers>(future)?));
        Ok(())
    })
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
    guard::call(|| {
        let out = Out::required(json, "json", ptr::null_mut())?;
        out.set(handles::give(distkv_bytes::new(distkv_future::take::<Bytes>(future)?)));
        Ok(())
    })
}

/// Takes the result of distkv_client_create_token_async, distkv_client_enqueue_async or distkv_node_metrics_async.
/// Blocks until the future is complete. Since API version 3.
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
    guard::call(|| {
        let out = Out::required(text, "text", ptr::null_mut())?;
        out.set(handles::give(distkv_bytes::new(distkv_future::take::<String>(future)?.into())));
        Ok(())
    })
}

/// Takes the result of distkv_client_increment_async. Blocks until the future is complete. Since API version 4.
///
/// @param value Receives the new value, 0 on failure. May be NULL.
/// @return As distkv_client_increment; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_integer(
    future: *const distkv_future,
    value: *mut i64,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::optional(value, 0);
        out.set(distkv_future::take::<i64>(future)?);
        Ok(())
    })
}

/// A number of keys. It has its own type so that it cannot be taken as a revision.
pub(crate) struct Count(pub(crate) u64);

/// Takes the result of distkv_client_count_async or distkv_client_delete_prefix_async. Blocks until the future is
/// complete. Since API version 4.
///
/// @param count Receives the number of keys, 0 on failure. May be NULL.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_count(
    future: *const distkv_future,
    count: *mut u64,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::optional(count, 0);
        out.set(distkv_future::take::<Count>(future)?.0);
        Ok(())
    })
}

/// Takes the result of distkv_transaction_commit_async or distkv_transaction_abort_async. Blocks until the future
/// is complete. Since API version 4.
///
/// @param next Receives the next attempt after a conflict, otherwise NULL. Free it with distkv_transaction_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_transaction(
    future: *const distkv_future,
    next: *mut *mut distkv_transaction,
) -> *mut distkv_error {
    guard::call(|| {
        let out = Out::required(next, "next", ptr::null_mut())?;
        let attempt = distkv_future::take::<Option<distkv_transaction>>(future)?;
        out.set(attempt.map_or(ptr::null_mut(), handles::give));
        Ok(())
    })
}

/// Cancels a call: its future fails with DISTKV_CANCELLED unless it is already complete. A write already sent
/// may still be applied. NULL does nothing; neither does a future created before a fork, in the child.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_cancel(future: *const distkv_future) {
    guard::answer((), || {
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
    guard::answer((), || {
        if let Some(future) = handles::take_back(future) {
            future.call.end(|_| Ok(()));
        }
    });
}

/// Far enough away for any caller.
const FOREVER: Duration = Duration::MAX;

/// The time limit of a wait; 0 means none.
pub(crate) fn limit(timeout_ms: u32) -> Option<Duration> {
    (timeout_ms != 0).then(|| Duration::from_millis(timeout_ms.into()))
}

impl distkv_future {
    /// A future of what `start` begins; its result is turned into what C takes once it is taken. What `start`
    /// refuses is the future's error.
    pub(crate) fn begin<T: Send + 'static, R: 'static>(
        start: impl FnOnce() -> Result<Op<T>>,
        convert: fn(T) -> Result<R>,
    ) -> *mut distkv_future {
        let op = guard::catch(start).unwrap_or_else(|error| Op::ready(Err(error)));
        guard::answer(ptr::null_mut(), || {
            let call: Arc<dyn Call> = Arc::new(Begun { op, convert });
            let future = |call| distkv_future { call, has_callback: AtomicBool::new(false) };
            // Fails only where there is no memory for a fork handler, and so none for anything else.
            Slot::new("future", call).map_or(ptr::null_mut(), |call| handles::give(future(call)))
        })
    }

    fn get(future: *const distkv_future) -> Result<Arc<dyn Call>> {
        handles::look(future, "future", |future| future.call.get())
    }

    /// Takes a result of that type, once it is there.
    pub(crate) fn take<R: 'static>(future: *const distkv_future) -> Result<R> {
        let mut place: Option<R> = None;
        distkv_future::get(future)?.give(&mut place)?;
        place.ok_or_else(|| Error::internal("a completed future returned no result"))
    }
}

/// A call whose result may be of any type.
trait Call: Send + Sync {
    fn is_ready(&self) -> bool;
    fn is_ready_within(&self, patience: Duration) -> Result<bool>;
    /// Blocks until the call is over, and answers what went wrong.
    fn settle(&self) -> Result<()>;
    /// Puts the result into an `Option` of its own type.
    fn give(&self, place: &mut dyn Any) -> Result<()>;
    fn call_back(&self, callback: Box<dyn FnOnce() + Send>);
    fn cancel(&self);
}

struct Begun<T, R> {
    op: Op<T>,
    convert: fn(T) -> Result<R>,
}

impl<T: Send + 'static, R: 'static> Call for Begun<T, R> {
    fn is_ready(&self) -> bool {
        self.op.is_ready()
    }

    fn is_ready_within(&self, patience: Duration) -> Result<bool> {
        self.op.is_ready_within(patience)
    }

    fn settle(&self) -> Result<()> {
        // First, because a callback may ask for what is there, and may not wait.
        while !self.op.is_ready() {
            self.op.is_ready_within(FOREVER)?;
        }
        self.op.error().map_or(Ok(()), Err)
    }

    fn give(&self, place: &mut dyn Any) -> Result<()> {
        let Some(place) = place.downcast_mut::<Option<R>>() else {
            let why = "the future has another kind of result; use the matching distkv_future_get function";
            return Err(Error::new(Kind::InvalidArgument, why));
        };
        self.settle()?;
        let result =
            self.op.take().ok_or_else(|| Error::internal("the future's result is missing"))?;
        *place = Some((self.convert)(result?)?);
        Ok(())
    }

    fn call_back(&self, callback: Box<dyn FnOnce() + Send>) {
        self.op.on_ready_apart(callback);
    }

    fn cancel(&self) {
        self.op.cancel();
    }
}

#[cfg(test)]
#[path = "future_test.rs"]
mod tests;
