//! A call in flight, with any result type.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use distkv::{Db, Error, Kind, Result};
use serde_json::Value;

/// The result of a call.
pub enum Outcome {
    /// A result, to be compared.
    Value(Value),
    /// A store with a node, to be given a name.
    Node(Db),
    /// A client, to be given a name.
    Client(Db),
}

/// A started call.
pub struct Call(Box<dyn FnOnce() -> Result<Outcome> + Send>);

impl Call {
    /// Starts a future. `convert` converts its result for the script.
    pub fn start<T: Send + 'static>(
        mut future: impl Future<Output = Result<T>> + Unpin + Send + 'static,
        convert: impl FnOnce(T) -> Result<Outcome> + Send + 'static,
    ) -> Call {
        let first = std::pin::pin!(&mut future).poll(&mut Context::from_waker(Waker::noop()));
        Call::blocking(move || match first {
            Poll::Ready(result) => convert(result?),
            Poll::Pending => convert(pollster::block_on(future)?),
        })
    }

    /// Work that runs when the call is waited for.
    pub fn blocking(work: impl FnOnce() -> Result<Outcome> + Send + 'static) -> Call {
        Call(Box::new(work))
    }

    /// Waits for the result.
    ///
    /// # Errors
    /// The call's error.
    pub fn wait(self) -> Result<Outcome> {
        (self.0)()
    }

    /// Drops its future.
    pub fn cancel(&mut self) {
        *self = Call::blocking(|| Err(Error::new(Kind::Cancelled, "the future was dropped")));
    }
}

/// Sets an option only if the script gives it, so that the library's defaults are tested.
pub trait BuilderExt: Sized {
    fn with<T>(self, option: Option<T>, set: impl FnOnce(Self, T) -> Self) -> Self {
        match option {
            Some(value) => set(self, value),
            None => self,
        }
    }

    /// As `with`, for a duration in milliseconds.
    fn ms(self, option: Option<u64>, set: impl FnOnce(Self, Duration) -> Self) -> Self {
        self.with(option.map(Duration::from_millis), set)
    }

    fn flag(self, option: bool, set: impl FnOnce(Self) -> Self) -> Self {
        if option { set(self) } else { self }
    }
}

impl<T> BuilderExt for T {}

/// Converts a value to a JSON result.
///
/// # Errors
/// `Internal` if serialization fails.
pub fn value(value: impl serde::Serialize) -> Result<Outcome> {
    match serde_json::to_value(value) {
        Ok(value) => Ok(Outcome::Value(value)),
        Err(error) => Err(Error::new(Kind::Internal, "cannot serialize the result").because(error)),
    }
}
