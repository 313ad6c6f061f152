//! The client's key-value operations. Single-key reads are in `direct`.

use std::sync::Arc;

use kvcore::api::{self, BatchOptions, CommitOptions, UpdateOptions};

use crate::call::{Cancel, call, call_unless_cancelled, guard};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::expiry::{Expiry, TtlOptions, Write};
use crate::lock::Fence;
use crate::many::{Change, Changed, Read};
use crate::number;
use crate::options::{CallOptions, ScanOptions};
use crate::scan::ScanHandle;
use crate::transaction::{Check, TransactionHandle};
use crate::update::UpdateHandle;

#[uniffi::export]
impl ClientHandle {
    /// Sets the value of a key, and returns the new revision.
    #[uniffi::method(default(cancel = None))]
    pub async fn put(
        &self,
        key: Vec<u8>,
        value: Vec<u8>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<i64, CallError> {
        let put = || Ok(self.client.put(key.into(), value.into(), options.options()?));
        Ok(number::to_i64(call(cancel, put).await?))
    }

    /// Deletes a key, and returns whether it existed.
    #[uniffi::method(default(cancel = None))]
    pub async fn delete(
        &self,
        key: Vec<u8>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<bool, CallError> {
        call(cancel, || Ok(self.client.delete(key.into(), options.options()?))).await
    }

    /// Reads up to 10,000 keys, at one instant, with one result per key in order.
    #[uniffi::method(default(cancel = None))]
    pub async fn get_many(
        &self,
        keys: Vec<Vec<u8>>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Read>, CallError> {
        let keys = keys.into_iter().map(Into::into).collect();
        let results = call(cancel, || Ok(self.client.get_many(keys, options.options()?))).await?;
        Ok(results.into_iter().map(Read::from).collect())
    }

    /// Applies up to 10,000 unconditional changes and 16 MiB, with one result per change in order. It is atomic, or with
    /// `by_partition` atomic within each partition.
    #[uniffi::method(default(cancel = None))]
    pub async fn batch(
        &self,
        changes: Vec<Change>,
        expiry: Expiry,
        by_partition: bool,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Changed>, CallError> {
        let changes = changes.into_iter().map(Into::into).collect();
        let start = || {
            let expiry = expiry.try_into()?;
            let options = options.options()?;
            Ok(self.client.batch(changes, BatchOptions { call: options, expiry, by_partition }))
        };
        let results = call(cancel, start).await?;
        Ok(results.into_iter().map(Changed::from).collect())
    }

    /// Begins a read-modify-write, which [`UpdateHandle::next`] drives.
    pub fn update(
        &self,
        key: Vec<u8>,
        ttl: TtlOptions,
        options: CallOptions,
    ) -> Result<UpdateHandle, CallError> {
        let update = || {
            Ok(self.client.begin_update(
                key.into(),
                UpdateOptions { ttl: ttl.try_into()?, call: options.options()? },
            ))
        };
        Ok(guard(update).map(UpdateHandle)?)
    }

    /// Begins the first attempt of a transaction. The timeout covers all attempts.
    pub fn begin_transaction(
        &self,
        options: CallOptions,
    ) -> Result<Arc<TransactionHandle>, CallError> {
        Ok(guard(|| self.client.begin_transaction(options.options()?))
            .map(TransactionHandle::new)?)
    }

    /// Applies all writes atomically if all checks hold; one result per write, none of them `Failed`.
    #[uniffi::method(default(cancel = None))]
    pub async fn commit(
        &self,
        checks: Vec<Check>,
        writes: Vec<Write>,
        fence: Option<Fence>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Changed>, CallError> {
        let checks = checks.into_iter().map(TryInto::try_into).collect::<api::Result<_>>()?;
        let writes = writes.into_iter().map(<(api::Change, api::Expiry)>::try_from);
        let (writes, expiries) = writes.collect::<api::Result<_>>()?;
        let fence = fence.map(TryInto::try_into).transpose()?;
        let commit = || {
            Ok(self.client.commit(
                checks,
                writes,
                CommitOptions { call: options.options()?, expiries, fence },
            ))
        };
        let results = call_unless_cancelled(cancel, commit).await?;
        Ok(results.into_iter().map(|changed| Changed::from(Ok(changed))).collect())
    }

    /// Scans a range in key order. No request is sent until the first page is fetched.
    pub fn scan(&self, options: ScanOptions) -> Result<ScanHandle, CallError> {
        Ok(guard(|| self.client.scan(options.options()?).map(ScanHandle))?)
    }
}
