//! Blocks a thread on a future or a stream.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use futures::{FutureExt, Stream, StreamExt};
use kvcore::api::{Result, may_wait};

struct Unpark {
    thread: Thread,
    /// A nested wait can consume the thread's own token.
    woken: AtomicBool,
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// `None` if the future is still pending after the timeout.
pub(crate) fn wait_for<T>(
    future: &mut (impl Future<Output = Result<T>> + Unpin),
    timeout: Duration,
) -> Option<Result<T>> {
    if let Err(error) = may_wait() {
        return Some(Err(error));
    }
    // A read from this process completes at once, and needs no waker or clock.
    if let Some(result) = future.now_or_never() {
        return Some(result);
    }
    let unpark = Arc::new(Unpark { thread: thread::current(), woken: false.into() });
    let waker = Waker::from(unpark.clone());
    let started = Instant::now();
    loop {
        if let Poll::Ready(result) = Pin::new(&mut *future).poll(&mut Context::from_waker(&waker)) {
            return Some(result);
        }
        while !unpark.woken.swap(false, Ordering::Acquire) {
            thread::park_timeout(timeout.checked_sub(started.elapsed())?);
        }
    }
}

pub(crate) fn wait<T>(mut future: impl Future<Output = Result<T>> + Unpin) -> Result<T> {
    loop {
        if let Some(result) = wait_for(&mut future, Duration::MAX) {
            return result;
        }
    }
}

/// The blocking iterator of a [`Scan`](crate::Scan) or [`Watch`](crate::Watch). It ends after an error.
#[derive(Debug)]
#[must_use = "iterators do nothing unless consumed"]
pub struct Iter<S>(pub(crate) Option<S>);

impl<T, S: Stream<Item = Result<T>> + Unpin> Iterator for Iter<S> {
    type Item = Result<T>;

    fn next(&mut self) -> Option<Result<T>> {
        wait(self.0.as_mut()?.next().map(Option::transpose))
            .inspect_err(|_| self.0 = None)
            .transpose()
    }
}
