//! Writes with an expiry or a fence, and the calls that read and change a key's TTL.

use std::sync::Arc;

use kvcore::api::{self, DeleteOptions, PutOptions, UpdateOptions};

use crate::call::{Cancel, call, call_unless_cancelled};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::lock::Fence;
use crate::many::Change;
use crate::number;
use crate::options::CallOptions;

/// When a key is deleted. At most one field may be set; with none, the key does not expire.
#[derive(Clone, Copy, Debug, uniffi::Record)]
pub struct Expiry {
    /// After this time.
    pub ttl_ms: Option<i64>,
    /// When the lease with this id ends.
    pub lease: Option<i64>,
    /// Keeps the key's current expiry.
    #[uniffi(default = false)]
    pub keep_ttl: bool,
}

impl TryFrom<Expiry> for api::Expiry {
    type Error = api::Error;

    fn try_from(expiry: Expiry) -> api::Result<api::Expiry> {
        let ttl = number::optional_time("ttl", expiry.ttl_ms)?;
        api::Expiry::new(ttl, number::narrow_optional("lease", expiry.lease)?.map(api::LeaseId))?
            .keeping(expiry.keep_ttl)
    }
}

/// The expiry options of an increment or an update.
#[derive(Clone, Copy, Debug, uniffi::Record)]
pub struct TtlOptions {
    /// The TTL.
    pub ttl_ms: Option<i64>,
    /// Whether the key keeps its expiry.
    pub keep_ttl: Option<bool>,
}

impl TryFrom<TtlOptions> for api::TtlOptions {
    type Error = api::Error;

    fn try_from(TtlOptions { ttl_ms, keep_ttl }: TtlOptions) -> api::Result<api::TtlOptions> {
        Ok(api::TtlOptions { ttl: number::optional_time("ttl", ttl_ms)?, keep_ttl })
    }
}

/// A write of a one-shot commit.
#[derive(Clone, Debug, uniffi::Record)]
pub struct Write {
    /// The put or delete.
    pub change: Change,
    /// The expiry of a put.
    pub expiry: Expiry,
}

impl TryFrom<Write> for (api::Change, api::Expiry) {
    type Error = api::Error;

    fn try_from(write: Write) -> api::Result<Self> {
        Ok((write.change.into(), write.expiry.try_into()?))
    }
}

/// The expiry of an existing key.
#[derive(Clone, Copy, Debug, uniffi::Record)]
pub struct Ttl {
    /// The key's revision.
    pub revision: i64,
    /// The time left, rounded up. None: the key does not expire.
    pub remaining_ms: Option<i64>,
    /// Whether the key belongs to a lease.
    pub leased: bool,
}

impl From<api::Ttl> for Ttl {
    fn from(ttl: api::Ttl) -> Ttl {
        Ttl {
            revision: number::to_i64(ttl.revision),
            remaining_ms: ttl.remaining.map(number::milliseconds),
            leased: ttl.leased,
        }
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Like `increment`, for a key that expires.
    #[uniffi::method(default(cancel = None))]
    pub async fn increment_with(
        &self,
        key: Vec<u8>,
        by: i64,
        ttl: TtlOptions,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<i64, CallError> {
        let start = || {
            Ok(self.client.increment(
                key.into(),
                by,
                UpdateOptions { ttl: ttl.try_into()?, call: options.options()? },
            ))
        };
        call_unless_cancelled(cancel, start).await
    }

    /// Sets the value and the expiry of a key, unless the fence's lock is lost. Returns the new revision.
    #[uniffi::method(default(cancel = None))]
    pub async fn put_with(
        &self,
        key: Vec<u8>,
        value: Vec<u8>,
        expiry: Expiry,
        fence: Option<Fence>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<i64, CallError> {
        let expiry = expiry.try_into()?;
        let fence = fence.map(TryInto::try_into).transpose()?;
        let put = || {
            Ok(self.client.put(
                key.into(),
                value.into(),
                PutOptions { call: options.options()?, expiry, fence },
            ))
        };
        Ok(number::to_i64(call_unless_cancelled(cancel, put).await?))
    }

    /// Removes a key, unless the fence's lock is lost. Returns whether it existed.
    #[uniffi::method(default(cancel = None))]
    pub async fn delete_with(
        &self,
        key: Vec<u8>,
        fence: Option<Fence>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<bool, CallError> {
        let fence = fence.map(TryInto::try_into).transpose()?;
        let delete = || {
            Ok(self.client.delete(key.into(), DeleteOptions { call: options.options()?, fence }))
        };
        call_unless_cancelled(cancel, delete).await
    }

    /// The expiry of a key; None if the key is absent.
    #[uniffi::method(default(cancel = None))]
    pub async fn ttl(
        &self,
        key: Vec<u8>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Option<Ttl>, CallError> {
        let ttl = || Ok(self.client.ttl(key.into(), options.options()?));
        Ok(call(cancel, ttl).await?.map(Ttl::from))
    }

    /// Renews a key's TTL, or removes it if `ttl_ms` is None. Returns whether the key exists.
    #[uniffi::method(default(cancel = None))]
    pub async fn set_ttl(
        &self,
        key: Vec<u8>,
        ttl_ms: Option<i64>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<bool, CallError> {
        let ttl = number::optional_time("ttl", ttl_ms)?;
        let set = || Ok(self.client.set_ttl(key.into(), ttl, options.options()?));
        call_unless_cancelled(cancel, set).await
    }
}
