//! Exports for backup, verification and restore.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;

use kvcore::api::{self, BackupInfo, BackupOptions, Op, RestoreOptions, Result};

use crate::bytes::distkv_bytes;
use crate::client::distkv_client;
use crate::error::distkv_error;
use crate::future::distkv_future;
use crate::options::{assign, distkv_options, get_or_default};
use crate::{bytes, convert, guard};

/// Backup: the rate limit in uncompressed bytes per second; 0 for none. Default: 100 MiB.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_backup_rate(
    options: *mut distkv_options,
    bytes_per_second: u64,
) -> *mut distkv_error {
    assign(options, |options| options.backup_rate = Some(bytes_per_second))
}

/// Restore: new revisions and fencing tokens are higher than this, and always higher than those of the backup.
/// Default: 0.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_revision_floor(
    options: *mut distkv_options,
    revision: u64,
) -> *mut distkv_error {
    assign(options, |options| options.revision_floor = revision)
}

/// Restore: whether to restore the backup's access tokens, including any that have been revoked since, or to leave
/// them out. There is no default: until this is set, a backup that has tokens is refused.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_keep_tokens(
    options: *mut distkv_options,
    keep_tokens: bool,
) -> *mut distkv_error {
    assign(options, |options| options.keep_tokens = Some(keep_tokens))
}

/// Writes a backup of the whole cluster at one instant, with its users and roles. Writes pause briefly at the
/// start. Leased keys, locks and elections are left out. The file gets its name only when it is complete and
/// synced.
///
/// @param path    The backup file, on this machine. NUL-terminated; need not be UTF-8. Borrowed for the call.
/// @param options The backup rate and the timeout of each request, NULL for the defaults. Read during the call
///                only.
/// @param json    Receives a summary, a JSON object {"format", "cluster", "created_ms", "partitions",
///                "replication_factor", "revision", "salvaged", "keys", "bytes", "omitted", "users",
///                "file_bytes"} to which later versions may add fields, in UTF-8 and not NUL-terminated; NULL on
///                failure. Free it with distkv_bytes_free. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (the file cannot be created, is being written, or exists and is not
/// a backup), DISTKV_PERMISSION_DENIED (no role `admin` or `distkv:backup`), DISTKV_UNAVAILABLE, DISTKV_TIMEOUT,
/// DISTKV_STORAGE_FULL, DISTKV_CLOSED, DISTKV_FORKED,
/// DISTKV_WOULD_DEADLOCK, DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_backup(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    wait(json, &|| backup(client, path, options))
}

/// Asynchronous form of distkv_client_backup, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_backup_async(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    begin(&|| backup(client, path, options))
}

/// Reads a backup file completely and checks it. Needs no node.
///
/// @param path The backup file. NUL-terminated; need not be UTF-8. Borrowed for the call.
/// @param json Receives a summary, as in distkv_client_backup. May be NULL.
/// @return NULL, or DISTKV_INVALID_ARGUMENT (the file cannot be opened or is not a backup), DISTKV_CORRUPTION
/// (it is truncated or corrupt), DISTKV_UNSUPPORTED (it has a newer format), DISTKV_WOULD_DEADLOCK,
/// DISTKV_CANCELLED, DISTKV_INTERNAL. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_verify_backup(
    path: *const c_char,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    wait(json, &|| verify(path))
}

/// Asynchronous form of distkv_verify_backup, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_verify_backup_async(path: *const c_char) -> *mut distkv_future {
    begin(&|| verify(path))
}

/// Restores a backup file into a running cluster that has never been written to. The cluster may be in memory.
/// The file is verified first. Other calls fail with DISTKV_UNAVAILABLE until the restore is complete; after an
/// interruption, call this again.
///
/// @param path    The backup file, on this machine. NUL-terminated; need not be UTF-8. Borrowed for the call.
/// @param options The revision floor, whether to keep tokens, and the timeout of each request. NULL for the
///                defaults. Read during the call only.
/// @param json    Receives a summary, as in distkv_client_backup. May be NULL.
/// @return As distkv_verify_backup and distkv_client_put; DISTKV_INVALID_ARGUMENT also if the cluster has been
/// written to; DISTKV_PERMISSION_DENIED unless the caller is an
/// administrator. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_restore(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    wait(json, &|| restore_cluster(client, path, options))
}

