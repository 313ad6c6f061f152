//! The busiest users, clients and keys, from a sample on every node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::{SampleRequests, operate::Action};
use kvcore_types::{Error, Result};
use serde::{Deserialize, Serialize};

use super::gather::{Coverage, gather};
use super::{MAX_ROWS, rows};
use crate::context::Core;
use crate::quotas::Limited;

const PERIODS_MS: std::ops::RangeInclusive<u32> = 100..=60_000;

/// The operations of a period, per second. An operation is one key of a request, or one page of a scan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Top {
    /// All operations.
    pub per_second: f64,
    /// The busiest users. Empty without access control.
    pub users: Vec<BusyCaller>,
    /// The busiest clients, named as in [`ClientConnection`](super::clients::ClientConnection).
    pub clients: Vec<BusyCaller>,
    /// The busiest keys.
    pub keys: Vec<BusyKey>,
    /// The users whose rate quota has refused a request in the last minute.
    #[serde(default)]
    pub refused_users: BTreeSet<String>,
    /// The prefixes whose size quota has done so.
    #[serde(default)]
    pub refused_prefixes: BTreeSet<Bytes>,
    /// The nodes missing from the report.
    pub coverage: Coverage,
}

/// A user or a client in a [`Top`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyCaller {
    /// Its name.
    pub name: String,
    /// A client's user.
    pub user: Option<String>,
    /// Its operations.
    pub per_second: f64,
}

/// A key in a [`Top`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyKey {
    /// Its first 256 bytes.
    pub key: Bytes,
    /// Its reads, and the scans that start at it.
    pub reads_per_second: f64,
    /// All other operations on it.
    pub writes_per_second: f64,
}

/// Rates that are being summed.
#[derive(Default)]
struct Sums {
    all: f64,
    users: BTreeMap<(String, Option<String>), f64>,
    clients: BTreeMap<(String, Option<String>), f64>,
    keys: BTreeMap<Bytes, (f64, f64)>,
    refused_users: BTreeSet<String>,
    refused_prefixes: BTreeSet<Bytes>,
}

impl Sums {
    fn add_key(&mut self, key: Bytes, reads: f64, writes: f64) {
        let sums = self.keys.entry(key).or_default();
        *sums = (sums.0 + reads, sums.1 + writes);
    }

    fn into_top(self, rows: usize, coverage: Coverage) -> Top {
        let callers = |sums: BTreeMap<_, f64>| {
            let all = sums.into_iter().map(|((name, user), per_second)| BusyCaller {
                name,
                user,
                per_second,
            });
            largest(all, rows, |caller| caller.per_second)
        };
        let keys = (self.keys.into_iter()).map(|(key, (reads_per_second, writes_per_second))| {
            BusyKey { key, reads_per_second, writes_per_second }
        });
        let keys = largest(keys, rows, |key| key.reads_per_second + key.writes_per_second);
        Top {
            per_second: self.all,
            users: callers(self.users),
            clients: callers(self.clients),
            keys,
            refused_users: self.refused_users,
            refused_prefixes: self.refused_prefixes,
            coverage,
        }
    }
}

fn largest<T>(all: impl Iterator<Item = T>, rows: usize, rate: fn(&T) -> f64) -> Vec<T> {
    let mut all = Vec::from_iter(all);
    all.sort_by(|a, b| rate(b).total_cmp(&rate(a)));
    all.truncate(rows);
    all
}

pub(super) async fn local(core: &Core, request: SampleRequests) -> Result<Top> {
    if !PERIODS_MS.contains(&request.duration_ms) {
        return Err(Error::invalid_argument("the period of a sample must be 0.1 to 60 seconds"));
    }
    let period = Duration::from_millis(request.duration_ms.into());
    let sample = core.sampler.take(period).await?;
    let mut sums = Sums { all: sample.seen as f64 / period.as_secs_f64(), ..Sums::default() };
    let rate = sums.all / sample.kept.len().max(1) as f64;
    let mut names = BTreeMap::new();
    for sampled in sample.kept {
        let origin = &sampled.origin;
        let user = sampled.origin.user.as_deref().map(String::from);
        let address = origin.connection.as_ref().map(|connection| connection.address());
        let client = names.entry(address).or_insert_with(|| origin.client_name()).clone();
        *sums.clients.entry((client, user.clone())).or_default() += rate;
        if let Some(user) = user {
            *sums.users.entry((user, None)).or_default() += rate;
        }
        if !sampled.key.is_empty() {
            let reads = if sampled.is_read { rate } else { 0.0 };
            sums.add_key(sampled.key.into(), reads, rate - reads);
        }
    }
    for limited in core.quotas.recent_refusals() {
        match limited {
            Limited::User(user) => sums.refused_users.insert(user.to_string()),
            Limited::Prefix(prefix) => sums.refused_prefixes.insert(prefix.into()),
        };
    }
    // More rows than wanted, because a caller's operations are spread over the nodes.
    Ok(sums.into_top(MAX_ROWS.min(10 * rows(request.limit)), Coverage::default()))
}

pub(super) async fn merged(core: &Core, request: SampleRequests, timeout: Duration) -> Result<Top> {
    let (parts, coverage) = gather::<Top>(core, Action::Sample(request), timeout).await?;
    let mut sums = Sums::default();
    for part in parts {
        sums.all += part.per_second;
        sums.refused_users.extend(part.refused_users);
        sums.refused_prefixes.extend(part.refused_prefixes);
        for (sums, callers) in [(&mut sums.users, part.users), (&mut sums.clients, part.clients)] {
            callers.into_iter().for_each(|caller| {
                *sums.entry((caller.name, caller.user)).or_default() += caller.per_second
            });
        }
        part.keys.into_iter().for_each(|rates| {
            sums.add_key(rates.key, rates.reads_per_second, rates.writes_per_second)
        });
    }
    Ok(sums.into_top(rows(request.limit), coverage))
}
