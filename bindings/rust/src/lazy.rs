//! Turns the core's operations, which start at once and outlive their handles, into ordinary futures.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use kvcore::api::{Error, Kind, Op, Result, Scoped};

pub(crate) fn run<T: Send + 'static>(op: Op<T>) -> Scoped<T> {
    Scoped::new(op)
}

type Start<'a, T, O> = Box<dyn FnOnce(O) -> BoxFuture<'a, Result<T>> + Send + 'a>;

/// A call whose options can be changed until it is first polled.
pub(crate) struct Lazy<'a, T, O> {
    pub(crate) options: O,
    start: Option<Start<'a, T, O>>,
    running: Option<BoxFuture<'a, Result<T>>>,
}

impl<'a, T, O: Default> Lazy<'a, T, O> {
    pub(crate) fn new<F>(start: impl FnOnce(O) -> F + Send + 'a) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'a,
    {
        let start: Start<'a, T, O> = Box::new(|options| Box::pin(start(options)));
        Lazy { options: O::default(), start: Some(start), running: None }
    }

    /// Gives the call its own clone of a handle, which keeps the store open.
    pub(crate) fn on<H, F>(handle: &H, start: impl FnOnce(H, O) -> F + Send + 'a) -> Self
    where
        H: Clone + Send + 'a,
        F: Future<Output = Result<T>> + Send + 'a,
    {
        let handle = handle.clone();
        Lazy::new(|options| start(handle, options))
    }
}

impl<T, O: Default + Unpin> Future for Lazy<'_, T, O> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        if let Some(start) = self.start.take() {
            self.running = Some(start(std::mem::take(&mut self.options)));
        }
        let Some(running) = &mut self.running else {
            let message = "this call has already returned its result; make a new call";
            return Poll::Ready(Err(Error::new(Kind::InvalidArgument, message)));
        };
        let result = ready!(running.as_mut().poll(context));
        self.running = None;
        Poll::Ready(result)
    }
}
