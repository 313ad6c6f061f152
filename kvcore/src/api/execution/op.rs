//! `Op`: the handle of an asynchronous operation. It always completes, and yields its result at most once.

mod driven;
mod threads;

use std::any::Any;
use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_runtime::os::as_process;
use kvcore_types::{Condvar, Error, Kind, Result};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use self::driven::Driven;
use super::callbacks::{self, Callback, in_callback, run};

/// Caps a single wait, so that its deadline cannot overflow.
const MAX_WAIT: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// How many operations that needed no wait a thread may await before one yields to its executor.
const AWAITS_PER_YIELD: u32 = 128;

/// An asynchronous operation, whose result can be taken once.
///
/// It always completes: by its deadline, by [`cancel`](Op::cancel), or when its node or client closes. Dropping
/// it neither cancels nor waits. The operation continues and its result is discarded, except that a result that
/// must not be lost, such as a scan page, is returned to its source.
#[must_use = "its error is lost unless you `.await` it or call `.wait()`"]
pub struct Op<T> {
    shared: Arc<Shared<T>>,
    work: Work,
    on_take: fn(&T),
}

/// The producer of the result.
enum Work {
    /// Not cancellable.
    Done,
    /// The caller itself, and the operation has not been polled.
    Immediate,
    Task(AbortHandle),
    /// The thread that waits for it, or else a task.
    Driven(Arc<Driven>, futures::future::AbortHandle),
    /// A request shared with other operations, on this runtime.
    Batched(Handle),
}

struct Shared<T> {
    state: Mutex<State<T>>,
    ready: Condvar,
    cancelled: AtomicBool,
    /// Receives a result that is never taken.
    put_back: Option<PutBack<T>>,
    /// Whether the `Op` was dropped. Accessed only with `state` locked.
    abandoned: AtomicBool,
}

/// A resource that is kept alive until the operation completes.
type Held = Arc<dyn Any + Send + Sync>;
type PutBack<T> = Box<dyn Fn(T) + Send + Sync>;

enum State<T> {
    Pending { waker: Option<Waker>, callback: Option<Callback>, held: Option<Held> },
    Ready(Result<T>),
    Taken,
}

