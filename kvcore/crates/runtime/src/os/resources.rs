//! The process's limits on threads and file descriptors, which the host process owns, and CPU times.

use std::fs;
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::Duration;

use kvcore_types::{Error, Kind, Result};

use super::block_signals;

/// Checks that `count` more threads can start, before a call to code that cannot report a failure to start one.
///
/// # Errors
/// `Overloaded`, with the remedy.
pub fn check_threads(count: usize) -> Result<()> {
    // A thread that has ended may count against the limit for a moment longer.
    const MARGIN: usize = 2;
    // `thread::scope` would allocate a handle for the host's main thread, which leak checkers report.
    let exit = Arc::new(RwLock::new(()));
    let held = exit.write();
    let start = |_| {
        let exit = exit.clone();
        thread::Builder::new().name("distkv-check".into()).spawn(move || {
            block_signals();
            drop(exit.read());
        })
    };
    let threads = Vec::from_iter((0..count + MARGIN).map(start));
    drop(held);
    let joined = threads.into_iter().map(|thread| thread.map(|handle| drop(handle.join())));
    let started = Vec::from_iter(joined).into_iter().collect::<std::io::Result<()>>();
    started.map_err(no_thread)
}

/// The error for a thread that did not start.
pub fn no_thread(error: std::io::Error) -> Error {
    let message = "cannot start a thread; retry later, or raise the limit (`ulimit -u`, or the container's limit of tasks)";
    Error::new(Kind::Overloaded, message).because(error)
}

/// The soft limit on open files.
pub fn descriptor_limit() -> u32 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(u32::MAX)
}

/// How many descriptors clients must leave free. RocksDB may use half of them; the rest is for the log and for peers.
pub fn reserved_descriptors() -> u32 {
    (descriptor_limit() / 2).min(1024)
}

/// The idle time of all cores of the machine since boot, if available.
pub fn idle_time() -> Option<Duration> {
    let seconds =
        fs::read_to_string("/proc/uptime").ok()?.split_whitespace().nth(1)?.parse().ok()?;
    // Some sandboxes always report 0.
    Duration::try_from_secs_f64(seconds).ok().filter(|idle| !idle.is_zero())
}

/// How long a thread of this process has run or waited for a core, if available.
pub fn runnable_time(thread: i32) -> Option<Duration> {
    let text = fs::read_to_string(format!("/proc/self/task/{thread}/schedstat")).ok()?;
    text.split_whitespace().take(2).map(|nanos| nanos.parse().ok().map(Duration::from_nanos)).sum()
}
