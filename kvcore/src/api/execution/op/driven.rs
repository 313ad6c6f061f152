//! Lets the thread that waits for an operation poll it, which saves waking a thread of the runtime before and after each step.
//!
//! The operation has no task at first. If it is woken while nobody waits for it, it becomes one.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Instant;

use futures::FutureExt;
use futures::future::{BoxFuture, abortable};
use kvcore_types::{Condvar, Result};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;

use super::{Completer, Op, Shared, Work};
use crate::api::execution::runtime::{Runtime, enter};
use crate::api::process::stack;

pub(super) struct Driven {
    state: Mutex<State>,
    woken: Condvar,
    handle: Handle,
    /// Kept alive during a poll, because its timers panic after a shutdown.
    runtime: Weak<Runtime>,
}

struct State {
    /// `None` during a poll, and once it has ended or become a task.
    work: Option<BoxFuture<'static, ()>>,
    is_woken: bool,
    has_driver: bool,
    /// Whether it has a callback, which must run on a thread of the runtime.
    needs_task: bool,
}

impl<T: Send + 'static> Op<T> {
    /// As [`Op::spawn`], but the caller polls `work` now and while it waits.
    pub(in crate::api) fn drive(
        runtime: &Arc<Runtime>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Op<T> {
        let shared = Shared::pending(None);
        let completer = Completer { shared: shared.clone() };
        let (work, abort) = abortable(async move { completer.complete(work.await) });
        let work = Some(work.map(drop).boxed());
        let driven = Arc::new(Driven {
            state: Mutex::new(State { work, is_woken: true, has_driver: false, needs_task: false }),
            woken: Condvar::default(),
            handle: runtime.handle().clone(),
            runtime: Arc::downgrade(runtime),
        });
        driven.run_until(None);
        // The abort handle keeps the last waker, so inside `Driven` it would form a cycle and leak.
        Op::new(shared, Work::Driven(driven, abort))
    }
}

impl Driven {
    /// Polls the work whenever it is woken, until it ends or the deadline passes. Without a deadline it does not wait. It
    /// returns at once if a task or another thread has the work.
    pub(super) fn run_until(self: &Arc<Self>, deadline: Option<Instant>) {
        // Inside a task, Tokio defers some wake-ups until that yields, which a thread that waits here never does.
        let may_poll = Handle::try_current().is_err_and(|error| error.is_missing_context())
            && stack::has_room();
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.has_driver, true) {
            return;
        }
        while may_poll && !state.needs_task && state.work.is_some() {
            if std::mem::take(&mut state.is_woken) {
                let work = state.work.take();
                state.work = MutexGuard::unlocked(&mut state, || self.poll(work?));
            } else {
                let left = deadline.and_then(|end| end.checked_duration_since(Instant::now()));
                let Some(left) = left else { break };
                self.woken.wait_for(&mut state, left);
            }
        }
        state.has_driver = false;
        self.spawn_if_woken(state);
    }

    /// Returns the work unless it has ended. Dropping it completes the operation with an error.
    fn poll(self: &Arc<Self>, mut work: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        let _runtime = self.runtime.upgrade()?;
        let _entered = enter(&self.handle)?;
        let waker = Waker::from(self.clone());
        let poll = || work.as_mut().poll(&mut Context::from_waker(&waker));
        let is_pending = catch_unwind(AssertUnwindSafe(poll)).is_ok_and(|poll| poll.is_pending());
        is_pending.then_some(work)
    }

    fn spawn_if_woken(&self, mut state: MutexGuard<'_, State>) {
        let is_woken = state.is_woken;
        let work = state.work.take_if(|_| is_woken);
        drop(state);
        if let Some(work) = work {
            super::spawn(&self.handle, work);
        }
    }

    /// Keeps waiting threads from polling it.
    pub(super) fn leave_to_runtime(&self) {
        self.state.lock().needs_task = true;
    }
}

impl Wake for Driven {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        state.is_woken = true;
        if state.has_driver {
            drop(state);
            self.woken.notify_one();
        } else {
            self.spawn_if_woken(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};
    use std::time::Duration;

    use kvcore_types::Kind;
    use tokio::sync::oneshot;

    use super::*;

    /// An operation that returns the thread on which it has ended.
    fn pending(runtime: &Arc<Runtime>) -> (Op<ThreadId>, oneshot::Sender<()>) {
        let (sender, signal) = oneshot::channel();
        (Op::drive(runtime, signal.map(|_| Ok(thread::current().id()))), sender)
    }

    #[test]
    fn the_waiting_thread_finishes_it() {
        let runtime = Runtime::start("distkv-test", 1).unwrap();
        let (op, signal) = pending(&runtime);
        let Work::Driven(driven, _) = &op.work else { panic!("it has a task") };
        let driven = driven.clone();
        let signaller = thread::spawn(move || {
            while !driven.state.lock().has_driver {
                thread::yield_now();
            }
            drop(signal);
        });
        assert_eq!(op.wait().unwrap(), thread::current().id());
        signaller.join().unwrap();
    }

    #[test]
    fn it_continues_without_a_waiter_and_calls_back_on_the_runtime() {
        let runtime = Runtime::start("distkv-test", 1).unwrap();
        let (op, signal) = pending(&runtime);
        assert!(op.wait_for(Duration::from_millis(1)).is_none());
        let (sender, called) = mpsc::channel();
        op.on_ready(move || sender.send(thread::current().name().map(str::to_owned)).unwrap());
        drop(op);
        drop(signal);
        assert_eq!(called.recv().unwrap().as_deref(), Some("distkv-test"));
    }

    #[test]
    fn it_ends_when_it_is_cancelled_panics_or_loses_its_runtime() {
        let runtime = Runtime::start("distkv-test", 1).unwrap();
        let (op, _signal) = pending(&runtime);
        op.cancel();
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
        let op: Op<()> = Op::drive(&runtime, async { panic!("on purpose") });
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Internal);
        let (op, signal) = pending(&runtime);
        drop((runtime, signal));
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
    }
}
