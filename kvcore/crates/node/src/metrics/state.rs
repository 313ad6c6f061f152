//! Metrics that are read from the node's state at each scrape, and so cost nothing in between.

use std::sync::atomic::Ordering;

use kvcore_raft::Group;
use kvcore_state::partition::Replica;
use prometheus::{Counter, Gauge, Opts, Registry, Result};

use crate::admin::status;
use crate::admin::voters::Voters;
use crate::context::{ClusterView, Core};
use crate::health::report;
use crate::host::Host;
use crate::pinned_views::Purpose;

/// Samples the node. Blocks.
pub(super) fn sample(core: Option<&Core>, ready: bool) -> Result<Registry> {
    let registry = Registry::new();
    let add = |options: Opts, value: u64| {
        let options = options.namespace("distkv");
        if options.name.ends_with("_total") {
            let counter = Counter::with_opts(options)?;
            counter.inc_by(value as f64);
            return registry.register(Box::new(counter));
        }
        let gauge = Gauge::with_opts(options)?;
        gauge.set(value as f64);
        registry.register(Box::new(gauge))
    };
    add(Opts::new("ready", "Whether the node is ready for traffic."), ready.into())?;
    let Some(core) = core else { return Ok(registry) };
    registry.register(Box::new(core.disk.storage.sync_seconds.clone()))?;
    core.host.local_reads.register(&registry)?;

    let status = status::report(&core.cluster, &core.host, &core.disk).status;
    let own = report::local_health(&core.cluster, &core.host, &core.disk);
    let state = core.cluster.state();
    let info = Opts::new("node_info", "The node's identity and version.");
    add(
        info.const_label("node", &status.node)
            .const_label("cluster_id", &status.cluster)
            .const_label("version", &status.version),
        1,
    )?;
    let help =
        "The largest difference between the wall clocks of this node and those that it reaches.";
    let skew = Gauge::new("distkv_clock_skew_seconds", help)?;
    skew.set(core.cluster.clock_skew.lock().as_secs_f64());
    registry.register(Box::new(skew))?;
    if let Some(archive) = &core.cluster.process.archive {
        let help = "The archive has every write that was acknowledged this long ago; infinite while that is unknown.";
        let lag = Gauge::new("distkv_archive_lag_seconds", help)?;
        lag.set(archive.lag().map_or(f64::INFINITY, |lag| lag.as_secs_f64()));
        registry.register(Box::new(lag))?;
    }
    let tls = core.cluster.pool.security().tls.as_ref();
    let connections = core.cluster.pool.connections();
    let (expiry, ca_expiry) = tls.map(|tls| tls.expiry()).unwrap_or_default();
    let count = |number: usize| Some(number as u64);
    let reachable =
        core.cluster.reachable().iter().filter(|node| state.members.contains_key(node)).count();
    let replicas = core.host.replicas();
    let sum = |of: &dyn Fn(&Replica) -> u64| Some(replicas.iter().map(|replica| of(replica)).sum());
    let led = |of: &dyn Fn(&Replica) -> usize| {
        sum(&|replica| if replica.group().leads() { of(replica) as u64 } else { 0 })
    };
    super::queues::sample(&registry, &replicas)?;
    let groups = Voters::all(&state, &core.cluster.metadata.group().voters().voters);
    let routable = core.cluster.routable();
    let tolerated = groups
        .iter()
        .map(|group| group.failures_tolerated(|replica| routable.contains(&replica.node)))
        .min();
    let zone_dependent = groups.iter().filter_map(|group| group.critical_zone(&state)).count();
    let machine_dependent =
        groups.iter().filter_map(|group| group.on_critical_machine(&state)).count();
    #[rustfmt::skip]
    let table = [
        ("members", count(state.unreplaced().count()), "Members of the cluster, without dead ones that hold no replica."),
        ("members_reachable", count(reachable), "Members that this node is connected to, itself included."),
        ("feature_level", Some(state.level.into()), "The cluster's feature level."),
        ("metadata_has_leader", Some(core.cluster.metadata.group().has_working_leader().into()), "Whether this node sees a metadata leader."),
        ("partitions", Some(status.partitions.into()), "Partitions of the cluster."),
        ("partitions_unavailable", count(status.leaderless), "Partitions for which this node reaches no leader with a quorum."),
        ("partitions_under_replicated", count(under_replicated(&core.cluster)), "Partitions with fewer reachable replicas than they should have."),
        ("failures_tolerated", tolerated.and_then(count), "How many more nodes may fail before some group has no quorum."),
        ("groups_dependent_on_one_zone", count(zone_dependent), "Partitions, and the metadata group, that have several voters in one zone and no quorum without it."),
        ("groups_dependent_on_one_machine", count(machine_dependent), "Partitions, and the metadata group, that have several voters on one machine and no quorum without it."),
        ("replicas", count(status.replicas), "Replicas on this node."),
        ("replicas_lagging", count(status.lagging), "Replicas of this node that are missing, stopped or behind."),
        ("replicas_corrupt", count(status.damaged), "Corrupt replicas of this node that await replacement."),
        ("replica_lag_entries", Some(lag(&core.host)), "The most log entries that a follower of a leader on this node lacks."),
        ("leaders", count(status.leaders), "Partitions that this node leads."),
        ("read_leases", sum(&|replica| replica.local_reads.has_lease().into()), "Partitions for which this node holds a read lease as a follower."),
        ("cache_leases", sum(&|replica| replica.cache_leases.count() as u64), "Leases that the read caches of other processes hold from this node's leaders."),
        ("leader_changes_total", Some(core.counters.elections_won.load(Ordering::Relaxed)), "Times that this node became the leader of a group."),
        ("workers_busy_percent", Some(core.host.cpu.lock().busy_percent.into()), "How much of the last seconds this node's worker threads ran or waited for a core."),
        ("moves", count(status.moves), "Replica moves in progress in the cluster."),
        ("splits", count(state.scale.splits.len()), "Partition splits in progress in the cluster."),
        ("transactions_prepared", count(core.host.replicas().iter().map(|replica| replica.prepared_transactions()).sum()), "Transactions that hold locks, summed over this node's replicas."),
        ("transaction_lock_waits_total", Some(core.service.outbox.contended.load(Ordering::Relaxed)), "Times that a commit coordinated here waited for other transactions."),
        ("transaction_recoveries_total", Some(core.service.outbox.recoveries.load(Ordering::Relaxed)), "Times that a leader here acted on a transaction that was unfinished for 250 ms."),
        ("keys_expired_total", Some(core.service.host.expiry.deleted()), "Keys that leaders here have deleted because their TTL or lease was over."),
        ("leases", led(&Replica::leases), "Leases in the partitions that this node leads."),
        ("leases_expired_total", Some(core.service.leases_expired.load(Ordering::Relaxed)), "Leases that leaders here have ended because they were not renewed."),
        ("lock_waiters", led(&Replica::lock_waiters), "Requests that wait here for a lock or an election."),
        ("key_group_rules", Some(state.key_groups.rules.version().into()), "Rules for key groups, including the one of queues."),
        ("key_group_declarations", Some(state.key_groups.declaration.is_some().into()), "Rules that are being declared."),
        ("watch_subscriptions", led(&|replica| replica.watch_counts().0), "Keys and prefixes whose changes are journaled, summed over the partitions that this node leads."),
        ("watch_polls", led(&|replica| replica.watch_counts().1), "Requests that wait here for changes. Each serves up to 256 watches."),
        ("watch_journal_bytes", sum(&|replica| replica.watch_counts().2), "Size of the history kept for watches in this node's replicas."),
        ("backups_in_progress", count(core.backups.count(Purpose::Backup)), "Backups for which this node holds views."),
        ("open_snapshots", count(core.backups.count(Purpose::Snapshots)), "Instants for which this node holds views, because programs read them as snapshots."),
        ("last_backup_timestamp_seconds", Some(core.cluster.last_backup_ms().unwrap_or(0) / 1000), "When the last complete backup was taken; 0 if none is recorded."),
        ("size_quotas_reached", count(core.quotas.exceeded(&state.quotas)), "Prefixes that refuse writes because of their size quota."),
        ("keys_evicted_total", Some(core.quotas.evicted.load(Ordering::Relaxed)), "Keys that leaders here have evicted for size quotas."),
        ("scrub_bytes_total", Some(core.counters.scrub_bytes.load(Ordering::Relaxed)), "Bytes that the background scrub has checked."),
        ("scrub_passes_total", Some(core.counters.scrub_passes.load(Ordering::Relaxed)), "Passes of the scrub over all replicas of this node."),
        ("scrub_errors_total", Some(core.counters.scrub_errors.load(Ordering::Relaxed)), "Times that the scrub found a replica or the metadata corrupt or unreadable."),
        ("snapshot_received_bytes_total", Some(status.snapshot_bytes_received), "Bytes of snapshots received."),
        ("data_bytes", Some(own.bytes), "Approximate size of this node's replicas; on disk, of what has been flushed."),
        ("wal_bytes", core.disk.storage.wal_bytes(), "Disk space taken by the WAL, preallocated segments included."),
        ("disk_free_bytes", own.room, "Free space for the data directory, without the reserve."),
        ("disk_full", Some(status.full.into()), "Whether the node refuses writes for lack of disk space."),
        ("disk_stalled", Some(own.stalled.into()), "Whether the disk has stopped completing log writes."),
        ("task_restarts_total", Some(core.cluster.pool.restarts().total()), "Restarts of background tasks and replicas after a panic, and of the storage after a failure."),
        ("memory_limit_bytes", Some(core.options.storage.memory_limit), "The memory_limit setting."),
        ("process_resident_memory_bytes", resident_memory(), "Resident memory of the process, the host program included."),
        ("connections", count(connections.0), "Open incoming connections."),
        ("plaintext_connections", count(connections.1), "Open incoming connections without TLS."),
        ("certificate_expiry_timestamp_seconds", expiry, "When the node's certificate chain expires."),
        ("ca_expiry_timestamp_seconds", ca_expiry, "When the first certificate of the CA bundle expires."),
        ("tls_reload_failed", tls.map(|tls| tls.reload_failed().into()), "Whether the TLS files on disk were rejected."),
    ];
    for (name, value, help) in table {
        value.map_or(Ok(()), |value| add(Opts::new(name, help), value))?;
    }
    Ok(registry)
}

/// Unlike the status, this does not wait for an unreachable node to be declared dead.
fn under_replicated(cluster: &ClusterView) -> usize {
    let state = cluster.state();
    let routable = cluster.routable();
    let copies = state.table.iter().map(|(_, placed)| {
        placed.replicas.iter().filter(|replica| routable.contains(&replica.node)).count()
    });
    let wanted = state.replication_factor();
    copies.filter(|copies| *copies < wanted).count()
}

fn lag(host: &Host) -> u64 {
    host.groups_matching(Group::leads).iter().map(Group::largest_lag).max().unwrap_or(0)
}

fn resident_memory() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib: u64 = status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1024)
}
