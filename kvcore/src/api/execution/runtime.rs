//! Starts and stops tokio runtimes. Each node owns one; thin clients share one that ends with the last client.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore_runtime::BlockingPool;
use kvcore_runtime::os::{Owner, block_signals, check_threads};
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;

use tokio::runtime::{Builder, EnterGuard, Handle};

use super::callbacks::CallbackQueue;
use super::log_filter::hide_openraft;
use crate::api::process::fork;

/// How long shutdown waits for blocking tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Blocking threads that never end. One may run a backup's writer or a callback, which can wait for the other.
const RESERVED_THREADS: usize = 2;
/// Idle timeout of the other blocking threads. Tasks rotate among them, and a node spawns about twenty per second, so with a
/// longer timeout the pool would never shrink.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(100);

/// Half as many threads as there are cores, up to a limit. The log, the storage and the host have threads of their own,
/// and waking another worker costs more than it gains when all cores are busy.
pub(in crate::api) fn workers(limit: usize) -> usize {
    (std::thread::available_parallelism().map_or(1, usize::from) / 2).clamp(1, limit)
}

/// An owned runtime that can be dropped on any thread, which shuts it down.
pub(in crate::api) struct Runtime {
    inner: Option<tokio::runtime::Runtime>,
    handle: Handle,
    blocking: BlockingPool,
    generation: u64,
}

impl Runtime {
    pub(in crate::api) fn start(name: &'static str, threads: usize) -> Result<Arc<Runtime>> {
        Runtime::start_as(Owner::default(), name, threads)
    }

    /// Starts a runtime whose threads act as the owner of a directory.
    pub(in crate::api) fn start_as(
        owner: Owner,
        name: &'static str,
        threads: usize,
    ) -> Result<Arc<Runtime>> {
        // tokio would panic.
        check_threads(threads + RESERVED_THREADS)?;
        let callbacks = CallbackQueue::default();
        let blocking = BlockingPool::default();
        let mut builder = Builder::new_multi_thread();
        let pool = blocking.clone();
        builder
            .worker_threads(threads)
            .thread_name(name)
            .thread_keep_alive(THREAD_KEEP_ALIVE)
            .on_thread_start(move || {
                block_signals();
                owner.assume();
                callbacks.set_current();
                pool.set_current();
                hide_openraft();
            })
            .enable_all();
        let failed =
            || Error::new(Kind::Overloaded, "cannot start the runtime").with("threads", threads);
        let start = || {
            let inner = builder.build().map_err(|error| failed().because(error))?;
            let handle = inner.handle().clone();
            let runtime =
                Runtime { inner: Some(inner), handle, blocking, generation: fork::generation() };
            (0..RESERVED_THREADS).for_each(|_| runtime.blocking.reserve_thread(&runtime.handle));
            Ok(Arc::new(runtime))
        };
        // The host may have taken the threads since the check.
        catch_unwind(AssertUnwindSafe(start)).unwrap_or_else(|_| Err(failed()))
    }

    /// The reference-counted runtime that thin clients share. A permanent global would show up in leak reports and
    /// hang after a fork.
    pub(in crate::api) fn shared() -> Result<Arc<Runtime>> {
        // By fork generation: a child must not wait for a lock that a thread of its parent held.
        static SHARED: [Mutex<(u64, Weak<Runtime>)>; 8] =
            [const { Mutex::new((0, Weak::new())) }; 8];
        fork::install_handlers();
        let generation = fork::generation();
        let slot = SHARED.get(generation as usize % SHARED.len());
        let mut shared =
            slot.and_then(|slot| slot.try_lock_for(SHUTDOWN_TIMEOUT)).ok_or_else(|| {
                Error::new(Kind::Forked, "the process was forked while a client was being opened")
            })?;
        // A runtime inherited from the parent has no threads.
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

    /// If this is the last reference, shuts the runtime down and blocks up to `timeout` for blocking tasks.
    pub(in crate::api) fn shutdown(self: Arc<Self>, timeout: Duration) {
        if let Some(mut runtime) = Arc::into_inner(self)
            && let Some(inner) = runtime.inner.take()
        {
            runtime.blocking.close();
            inner.shutdown_timeout(timeout);
        }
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
        self.blocking.close();
        // The last handle may be dropped by a task, on one of the runtime's own threads, which cannot
        // wait for itself.
        if Handle::try_current().is_ok() {
            runtime.shutdown_background();
        } else {
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::{SigSet, Signal};

    use super::*;

    #[test]
    fn signals_are_blocked_only_on_runtime_threads() {
        let runtime = Runtime::start("distkv-test", 1).unwrap();
        let blocked = || {
            let mask = SigSet::thread_get_mask().unwrap();
            [Signal::SIGPIPE, Signal::SIGTERM, Signal::SIGSEGV].map(|signal| mask.contains(signal))
        };
        assert_eq!(blocked(), [false; 3], "the host's signal mask must not change");
        let worker = runtime.handle().spawn(async move { blocked() });
        let helper = runtime.handle().spawn_blocking(blocked);
        let both = runtime.handle().block_on(async { (worker.await, helper.await) });
        assert_eq!([both.0.unwrap(), both.1.unwrap()], [[true, true, false]; 2]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_blocking_pool_shrinks_after_a_burst_despite_light_load() {
        use std::fs;
        use std::sync::Barrier;
        use std::thread::sleep;
        use std::time::Instant;

        use futures::future::join_all;

        const BURST: usize = 16;
        let runtime = Runtime::start("distkv-crowd", 1).unwrap();
        let threads = || {
            let tasks = fs::read_dir("/proc/self/task").unwrap();
            let names = tasks.filter_map(|task| fs::read(task.unwrap().path().join("comm")).ok());
            names.filter(|name| name == b"distkv-crowd\n").count()
        };
        // The barrier forces one thread per task.
        let barrier = Arc::new(Barrier::new(BURST));
        let burst = (0..BURST).map(|_| {
            let barrier = barrier.clone();
            runtime.handle().spawn_blocking(move || barrier.wait())
        });
        runtime.handle().block_on(join_all(burst));
        assert!(threads() > BURST, "{} threads", threads());

        let deadline = Instant::now() + Duration::from_secs(5);
        while threads() > BURST / 2 {
            assert!(Instant::now() < deadline, "there are still {} threads", threads());
            let task = runtime.handle().spawn_blocking(|| sleep(Duration::from_millis(20)));
            runtime.handle().block_on(task).unwrap();
        }
    }
}
