//! The metrics of the queues in the partitions that a node leads: totals, and series for a limited number of queues.

use std::cmp::Reverse;
use std::sync::Arc;

use kvcore_state::partition::Replica;
use kvcore_types::queue::{QueueStats, queue_label};
use prometheus::{Gauge, GaugeVec, Opts, Registry, Result};

/// Maximum queues with their own series on one node.
const MAX_LABELLED: usize = 100;

/// Adds the metrics to a registry. Blocks.
pub(super) fn sample(registry: &Registry, replicas: &[Arc<Replica>]) -> Result<()> {
    let leaders = replicas.iter().filter(|replica| replica.group().leads());
    let mut queues =
        Vec::from_iter(leaders.flat_map(|replica| replica.all_queue_stats().unwrap_or_default()));
    let options = |name: &str, help: &str| {
        Opts::new(name, format!("{help}, in the partitions that this node leads."))
            .namespace("distkv")
    };
    let each = |of: fn(&QueueStats) -> u64| queues.iter().map(move |(_, stats)| of(stats));
    #[rustfmt::skip]
    let totals: [(_, u64, _); 6] = [
        ("queue_jobs_ready", each(|stats| stats.ready).sum(), "Jobs that can be claimed"),
        ("queue_jobs_delayed", each(|stats| stats.delayed).sum(), "Jobs whose delay has not ended"),
        ("queue_jobs_claimed", each(|stats| stats.claimed).sum(), "Jobs that consumers are working on"),
        ("queue_jobs_dead", each(|stats| stats.dead).sum(), "Jobs in dead-letter lists"),
        ("queue_oldest_age_seconds", each(|stats| stats.oldest_age.as_secs()).max().unwrap_or(0), "The longest that a job has been ready"),
        ("queues_omitted", queues.len().saturating_sub(MAX_LABELLED) as u64, "Queues without series of their own"),
    ];
    for (name, value, help) in totals {
        let gauge = Gauge::with_opts(options(name, help))?;
        gauge.set(value as f64);
        registry.register(Box::new(gauge))?;
    }

    // Half of the series go to the queues with the most dead jobs, so that neither kind of alert hides the other.
    queues.sort_by_key(|(_, stats)| Reverse((stats.dead, stats.oldest_age)));
    queues
        .get_mut(MAX_LABELLED / 2..)
        .unwrap_or_default()
        .sort_by_key(|(_, stats)| Reverse(stats.oldest_age));
    let jobs =
        GaugeVec::new(options("queue_jobs", "Jobs by queue and state"), &["queue", "state"])?;
    let wait =
        options("queue_wait_seconds", "How long the first ready job of each queue has waited");
    let wait = GaugeVec::new(wait, &["queue"])?;
    for (prefix, stats) in queues.into_iter().take(MAX_LABELLED) {
        let QueueStats { ready, delayed, claimed, dead, oldest_age, .. } = stats;
        let queue = queue_label(&prefix);
        for (state, count) in
            [("ready", ready), ("delayed", delayed), ("claimed", claimed), ("dead", dead)]
        {
            jobs.get_metric_with_label_values(&[queue.as_str(), state])?.set(count as f64);
        }
        wait.get_metric_with_label_values(&[&queue])?.set(oldest_age.as_secs() as f64);
    }
    registry.register(Box::new(jobs))?;
    registry.register(Box::new(wait))
}
