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

/// Gives up the call that it was handed to, from any thread, which then ends with `Cancelled`. Swift does
/// not drop the future of a cancelled task. Kotlin does, and uses this only where the result must be released.
#[derive(Default, uniffi::Object)]
pub struct Cancel(Mutex<State>);

#[derive(Default)]
struct State {
    wanted: bool,
    waker: Option<Waker>,
}

#[uniffi::export]
impl Cancel {
    /// One for one call.
    #[uniffi::constructor]
    pub fn new() -> Cancel {
        Cancel::default()
    }

    /// Gives the call up; before it has begun, too. What it had asked for may still happen.
    pub fn cancel(&self) {
        let mut state = self.0.lock();
        state.wanted = true;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Cancel {
    /// Whether the call is to be given up; if not yet, `waker` is woken when it is.
    fn is_wanted(&self, waker: &Waker) -> bool {
        let mut state = self.0.lock();
        if !state.wanted {
            state.waker = Some(waker.clone());
        }
        state.wanted
    }
}

/// Starts an operation and waits for it. It is cancelled when `cancel` says so or when nobody waits any more.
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
    if cancel.as_ref().is_some_and(|cancel| cancel.0.lock().wanted) {
        return Err(Error::new(Kind::Cancelled, "the operation was cancelled").into());
    }
    call(cancel, start).await
}

/// Runs something that must not panic into the other language.
///
/// # Errors
/// Those of `work`; `Internal` if it panicked.
pub(crate) fn guard<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    // What a panic leaves half done is behind the core's own locks, and it answers for that itself.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        Err(Error::internal("a call panicked").with("panic", said(panic.as_ref())))
    })
}

fn said(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no text")
}

struct Call<T: Send + 'static> {
    op: Op<T>,
    cancel: Option<Arc<Cancel>>,
}

impl<T: Send + 'static> Future for Call<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        if self.cancel.as_ref().is_some_and(|cancel| cancel.is_wanted(context.waker())) {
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
