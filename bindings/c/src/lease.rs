//! `distkv_lease`: exports to create and revoke leases, and to attach keys to them.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore::api::{Expiry, Lease, LeaseId, Op, Result};

use crate::bytes::distkv_slice;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::handles::Slot;
use crate::many::{self, distkv_batch};
use crate::options::{assign, distkv_options};
use crate::transaction::distkv_transaction;
use crate::{guard, handles, ttl, unwind};

/// A lease. The library renews it in the background until it is revoked or freed, or its client is closed. The keys
/// attached to it are deleted when it ends. May be used from any number of threads at once.
pub struct distkv_lease {
    lease: Slot<Lease>,
    id: u64,
    ttl_ms: u64,
    /// Whether the caller has started to revoke it, so that `free` need not wait.
    revoked: AtomicBool,
}

impl distkv_lease {
    fn new(lease: Lease) -> Result<distkv_lease> {
        let id = lease.id().0;
        let ttl_ms = ttl::to_ms(lease.ttl());
        let lease = Slot::new("lease", lease)?;
        Ok(distkv_lease { lease, id, ttl_ms, revoked: AtomicBool::new(false) })
    }

    fn get(lease: *const distkv_lease) -> Result<Lease> {
        handles::with_ref(lease, "lease", |lease| lease.lease.get())
    }
}

/// Creates a lease.
///
/// @param ttl_ms  How long it lasts without renewal, in milliseconds; at least 100.
/// @param options Options (timeout, manual renewal), NULL for the defaults. Read during the call only.
/// @param lease   Receives the lease, NULL on failure. Free it with distkv_lease_free, before the client.
/// @return As distkv_client_put. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lease(
    client: *const distkv_client,
    ttl_ms: u64,
    options: *const distkv_options,
    lease: *mut *mut distkv_lease,
) -> *mut distkv_error {
    guard::output(lease, "lease", &|| {
        let created = guard::wait(|| create(client, ttl_ms, options))?;
        distkv_lease::new(created)
    })
}

/// Asynchronous form of distkv_client_lease, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_lease returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_lease_async(
    client: *const distkv_client,
    ttl_ms: u64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| create(client, ttl_ms, options), distkv_lease::new)
}

fn create(
    client: *const distkv_client,
    ttl_ms: u64,
    options: *const distkv_options,
) -> Result<Op<Lease>> {
    let client = distkv_client::get(client)?;
    Ok(client.lease(Duration::from_millis(ttl_ms), distkv_options::for_lease(options)))
}

/// Takes the result of distkv_client_lease_async. Blocks until the future is complete. A lease that is never taken
/// is revoked in the background when the future is freed.
///
/// @param lease Receives the lease, NULL on failure. Free it with distkv_lease_free.
/// @return As distkv_client_lease; DISTKV_INVALID_ARGUMENT also as in distkv_future_get_revision. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_future_get_lease(
    future: *const distkv_future,
    lease: *mut *mut distkv_lease,
) -> *mut distkv_error {
    guard::output(lease, "lease", &|| distkv_future::take(future))
}

/// Returns the id of a lease, which any client of the cluster may use. 0 if `lease` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_id(lease: *const distkv_lease) -> u64 {
    handles::read(lease, 0, |lease| lease.id)
}

/// Returns the TTL that a lease was created with, in milliseconds. 0 if `lease` is NULL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_ttl_ms(lease: *const distkv_lease) -> u64 {
    handles::read(lease, 0, |lease| lease.ttl_ms)
}

/// Call: distkv_client_put attaches the key to the lease with this id (distkv_lease_id), and returns
/// DISTKV_NOT_FOUND if that has ended. Cannot be combined with a TTL. So does distkv_client_put_many; other calls that
/// write values return DISTKV_INVALID_ARGUMENT. Default: no lease, even if the key had one before.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. For one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_lease(
    options: *mut distkv_options,
    lease_id: u64,
) -> *mut distkv_error {
    assign(options, |options| options.lease = Some(LeaseId(lease_id)))
}

/// Like distkv_batch_put, and attaches the key to a lease. Only distkv_client_commit accepts such a batch; it
/// returns DISTKV_NOT_FOUND if the lease has ended.
///
/// @return As distkv_batch_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_batch_put_lease(
    batch: *mut distkv_batch,
    key: distkv_slice,
    value: distkv_slice,
    lease_id: u64,
) -> *mut distkv_error {
    many::add_put(batch, key, value, Expiry::Lease(LeaseId(lease_id)))
}

/// Like distkv_transaction_put, and attaches the key to a lease. The commit returns DISTKV_NOT_FOUND if the lease
/// has ended.
///
/// @return As distkv_transaction_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_transaction_put_lease(
    transaction: *const distkv_transaction,
    key: distkv_slice,
    value: distkv_slice,
    lease_id: u64,
) -> *mut distkv_error {
    ttl::put_expiring(transaction, key, value, Expiry::Lease(LeaseId(lease_id)))
}

