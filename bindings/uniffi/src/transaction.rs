//! The handle of one transaction attempt, and the checks of a one-shot commit.

use std::sync::Arc;

use kvcore::api::{self, Bytes, Transaction};

use crate::call::{Cancel, call, call_unless_cancelled, guard};
use crate::error::CallError;
use crate::expiry::{Expiry, TtlOptions};
use crate::job::JobHandle;
use crate::lock::Fence;
use crate::number;
use crate::options::ScanOptions;

/// A condition of a one-shot commit.
#[derive(Clone, Debug, uniffi::Enum)]
pub enum Check {
    /// The key has this revision.
    Revision {
        /// The key.
        key: Vec<u8>,
        /// The revision; 0 for an absent key.
        revision: i64,
    },
    /// The range holds no keys except those that revision checks of the same commit name.
    Range {
        /// Inclusive.
        start: Vec<u8>,
        /// Exclusive. None: unbounded.
        end: Option<Vec<u8>>,
    },
    /// A range check for all keys with a prefix.
    Prefix {
        /// The prefix.
        prefix: Vec<u8>,
    },
}

impl TryFrom<Check> for api::Check {
    type Error = api::Error;

    fn try_from(check: Check) -> api::Result<api::Check> {
        Ok(match check {
            Check::Revision { key, revision } => {
                api::Check::revision(Bytes::from(key), number::narrow("revision", revision)?)
            }
            Check::Range { start, end } => {
                api::Check::range(Bytes::from(start), end.map(Bytes::from))
            }
            Check::Prefix { prefix } => api::Check::prefix(Bytes::from(prefix)),
        })
    }
}

/// A pair that a transaction scanned.
#[derive(Clone, Debug, uniffi::Record)]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// Its value; empty in a keys-only scan.
    pub value: Vec<u8>,
}

/// One attempt of a transaction. The host language runs the retry loop.
#[derive(uniffi::Object)]
pub struct TransactionHandle(pub(crate) Transaction);

impl TransactionHandle {
    pub(crate) fn new(attempt: Transaction) -> Arc<TransactionHandle> {
        Arc::new(TransactionHandle(attempt))
    }

    /// Converts an argument of a write. If that fails, the other writes must not commit either.
    pub(crate) fn convert_or_fail<T>(
        &self,
        argument: impl TryInto<T, Error = api::Error>,
    ) -> api::Result<T> {
        argument
            .try_into()
            .inspect_err(|error| self.0.fail(api::Error::new(error.kind(), error.to_string())))
    }
}

#[uniffi::export]
impl TransactionHandle {
    /// The value of a key; None if it is absent.
    #[uniffi::method(default(cancel = None))]
    pub async fn get(
        &self,
        key: Vec<u8>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Vec<u8>>, CallError> {
        Ok(call(cancel, || Ok(self.0.get(key.into()))).await?.map(Into::into))
    }

    /// The values of many keys, in their order.
    #[uniffi::method(default(cancel = None))]
    pub async fn get_many(
        &self,
        keys: Vec<Vec<u8>>,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Option<Vec<u8>>>, CallError> {
        let keys = keys.into_iter().map(Into::into).collect();
        let values = call(cancel, || Ok(self.0.get_many(keys))).await?;
        Ok(values.into_iter().map(|value| value.map(Into::into)).collect())
    }

    /// All pairs of a range.
    #[uniffi::method(default(cancel = None))]
    pub async fn scan(
        &self,
        options: ScanOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<KeyValue>, CallError> {
        let pairs = call(cancel, || Ok(self.0.scan(options.options()?))).await?.into_iter();
        Ok(pairs.map(|(key, value)| KeyValue { key: key.into(), value: value.into() }).collect())
    }

    /// Buffers a put.
    pub fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), CallError> {
        Ok(guard(|| self.0.put(key.into(), value.into(), api::Expiry::Never))?)
    }

    /// Buffers a put of a key that expires.
    pub fn put_with(&self, key: Vec<u8>, value: Vec<u8>, expiry: Expiry) -> Result<(), CallError> {
        Ok(guard(|| self.0.put(key.into(), value.into(), self.convert_or_fail(expiry)?))?)
    }

    /// Reads an integer, buffers its sum with `by` and returns that.
    #[uniffi::method(default(cancel = None))]
    pub async fn increment(
        &self,
        key: Vec<u8>,
        by: i64,
        ttl: TtlOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<i64, CallError> {
        call(cancel, || Ok(self.0.increment(key.into(), by, self.convert_or_fail(ttl)?))).await
    }

    /// Buffers an addition to an integer.
    pub fn add(&self, key: Vec<u8>, amount: i64) -> Result<(), CallError> {
        Ok(guard(|| self.0.add(key.into(), amount))?)
    }

    /// Makes the commit depend on a lock.
    pub fn fence(&self, fence: Fence) -> Result<(), CallError> {
        Ok(guard(|| self.0.fence(self.convert_or_fail(fence)?))?)
    }

    /// Buffers a delete.
    pub fn delete(&self, key: Vec<u8>) -> Result<(), CallError> {
        Ok(guard(|| self.0.delete(key.into()))?)
    }

    /// Buffers a new job, and returns its id.
    pub fn enqueue(
        &self,
        queue: Vec<u8>,
        value: Vec<u8>,
        delay_ms: i64,
    ) -> Result<String, CallError> {
        let delay =
            number::time("delay", delay_ms).inspect_err(|error| self.0.fail(error.duplicate()))?;
        Ok(guard(|| self.0.enqueue(queue.into(), value.into(), delay))?)
    }

    /// Buffers the acknowledgement of a job.
    pub fn ack(&self, job: &JobHandle) -> Result<(), CallError> {
        Ok(guard(|| self.0.ack(&job.0))?)
    }

    /// Makes the commit fail, after a write that the wrapper has rejected itself.
    pub fn refuse_write(&self, too_large: bool, message: String) {
        let kind = if too_large { api::Kind::TooLarge } else { api::Kind::InvalidArgument };
        self.0.fail(api::Error::new(kind, message));
    }

    /// Commits. Returns the next attempt after a conflict, otherwise None.
    #[uniffi::method(default(cancel = None))]
    pub async fn commit(
        &self,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Arc<TransactionHandle>>, CallError> {
        Ok(call_unless_cancelled(cancel, || Ok(self.0.finish(true)))
            .await?
            .map(TransactionHandle::new))
    }

    /// Ends the attempt after its body failed. Returns the next attempt if the reads were inconsistent.
    #[uniffi::method(default(cancel = None))]
    pub async fn abort(
        &self,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Arc<TransactionHandle>>, CallError> {
        Ok(call(cancel, || Ok(self.0.abort())).await?.map(TransactionHandle::new))
    }

    /// Ends the attempt without a network call, if it has not ended. Later calls fail with `Closed`.
    pub fn discard(&self) {
        self.0.close();
    }
}
