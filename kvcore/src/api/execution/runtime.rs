//! Starts and stops tokio runtimes. Each node owns one; thin clients share one that ends with the last client.

use std::sync::{Arc, Weak};
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use parking_lot::Mutex;

use tokio::runtime::{Builder, EnterGuard, Handle};

use super::callbacks::Row;
use crate::api::process::fork;
use crate::types::{Error, Kind, Result};

/// How long the end of a runtime waits for work that cannot be interrupted.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long a thread for work that blocks is kept without any. Such work goes to those threads in turn, and a
/// node has some twenty times a second: were they kept for longer, they would never become fewer again.
const SPARE: Duration = Duration::from_millis(100);

/// Half as many threads as there are cores, up to a limit. The log, the storage and the host have threads of their own,
/// and waking another worker costs more than it gains when all cores are busy.
pub(in crate::api) fn workers(limit: usize) -> usize {
    (std::thread::available_parallelism().map_or(1, usize::from) / 2).clamp(1, limit)
}

/// A runtime of one's own: its threads end when it is dropped, wherever that happens.
pub(in crate::api) struct Runtime {
    inner: Option<tokio::runtime::Runtime>,
    handle: Handle,
    generation: u64,
}

impl Runtime {
    /// Starts `threads` threads under that name.
    pub(in crate::api) fn start(name: &'static str, threads: usize) -> Result<Arc<Runtime>> {
        let callbacks = Row::default();
        let inner = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(name)
            .thread_keep_alive(SPARE)
            .on_thread_start(move || {
                keep_pipes_quiet();
                callbacks.adopt_thread();
            })
            .enable_all()
            .build()
            .map_err(|error| {
                Error::new(Kind::Internal, "threads cannot be started")
                    .with("threads", threads)
                    .because(error)
            })?;
        let handle = inner.handle().clone();
        Ok(Arc::new(Runtime { inner: Some(inner), handle, generation: fork::generation() }))
    }

    /// The one runtime that thin clients share: made with the first, gone with the last. It is no
    /// global that lives for ever, because such a one shows up in leak reports and hangs after fork.
    pub(in crate::api) fn shared() -> Result<Arc<Runtime>> {
        // By fork generation: a child must not wait for a lock that a thread of its parent held.
        static SHARED: [Mutex<(u64, Weak<Runtime>)>; 8] =
            [const { Mutex::new((0, Weak::new())) }; 8];
        fork::watch();
        let generation = fork::generation();
        let slot = SHARED.get(generation as usize % SHARED.len());
        let mut shared = slot.and_then(|slot| slot.try_lock_for(PATIENCE)).ok_or_else(|| {
            Error::new(Kind::Forked, "the process was forked while a client was being opened")
        })?;
        // What the parent left has no threads here.
        if shared.0 == generation
            && let Some(runtime) = shared.1.upgrade()
        {
            return Ok(runtime);
        }
        let runtime = Runtime::start("distkv-client", workers(2))?;
        *shared = (generation, Arc::downgrade(&runtime));
        Ok(runtime)
    }

    pub(in crate::api) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Ends the runtime, and waits that long for work that cannot be interrupted, unless somebody else still has
    /// it. May block.
    pub(in crate::api) fn end(self: Arc<Self>, patience: Duration) {
        if let Some(mut runtime) = Arc::into_inner(self)
            && let Some(inner) = runtime.inner.take()
        {
            inner.shutdown_timeout(patience);
        }
    }
}

/// Keeps a write to a link that the other side has closed from ending the host's process: a C program has
/// not got SIGPIPE ignored, as those in Rust and Python have. The write fails all the same. What the host does
/// with its signals, and its threads, stay as they are.
pub(in crate::api) fn keep_pipes_quiet() {
    let mut quiet = SigSet::empty();
    quiet.add(Signal::SIGPIPE);
    if let Err(error) = quiet.thread_block() {
        tracing::warn!(%error, "SIGPIPE is not blocked on a thread of the library");
    }
}

/// Enters a runtime on the caller's thread; `None` in an exit handler, where tokio's thread-local state is gone.
pub(in crate::api) fn enter(handle: &Handle) -> Option<EnterGuard<'_>> {
    let gone = Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed());
    (!gone).then(|| handle.enter())
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let Some(runtime) = self.inner.take() else { return };
        if fork::check(self.generation).is_err() {
            // Its threads are in the parent: there is nothing to stop here, and nothing to wait for.
            std::mem::forget(runtime);
            return;
        }
        // The last handle may be dropped by a task, on one of the runtime's own threads, which cannot
        // wait for itself.
        if Handle::try_current().is_ok() {
            runtime.shutdown_background();
        } else {
            runtime.shutdown_timeout(PATIENCE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_link_ends_no_host() {
        let runtime = Runtime::start("distkv-test", 1).unwrap();
        let blocked = || SigSet::thread_get_mask().unwrap().contains(Signal::SIGPIPE);
        assert!(!blocked(), "the host's own threads are its own");
        let worker = runtime.handle().spawn(async move { blocked() });
        let helper = runtime.handle().spawn_blocking(blocked);
        let both = runtime.handle().block_on(async { (worker.await, helper.await) });
        assert!(both.0.unwrap() && both.1.unwrap());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn threads_that_much_blocked_work_took_are_gone_soon_although_some_goes_on() {
        use std::fs;
        use std::sync::Barrier;
        use std::thread::sleep;
        use std::time::Instant;

        use futures::future::join_all;

        const CROWD: usize = 16;
        let runtime = Runtime::start("distkv-crowd", 1).unwrap();
        let threads = || {
            let tasks = fs::read_dir("/proc/self/task").unwrap();
            let names = tasks.filter_map(|task| fs::read(task.unwrap().path().join("comm")).ok());
            names.filter(|name| name == b"distkv-crowd\n").count()
        };
        // Nobody passes before all are there at once.
        let barrier = Arc::new(Barrier::new(CROWD));
        let crowd = (0..CROWD).map(|_| {
            let barrier = barrier.clone();
            runtime.handle().spawn_blocking(move || barrier.wait())
        });
        runtime.handle().block_on(join_all(crowd));
        assert!(threads() > CROWD, "{} threads", threads());

        let until = Instant::now() + Duration::from_secs(5);
        while threads() > CROWD / 2 {
            assert!(Instant::now() < until, "there are still {} threads", threads());
            let some = runtime.handle().spawn_blocking(|| sleep(Duration::from_millis(20)));
            runtime.handle().block_on(some).unwrap();
        }
    }
}
