//! `distkv_lock` and `distkv_fence`: exports for locks and fenced writes.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore::api::limits::KEY_BYTES;
use kvcore::api::{Fence, Lock, Op, Result};

use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::{self, distkv_future};
use crate::handles::Slot;
use crate::options::{distkv_options, set};
use crate::transaction::{self, distkv_transaction};
use crate::{bytes, guard, handles, lease, unwind};

/// An acquired lock, or the leadership of an election. By default the library renews it in the background. Freeing it
/// releases it. May be used from any number of threads at once.
pub struct distkv_lock {
    lock: Slot<Lock>,
    fence: Fence,
    /// Whether the caller has started to release it, so that `free` need not wait.
    released: AtomicBool,
}

/// Identifies one acquisition of a lock. A write with a fence is refused once that lock is lost. It is plain data:
/// `key` is the key that stores the lock, `token` is the fencing token, and both may be sent to another process.
#[repr(C)]
#[derive(Clone, Copy)]
#[allow(
    missing_docs,
    reason = "the generator of the reference does not support comments on fields"
)]
pub struct distkv_fence {
    pub key: distkv_slice,
    pub token: u64,
}

impl distkv_fence {
    fn copy(self) -> Result<Fence> {
        Ok(Fence { key: bytes::copy(self.key, "fence", KEY_BYTES)?, token: self.token })
    }
}

impl distkv_lock {
    /// Returns an `Option` so that all futures of locks have one result type.
    pub(crate) fn new(lock: Lock) -> Result<Option<distkv_lock>> {
        let fence = lock.fence();
        let lock = Slot::new("lock", lock)?;
        Ok(Some(distkv_lock { lock, fence, released: AtomicBool::new(false) }))
    }

    fn if_acquired(lock: Option<Lock>) -> Result<Option<distkv_lock>> {
        lock.map_or(Ok(None), distkv_lock::new)
    }

    fn get(lock: *const distkv_lock) -> Result<Lock> {
        handles::with_ref(lock, "lock", |lock| lock.lock.get())
    }
}

/// Acquires a lock, and blocks while another holder has it. Locks are not reentrant.
///
/// @param name    The lock is stored in the key "_locks/NAME". Borrowed for the call.
/// @param ttl_ms  How long it lasts without renewal, in milliseconds; at least 100.
/// @param wait_ms Maximum wait in milliseconds; 0 for no limit. distkv_client_try_lock does not wait.
/// @param lock    Receives the lock, NULL on failure. Free it with distkv_lock_free, before the client.
/// @return As distkv_client_put; DISTKV_CONFLICT if the wait timed out.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lock(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    distkv_client_lock_with(client, name, ttl_ms, wait_ms, ptr::null(), lock)
}

/// Asynchronous form of distkv_client_lock, with the same arguments. Cancel the future to stop waiting; freeing it
/// does not.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lock_async(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
) -> *mut distkv_future {
    distkv_client_lock_with_async(client, name, ttl_ms, wait_ms, ptr::null())
}

/// Like distkv_client_lock, with options.
///
/// @param options Options (label, manual renewal), NULL for the defaults. Read during the call only.
/// @return As distkv_client_lock.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lock_with(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    guard::nullable_output(lock, "lock", &|| {
        distkv_lock::new(guard::wait(|| acquire(client, name, ttl_ms, wait_ms, options))?)
    })
}

/// Asynchronous form of distkv_client_lock_with, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lock_with_async(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| acquire(client, name, ttl_ms, wait_ms, options), distkv_lock::new)
}

fn acquire(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    wait_ms: u32,
    options: *const distkv_options,
) -> Result<Op<Lock>> {
    let client = distkv_client::get(client)?;
    let name = bytes::copy(name, "name", KEY_BYTES)?;
    let options = distkv_options::for_lock(options);
    Ok(client.lock(name, Duration::from_millis(ttl_ms), future::limit(wait_ms), options))
}

/// Acquires a lock if it is free. `name` and `ttl_ms` are as for distkv_client_lock.
///
/// @param lock Receives the lock; NULL if another holder has it, which is not an error, and on failure. Free it with
///             distkv_lock_free, before the client.
/// @return As distkv_client_put. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_try_lock(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    distkv_client_try_lock_with(client, name, ttl_ms, ptr::null(), lock)
}

/// Asynchronous form of distkv_client_try_lock, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_try_lock_async(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
) -> *mut distkv_future {
    distkv_client_try_lock_with_async(client, name, ttl_ms, ptr::null())
}

/// Like distkv_client_try_lock, with options.
///
/// @param options Options (label, manual renewal), NULL for the defaults. Read during the call only.
/// @return As distkv_client_try_lock.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_try_lock_with(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    options: *const distkv_options,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    guard::nullable_output(lock, "lock", &|| {
        distkv_lock::if_acquired(guard::wait(|| try_acquire(client, name, ttl_ms, options))?)
    })
}

/// Asynchronous form of distkv_client_try_lock_with, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_lock returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_try_lock_with_async(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| try_acquire(client, name, ttl_ms, options), distkv_lock::if_acquired)
}

fn try_acquire(
    client: *const distkv_client,
    name: distkv_slice,
    ttl_ms: u64,
    options: *const distkv_options,
) -> Result<Op<Option<Lock>>> {
    let client = distkv_client::get(client)?;
    let options = distkv_options::for_lock(options);
    let name = bytes::copy(name, "name", KEY_BYTES)?;
    Ok(client.try_lock(name, Duration::from_millis(ttl_ms), options))
}

