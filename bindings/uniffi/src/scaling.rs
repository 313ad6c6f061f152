//! Changes to the scaling settings, and multi-key calls that are atomic only per partition.

use std::sync::Arc;

use kvcore::api;

use crate::call::{Cancel, call};
use crate::client::ClientHandle;
use crate::error::CallError;
use crate::many::Read;
use crate::number::narrow_optional;
use crate::options::CallOptions;

/// A partial update of `Scaling`. Fields that are None keep their value.
#[derive(Clone, Debug, uniffi::Record)]
pub struct ScalingChange {
    /// 1 to 9.
    #[uniffi(default = None)]
    pub replication_factor: Option<i64>,
    /// Whether partitions split automatically.
    #[uniffi(default = None)]
    pub auto_split: Option<bool>,
    /// 1 MiB to 1 TiB.
    #[uniffi(default = None)]
    pub split_size: Option<i64>,
}

impl ScalingChange {
    /// Converts the settings to the core's types. The core checks their ranges.
    pub(crate) fn rescale(self) -> api::Result<api::Rescale> {
        let mut change = api::Rescale::default();
        change.replication_factor = narrow_optional("replication_factor", self.replication_factor)?;
        change.auto_split = self.auto_split;
        change.split_size = narrow_optional("split_size", self.split_size)?;
        Ok(change)
    }
}

#[uniffi::export]
impl ClientHandle {
    /// Like `get_many`, but only the keys of one current partition share a point-in-time view.
    #[uniffi::method(default(cancel = None))]
    pub async fn get_many_by_partition(
        &self,
        keys: Vec<Vec<u8>>,
        options: CallOptions,
        cancel: Option<Arc<Cancel>>,
    ) -> Result<Vec<Read>, CallError> {
        let keys = keys.into_iter().map(Into::into).collect();
        let read = || Ok(self.client.get_many_by_partition(keys, options.options()?));
        Ok(call(cancel, read).await?.into_iter().map(Read::from).collect())
    }
}
