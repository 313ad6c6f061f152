//! The futures that calls return. Their methods set options, which have no effect after the first poll.
//!
//! You rarely need to name these types.

#[macro_use]
mod define;
mod backup;
mod coordination;
mod data;

use std::time::Duration;

pub use backup::*;
pub use coordination::*;
pub use data::*;
pub(crate) use define::{expiry_options, options, range_options, read_options};
use kvcore::api::{CallOptions, Op};

use crate::lazy::{Lazy, run};

future! {
    /// A call without options.
    Pending[T](()) -> T
}

future! {
    /// A call whose only option is its timeout.
    Call[T](CallOptions) -> T
}

impl<T> Call<T> {
    timeout_option!(self.0.options);
}

impl Pending<()> {
    /// Wraps an operation that has already started. Only for waits without side effects.
    pub(crate) fn started(op: Op<()>) -> Self {
        let running = run(op);
        Pending(Lazy::new(|()| running))
    }
}
