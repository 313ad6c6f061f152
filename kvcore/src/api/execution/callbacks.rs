//! Runs callbacks that may block, away from the runtime's worker threads.
//!
//! A user callback may wait for a lock or a disk, but workers must stay free to keep Raft leaders alive. Each
//! runtime therefore queues such callbacks, and one thread of its blocking pool at a time drains the queue.
//! Every callback runs: if the runtime shuts down and drops the drain task, the dropping thread drains the
//! queue.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use kvcore_runtime::os::as_process;
use kvcore_runtime::spawn_blocking;
use parking_lot::Mutex;

pub(in crate::api) type Callback = Box<dyn FnOnce() + Send>;

thread_local! {
    static IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
    /// The callback queue of this thread's runtime.
    static CURRENT_QUEUE: RefCell<Option<CallbackQueue>> = const { RefCell::new(None) };
}

/// A runtime's pending callbacks, at most one per operation.
#[derive(Clone, Default)]
pub(in crate::api) struct CallbackQueue(Arc<Mutex<QueueState>>);

#[derive(Default)]
struct QueueState {
    callbacks: VecDeque<Callback>,
    /// Whether a drain task is scheduled or running.
    draining: bool,
}

impl CallbackQueue {
    /// Makes this the calling thread's queue.
    pub(in crate::api) fn set_current(&self) {
        CURRENT_QUEUE.set(Some(self.clone()));
    }
}

/// Queues a callback for the blocking pool. Outside the library's runtimes it runs inline.
pub(in crate::api) fn run_on_callback_thread(callback: Callback) {
    let queue = CURRENT_QUEUE.try_with(|current| current.borrow().clone()).ok().flatten();
    let Some(queue) = queue else { return run(callback) };
    let mut state = queue.0.lock();
    state.callbacks.push_back(callback);
    let draining = std::mem::replace(&mut state.draining, true);
    drop(state);
    if !draining {
        let drain = DrainGuard(queue);
        drop(spawn_blocking(move || drop(drain)));
    }
}

/// Drains the queue on drop, so the callbacks run even if a stopping runtime discards the task.
struct DrainGuard(CallbackQueue);

impl Drop for DrainGuard {
    fn drop(&mut self) {
        loop {
            let mut state = self.0.0.lock();
            let Some(callback) = state.callbacks.pop_front() else {
                state.draining = false;
                return;
            };
            drop(state);
            run(callback);
        }
    }
}

/// Whether this thread belongs to one of the library's runtimes.
pub(in crate::api) fn on_library_thread() -> bool {
    CURRENT_QUEUE.try_with(|current| current.borrow().is_some()).unwrap_or(false)
}

/// Whether this thread is running a callback.
pub(in crate::api) fn in_callback() -> bool {
    IN_CALLBACK.get()
}

/// Runs a callback and catches its panics. The caller may already be unwinding, and a second panic would abort.
pub(in crate::api) fn run(callback: Callback) {
    let outer = IN_CALLBACK.replace(true);
    let result = as_process(|| std::panic::catch_unwind(AssertUnwindSafe(callback)));
    IN_CALLBACK.set(outer);
    if result.is_err() {
        tracing::error!("a callback panicked");
    }
}

#[cfg(test)]
#[path = "callbacks_test.rs"]
mod tests;
