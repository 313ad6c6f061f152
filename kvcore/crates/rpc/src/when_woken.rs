//! Polls a future only after its own wake-up.
//!
//! A connection's task polls all its futures for every packet, although timeouts and stop signals are hardly ever ready.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

pub(super) struct WhenWoken<F> {
    future: Pin<Box<F>>,
    signal: Arc<Signal>,
    /// Wakes `signal`.
    waker: Waker,
}

struct Signal {
    woken: AtomicBool,
    task: AtomicWaker,
}

pub(super) fn when_woken<F: Future>(future: F) -> WhenWoken<F> {
    let signal = Arc::new(Signal { woken: AtomicBool::new(true), task: AtomicWaker::new() });
    WhenWoken { future: Box::pin(future), waker: signal.clone().into(), signal }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        this.signal.task.register(context.waker());
        match this.signal.woken.swap(false, Ordering::AcqRel) {
            true => this.future.as_mut().poll(&mut Context::from_waker(&this.waker)),
            false => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_wake_ups_are_skipped_and_the_latest_task_is_woken() {
        let mut polls = 0;
        let mut timer = Box::pin(tokio::time::sleep(Duration::from_secs(1)));
        let mut future = when_woken(poll_fn(move |context| {
            polls += 1;
            timer.poll_unpin(context).map(|()| polls)
        }));
        assert!((0..10).all(|_| (&mut future).now_or_never().is_none()));
        assert_eq!(future.await, 2);
    }
}
