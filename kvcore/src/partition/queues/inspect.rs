//! Reads the counts and the dead-letter lists of queues.

use bytes::Bytes;

use super::apply::{Links, Queue};
use crate::engine::{Family, View, keys};
use crate::partition::log_history::LogHistory;
use crate::partition::readers::Readers;
use crate::partition::records;
use crate::partition::replica::Replica;
use crate::types::key_groups::Colocation;
use crate::types::queue::{JobId, QueueStats};
use crate::types::{GroupId, Result, limits};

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
    Ok(QueueStats {
        ready: queue.ready.length,
        delayed: queue.delayed,
        claimed: queue.claimed,
        dead: queue.dead.length,
        oldest_age: first.map(|it| history.age(it.since_ms)).unwrap_or_default(),
    })
}

impl Replica {
    /// The counts of a queue, and up to `dead` of its oldest dead jobs.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn inspect_queue(
        &self,
        prefix: Bytes,
        dead: usize,
        readers: &Readers,
    ) -> Result<(QueueStats, Vec<JobId>)> {
        self.await_queue(&prefix).await?;
        let (view, group) = (self.group().look(|| self.engine.view())?, self.group().tag().group);
        let history = self.log_history.clone();
        let read = readers.read(move || {
            let queue: Queue =
                records::decode_or_default(view.get(Family::Meta, &keys::queue(group, &prefix))?)?;
            let (mut next, mut listed) = (queue.dead.first, Vec::new());
            while let Some(id) = next.filter(|_| listed.len() < dead) {
                listed.push(id);
                next = links(view.as_ref(), group, &prefix, id)?.next;
            }
            Ok((stats(view.as_ref(), group, &prefix, queue, &history)?, listed))
        });
        self.sound(read.await)
    }

    /// The counts of each queue that has jobs, as applied here. Blocks.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub fn all_queue_stats(&self) -> Result<Vec<QueueStats>> {
        if !self.key_groups.read().rules.contains(&Colocation::QUEUES) {
            return Ok(Vec::new());
        }
        let (view, group) = (self.group().look(|| self.engine.view())?, self.group().tag().group);
        let all = keys::queue(group, &[])..keys::job_links(group, &[]);
        let (skipped, history) = (all.start.len(), &self.log_history);
        let found = view.scan(Family::Meta, all, false, COUNTED_QUEUES, limits::PAGE_BYTES)?;
        found
            .iter()
            .map(|(key, value)| {
                stats(view.as_ref(), group, &key.slice(skipped..), records::decode(value)?, history)
            })
            .collect()
    }
}
