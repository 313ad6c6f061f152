//! The handle of a scan in progress.

use std::sync::Arc;

use kvcore::api::{self, Scan};

use crate::call::{Cancel, call};
use crate::error::CallError;
use crate::number;

/// All keys of a range, in their order, page by page. Calls wait for each other.
#[derive(uniffi::Object)]
pub struct ScanHandle(Scan);

impl ScanHandle {
    pub(crate) fn new(scan: Scan) -> ScanHandle {
        ScanHandle(scan)
    }
}

/// A key with its value.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Pair {
    /// The key.
    pub key: Vec<u8>,
    /// Its value; empty where only keys are asked for.
    pub value: Vec<u8>,
    /// The revision that wrote it.
    pub revision: i64,
}

impl From<api::Pair> for Pair {
    fn from(pair: api::Pair) -> Pair {
        Pair {
            key: pair.key.into(),
            value: pair.value.into(),
            revision: number::shown(pair.revision),
        }
    }
}

#[uniffi::export]
impl ScanHandle {
    /// The next pairs, up to about a thousand of them; none at the end. After an error, or when given up, it can be
    /// called again and goes on where it was.
    #[uniffi::method(default(cancel = None))]
    pub async fn next(&self, cancel: Option<Arc<Cancel>>) -> Result<Vec<Pair>, CallError> {
        let pairs = call(cancel, || Ok(self.0.next())).await?;
        Ok(pairs.into_iter().map(Pair::from).collect())
    }
}