/// Asynchronous form of distkv_client_restore, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_client_restore_async(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    begin(&|| restore_cluster(client, path, options))
}

/// Restores a backup file into a data directory. A node started on it is the first of a new cluster, which
/// others join. On failure or cancellation, what was written is removed.
///
/// @param path     The backup file. NUL-terminated; need not be UTF-8. Borrowed for the call.
/// @param data_dir The directory to create. NUL-terminated; need not be UTF-8. Borrowed for the call.
/// @param options  The revision floor, whether to keep tokens, the partitions (default: the backup's) and the replication
///                 factor (default: the backup's). NULL for the defaults. Read during the call only.
/// @param json     Receives a summary, as in distkv_client_backup. May be NULL.
/// @return As distkv_verify_backup; DISTKV_INVALID_ARGUMENT also if the directory is in use or holds a node's
/// data; DISTKV_STORAGE_FULL, DISTKV_FORKED. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_restore(
    path: *const c_char,
    data_dir: *const c_char,
    options: *const distkv_options,
    json: *mut *mut distkv_bytes,
) -> *mut distkv_error {
    wait(json, &|| restore_directory(path, data_dir, options))
}

/// Asynchronous form of distkv_restore, with the same arguments.
///
/// @return A future, never NULL; distkv_future_get_json returns its result. Thread-safe.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_restore_async(
    path: *const c_char,
    data_dir: *const c_char,
    options: *const distkv_options,
) -> *mut distkv_future {
    begin(&|| restore_directory(path, data_dir, options))
}

/// Starts an operation. A trait object, so that all exports share one copy of the generic code.
type Start<'a> = &'a dyn Fn() -> Result<Op<BackupInfo>>;

#[inline(never)]
fn wait(json: *mut *mut distkv_bytes, start: Start<'_>) -> *mut distkv_error {
    guard::optional_bytes_output(json, || convert::json(guard::wait(start)?))
}

#[inline(never)]
fn begin(start: Start<'_>) -> *mut distkv_future {
    distkv_future::begin(start, convert::json)
}

fn backup(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
) -> Result<Op<BackupInfo>> {
    let client = distkv_client::get(client)?;
    let mut backup = BackupOptions::default();
    backup.timeout = distkv_options::for_call(options).timeout;
    if let Some(rate) = get_or_default(options, |options| options.backup_rate) {
        backup.rate = rate;
    }
    Ok(client.backup(bytes::path(path, "path")?, backup))
}

fn verify(path: *const c_char) -> Result<Op<BackupInfo>> {
    Ok(api::verify_backup(bytes::path(path, "path")?, None))
}

fn restore_cluster(
    client: *const distkv_client,
    path: *const c_char,
    options: *const distkv_options,
) -> Result<Op<BackupInfo>> {
    let client = distkv_client::get(client)?;
    let mut restore = restore_options(options);
    restore.timeout = distkv_options::for_call(options).timeout;
    Ok(client.restore(bytes::path(path, "path")?, restore))
}

fn restore_directory(
    path: *const c_char,
    data_dir: *const c_char,
    options: *const distkv_options,
) -> Result<Op<BackupInfo>> {
    let node = distkv_options::for_node(options)?;
    let mut restore = restore_options(options);
    restore.partitions = node.founding.partitions;
    restore.replication_factor = node.founding.replication_factor;
    Ok(api::restore(bytes::path(path, "path")?, bytes::path(data_dir, "data_dir")?, restore))
}

fn restore_options(options: *const distkv_options) -> RestoreOptions {
    let mut restore = RestoreOptions::default();
    restore.revision_floor = get_or_default(options, |options| options.revision_floor);
    restore.choose_tokens(get_or_default(options, |options| options.keep_tokens));
    restore
}
