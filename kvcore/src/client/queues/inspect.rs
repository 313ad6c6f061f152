//! Counts the jobs of queues, and lists queues and dead jobs.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use crate::client::kv::scan::{Query, Scan, key_after, prefix_end};
use crate::client::operations::{Client, unexpected};
use crate::client::retry;
use crate::rpc::convert;
use crate::rpc::message::{self, coordinate::Step, executed};
use crate::types::consumer::decode_dead_letter;
use crate::types::key_groups::QUEUES;
use crate::types::queue::{
    DeadJob, JobId, JobState, LISTED_JOBS, Phase, QueueInfo, QueueStats, check_queue_prefix,
    queue_name, queue_prefix,
};
use crate::types::{Error, Freshness, Kind, Result};

/// The keys that a listing reads before it skips to the next queue.
const PAGE_KEYS: u64 = 256;
/// Queues counted concurrently.
const CONCURRENCY: usize = 32;
/// The most queues in a listing.
const LISTED_QUEUES: usize = 50_000;

impl Client {
    /// The counts of a queue.
    ///
    /// # Errors
    /// As [`get`](Client::get).
    pub async fn queue_stats(&self, name: &[u8], timeout: Duration) -> Result<QueueStats> {
        let message::InspectedQueue { ready, delayed, claimed, dead, oldest_age_ms, .. } =
            self.inspect_queue(&queue_prefix(name)?, 0, Duration::ZERO, timeout).await?;
        let oldest_age = Duration::from_millis(oldest_age_ms);
        Ok(QueueStats { ready, delayed, claimed, dead, oldest_age })
    }

    /// The queues that have jobs, sorted by name. The timeout applies to each request.
    ///
    /// # Errors
    /// `TooLarge` above 50,000 queues; as [`Scan::next`].
    pub async fn queues(&self, timeout: Duration) -> Result<Vec<QueueInfo>> {
        let counted = stream::iter(self.queue_names(timeout).await?).map(|name| async move {
            self.queue_stats(&name, timeout).await.map(|stats| QueueInfo { name, stats })
        });
        let mut queues: Vec<_> = counted.buffered(CONCURRENCY).try_collect().await?;
        queues.retain(|queue| queue.stats != QueueStats::default());
        Ok(queues)
    }

    async fn queue_names(&self, timeout: Duration) -> Result<BTreeSet<Bytes>> {
        let (mut names, mut start) = (BTreeSet::new(), Bytes::from_static(QUEUES));
        while names.len() <= LISTED_QUEUES {
            let (end, limit) = (prefix_end(QUEUES), Some(PAGE_KEYS));
            let query = Query { start, end, limit, keys_only: true, timeout, ..Query::default() };
            let pairs = Scan::new(self.clone(), query).next().await?;
            let Some(last) = pairs.last() else { return Ok(names) };
            start = JobId::queue_of(&last.key)
                .and_then(prefix_end)
                .unwrap_or_else(|| key_after(&last.key));
            let queues = pairs.iter().filter_map(|pair| JobId::queue_of(&pair.key));
            let valid = queues.filter(|queue| check_queue_prefix(queue).is_ok());
            names.extend(valid.map(queue_name).map(Bytes::copy_from_slice));
        }
        let message = "there are too many queues to list; scan the keys under `_queues/` instead";
        Err(Error::new(Kind::TooLarge, message).with("limit", LISTED_QUEUES))
    }

    /// The oldest dead jobs.
    ///
    /// # Errors
    /// `InvalidArgument` for a limit above 1,000; as [`get_many`](Client::get_many).
    pub async fn dead_jobs(
        &self,
        name: &[u8],
        limit: u32,
        timeout: Duration,
    ) -> Result<Vec<DeadJob>> {
        if limit > LISTED_JOBS {
            return Err(Error::invalid_argument(
                "limit must be at most 1000; requeue or delete those jobs to see the next",
            ));
        }
        let (queue, started, mut keys) = (queue_prefix(name)?, Instant::now(), Vec::new());
        let listed = self.inspect_queue(&queue, limit, Duration::ZERO, timeout).await?;
        for id in &listed.dead_ids {
            let id = JobId::parse(id)?;
            keys.extend([id.value_key(&queue), id.state_key(&queue), id.error_key(&queue)]);
        }
        let found = self
            .get_many(keys, Freshness::default(), timeout.saturating_sub(started.elapsed()))
            .await?;
        let found = found.into_iter().map(|it| Ok(it?.value)).collect::<Result<Vec<_>>>()?;
        let times = listed.died_at_ms.into_iter().chain(std::iter::repeat(0));
        let jobs = listed.dead_ids.into_iter().zip(times).zip(found.as_chunks().0);
        let jobs = jobs.filter_map(|((id, listed_ms), [value, state, record])| {
            let attempts = JobState::in_phase(&state.as_ref()?.0, Phase::Dead)?.attempts;
            // Unlike the time in the list, that in the key survives a restore.
            let record = record.as_ref().and_then(|it| decode_dead_letter(&it.0));
            let (died_at_ms, error) = record.unwrap_or((listed_ms, String::new()));
            Some(DeadJob {
                id,
                attempts,
                value: value.clone().unwrap_or_default().0,
                error,
                died_at_ms,
            })
        });
        Ok(jobs.collect())
    }

    /// The counts of a queue and the ids of up to `dead` dead jobs, once it has a ready job or `wait` is over.
    pub(super) async fn inspect_queue(
        &self,
        queue: &Bytes,
        dead: u32,
        wait: Duration,
        timeout: Duration,
    ) -> Result<message::InspectedQueue> {
        let (partition, wait_ms) = (self.partition(queue), convert::millis(wait) as u32);
        let step =
            Step::InspectQueue(message::InspectQueue { queue: queue.clone(), dead, wait_ms });
        let (execute, timeout) = (convert::coordinate(step).into(), timeout.saturating_add(wait));
        let executed = retry::run(timeout, self.env.entropy.next_u64(), |remaining| {
            // The leader waits for at most half of an attempt's timeout.
            let execute = message::Execute::clone(&execute);
            self.send_once(partition, execute, Freshness::default(), remaining.max(2 * wait))
        });
        match executed.await?.result {
            Some(executed::Result::Queue(inspected)) => Ok(inspected),
            _ => Err(unexpected()),
        }
    }
}
