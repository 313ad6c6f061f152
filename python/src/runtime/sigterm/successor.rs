//! Tells a server's reload from its stop.
//!
//! gunicorn forks new workers and at once signals all old ones. Until a new one has opened the shared store, that looks like
//! the end of the instance. Without Linux's `/proc`, or after [`OPEN_TIME`], a drain begins and the new open cancels it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The time that a new worker gets to load the application.
const OPEN_TIME: Duration = Duration::from_secs(5);
/// A worker that is older when the signal arrives does not belong to a reload.
const MAX_AGE_SECONDS: f64 = 2.0;
const TICKS_PER_SECOND: f64 = 100.0;
const PF_FORKNOEXEC: u64 = 0x40;

/// A process or thread that was forked, and has run no other program.
struct Forked {
    parent: u64,
    /// In seconds since boot.
    started: f64,
}

/// Waits, for a limited time, if the parent has just forked another worker. Call it on a thread that the open has started.
pub fn wait() {
    let Some(successor) = find() else { return };
    let began = Instant::now();
    while began.elapsed() < OPEN_TIME && forked(&successor).is_some() {
        std::thread::sleep(super::POLL);
    }
}

fn find() -> Option<PathBuf> {
    let parent = forked("/proc/self".as_ref())?.parent;
    let opened = forked("/proc/thread-self".as_ref())?.started;
    let now: f64 = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
    let since = opened.max(now - MAX_AGE_SECONDS);
    let mut processes =
        fs::read_dir("/proc").ok()?.flatten().filter(|entry| !entry.path().is_symlink());
    let is_new = |process: Forked| process.parent == parent && process.started > since;
    processes.find(|entry| forked(&entry.path()).is_some_and(is_new)).map(|entry| entry.path())
}

fn forked(directory: &Path) -> Option<Forked> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    let after_name = stat.rsplit_once(") ")?.1;
    // Numbered as in proc(5).
    let field = |number: usize| after_name.split(' ').nth(number - 3)?.parse::<u64>().ok();
    let process = Forked { parent: field(4)?, started: field(22)? as f64 / TICKS_PER_SECOND };
    (field(9)? & PF_FORKNOEXEC != 0 && !after_name.starts_with('Z')).then_some(process)
}
