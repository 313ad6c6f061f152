//! `Scoped`: an operation that is cancelled when it is dropped, as Rust's futures are.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use kvcore_types::{Error, Result};

use super::callbacks::on_library_thread;
use super::op::Op;
use crate::api::process::fork;

/// An operation that is cancelled if it is dropped before it completes. In a forked child it fails with `Forked`.
#[must_use = "dropping it cancels the operation"]
pub struct Scoped<T: Send + 'static> {
    op: Option<Op<T>>,
    generation: u64,
}

impl<T: Send + 'static> Scoped<T> {
    /// Takes over an operation that this process has started.
    pub fn new(op: Op<T>) -> Scoped<T> {
        Scoped { op: Some(op), generation: fork::generation() }
    }

    /// Cancels the operation, and waits for it if this thread may block. Returns its result if it completed first.
    pub fn stop(&mut self) -> Option<T> {
        self.cancel().filter(|_| !on_library_thread())?.wait().ok()
    }

    fn cancel(&mut self) -> Option<Op<T>> {
        let op = self.op.take()?;
        if fork::check(self.generation).is_err() {
            // Its locks may be held by threads that do not exist here.
            std::mem::forget(op);
            return None;
        }
        op.cancel();
        Some(op)
    }
}

impl<T: Send + 'static> Future for Scoped<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        fork::check(self.generation)?;
        let op = self.op.as_mut().ok_or_else(|| Error::internal("the operation has ended"))?;
        let result = ready!(Pin::new(op).poll(context));
        self.op = None;
        Poll::Ready(result)
    }
}

impl<T: Send + 'static> Drop for Scoped<T> {
    fn drop(&mut self) {
        self.cancel();
    }
}
