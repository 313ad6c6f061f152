//! Makes RocksDB's background jobs act as the user that opened their database, in a process that runs as root.
//!
//! The thread pools serve all databases of the process, so their threads are root's between jobs. An event listener
//! switches a thread for each flush and compaction. Obsolete files are deleted outside those, so RocksDB gets the path of
//! a descriptor of its directory, which the user cannot redirect.

use std::cell::Cell;
use std::ffi::c_void;
use std::fs::File;
use std::path::{Path, PathBuf};

use kvcore_runtime::os::{User, act_as, acting_user, descriptor_path};
use kvcore_types::Result;
use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, Options};

thread_local! {
    /// During a job, whom the thread acted as before. A failed flush reports no end, so this lasts into the next job.
    static BEFORE_JOB: Cell<Option<Option<User>>> = const { Cell::new(None) };
}

/// Adjusts the options of a database that this thread is about to open. Returns the path to open, and the descriptor that
/// has to outlive the database.
pub(super) fn prepare(options: &mut Options, dir: &Path) -> Result<(PathBuf, Option<File>)> {
    let user = acting_user();
    // Root's own databases need the listener too, for a thread that a failed job has left with another user.
    if user.is_some() || rustix::process::geteuid().is_root() {
        add_listener(options, user);
    }
    if user.is_some() {
        // Any thread that logs could start the next file.
        options.set_max_log_file_size(0);
        let directory = File::open(dir)?;
        let path = descriptor_path(&directory);
        if path.is_dir() {
            return Ok((path, Some(directory)));
        }
    }
    Ok((dir.to_owned(), None))
}

fn add_listener(options: &mut Options, user: Option<User>) {
    let state = Box::into_raw(Box::new(user)).cast();
    // SAFETY: The options are borrowed exclusively. They take over the listener, which passes `state` to the callbacks
    // until it calls `destroy`. RocksDB calls each callback without checking for null, so all are given.
    unsafe {
        let listener = ffi::rocksdb_eventlistener_create(
            state,
            Some(destroy),
            Some(begin),
            Some(end),
            Some(begin),
            Some(end),
            Some(ignore),
            Some(ignore),
            Some(ignore_ingestion),
            // The thread for the recovery from an error is started next, and inherits the user.
            Some(begin),
            Some(ignore),
            Some(ignore),
        );
        ffi::rocksdb_options_add_eventlistener(options.as_raw_ptr(), listener);
    }
}

unsafe extern "C" fn begin<A, B>(state: *mut c_void, _: A, _: B) {
    // SAFETY: `add_listener` has made it from a box of this type, which nothing changes before `destroy`.
    let previous = act_as(unsafe { *state.cast::<Option<User>>() });
    BEFORE_JOB.set(BEFORE_JOB.get().or(Some(previous)));
}

extern "C" fn end<A, B>(_: *mut c_void, _: A, _: B) {
    if let Some(previous) = BEFORE_JOB.take() {
        act_as(previous);
    }
}

extern "C" fn ignore<A>(_: *mut c_void, _: A) {}

extern "C" fn ignore_ingestion<A, B>(_: *mut c_void, _: A, _: B) {}

unsafe extern "C" fn destroy(state: *mut c_void) {
    // SAFETY: `add_listener` has made it from a box of this type, and this is the listener's last call.
    drop(unsafe { Box::from_raw(state.cast::<Option<User>>()) });
}
