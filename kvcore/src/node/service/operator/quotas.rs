//! Lists the quotas, and sets those that evict.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::metadata::Change;
use crate::node::context::Core;
use crate::rpc::message::SetEvictingQuota;
use crate::types::Result;

/// All quotas, as the responding node knows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuotaList {
    /// By user.
    pub rates: Vec<RateQuota>,
    /// By prefix.
    pub sizes: Vec<SizeQuota>,
}

/// The limit on a user's request rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RateQuota {
    /// The user.
    pub user: String,
    /// Operations per second on each node.
    pub per_second: u32,
}

/// The limit on a prefix's size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SizeQuota {
    /// The prefix.
    pub prefix: Bytes,
    /// The bytes of keys and values at which it refuses writes or evicts.
    pub limit_bytes: u64,
    /// Its last measured size; `None` before the first measurement.
    pub used_bytes: Option<u64>,
    /// If it evicts: the prefixes that it neither counts nor evicts.
    #[serde(default)]
    pub keep: Option<Vec<Bytes>>,
}

pub(super) fn list(core: &Core) -> QuotaList {
    let state = core.cluster.state();
    let rates = state
        .quotas
        .rates
        .iter()
        .map(|(user, rate)| RateQuota { user: user.clone(), per_second: *rate });
    let sizes = state.quotas.sizes.iter().map(|(prefix, limit)| SizeQuota {
        prefix: prefix.clone().into(),
        limit_bytes: *limit,
        used_bytes: core.quotas.size(prefix),
        keep: (state.quotas.evicting.get(prefix))
            .map(|keep| keep.iter().cloned().map(Bytes::from).collect()),
    });
    QuotaList { rates: rates.collect(), sizes: sizes.collect() }
}

pub(super) async fn set_evicting(
    core: &Core,
    SetEvictingQuota { prefix, bytes, keep, replace }: SetEvictingQuota,
    timeout: Duration,
) -> Result<()> {
    let (prefix, keep) = (prefix.to_vec(), Vec::from_iter(keep.into_iter().map(Vec::from)));
    let before = core.cluster.state().quotas.clone();
    let mut after = (*before).clone();
    after.set_evicting(prefix.clone(), bytes, keep.clone(), true)?;
    let change = Change::EvictingQuota { prefix, bytes, keep, replace };
    match replace {
        true => super::commit_everywhere(&core.cluster, &change, timeout).await,
        // Each process of an application sets it, during one of its requests.
        false if after == *before => Ok(()),
        false => core.cluster.propose(&change, timeout).await.map(drop),
    }
}
