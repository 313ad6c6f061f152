//! Keeps RocksDB usable in a forked child.
//!
//! RocksDB's thread pools are process-wide and outlive its databases. A child would inherit the pools without their
//! threads, and never flush. If no database is open, the threads are therefore stopped for the duration of a fork.

use std::cell::Cell;
use std::mem::ManuallyDrop;
use std::path::PathBuf;
// Unlike that of `parking_lot`, this mutex can be unlocked in a child whose parent had threads waiting for it.
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvcore_runtime::os::{acting_user, as_process, check_threads, name_new_threads};
use kvcore_types::{Error, Kind, Result};
use rocksdb::Env;

/// How long a fork waits for idle threads to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_micros(200);

static POOLS: Mutex<Pools> =
    Mutex::new(Pools { databases: 0, threads: Threads::NotStarted, exiting: false });

struct Pools {
    databases: usize,
    threads: Threads,
    /// RocksDB's static objects are about to be destroyed.
    exiting: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Threads {
    NotStarted,
    Running,
    /// They did not stop, as when the program uses RocksDB itself. Later forks do not wait again.
    Busy,
    /// They exist only in an ancestor of this process.
    Lost,
}

/// A fork in progress, during which no database opens.
struct Fork {
    pools: MutexGuard<'static, Pools>,
    /// The former sizes of the low- and high-priority pools, if their threads were stopped.
    stopped: Option<[usize; 2]>,
}

thread_local! {
    /// It has no destructor, so that exit handlers can fork.
    static FORK: Cell<Option<ManuallyDrop<Fork>>> = const { Cell::new(None) };
}

fn pools() -> MutexGuard<'static, Pools> {
    POOLS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Held from before a database opens until it has closed.
pub(super) struct InUse(());

impl InUse {
    pub(super) fn new(background_jobs: u32) -> Result<InUse> {
        check()?;
        let mut pools = pools();
        if pools.exiting {
            return Err(Error::new(Kind::Closed, "the process is exiting"));
        }
        // RocksDB aborts the process if it cannot start its pools, or the timer that its open databases share.
        if pools.databases == 0 {
            let started = pools.threads == Threads::Running;
            check_threads(if started { 1 } else { background_jobs as usize + 1 })?;
        }
        pools.databases += 1;
        if pools.threads == Threads::NotStarted {
            pools.threads = Threads::Running;
        }
        // RocksDB names its threads only with glibc, so they are started here. It gives a quarter of the jobs to flushes.
        // They must not inherit the user that this thread acts as, either.
        if (cfg!(target_env = "musl") || acting_user().is_some())
            && let Some([low, high]) = list()
        {
            let jobs = background_jobs as usize;
            let flushes = (jobs / 4).max(1);
            let low = low.len().max(jobs.saturating_sub(flushes)).max(1);
            as_process(|| resize([low, high.len().max(flushes)]));
        }
        Ok(InUse(()))
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        pools().databases -= 1;
    }
}

/// Fails with `Forked` if this process cannot open a database.
pub fn check() -> Result<()> {
    if pools().threads != Threads::Lost {
        return Ok(());
    }
    let remedy = match cfg!(target_os = "linux") {
        true => "close all stores before forking, open them only afterwards",
        false => "open stores only after forking",
    };
    let cause = "cannot open a node on disk in a process that was forked while the storage engine was running";
    Err(Error::new(Kind::Forked, format!("{cause}; {remedy}, or spawn the process instead")))
}

/// Creates the pools, without threads.
pub fn create_pools() {
    drop(Env::new());
}

/// Prevents further opens, and returns whether a database is open.
pub fn begin_exit() -> bool {
    let mut pools = pools();
    pools.exiting = true;
    pools.databases > 0
}

/// Must be followed by [`after_fork`] on the same thread, in both processes.
pub fn before_fork() {
    let mut pools = pools();
    let idle = pools.databases == 0 && pools.threads == Threads::Running;
    let stopped = idle.then(|| stop(&mut pools)).flatten();
    FORK.set(Some(ManuallyDrop::new(Fork { pools, stopped })));
}

/// Undoes the preparation for a fork, in the parent or in the child.
pub fn after_fork(in_child: bool) {
    let Some(mut fork) = FORK.take().map(ManuallyDrop::into_inner) else { return };
    match (fork.stopped, in_child) {
        // A Rust program may have databases of its own that share the pools.
        (Some(sizes), false) if restart(sizes) => {}
        (Some(_), _) => fork.pools.threads = Threads::NotStarted,
        (None, true) if fork.pools.threads != Threads::NotStarted => {
            fork.pools.threads = Threads::Lost;
        }
        (None, _) => {}
    }
}

/// Stops the threads, and returns how many each pool had.
fn stop(pools: &mut Pools) -> Option<[usize; 2]> {
    let threads = list().filter(|threads| !threads.iter().any(Vec::is_empty))?;
    let sizes = threads.each_ref().map(Vec::len);
    let deadline = Instant::now() + STOP_TIMEOUT;
    resize([0, 0]);
    // RocksDB detaches them, so they cannot be joined. One listing can miss a thread while another ends.
    while threads.iter().flatten().any(|thread| thread.exists())
        || !list().is_some_and(|left| left.iter().all(Vec::is_empty))
    {
        if Instant::now() > deadline {
            restart(sizes);
            pools.threads = Threads::Busy;
            return None;
        }
        std::thread::sleep(POLL);
    }
    Some(sizes)
}

/// The threads of each pool; `None` without Linux's `/proc`.
fn list() -> Option<[Vec<PathBuf>; 2]> {
    let mut low = Vec::new();
    let mut high = Vec::new();
    for thread in std::fs::read_dir("/proc/self/task").ok()? {
        let thread = thread.ok()?.path();
        match std::fs::read(thread.join("comm")).as_deref() {
            Ok(b"rocksdb:low\n") => low.push(thread),
            Ok(b"rocksdb:high\n") => high.push(thread),
            _ => {}
        }
    }
    Some([low, high])
}

/// Starts stopped threads again, and returns whether it could. Otherwise the next open does.
fn restart(sizes: [usize; 2]) -> bool {
    check_threads(sizes.iter().sum()).map(|()| resize(sizes)).is_ok()
}

fn resize(sizes: [usize; 2]) {
    let [low, high] = sizes.map(|size| size.try_into().unwrap_or(1));
    if let Ok(mut env) = Env::new() {
        name_new_threads("rocksdb:low", || env.set_low_priority_background_threads(low));
        name_new_threads("rocksdb:high", || env.set_high_priority_background_threads(high));
    }
}
