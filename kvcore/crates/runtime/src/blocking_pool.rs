//! Runs blocking work, also while the process cannot start threads, as at a container's limit of tasks.
//!
//! tokio starts its blocking threads on demand, and panics if it has none and cannot start one. So each runtime reserves
//! some for its lifetime. They take work from a queue, and more threads join them while all are busy.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use kvcore_types::{Condvar, Error};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::os::check_threads;

/// How long a request for a thread may go unmet before it is repeated. tokio does not retry a failed start.
const RETRY: Duration = Duration::from_millis(500);

type Work = Box<dyn FnOnce() + Send>;

thread_local! {
    /// The pool of this thread's runtime.
    static CURRENT: RefCell<Option<BlockingPool>> = const { RefCell::new(None) };
}

/// A runtime's queue of blocking work. Its callers bound it. Cheap to clone.
#[derive(Clone, Default)]
pub struct BlockingPool(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    /// Locked by the work of [`spawn_long`] that may have a reserved thread.
    long: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Work>,
    /// Reserved threads that wait for work.
    idle: usize,
    /// Further threads that were requested and have not started.
    requested: usize,
    last_request: Option<Instant>,
    /// `None` once the pool is closed.
    runtime: Option<Handle>,
}

impl BlockingPool {
    /// Makes this the calling thread's pool.
    pub fn set_current(&self) {
        CURRENT.set(Some(self.clone()));
    }

    /// The pool of the calling thread. On a thread of the host's, that is one without threads.
    pub fn current() -> BlockingPool {
        // `with` would panic while the thread's locals are being destroyed.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten().unwrap_or_default()
    }

    /// Occupies a blocking thread of the runtime until [`close`](BlockingPool::close). Panics as tokio does.
    pub fn reserve_thread(&self, runtime: &Handle) {
        let shared = self.0.clone();
        shared.state.lock().runtime = Some(runtime.clone());
        drop(runtime.spawn_blocking(move || shared.run_reserved()));
    }

    /// Ends the reserved threads once the queue is empty.
    pub fn close(&self) {
        self.0.state.lock().runtime = None;
        self.0.wake.notify_all();
    }

    /// Whether work is waiting for a thread.
    pub fn has_waiting(&self) -> bool {
        let state = self.0.state.lock();
        state.queue.len() > state.idle
    }

    /// Starts `work`. A pool without threads leaves it to the runtime that the caller is in.
    pub fn submit(&self, work: Work) {
        let mut state = self.0.state.lock();
        if state.runtime.is_none() {
            drop(state);
            return drop(tokio::task::spawn_blocking(work));
        }
        state.queue.push_back(work);
        let waiting = state.queue.len();
        if waiting <= state.idle {
            drop(state);
            self.0.wake.notify_one();
        } else if waiting > state.idle + state.requested
            || state.last_request.is_none_or(|at| at.elapsed() >= RETRY)
        {
            state.requested += 1;
            state.last_request = Some(Instant::now());
            let runtime = state.runtime.clone();
            let shared = self.0.clone();
            drop(state);
            drop(runtime.map(|runtime| runtime.spawn_blocking(move || shared.run_requested())));
        }
    }
}

impl Shared {
    fn run_reserved(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(work) = state.queue.pop_front() {
                drop(state);
                run(work);
                state = self.state.lock();
            } else if state.runtime.is_none() {
                return;
            } else {
                state.idle += 1;
                self.wake.wait(&mut state);
                state.idle -= 1;
            }
        }
    }

    fn run_requested(&self) {
        let mut state = self.state.lock();
        state.requested -= 1;
        while let Some(work) = state.queue.pop_front() {
            drop(state);
            run(work);
            state = self.state.lock();
        }
    }
}

fn run(work: Work) {
    // A panic drops the sender of the result.
    drop(catch_unwind(AssertUnwindSafe(work)));
}

/// Starts `work` on a thread that may block. Dropping the result does not cancel it. Call it inside a runtime.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    let (work, result) = with_result(work);
    BlockingPool::current().submit(work);
    result
}

/// As [`spawn_blocking`], for work that waits for other blocking work. Only one at a time can have a reserved thread.
///
/// # Errors
/// `Overloaded` if another is running and no thread can start.
pub async fn spawn_long<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> kvcore_types::Result<Blocking<T>> {
    if let Ok(only) = BlockingPool::current().0.long.clone().try_lock_owned() {
        return Ok(spawn_blocking(move || {
            let _only = only;
            work()
        }));
    }
    let checked = spawn_blocking(|| check_threads(1)).await;
    checked.map_err(|error| Error::internal("cannot check for a free thread").because(error))??;
    let (work, result) = with_result(work);
    drop(tokio::task::spawn_blocking(work));
    Ok(result)
}

fn with_result<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> (Work, Blocking<T>) {
    let (sender, receiver) = oneshot::channel();
    (Box::new(move || drop(sender.send(work()))), Blocking(receiver))
}

/// The result of [`spawn_blocking`].
pub struct Blocking<T>(oneshot::Receiver<T>);

impl<T> Future for Blocking<T> {
    type Output = Result<T, Interrupted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map_err(|_| Interrupted)
    }
}

/// Blocking work that ended without a result.
#[derive(Debug)]
pub struct Interrupted;

impl Interrupted {
    /// Ends a supervised task as if it had panicked itself, so that it is restarted.
    pub fn resume(self) -> ! {
        std::panic::resume_unwind(Box::new(self.to_string()))
    }
}

impl fmt::Display for Interrupted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("blocking work panicked, or its runtime stopped")
    }
}

impl std::error::Error for Interrupted {}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn work_runs_on_the_reserved_thread_if_no_other_starts() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        let pool = BlockingPool::default();
        pool.reserve_thread(runtime.handle());
        pool.set_current();
        runtime.block_on(async {
            let (release, released) = mpsc::channel::<()>();
            let first = spawn_blocking(move || released.recv().unwrap());
            let panicking = spawn_blocking(|| panic!("on purpose"));
            let others = Vec::from_iter((0..10).map(|number| spawn_blocking(move || number)));
            drop(release);
            assert!(first.await.is_err() && panicking.await.is_err());
            let results = futures::future::try_join_all(others).await.unwrap();
            assert_eq!(results, Vec::from_iter(0..10));
        });
        pool.close();
    }
}
