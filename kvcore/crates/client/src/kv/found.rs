//! The result of a get, from a node or from the cache.

use bytes::Bytes;
use kvcore_rpc::message;
use kvcore_types::{Consistency, Result, Revision};

use crate::batching::read_queue::ReadResult;
use crate::operations::unexpected;

/// The result of a get.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    /// The value with its revision; `None` if the key is absent.
    pub value: Option<(Bytes, Revision)>,
    /// The consistency of the read: as requested, or stronger.
    pub consistency: Consistency,
}

impl Found {
    /// Converts the result of a batched get.
    ///
    /// # Errors
    /// `Internal` if the result is not that of a get.
    pub fn of(result: ReadResult) -> Result<Found> {
        match result {
            ReadResult::Value(value) => found(value),
            ReadResult::Page(_) => Err(unexpected()),
        }
    }
}

pub(crate) fn found(value: message::Value) -> Result<Found> {
    let consistency = Consistency::from_number(value.consistency)?;
    let value = value.found.then_some((value.value, value.revision));
    Ok(Found { value, consistency })
}
