//! A call in flight, with any result type.

use std::sync::Arc;
use std::time::Duration;

use kvcore::api::{Client, Error, Kind, Node, Op, Result, Scan};
use serde_json::{Value, json};

use crate::value::shown;

/// What a call came to.
pub enum Outcome {
    /// A result, to be compared.
    Value(Value),
    /// A node, to be given a name.
    Node(Node),
    /// A client, to be given a name.
    Client(Client),
}

/// A call that has begun.
pub struct Call {
    wait: Box<dyn FnOnce() -> Result<Outcome> + Send>,
    cancel: Box<dyn Fn() + Send>,
}

impl Call {
    /// An operation, and what its result is to a script.
    pub fn of<T: Send + 'static>(
        op: Op<T>,
        show: impl FnOnce(T) -> Result<Outcome> + Send + 'static,
    ) -> Call {
        let op = Arc::new(op);
        let same = Arc::clone(&op);
        let wait = move || match op.wait_for(Duration::MAX) {
            Some(result) => show(result?),
            None => Err(Error::internal("a call took a year")),
        };
        Call { wait: Box::new(wait), cancel: Box::new(move || same.cancel()) }
    }

    /// Something that is done by whoever waits for it.
    pub fn blocking(work: impl FnOnce() -> Result<Outcome> + Send + 'static) -> Call {
        Call { wait: Box::new(work), cancel: Box::new(|| ()) }
    }

    /// The pairs, or keys, of a running scan: all of them, or as many as are to be taken.
    pub fn scan(scan: Result<Scan>, keys_only: bool, take: Option<usize>) -> Call {
        Call::blocking(move || {
            let (scan, take) = (scan?, take.unwrap_or(usize::MAX));
            let mut taken = Vec::new();
            while taken.len() < take {
                let pairs = scan.next().wait()?;
                if pairs.is_empty() {
                    break;
                }
                taken.extend(pairs.into_iter().take(take - taken.len()).map(
                    |pair| match keys_only {
                        true => shown(&pair.key),
                        false => json!([shown(&pair.key), shown(&pair.value)]),
                    },
                ));
            }
            Ok(Outcome::Value(taken.into()))
        })
    }

    /// Waits for the result.
    ///
    /// # Errors
    /// The call's own.
    pub fn wait(self) -> Result<Outcome> {
        (self.wait)()
    }

    /// Cancels it, unless it is over.
    pub fn cancel(&self) {
        (self.cancel)();
    }
}

/// Whatever serializes, as a result.
///
/// # Errors
/// `Internal` if it does not.
pub fn value(value: impl serde::Serialize) -> Result<Outcome> {
    match serde_json::to_value(value) {
        Ok(value) => Ok(Outcome::Value(value)),
        Err(error) => Err(Error::new(Kind::Internal, "a result is no JSON").because(error)),
    }
}
