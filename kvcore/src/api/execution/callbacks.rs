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

use parking_lot::Mutex;

pub(in crate::api) type Callback = Box<dyn FnOnce() + Send>;

thread_local! {
    static IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
    /// The row of the runtime that this thread belongs to.
    static HERE: RefCell<Option<Row>> = const { RefCell::new(None) };
}

/// The callbacks of one runtime that wait for their turn: one for each operation at most.
#[derive(Clone, Default)]
pub(in crate::api) struct Row(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    callbacks: VecDeque<Callback>,
    /// Whether somebody goes through them.
    served: bool,
}

impl Row {
    /// Makes this the row of the thread that calls.
    pub(in crate::api) fn adopt_thread(&self) {
        HERE.set(Some(self.clone()));
    }
}

/// Runs a callback soon, on a thread apart; at once on a thread that belongs to no runtime.
pub(in crate::api) fn run_apart(callback: Callback) {
    let row = HERE.try_with(|here| here.borrow().clone()).ok().flatten();
    let Some(row) = row else { return run(callback) };
    let mut waiting = row.0.lock();
    waiting.callbacks.push_back(callback);
    let served = std::mem::replace(&mut waiting.served, true);
    drop(waiting);
    if !served {
        let turn = Turn(row);
        tokio::task::spawn_blocking(move || drop(turn));
    }
}

/// Goes through the row as it is dropped, which a runtime does with work that it is given too late.
struct Turn(Row);

impl Drop for Turn {
    fn drop(&mut self) {
        loop {
            let mut waiting = self.0.0.lock();
            let Some(callback) = waiting.callbacks.pop_front() else {
                waiting.served = false;
                return;
            };
            drop(waiting);
            run(callback);
        }
    }
}

/// Whether this thread belongs to one of the library's runtimes.
pub(in crate::api) fn on_library_thread() -> bool {
    HERE.try_with(|here| here.borrow().is_some()).unwrap_or(false)
}

/// Whether this thread is in the middle of a callback.
pub(in crate::api) fn in_callback() -> bool {
    IN_CALLBACK.get()
}

/// Runs a callback and catches its panics. The caller may already be unwinding, and a second panic would abort.
pub(in crate::api) fn run(callback: Callback) {
    let outer = IN_CALLBACK.replace(true);
    let ran = std::panic::catch_unwind(AssertUnwindSafe(callback));
    IN_CALLBACK.set(outer);
    if ran.is_err() {
        tracing::error!("a callback panicked");
    }
}

#[cfg(test)]
#[path = "callbacks_test.rs"]
mod tests;
