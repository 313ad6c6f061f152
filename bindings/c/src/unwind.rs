//! Catches panics, so that none unwinds into C.
//!
//! The closures are unwind-safe because they share only non-poisoning locks and slots that change in one step.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use kvcore::api::{Error, Result};

/// Runs `work`, and converts a panic to an `Internal` error.
pub(crate) fn catch<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|payload| Err(panic_error(payload.as_ref())))
}

/// Runs an export that cannot report errors, such as an accessor or destructor. Returns `default` on panic.
pub(crate) fn catch_or<T>(default: T, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(default)
}

fn panic_error(payload: &(dyn Any + Send)) -> Error {
    let text = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no text");
    Error::internal("a call panicked").with("panic", text)
}
