//! Lists the quotas, and sets those on sizes.
//!
//! The log entries for sizes can drop exemptions, so a node checks a change against the current quotas before it proposes it.

use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{SetEvictingQuota, SetSizeQuota};
use kvcore_state::metadata::Change;
use kvcore_types::Result;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::admin::access::{commit_everywhere, sync};
use crate::context::Core;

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

pub(super) async fn set_size(
    core: &Core,
    SetSizeQuota { prefix, bytes }: SetSizeQuota,
    timeout: Duration,
) -> Result<()> {
    let started = Instant::now();
    core.options.limits.check_prefix(&prefix)?;
    if bytes.is_some() {
        sync(&core.cluster).await?;
        core.cluster.state().quotas.check_no_exemptions(&prefix)?;
    }
    let change = Change::SizeQuota { prefix: prefix.into(), bytes };
    commit_everywhere(&core.cluster, &change, timeout.saturating_sub(started.elapsed())).await
}

pub(super) async fn set_evicting(
    core: &Core,
    SetEvictingQuota { prefix, bytes, keep, replace }: SetEvictingQuota,
    timeout: Duration,
) -> Result<()> {
    let started = Instant::now();
    let prefix = prefix.to_vec();
    let keep = Vec::from_iter(keep.into_iter().map(Vec::from));
    let by_adapter = !replace;
    // Each process of an application sets it, during one of its requests.
    if by_adapter && core.cluster.state().quotas.has_evicting(&prefix, bytes, &keep) {
        return Ok(());
    }
    sync(&core.cluster).await?;
    let mut quotas = (*core.cluster.state().quotas).clone();
    let keep = quotas.exemptions_with(&prefix, &keep, by_adapter)?;
    // This trial keeps invalid prefixes out of the log.
    quotas.set_evicting(prefix.clone(), bytes, keep.clone(), true)?;
    let change = Change::EvictingQuota { prefix, bytes, keep, replace };
    let timeout = timeout.saturating_sub(started.elapsed());
    match by_adapter {
        true => core.cluster.propose(&change, timeout).await.map(drop),
        false => commit_everywhere(&core.cluster, &change, timeout).await,
    }
}