impl<T: Send + 'static> Op<T> {
    /// Runs `work` on a runtime.
    pub(crate) fn spawn<F>(runtime: &Handle, work: F) -> Op<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Op::run(runtime, async move { work.await.map(|result| (result, ())) }, None)
    }

    /// Like `spawn`, but a result that is never taken goes to `put_back`. `H` is a guard that is held until the result
    /// has been stored or put back.
    pub(crate) fn spawn_reclaimable<F, H>(
        runtime: &Handle,
        work: F,
        put_back: impl Fn(T) + Send + Sync + 'static,
    ) -> Op<T>
    where
        F: Future<Output = Result<(T, H)>> + Send + 'static,
        H: Send + 'static,
    {
        Op::run(runtime, work, Some(Box::new(put_back)))
    }

    fn run<F, H>(runtime: &Handle, work: F, put_back: Option<PutBack<T>>) -> Op<T>
    where
        F: Future<Output = Result<(T, H)>> + Send + 'static,
        H: Send + 'static,
    {
        let shared = Shared::pending(put_back);
        let completer = Completer { shared: shared.clone() };
        let task = spawn(
            runtime,
            Box::pin(async move {
                match work.await {
                    Ok((result, held)) => {
                        completer.complete(Ok(result));
                        drop(held);
                    }
                    Err(error) => completer.complete(Err(error)),
                }
            }),
        );
        Op::new(shared, Work::Task(task))
    }

    /// An operation that is part of a batch and has no task. It completes when the [`Completer`] is used or dropped.
    pub(in crate::api) fn batched(runtime: &Handle) -> (Op<T>, Completer<T>) {
        let shared = Shared::pending(None);
        (Op::new(shared.clone(), Work::Batched(runtime.clone())), Completer { shared })
    }

    /// Keeps `guard` alive until the operation completes.
    pub(in crate::api) fn hold(&self, guard: Held) {
        if let State::Pending { held, .. } = &mut *self.shared.state.lock() {
            *held = Some(guard);
        }
    }

    /// Creates a completed operation, for example to report an invalid argument.
    pub fn ready(result: Result<T>) -> Op<T> {
        let shared = Shared::pending(None);
        shared.finish(result);
        Op::new(shared, Work::Immediate)
    }

    /// As [`ready`](Op::ready), but a result that is never taken goes to `put_back`.
    pub(in crate::api) fn ready_reclaimable(
        result: Result<T>,
        put_back: impl Fn(T) + Send + Sync + 'static,
    ) -> Op<T> {
        let shared = Shared::pending(Some(Box::new(put_back)));
        shared.finish(result);
        Op::new(shared, Work::Immediate)
    }

    /// Blocks until the operation completes, and takes the result.
    ///
    /// # Errors
    /// The operation's own; `WouldDeadlock` inside a callback of [`on_ready`](Op::on_ready): the operation then
    /// continues, as if it had been dropped. [`may_wait`] checks this in advance.
    pub fn wait(self) -> Result<T> {
        loop {
            if let Some(result) = self.wait_for(MAX_WAIT) {
                return result;
            }
        }
    }

    /// Waits up to the given timeout (capped at a year), and takes the result if it is ready.
    pub fn wait_for(&self, timeout: Duration) -> Option<Result<T>> {
        match self.state_within(timeout) {
            Ok(mut state) => self.take_from(&mut state),
            Err(error) => Some(Err(error)),
        }
    }

    /// Waits up to the given timeout (capped at a year), and returns whether the result is ready, without taking
    /// it.
    ///
    /// # Errors
    /// `WouldDeadlock` inside a callback of [`on_ready`](Op::on_ready).
    pub fn is_ready_within(&self, timeout: Duration) -> Result<bool> {
        Ok(!matches!(*self.state_within(timeout)?, State::Pending { .. }))
    }

    /// Waits for completion or the timeout, and returns the locked state.
    fn state_within(&self, timeout: Duration) -> Result<MutexGuard<'_, State<T>>> {
        may_wait()?;
        let deadline = Instant::now() + timeout.min(MAX_WAIT);
        if let Work::Driven(driven, _) = &self.work {
            driven.run_until(Some(deadline));
        }
        let mut state = self.shared.state.lock();
        while matches!(*state, State::Pending { .. }) {
            let left = deadline.saturating_duration_since(Instant::now());
            if self.shared.ready.wait_for(&mut state, left) {
                break;
            }
        }
        Ok(state)
    }

    /// Whether the operation has completed.
    pub fn is_ready(&self) -> bool {
        !matches!(*self.shared.state.lock(), State::Pending { .. })
    }

    /// Runs `callback` once on completion, or immediately if already complete. The callback runs on a thread of
    /// the runtime and must be short. A second callback replaces the first one. A callback that panics is logged
    /// and has no other effect.
    pub fn on_ready(&self, callback: impl FnOnce() + Send + 'static) {
        self.set_callback(Box::new(callback), |callback| callback);
    }

    /// Like [`on_ready`](Op::on_ready), for a callback that may block. Such callbacks run one at a time on a
    /// separate thread, or during shutdown on the thread that stops the runtime. If the operation is already
    /// complete, the callback runs on the calling thread before this returns.
    pub fn on_ready_apart(&self, callback: impl FnOnce() + Send + 'static) {
        self.set_callback(Box::new(callback), |callback| {
            Box::new(move || callbacks::run_on_callback_thread(callback))
        });
    }

    /// Runs the callback now if the operation is complete, and otherwise stores `wrap(callback)`.
    fn set_callback(&self, callback: Callback, wrap: impl FnOnce(Callback) -> Callback) {
        if let Work::Driven(driven, _) = &self.work {
            driven.leave_to_runtime();
        }
        let mut state = self.shared.state.lock();
        if let State::Pending { callback: slot, .. } = &mut *state {
            *slot = Some(wrap(callback));
            return;
        }
        drop(state);
        run(callback);
    }

    /// Returns the error of a failed operation, without taking the result.
    pub fn error(&self) -> Option<Error> {
        match &*self.shared.state.lock() {
            State::Ready(Err(error)) => Some(error.duplicate()),
            _ => None,
        }
    }

    /// Takes the result if it is ready.
    pub fn take(&self) -> Option<Result<T>> {
        self.take_from(&mut self.shared.state.lock())
    }

    /// Fails the operation with `Cancelled` unless it is complete. A request already sent may still take effect.
    pub fn cancel(&self) {
        self.shared.cancelled.store(true, Ordering::Release);
        match &self.work {
            Work::Done | Work::Immediate => {}
            Work::Task(task) => task.abort(),
            Work::Driven(_, work) => work.abort(),
            Work::Batched(_) if self.is_ready() => {}
            Work::Batched(runtime) => {
                let shared = self.shared.clone();
                // Completes on the runtime, because the caller may hold a lock that its callback takes.
                spawn(runtime, Box::pin(async move { shared.finish(Err(cancelled())) }));
            }
        }
    }
}

