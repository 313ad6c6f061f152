//! Delays SIGTERM until the ephemeral nodes of this process have drained.
//!
//! The program's handler may end the process in any way, so it runs after the drain, as it would after a `preStop` hook.
//! Until then the program works as usual. Nothing here needs the GIL or the main thread.
//!
//! `action` wraps the signal's action below Python's `signal` module. While an ephemeral node is open, one thread wraps it
//! again whenever a server has replaced it, runs the drain, and sends the signal again. `parent` tells forked workers, to
//! which their server may send no signal. `successor` recognizes a reload.

mod action;
pub mod parent;
mod successor;

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::{Duration, Instant};
use std::{process, thread};

use kvcore::api::{self, Error, Result};
use pyo3::prelude::*;

/// A handler that the program installs gets the signal directly for at most this long.
const POLL: Duration = Duration::from_millis(20);
/// How long the thread runs without a node. It starts before the open does.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for `logging` to write why a drain failed, before the signal may end the process.
const LOG_DELAY: Duration = Duration::from_millis(300);
/// Limits the wait in the signal handler, whose thread may hold a lock that the drain needs.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);

/// The process in which the thread runs, or 0. A forked child inherits the wrapper without the thread.
static WATCHED: AtomicU32 = AtomicU32::new(0);
static REQUESTED: AtomicBool = AtomicBool::new(false);
/// Whether a drain has ended since the last open.
static DRAINED: AtomicBool = AtomicBool::new(false);
/// Whether the program has yet to get a signal. Whoever clears this delivers it. Several count as one, as in the kernel.
static PENDING: AtomicBool = AtomicBool::new(false);

/// Prepares for the open of an ephemeral node.
///
/// # Errors
/// `Internal` if no thread can start.
pub fn before_open() -> Result<()> {
    DRAINED.store(false, SeqCst);
    parent::set_stopping(false);
    parent::report();
    start()
}

/// Covers a node that is ephemeral by its directory's recorded settings, or whose open began after [`IDLE_TIMEOUT`].
pub fn after_open() {
    if !is_watched() && api::has_ephemeral_nodes() {
        // Without the thread, closing still drains the node.
        drop(before_open());
    }
}

fn start() -> Result<()> {
    if !is_watched() {
        // These may be a parent's.
        REQUESTED.store(false, SeqCst);
        PENDING.store(false, SeqCst);
    }
    if claim()
        && let Err(error) = thread::Builder::new().name("distkv-sigterm".into()).spawn(watch)
    {
        WATCHED.store(0, SeqCst);
        return Err(
            Error::internal("cannot start the thread that drains on SIGTERM").because(error)
        );
    }
    action::wrap();
    Ok(())
}

/// Marks this process as watched. False if it already was.
fn claim() -> bool {
    WATCHED.swap(process::id(), SeqCst) != process::id()
}

fn is_watched() -> bool {
    WATCHED.load(SeqCst) == process::id()
}

fn must_drain() -> bool {
    is_watched() && !DRAINED.load(SeqCst)
}

fn watch() {
    api::block_signals();
    loop {
        let panicked = std::panic::catch_unwind(poll_while_open).is_err();
        action::restore();
        WATCHED.store(0, SeqCst);
        // An open may have found the process still watched.
        if panicked || !(api::has_ephemeral_nodes() && claim()) {
            return deliver();
        }
    }
}

fn poll_while_open() {
    let mut last_open = Instant::now();
    while last_open.elapsed() < IDLE_TIMEOUT {
        thread::sleep(POLL);
        if must_drain() {
            action::wrap();
        }
        let open = api::has_ephemeral_nodes();
        if REQUESTED.swap(false, SeqCst) || (open && must_drain() && parent::is_stopping()) {
            drain();
        }
        if open {
            last_open = Instant::now();
        }
    }
}

fn drain() {
    if !parent::is_stopping() {
        successor::wait();
    }
    parent::set_stopping(true);
    let draining = api::drain_for_stop();
    // A server that is still starting may install its handler now, and get a second signal.
    while matches!(draining.is_ready_within(POLL), Ok(false)) {
        action::wrap();
        parent::report();
    }
    if draining.wait().is_err() {
        thread::sleep(LOG_DELAY);
    }
    REQUESTED.store(false, SeqCst);
    DRAINED.store(true, SeqCst);
    deliver();
}

fn deliver() {
    if PENDING.swap(false, SeqCst) {
        action::send_to_process();
    }
}

/// Called by the signal handler, so it is async-signal-safe. Returns whether the signal will be delivered later.
fn defer(from_this_process: bool) -> bool {
    if !must_drain() {
        return false;
    }
    REQUESTED.store(true, SeqCst);
    // A program that signals itself expects the effect before that call returns.
    let began = Instant::now();
    while from_this_process && must_drain() && began.elapsed() < HANDLER_TIMEOUT {
        thread::sleep(POLL);
    }
    if !must_drain() {
        return false;
    }
    PENDING.store(true, SeqCst);
    must_drain() || !PENDING.swap(false, SeqCst)
}

/// For a thread that the package has started: leaves the signals for the process to the program's threads.
#[pyfunction]
pub fn block_signals() {
    api::block_signals();
}

/// At exit: waits for the drain and runs the program's handler, if a signal is still delayed.
#[pyfunction]
pub fn deliver_sigterm(py: Python<'_>) -> PyResult<()> {
    if is_watched() && PENDING.swap(false, SeqCst) {
        py.detach(action::send_to_thread);
    }
    py.check_signals()
}
