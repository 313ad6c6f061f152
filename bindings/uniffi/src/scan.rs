//! The handle of a scan in progress.

use std::sync::Arc;

use kvcore::api::{self, Scan};

use crate::call::{Cancel, call};
use crate::error::CallError;
use crate::number;

/// A paged scan of a range in key order. Concurrent calls are serialized.
#[derive(uniffi::Object)]
pub struct ScanHandle(pub(crate) Scan);

/// A key with its value.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Pair {
    /// The key.
    pub key: Vec<u8>,
    /// Its value; empty in a keys-only scan.
    pub value: Vec<u8>,
    /// The revision that wrote it.
    pub revision: i64,
}

impl From<api::Pair> for Pair {
    fn from(pair: api::Pair) -> Pair {
        Pair {
            key: pair.key.into(),
            value: pair.value.into(),
            revision: number::to_i64(pair.revision),
        }
    }
}

#[uniffi::export]
impl ScanHandle {
    /// The next page, of up to about 1,000 pairs; empty at the end. After an error or a cancellation, another call
    /// resumes at the same position.
    #[uniffi::method(default(cancel = None))]
    pub async fn next(&self, cancel: Option<Arc<Cancel>>) -> Result<Vec<Pair>, CallError> {
        let pairs = call(cancel, || Ok(self.0.next())).await?;
        Ok(pairs.into_iter().map(Pair::from).collect())
    }
}