/// Takes the result of distkv_client_lock_async, distkv_client_try_lock_async or distkv_client_campaign_async.
/// Blocks until the future is complete. A lock that is never taken is released in the background when the future is
/// freed.
///
/// @param lock Receives the lock; NULL if distkv_client_try_lock_async found it held, and on failure. Free it with
///             distkv_lock_free.
/// @return As the blocking form of the call; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_lock(
    future: *const distkv_future,
    lock: *mut *mut distkv_lock,
) -> *mut distkv_error {
    guard::nullable_output(lock, "lock", &|| distkv_future::take(future))
}

/// Returns the fencing token of a lock, which is higher for each later holder. 0 if `lock` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_token(lock: *const distkv_lock) -> u64 {
    distkv_lock_fence(lock).token
}

/// Returns the fence of a lock. Its key is borrowed, and valid until distkv_lock_free. If `lock` is NULL, the fence
/// is empty and every write with it fails. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_fence(lock: *const distkv_lock) -> distkv_fence {
    let none = distkv_fence { key: distkv_slice::empty(), token: 0 };
    handles::read(lock, none, |lock| distkv_fence {
        key: distkv_slice::borrowed(&lock.fence.key),
        token: lock.fence.token,
    })
}

/// Call: distkv_client_put, distkv_client_delete and distkv_client_commit write only while the lock of this fence
/// (copied) is held, and otherwise return DISTKV_CONFLICT. Other calls that write keys return
/// DISTKV_INVALID_ARGUMENT; in a transaction, use distkv_transaction_fence. Default: no fence.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_TOO_LARGE; after a failure, writes with these options fail too.
/// For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_fence(
    options: *mut distkv_options,
    fence: distkv_fence,
) -> *mut distkv_error {
    set(options, |options| {
        let copied = options.fence.insert(fence.copy());
        copied.as_ref().map(|_| ()).map_err(|error| error.duplicate())
    })
}

/// Makes the commit of a transaction depend on a lock. If the lock is lost by then, the commit returns
/// DISTKV_CONFLICT and is not retried. Does not block.
///
/// @param fence Copied.
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_fence(
    transaction: *const distkv_transaction,
    fence: distkv_fence,
) -> *mut distkv_error {
    transaction::write(transaction, |attempt| attempt.fence(fence.copy()?))
}

/// Returns whether a lock may have been lost: no renewal was confirmed for a whole TTL, it was released, or its
/// client was closed. Once true, it stays true. true also if `lock` is NULL, and in a forked child. The lock can be
/// lost right after this returns false, so protect writes with its fence. Never blocks. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_is_lost(lock: *const distkv_lock) -> bool {
    unwind::catch_or(true, || distkv_lock::get(lock).map_or(true, |lock| lock.is_lost()))
}

/// Blocks until distkv_lock_is_lost is true.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
/// @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
/// @return As distkv_lease_wait_lost.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_wait_lost(
    lock: *const distkv_lock,
    timeout_ms: u32,
    lost: *mut bool,
) -> *mut distkv_error {
    lease::wait_lost(&|| Ok(distkv_lock::get(lock)?.lost()), timeout_ms, lost)
}

/// Asynchronous form of distkv_lock_wait_lost, without a time limit. Cancel the future to stop waiting.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_wait_lost_async(lock: *const distkv_lock) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_lock::get(lock)?.lost()), Ok)
}

/// Restarts the TTL of a lock; see distkv_options_set_manual_renewal.
///
/// @return As distkv_client_put; DISTKV_CONFLICT if the lock may have been lost.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_renew(lock: *const distkv_lock) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_lock::get(lock)?.renew())))
}

/// Asynchronous form of distkv_lock_renew.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_renew_async(lock: *const distkv_lock) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_lock::get(lock)?.renew()), Ok)
}

/// Releases a lock, or resigns the leadership of an election. The handle must still be freed. Releasing twice is not
/// an error.
///
/// @param held Receives whether the lock was still held, false on failure. May be NULL.
/// @return As distkv_client_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_release(
    lock: *const distkv_lock,
    held: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(held, || guard::wait(|| release(lock)))
}

/// Asynchronous form of distkv_lock_release. The lock may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_get_existed returns whether the lock was still held. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_release_async(lock: *const distkv_lock) -> *mut distkv_future {
    distkv_future::begin(|| release(lock), Ok)
}

fn release(lock: *const distkv_lock) -> Result<Op<bool>> {
    handles::with_ref(lock, "lock", |lock| {
        let op = lock.lock.get()?.release();
        lock.released.store(true, Ordering::Relaxed);
        Ok(op)
    })
}

/// Frees a lock. Unless distkv_lock_release or its asynchronous form was called, it releases the lock first and
/// blocks for up to the client's timeout; inside a callback it releases in the background. If that fails, the lock
/// expires. NULL does nothing; neither does a lock acquired before a fork, in the child. No other thread may be
/// using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lock_free(lock: *mut distkv_lock) {
    handles::free(lock, |handle| {
        let released = handle.released.into_inner();
        // In a callback `wait` fails at once, and the operation continues.
        handle.lock.destroy(|lock| if released { Ok(()) } else { lock.release().wait().map(drop) });
    });
}
