//! Measures prefixes in the partitions that this node leads: on request, and regularly for the size quotas.

use std::convert::Infallible;
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message::PrefixSize;
use kvcore_state::partition::{Breakdown, Replica, UsageQuery};
use kvcore_types::Result;
use tokio::time::Instant;

use super::eviction;
use crate::context::ClusterView;
use crate::host::Host;
use crate::quotas::{QuotaUsage, prefix_size};

/// The read budgets of a measurement per node, and the minimum per partition. Each key costs 256 extra bytes.
const REQUEST_BUDGET: u64 = 512 << 20;
const QUOTA_BUDGET: u64 = 64 << 20;
const MIN_BUDGET: u64 = 2 << 20;
/// The shortest pause between measurements for the quotas. Unless many keys were evicted, it is at least this many times
/// as long as the last one took.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 20;
/// How often the members' sizes are summed.
const PERIOD: Duration = Duration::from_millis(250);

/// The local leaders of the current partitions, except new ones that may not have applied all acknowledged writes.
pub(crate) fn leaders(cluster: &ClusterView, host: &Host) -> Vec<Arc<Replica>> {
    let state = cluster.state();
    let replicas = state.table.iter().filter_map(|(partition, _)| host.replica(partition));
    replicas.filter(|replica| replica.group().leads_with_current_state()).collect()
}

/// Measures a prefix in these replicas. With a separator it is for an operator, who gets a larger budget and a flush.
pub(crate) async fn measure(
    cluster: &ClusterView,
    host: &Host,
    replicas: &[Arc<Replica>],
    prefix: Bytes,
    separator: Option<u8>,
) -> Result<Breakdown> {
    let query = query(cluster, replicas.len(), prefix, separator);
    let mut breakdown = Breakdown::default();
    for replica in replicas {
        breakdown = add(host, replica, &query, breakdown).await?;
    }
    Ok(breakdown)
}

/// Measures a prefix in each of these replicas, except those that cannot be read. `None` if there is none.
async fn measure_quota(
    cluster: &ClusterView,
    host: &Host,
    replicas: &[Arc<Replica>],
    prefix: &[u8],
) -> Option<PrefixSize> {
    let query = query(cluster, replicas.len(), Bytes::copy_from_slice(prefix), None);
    let mut parts = Vec::new();
    for replica in replicas {
        let partition = replica.partition();
        match add(host, replica, &query, Breakdown::default()).await {
            Ok(breakdown) => parts.push((partition, breakdown.total().bytes)),
            Err(error) => {
                tracing::debug!(%partition, %error, "cannot measure a prefix that has a quota")
            }
        }
    }
    // To nodes of 0.4.0, a report without partitions is a total that replaces all that they remember.
    (!parts.is_empty()).then(|| prefix_size(prefix, parts))
}

/// Builds the per-replica query, with an equal share of the node's budget.
fn query(
    cluster: &ClusterView,
    replicas: usize,
    prefix: Bytes,
    separator: Option<u8>,
) -> Arc<UsageQuery> {
    let budget = match separator {
        // In memory an estimate costs as much as reading everything, which the memory limit bounds.
        _ if !cluster.state().config.durable => u64::MAX,
        Some(_) => REQUEST_BUDGET,
        None => QUOTA_BUDGET,
    };
    let budget = (budget / replicas.max(1) as u64).max(MIN_BUDGET);
    Arc::new(UsageQuery { prefix, separator, budget, flush: separator.map(|_| Once::new()) })
}

/// Adds a replica's keys to a breakdown.
async fn add(
    host: &Host,
    replica: &Arc<Replica>,
    query: &Arc<UsageQuery>,
    mut breakdown: Breakdown,
) -> Result<Breakdown> {
    let replica = replica.clone();
    let query = query.clone();
    let measure = move || replica.measure_usage(&query, &mut breakdown).map(|()| breakdown);
    host.reads.scans.read(measure).await
}

/// Keeps quota usage current. Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, usage: &QuotaUsage) {
    let mut changes = cluster.metadata.watch();
    loop {
        let quotas = cluster.state().quotas.clone();
        let changed = async {
            while cluster.state().quotas == quotas {
                if changes.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        if quotas.sizes.is_empty() {
            usage.own_sizes.lock().clear();
            usage.update_sizes(&quotas, &cluster.state().table.layout, Vec::new());
        }
        let working =
            futures::future::join(measure_quotas(cluster, host, usage), sum(cluster, host, usage));
        tokio::select! {
            () = changed => usage.reset_changed_rates(&quotas, &cluster.state().quotas),
            (never, _) = working, if !quotas.sizes.is_empty() => match never {},
        }
    }
}

async fn measure_quotas(cluster: &ClusterView, host: &Host, usage: &QuotaUsage) -> Infallible {
    loop {
        let begun = Instant::now();
        let quotas = cluster.state().quotas.clone();
        let replicas = leaders(cluster, host);
        let mut sizes = Vec::new();
        for (prefix, _) in quotas.refusing() {
            sizes.extend(measure_quota(cluster, host, &replicas, prefix).await);
        }
        let mut evicting = eviction::measure(host, &quotas, &replicas).await;
        let publish = |evicting: &[eviction::Measured<'_>]| {
            let all = sizes.iter().cloned().chain(evicting.iter().map(eviction::Measured::size));
            *usage.own_sizes.lock() = all.collect();
            update_sizes(cluster, host, usage);
        };
        publish(&evicting);
        // A change of leaders cuts the pause short.
        let due = Instant::now() + PAUSE_FACTOR * begun.elapsed();
        let led = partitions(&replicas);
        let leaves = cluster.state().table.iter().count();
        let evicted_much = eviction::evict(host, usage, &mut evicting, leaves).await;
        publish(&evicting);
        drop(evicting);
        drop(replicas);
        tokio::time::sleep(PAUSE).await;
        if evicted_much {
            // The rest of the pause grows with the prefix, so a steady writer would add more in each one.
            continue;
        }
        while Instant::now() < due && partitions(&leaders(cluster, host)) == led {
            tokio::time::sleep(PERIOD).await;
        }
    }
}

/// The numbers of the replicas' partitions.
pub(crate) fn partitions(replicas: &[Arc<Replica>]) -> Vec<u16> {
    replicas.iter().map(|replica| replica.partition().0).collect()
}

async fn sum(cluster: &ClusterView, host: &Host, usage: &QuotaUsage) -> Infallible {
    loop {
        update_sizes(cluster, host, usage);
        tokio::time::sleep(PERIOD).await;
    }
}

fn update_sizes(cluster: &ClusterView, host: &Host, usage: &QuotaUsage) {
    usage.keep_own_sizes(
        &leaders(cluster, host).iter().map(|replica| replica.partition()).collect(),
    );
    let others = cluster
        .peer_health
        .lock()
        .values()
        .flat_map(|report| report.prefix_sizes.clone())
        .collect();
    let state = cluster.state();
    usage.update_sizes(&state.quotas, &state.table.layout, others);
}
