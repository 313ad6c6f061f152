//! Starts, awaits and cancels one operation, and converts panics to errors.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use kvcore::api::{Error, Kind, Op, Result};
use parking_lot::Mutex;

use crate::error::CallError;

/// A thread-safe cancellation token; the cancelled call fails with `Cancelled`. Swift does not drop the future of a
/// cancelled task. Kotlin does, and uses this only where the result must be released.
#[derive(Default, uniffi::Object)]
pub struct Cancel(Mutex<State>);

#[derive(Default)]
struct State {
    cancelled: bool,
    waker: Option<Waker>,
}

#[uniffi::export]
impl Cancel {
    /// Creates a token for one call.
    #[uniffi::constructor]
    pub fn new() -> Cancel {
        Cancel::default()
    }

    /// Cancels the call, even before it starts. A request that was sent may still take effect.
    pub fn cancel(&self) {
        let mut state = self.0.lock();
        state.cancelled = true;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Cancel {
    /// Whether the token is cancelled. If not, registers `waker`.
    fn poll_cancelled(&self, waker: &Waker) -> bool {
        let mut state = self.0.lock();
        if !state.cancelled {
            state.waker = Some(waker.clone());
        }
        state.cancelled
    }
}

/// Starts an operation and awaits it. The token or dropping the future cancels it.
///
/// # Errors
/// Those of `start` and of the operation; `Internal` if starting it panicked.
pub(crate) async fn call<T: Send + 'static>(
    cancel: Option<Arc<Cancel>>,
    start: impl FnOnce() -> Result<Op<T>>,
) -> Result<T, CallError> {
    let op = guard(start)?;
    Ok(Call { op, cancel }.await?)
}

/// Like [`call`], but does not start an operation that is already cancelled, which might write before it is stopped.
///
/// # Errors
/// `Cancelled`; those of [`call`].
pub(crate) async fn call_unless_cancelled<T: Send + 'static>(
    cancel: Option<Arc<Cancel>>,
    start: impl FnOnce() -> Result<Op<T>>,
) -> Result<T, CallError> {
    if cancel.as_ref().is_some_and(|cancel| cancel.0.lock().cancelled) {
        return Err(Error::new(Kind::Cancelled, "the operation was cancelled").into());
    }
    call(cancel, start).await
}

/// Runs `work` without letting a panic unwind into the host language.
///
/// # Errors
/// Those of `work`; `Internal` if it panicked.
pub(crate) fn guard<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    // Unwind safety: any partly updated state is behind the core's locks, and is the core's responsibility.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        Err(Error::internal("a call panicked").with("panic", panic_message(panic.as_ref())))
    })
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("non-string panic payload")
}

struct Call<T: Send + 'static> {
    op: Op<T>,
    cancel: Option<Arc<Cancel>>,
}

impl<T: Send + 'static> Future for Call<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        if self.cancel.as_ref().is_some_and(|cancel| cancel.poll_cancelled(context.waker())) {
            self.op.cancel();
        }
        Pin::new(&mut self.op).poll(context)
    }
}

impl<T: Send + 'static> Drop for Call<T> {
    fn drop(&mut self) {
        self.op.cancel();
    }
}