impl Op<()> {
    /// Completes when `signal` does. It fails only if it is cancelled, not if the runtime ends.
    pub(in crate::api) fn signal(runtime: &Handle, signal: BoxFuture<'static, ()>) -> Op<()> {
        struct Signalled(Arc<Shared<()>>);
        impl Drop for Signalled {
            fn drop(&mut self) {
                self.0.finish(if self.0.cancelled.load(Ordering::Acquire) {
                    Err(cancelled())
                } else {
                    Ok(())
                });
            }
        }
        let shared = Shared::pending(None);
        let signalled = Signalled(shared.clone());
        let task = spawn(runtime, signal.map(move |()| drop(signalled)).boxed());
        Op::new(shared, Work::Task(task))
    }
}

impl<T> Future for Op<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        if matches!(self.work, Work::Immediate) {
            self.work = Work::Done;
            if must_yield() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        let mut state = self.shared.state.lock();
        if let State::Pending { waker, .. } = &mut *state {
            *waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        match self.take_from(&mut state) {
            Some(result) => Poll::Ready(result),
            None => Poll::Pending,
        }
    }
}

/// Lets the timers and other tasks of any executor run during a loop of local reads. Tokio's budget would not cover
/// other executors, and would make a `block_on` inside one of its tasks hang.
fn must_yield() -> bool {
    thread_local!(static AWAITED: Cell<u32> = const { Cell::new(0) });
    AWAITED.set((AWAITED.get() + 1) % AWAITS_PER_YIELD);
    AWAITED.get() == 0
}

/// Takes a boxed future, because Tokio compiles about 10 KB of task code for each type that is spawned.
fn spawn(runtime: &Handle, task: BoxFuture<'static, ()>) -> AbortHandle {
    runtime.spawn(task).abort_handle()
}

impl<T> Op<T> {
    fn new(shared: Arc<Shared<T>>, work: Work) -> Op<T> {
        Op { shared, work, on_take: |_| {} }
    }

    /// Calls a function when the caller takes a successful result.
    pub(in crate::api) fn on_take(mut self, on_take: fn(&T)) -> Op<T> {
        self.on_take = on_take;
        self
    }

    fn take_from(&self, state: &mut State<T>) -> Option<Result<T>> {
        match std::mem::replace(state, State::Taken) {
            State::Ready(result) => Some(result.inspect(self.on_take)),
            State::Taken => Some(Err(Error::invalid_argument("the result was taken before"))),
            pending @ State::Pending { .. } => {
                *state = pending;
                None
            }
        }
    }
}

/// Checks that this thread may wait for an operation.
///
/// # Errors
/// `WouldDeadlock` inside a callback.
pub fn may_wait() -> Result<()> {
    if in_callback() {
        let message = "a callback may not wait for another operation";
        return Err(Error::new(Kind::WouldDeadlock, message));
    }
    Ok(())
}

impl<T> Drop for Op<T> {
    fn drop(&mut self) {
        let Some(put_back) = &self.shared.put_back else { return };
        let mut state = self.shared.state.lock();
        self.shared.abandoned.store(true, Ordering::Release);
        if !matches!(*state, State::Ready(_)) {
            return;
        }
        let unclaimed = std::mem::replace(&mut *state, State::Taken);
        drop(state);
        if let State::Ready(Ok(result)) = unclaimed {
            put_back(result);
        }
    }
}

