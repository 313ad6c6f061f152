//! Counts the jobs of queues, and lists queues and dead jobs.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, coordinate::Step, executed};
use kvcore_types::consumer::decode_dead_letter;
use kvcore_types::key_groups::QUEUES;
use kvcore_types::queue::{
    JobId, JobState, LISTED_JOBS, Phase, QueueStats, check_queue_prefix, queue_name, queue_prefix,
};
use kvcore_types::{Error, Freshness, Kind, Result};
use serde::Serialize;
use tokio::time::Instant;

use crate::Grouping;
use crate::kv::scan::{Query, Scan, key_after, prefix_end};
use crate::operations::{AsyncClient, unexpected};
use crate::retry;

/// The keys that a listing reads before it skips to the next queue.
const PAGE_KEYS: u64 = 256;
/// Queues counted concurrently.
const CONCURRENCY: usize = 32;
/// The most queues in a listing.
const LISTED_QUEUES: usize = 50_000;

/// A queue that has jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueueInfo {
    /// Its name.
    pub name: Bytes,
    /// Its jobs.
    pub stats: QueueStats,
}

/// A job in the dead-letter list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DeadJob {
    /// Its id.
    pub id: String,
    /// Its value.
    pub value: Bytes,
    /// How many times it was claimed.
    pub attempts: u32,
    /// The error of its last attempt, as one line of at most 1,000 bytes. Empty if none was reported, as when its
    /// consumer crashed.
    pub error: String,
    /// When it was dead-lettered, in Unix milliseconds; 0 if the job was stored without it.
    pub died_at_ms: u64,
}

impl AsyncClient {
    /// The counts of a queue.
    ///
    /// # Errors
    /// As [`get`](AsyncClient::get).
    pub async fn queue_stats(&self, name: &[u8], timeout: Duration) -> Result<QueueStats> {
        let inspected =
            self.inspect_queue(&queue_prefix(name)?, 0, Duration::ZERO, timeout).await?;
        let mut stats = QueueStats::default();
        stats.ready = inspected.ready;
        stats.delayed = inspected.delayed;
        stats.claimed = inspected.claimed;
        stats.dead = inspected.dead;
        stats.oldest_age = Duration::from_millis(inspected.oldest_age_ms);
        Ok(stats)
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
        let mut names = BTreeSet::new();
        let mut start = Bytes::from_static(QUEUES);
        while names.len() <= LISTED_QUEUES {
            let end = prefix_end(QUEUES);
            let limit = Some(PAGE_KEYS);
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
    /// `InvalidArgument` for a limit above 1,000; as `get_many`.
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
        let queue = queue_prefix(name)?;
        let started = Instant::now();
        let mut keys = Vec::new();
        let listed = self.inspect_queue(&queue, limit, Duration::ZERO, timeout).await?;
        for id in &listed.dead_ids {
            let id = JobId::parse(id)?;
            keys.extend([id.value_key(&queue), id.state_key(&queue), id.error_key(&queue)]);
        }
        let found = self
            .get_many_by(
                Grouping::Leaf,
                keys,
                Freshness::default(),
                timeout.saturating_sub(started.elapsed()),
            )
            .await?;
        let found =
            found.into_iter().map(|result| Ok(result?.value)).collect::<Result<Vec<_>>>()?;
        let times = listed.died_at_ms.into_iter().chain(std::iter::repeat(0));
        let jobs = listed.dead_ids.into_iter().zip(times).zip(found.as_chunks().0);
        let jobs = jobs.filter_map(|((id, listed_ms), [value, state, record])| {
            let attempts = JobState::in_phase(&state.as_ref()?.0, Phase::Dead)?.attempts;
            // Unlike the time in the list, that in the key survives a restore.
            let record = record.as_ref().and_then(|stored| decode_dead_letter(&stored.0));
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
        let partition = self.partition(queue);
        let wait_ms = convert::millis(wait) as u32;
        let step =
            Step::InspectQueue(message::InspectQueue { queue: queue.clone(), dead, wait_ms });
        let execute = convert::coordinate(step).into();
        let timeout = timeout.saturating_add(wait);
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
