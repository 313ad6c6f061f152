//! Reads the counts and the dead-letter lists of queues.

use bytes::Bytes;
use kvcore_storage::engine::{Family, View, keys};
use kvcore_types::key_groups::Colocation;
use kvcore_types::queue::{JobId, JobState, Phase, QueueStats, queue_label};
use kvcore_types::{GroupId, Result, limits};

use super::apply::{Links, Queue};
use crate::partition::log_history::LogHistory;
use crate::partition::readers::Readers;
use crate::partition::records;
use crate::partition::replica::Replica;

/// The most queues of a partition that the metrics count.
const COUNTED_QUEUES: usize = 1000;

fn links(view: &dyn View, group: GroupId, prefix: &[u8], id: JobId) -> Result<Links> {
    records::decode_or_default(
        view.get(Family::Meta, &keys::job_links(group, &id.state_key(prefix)))?,
    )
}

fn stats(
    view: &dyn View,
    group: GroupId,
    prefix: &[u8],
    queue: Queue,
    history: &LogHistory,
) -> Result<QueueStats> {
    let first = queue.ready.first.map(|id| links(view, group, prefix, id)).transpose()?;
    let mut stats = QueueStats::default();
    stats.ready = queue.ready.length;
    stats.delayed = queue.delayed;
    stats.claimed = queue.claimed;
    stats.dead = queue.dead.length;
    stats.oldest_age = first.map(|job| history.age(job.since_ms)).unwrap_or_default();
    Ok(stats)
}

impl Replica {
    /// The counts of a queue, and up to `dead` of its oldest dead jobs, each with the time it was dead-lettered.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn inspect_queue(
        &self,
        prefix: Bytes,
        dead: usize,
        readers: &Readers,
    ) -> Result<(QueueStats, Vec<(JobId, u64)>)> {
        self.await_queue(&prefix).await?;
        let view = self.engine_view()?;
        let group = self.group_id();
        let history = self.log_history.clone();
        let now_ms = self.time.now_ms();
        let read = readers.read(move || {
            let queue: Queue =
                records::decode_or_default(view.get(Family::Meta, &keys::queue(group, &prefix))?)?;
            let mut next = queue.dead.first;
            let mut listed = Vec::new();
            while let Some(id) = next.filter(|_| listed.len() < dead) {
                let links = links(view.as_ref(), group, &prefix, id)?;
                let died_ms = match links.since_ms {
                    // Log time stays ahead after a wrong clock.
                    ahead if ahead > now_ms => {
                        now_ms.saturating_sub(history.age(ahead).as_millis() as u64)
                    }
                    since_ms => since_ms,
                };
                listed.push((id, died_ms));
                next = links.next;
            }
            Ok((stats(view.as_ref(), group, &prefix, queue, &history)?, listed))
        });
        self.check_read(read.await)
    }

    /// Logs the jobs that are dead after the expiry of these keys.
    pub(in crate::partition) fn log_dead_jobs(&self, expired: &[Bytes]) {
        for key in expired {
            if let Some((queue, job)) = JobId::of_state_key(key)
                && let Ok(Some(Some((state, _)))) = self.get_cached(key)
                && let Some(JobState { attempts, .. }) = JobState::in_phase(&state, Phase::Dead)
            {
                tracing::warn!(target: "distkv::queue", queue = %queue_label(queue), %job, attempts,
                    "a job went to the dead-letter list because its last claim expired; check whether it crashes or blocks its consumers");
            }
        }
    }

    /// The key prefix and the counts of each queue that has jobs, as applied here. Blocks.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn all_queue_stats(&self) -> Result<Vec<(Bytes, QueueStats)>> {
        if !self.key_groups.read().rules.contains(&Colocation::QUEUES) {
            return Ok(Vec::new());
        }
        let view = self.engine_view()?;
        let group = self.group_id();
        let all = keys::queue(group, &[])..keys::job_links(group, &[]);
        let skipped = all.start.len();
        let history = &self.log_history;
        let found = view.scan(Family::Meta, all, false, COUNTED_QUEUES, limits::PAGE_BYTES)?;
        found
            .iter()
            .map(|(key, value)| {
                let prefix = key.slice(skipped..);
                stats(view.as_ref(), group, &prefix, records::decode(value)?, history)
                    .map(|stats| (prefix, stats))
            })
            .collect()
    }
}