impl<T> Shared<T> {
    fn pending(put_back: Option<PutBack<T>>) -> Arc<Shared<T>> {
        Arc::new(Shared {
            state: Mutex::new(State::Pending { waker: None, callback: None, held: None }),
            ready: Condvar::default(),
            cancelled: AtomicBool::new(false),
            put_back,
            abandoned: AtomicBool::new(false),
        })
    }

    fn finish(&self, result: Result<T>) {
        let mut state = self.state.lock();
        if !matches!(*state, State::Pending { .. }) {
            return;
        }
        let put_back = self.put_back.as_ref();
        let put_back = put_back.filter(|_| self.abandoned.load(Ordering::Acquire));
        let (after, unclaimed) = match (result, put_back) {
            (Ok(result), Some(put_back)) => (State::Taken, Some((result, put_back))),
            (result, _) => (State::Ready(result), None),
        };
        let before = std::mem::replace(&mut *state, after);
        // Unlocked first, because the callback may take the result.
        drop(state);
        if let Some((result, put_back)) = unclaimed {
            put_back(result);
        }
        self.ready.notify_all();
        if let State::Pending { waker, callback, held } = before {
            drop(held);
            if let Some(waker) = waker {
                // The waker is the host's code, and this thread may be acting as the owner of the data directory.
                as_process(|| waker.wake());
            }
            if let Some(callback) = callback {
                run(callback);
            }
        }
    }
}

/// Completes the operation. Dropping it, on a panic, an abort or runtime shutdown, completes it with an error.
pub(in crate::api) struct Completer<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Completer<T> {
    pub(in crate::api) fn complete(self, result: Result<T>) {
        self.shared.finish(result);
    }

    pub(in crate::api) fn is_cancelled(&self) -> bool {
        self.shared.cancelled.load(Ordering::Acquire)
    }
}

impl<T> Drop for Completer<T> {
    fn drop(&mut self) {
        let error = if std::thread::panicking() {
            panicked()
        } else if self.shared.cancelled.load(Ordering::Acquire) {
            cancelled()
        } else {
            Error::new(Kind::Cancelled, "the operation's node or client was closed")
        };
        // This also runs after `complete`, and has no effect then, because only the first result is kept.
        self.shared.finish(Err(error));
    }
}

pub(in crate::api) fn panicked() -> Error {
    Error::internal("an operation panicked")
}

