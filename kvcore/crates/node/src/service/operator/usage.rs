//! Keys and bytes by sub-prefix.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{MeasureUsage, operate::Action};
use kvcore_state::partition::{Amount, Breakdown};
use kvcore_types::Result;
use serde::{Deserialize, Serialize};

use super::gather::{Coverage, gather_from_leaders};
use super::{MAX_ROWS, rows};
use crate::context::Core;
use crate::replicas::usage::{leaders, measure, partitions};

/// The keys and bytes under a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The largest sub-prefixes, by bytes. The prefix itself stands for the keys without a further separator.
    pub prefixes: Vec<PrefixUsage>,
    /// The usage outside the listed sub-prefixes.
    pub other: Amount,
    /// The total usage.
    pub total: Amount,
    /// Whether there were too many keys or sub-prefixes for exact figures.
    pub estimated: bool,
    /// The nodes and partitions missing from the report.
    pub coverage: Coverage,
}

/// One row of a [`Usage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// The whole prefix.
    pub prefix: Bytes,
    /// Its keys and bytes.
    pub amount: Amount,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    named: Vec<(Vec<u8>, Amount)>,
    other: Amount,
    estimated: bool,
    partitions: Vec<u16>,
}

pub(super) async fn local(core: &Core, request: MeasureUsage) -> Result<Part> {
    let _guard = core.inspecting.lock().await;
    let replicas = leaders(&core.cluster, &core.host);
    let separator = Some(request.separator as u8);
    let mut found =
        measure(&core.cluster, &core.host, &replicas, request.prefix, separator).await?;
    let estimated = found.keep_largest(MAX_ROWS) | found.estimated;
    Ok(Part {
        named: found.named.into_iter().collect(),
        other: found.other,
        estimated,
        partitions: partitions(&replicas),
    })
}

pub(super) async fn merged(core: &Core, request: MeasureUsage, timeout: Duration) -> Result<Usage> {
    core.options.limits.check_prefix(&request.prefix)?;
    let (parts, coverage) =
        gather_from_leaders::<Part>(core, Action::Usage(request.clone()), timeout, |part| {
            &part.partitions
        })
        .await?;
    let mut all = Breakdown::default();
    for part in parts {
        part.named.iter().for_each(|(name, amount)| all.add(name, *amount));
        all.other += part.other;
        all.estimated |= part.estimated;
    }
    all.keep_largest(rows(request.limit));
    let row = |(name, amount): (&Vec<u8>, &Amount)| PrefixUsage {
        prefix: [&request.prefix[..], name].concat().into(),
        amount: *amount,
    };
    let mut prefixes = Vec::from_iter(all.named.iter().map(row));
    prefixes.sort_by_key(|row| Reverse(row.amount.bytes));
    Ok(Usage { prefixes, other: all.other, total: all.total(), estimated: all.estimated, coverage })
}