/// Returns whether a lease may have ended: no renewal was confirmed for a whole TTL, it was revoked, or its client
/// was closed. Once true, it stays true. true also if `lease` is NULL, and in a forked child. Never blocks.
/// Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_is_lost(lease: *const distkv_lease) -> bool {
    unwind::catch_or(true, || distkv_lease::get(lease).map_or(true, |lease| lease.is_lost()))
}

/// Blocks until distkv_lease_is_lost is true.
///
/// @param timeout_ms Maximum wait in milliseconds; 0 for no limit.
/// @param lost       Receives whether it is lost, false on timeout and on failure. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT, DISTKV_FORKED, DISTKV_WOULD_DEADLOCK. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_wait_lost(
    lease: *const distkv_lease,
    timeout_ms: u32,
    lost: *mut bool,
) -> *mut distkv_error {
    wait_lost(&|| Ok(distkv_lease::get(lease)?.lost()), timeout_ms, lost)
}

/// Waits for the loss of a lease, lock or claim.
pub(crate) fn wait_lost(
    start: &dyn Fn() -> Result<Op<()>>,
    timeout_ms: u32,
    lost: *mut bool,
) -> *mut distkv_error {
    guard::scalar_output(lost, || guard::wait_for(start, timeout_ms))
}

/// Asynchronous form of distkv_lease_wait_lost, without a time limit. Cancel the future to stop waiting.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_wait_lost_async(lease: *const distkv_lease) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_lease::get(lease)?.lost()), Ok)
}

/// Restarts the TTL of a lease; see distkv_options_set_manual_renewal.
///
/// @return As distkv_client_put; DISTKV_NOT_FOUND if the lease may have been lost.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_renew(lease: *const distkv_lease) -> *mut distkv_error {
    guard::call(|| guard::wait(|| Ok(distkv_lease::get(lease)?.renew())))
}

/// Asynchronous form of distkv_lease_renew.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_renew_async(lease: *const distkv_lease) -> *mut distkv_future {
    distkv_future::begin(|| Ok(distkv_lease::get(lease)?.renew()), Ok)
}

/// Ends a lease, and blocks until its keys are deleted. The handle must still be freed. Revoking twice is not an
/// error.
///
/// @return As distkv_client_put.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_revoke(lease: *const distkv_lease) -> *mut distkv_error {
    guard::call(|| guard::wait(|| revoke(lease)))
}

/// Asynchronous form of distkv_lease_revoke. The lease may be freed before the future completes.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_revoke_async(lease: *const distkv_lease) -> *mut distkv_future {
    distkv_future::begin(|| revoke(lease), Ok)
}

fn revoke(lease: *const distkv_lease) -> Result<Op<()>> {
    handles::with_ref(lease, "lease", |lease| {
        let op = lease.lease.get()?.revoke();
        lease.revoked.store(true, Ordering::Relaxed);
        Ok(op)
    })
}

/// Ends the lease with this id, which any process may have created, and blocks until its keys are deleted. A lease
/// that has already ended is not an error.
///
/// @param options Call options (timeout), NULL for the client's defaults. Read during the call only.
/// @return As distkv_client_lease.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_lease(
    client: *const distkv_client,
    lease_id: u64,
    options: *const distkv_options,
) -> *mut distkv_error {
    guard::call(|| guard::wait(|| revoke_by_id(client, lease_id, options)))
}

/// Asynchronous form of distkv_client_revoke_lease, with the same arguments.
///
/// @return A future, never NULL; distkv_future_error returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_revoke_lease_async(
    client: *const distkv_client,
    lease_id: u64,
    options: *const distkv_options,
) -> *mut distkv_future {
    distkv_future::begin(|| revoke_by_id(client, lease_id, options), Ok)
}

fn revoke_by_id(
    client: *const distkv_client,
    lease_id: u64,
    options: *const distkv_options,
) -> Result<Op<()>> {
    let client = distkv_client::get(client)?;
    Ok(client.revoke_lease(LeaseId(lease_id), distkv_options::for_plain_write(options)?))
}

/// Frees a lease. Unless distkv_lease_revoke or its asynchronous form was called, it revokes the lease first and
/// blocks for up to the client's timeout; inside a callback it revokes in the background. If that fails, the lease
/// expires. NULL does nothing; neither does a lease created before a fork, in the child. No other thread may be
/// using the handle.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_lease_free(lease: *mut distkv_lease) {
    handles::free(lease, |handle| {
        let revoked = handle.revoked.into_inner();
        // In a callback `wait` fails at once, and the operation continues.
        handle.lease.destroy(|lease| if revoked { Ok(()) } else { lease.revoke().wait() });
    });
}