fn cancelled() -> Error {
    Error::new(Kind::Cancelled, "the operation was cancelled")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap()
    }

    /// An operation that completes with the value that is sent.
    fn pending_op(runtime: &Handle) -> (Op<i32>, oneshot::Sender<i32>) {
        let (sender, value) = oneshot::channel();
        (Op::spawn(runtime, async move { Ok(value.await.unwrap()) }), sender)
    }

    #[test]
    fn waits_and_takes_once() {
        let runtime = runtime();
        let (op, complete) = pending_op(runtime.handle());
        assert!(!op.is_ready());
        assert!(op.wait_for(Duration::from_millis(1)).is_none());
        complete.send(7).unwrap();
        assert_eq!(op.wait_for(TIMEOUT).unwrap().unwrap(), 7);
        assert_eq!(op.take().unwrap().unwrap_err().kind(), Kind::InvalidArgument);
    }

    #[test]
    fn cancel_runs_the_callback_on_another_thread() {
        let runtime = runtime();
        let (op, _completer) = Op::<()>::batched(runtime.handle());
        let (notify, notified) = mpsc::channel();
        op.on_ready(move || notify.send(std::thread::current().id()).unwrap());
        op.cancel();
        assert_ne!(notified.recv().unwrap(), std::thread::current().id());
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
    }

    #[test]
    fn a_reclaimable_result_is_put_back_unless_taken() {
        let runtime = runtime();
        let (sender, reclaimed) = mpsc::channel();
        let start = || {
            let sender = sender.clone();
            let (complete, value) = oneshot::channel::<i32>();
            let work = async move { Ok((value.await.unwrap_or(0), ())) };
            let put_back = move |result| sender.send(result).unwrap();
            (Op::spawn_reclaimable(runtime.handle(), work, put_back), complete)
        };
        // Three cases: dropped before completion, dropped after completion, and taken.
        let (notify, called) = mpsc::channel();
        let (op, complete) = start();
        op.on_ready(move || notify.send(()).unwrap());
        drop(op);
        complete.send(1).unwrap();
        assert_eq!(reclaimed.recv_timeout(TIMEOUT), Ok(1));
        called.recv_timeout(TIMEOUT).unwrap();
        let (op, complete) = start();
        let (notify, called) = mpsc::channel();
        op.on_ready(move || notify.send(()).unwrap());
        complete.send(2).unwrap();
        called.recv_timeout(TIMEOUT).unwrap();
        drop(op);
        assert_eq!(reclaimed.try_recv(), Ok(2));
        let (op, complete) = start();
        complete.send(3).unwrap();
        assert_eq!(op.wait().unwrap(), 3);
        assert!(reclaimed.try_recv().is_err());
    }

    #[test]
    fn a_cancelled_or_orphaned_operation_ends() {
        let runtime = runtime();
        let op: Op<()> = Op::spawn(runtime.handle(), std::future::pending());
        op.cancel();
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);

        let op: Op<()> = Op::spawn(runtime.handle(), std::future::pending());
        runtime.shutdown_background();
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Cancelled);
    }

    #[test]
    fn a_panicking_operation_ends_as_internal() {
        let runtime = runtime();
        let op: Op<()> = Op::spawn(runtime.handle(), async { panic!("on purpose") });
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Internal);
    }

    #[test]
    fn calls_back_once_and_forbids_waiting_inside() {
        let runtime = runtime();
        let (op, complete) = pending_op(runtime.handle());
        let (sender, receiver) = mpsc::channel();
        let late = sender.clone();
        op.on_ready(move || {
            let inner = Op::ready(Ok(1));
            sender.send(inner.wait().unwrap_err().kind()).unwrap();
        });
        complete.send(0).unwrap();
        assert_eq!(receiver.recv_timeout(TIMEOUT).unwrap(), Kind::WouldDeadlock);
        op.on_ready(move || late.send(Kind::Closed).unwrap());
        assert_eq!(receiver.recv().unwrap(), Kind::Closed);
    }

    #[test]
    fn a_callback_panic_is_contained() {
        let runtime = runtime();
        let (complete, signal) = oneshot::channel::<()>();
        // The callback runs while the operation's own panic unwinds.
        let op: Op<()> = Op::spawn(runtime.handle(), async move {
            drop(signal.await);
            panic!("on purpose")
        });
        op.on_ready(|| panic!("on purpose, too"));
        complete.send(()).unwrap();
        assert_eq!(op.wait().unwrap_err().kind(), Kind::Internal);
        // After an inline callback panics, this thread may still wait.
        Op::ready(Ok(1)).on_ready(|| panic!("on purpose, once more"));
        let op = Op::spawn(runtime.handle(), async { Ok(3) });
        assert_eq!(op.wait().unwrap(), 3);
    }

    #[test]
    fn the_maximum_timeout_does_not_overflow() {
        let runtime = runtime();
        let op = Op::spawn(runtime.handle(), async { Ok(3) });
        assert_eq!(op.wait_for(Duration::MAX).unwrap().unwrap(), 3);
    }

    #[test]
    fn a_loop_of_complete_operations_yields_and_loses_no_result() {
        let mut sum = 0;
        let mut adding = Box::pin(async {
            for _ in 0..2 * AWAITS_PER_YIELD {
                sum += Op::ready(Ok(1)).await.unwrap();
            }
        });
        assert!(adding.as_mut().now_or_never().is_none());
        runtime().block_on(adding);
        assert_eq!(sum, 2 * AWAITS_PER_YIELD);
    }

    #[test]
    fn can_be_awaited() {
        let runtime = runtime();
        let op = Op::spawn(runtime.handle(), async { Ok(3) });
        assert_eq!(runtime.block_on(op).unwrap(), 3);
    }
}
