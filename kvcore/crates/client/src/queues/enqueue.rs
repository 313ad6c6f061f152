//! Adds jobs: one, several, one with a deduplication key, or as part of a one-shot commit.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::expiry::{Expiry, Fence};
use kvcore_types::queue::{JobId, dedup_key, queue_prefix};
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Error, Freshness, Kind, Outcome, Result, SessionId, limits};
use tokio::time::Instant;

use super::claim_token::Claim;
use super::end::schedule;
use crate::operations::{AsyncClient, Attempt};
use crate::transaction::commit::{fenced, nothing_applied};

/// Cluster time that goes back by more than this was wrong, and job ids follow it.
const MAX_CORRECTION_MS: u64 = 5000;
/// The most jobs that one call adds. Each is two writes.
const MAX_JOBS_PER_CALL: usize = limits::BATCH_OPERATIONS / 2;

/// The time and the counter of the next job id. A transaction adds its jobs in the order of their ids, so neither a small
/// correction of cluster time nor an overflow of the counter may lower them.
fn next_position((latest_ms, counter): (u64, u16), now_ms: u64) -> (u64, u16) {
    if latest_ms.checked_sub(now_ms).is_none_or(|back| back > MAX_CORRECTION_MS) {
        return (now_ms, 0);
    }
    counter.checked_add(1).map_or((latest_ms + 1, 0), |counter| (latest_ms, counter))
}

impl AsyncClient {
    /// The id of a new job, and the writes that add it to the queue with this prefix.
    ///
    /// # Errors
    /// `InvalidArgument` for a delay above 100 years.
    pub(crate) fn new_job(
        &self,
        queue: &[u8],
        value: Bytes,
        delay: Duration,
        attempt: Option<Attempt>,
    ) -> Result<(JobId, Part)> {
        let id = match attempt {
            // Every attempt must report the same id.
            Some(attempt) => JobId::new(
                attempt.not_after_ms,
                attempt.sequence as u16,
                attempt.session.0 ^ attempt.sequence >> 16,
            ),
            None => {
                let now_ms = self.time().now_ms();
                let mut latest = self.background.latest_job.lock();
                *latest = next_position(*latest, now_ms);
                JobId::new(latest.0, latest.1, self.env.entropy.next_u64())
            }
        };
        let (state, expiry) = schedule(id.state_key(queue), 0, delay)?;
        let writes = vec![Change::Put { key: id.value_key(queue), value }, state];
        let expiries = [Expiry::Never, expiry].into_iter().collect();
        Ok((id, Part { expiries, ..Part::new([], writes) }))
    }

    /// Adds a job. `attempt` numbers it in the caller's own session.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`commit`](AsyncClient::commit), and the first time as [`colocate`](AsyncClient::colocate).
    pub async fn enqueue(
        &self,
        attempt: Option<Attempt>,
        name: &[u8],
        value: Bytes,
        delay: Duration,
        timeout: Duration,
    ) -> Result<JobId> {
        let queue = queue_prefix(name)?;
        let started = Instant::now();
        let (id, part) = self.new_job(&queue, value, delay, attempt)?;
        self.declare_queues(queue, timeout).await.map_err(nothing_applied)?;
        self.commit(attempt, part, timeout.saturating_sub(started.elapsed())).await.map(|_| id)
    }

    /// Adds jobs atomically, in this order.
    ///
    /// # Errors
    /// `TooLarge` above 5,000 jobs; as [`enqueue`](AsyncClient::enqueue).
    pub async fn enqueue_many(
        &self,
        name: Bytes,
        values: Vec<Bytes>,
        delay: Duration,
        timeout: Duration,
    ) -> Result<Vec<JobId>> {
        queue_prefix(&name)?;
        if values.len() > MAX_JOBS_PER_CALL {
            let error = Error::new(Kind::TooLarge, "too many jobs for one call; add them in parts");
            return Err(error.with("count", values.len()).with("limit", MAX_JOBS_PER_CALL));
        }
        let jobs = values.into_iter().map(|value| (name.clone(), value, delay)).collect();
        Ok(self.commit_jobs(None, Part::default(), None, &[], jobs, timeout).await?.1)
    }

    /// Adds a job, unless the queue got one with this key within that job's window. Returns the id of either.
    ///
    /// # Errors
    /// As [`enqueue`](AsyncClient::enqueue).
    pub async fn enqueue_once(
        &self,
        name: &[u8],
        value: Bytes,
        key: &[u8],
        window: Duration,
        delay: Duration,
        timeout: Duration,
    ) -> Result<JobId> {
        let queue = queue_prefix(name)?;
        let started = Instant::now();
        let key = dedup_key(&queue, key)?;
        let remaining = || timeout.saturating_sub(started.elapsed());
        if !(Duration::from_millis(1)..=limits::LONGEST_TTL).contains(&window) {
            let message = "the deduplication window is out of range (1 ms to 100 years)";
            return Err(Error::invalid_argument(message));
        }
        let (id, mut part) = self.new_job(&queue, value, delay, None)?;
        part.checks.push((0, Check::absent(key.clone())));
        part.expiries.set(part.writes.len(), Expiry::After(window));
        part.writes.push(Change::Put { key: key.clone(), value: id.to_string().into() });
        self.declare_queues(queue, timeout).await.map_err(nothing_applied)?;
        loop {
            let refusal = match self.commit(None, part.clone(), remaining()).await {
                // A full queue may have the job already.
                Err(error)
                    if matches!(
                        error.kind(),
                        Kind::Conflict | Kind::TooLarge | Kind::StorageFull
                    ) =>
                {
                    error
                }
                committed => return committed.map(|_| id),
            };
            let found = self.get(key.clone(), Freshness::default(), remaining()).await;
            match found.map_err(nothing_applied)?.value {
                Some((earlier, _)) => return JobId::parse(&String::from_utf8_lossy(&earlier)),
                // The window has just ended.
                None if refusal.kind() == Kind::Conflict => {}
                None => return Err(refusal),
            }
        }
    }

    /// Commits `part`, acknowledges `acks` and adds `jobs`, each a queue's name, a value and a delay. Returns the results
    /// of the part's writes, and the ids of the jobs.
    ///
    /// # Errors
    /// As [`commit_fenced`](AsyncClient::commit_fenced), [`end_job`](AsyncClient::end_job) and [`enqueue`](AsyncClient::enqueue).
    pub async fn commit_jobs(
        &self,
        attempt: Option<Attempt>,
        mut part: Part,
        fence: Option<Fence>,
        acks: &[Claim],
        jobs: Vec<(Bytes, Bytes, Duration)>,
        timeout: Duration,
    ) -> Result<(Vec<Outcome>, Vec<JobId>)> {
        let started = Instant::now();
        let writes = part.writes.len();
        let mut ids = Vec::new();
        let mut any_queue = None;
        for (index, (name, value, delay)) in (0_u64..).zip(jobs) {
            // Ids derive from the attempt. The index goes into bits that its sequence does not change.
            let seed = attempt.map(|attempt| Attempt {
                session: SessionId(attempt.session.0 ^ index << 48),
                ..attempt
            });
            let (id, job) =
                self.new_job(any_queue.insert(queue_prefix(&name)?), value, delay, seed)?;
            for (at, write) in job.writes.into_iter().enumerate() {
                part.expiries.set(part.writes.len(), job.expiries.of(at));
                part.writes.push(write);
            }
            ids.push(id);
        }
        part.writes.extend(acks.iter().flat_map(Claim::deletes));
        if let Some(queue) = any_queue {
            self.declare_queues(queue, timeout).await.map_err(nothing_applied)?;
        }
        let fences = Vec::from_iter(acks.iter().map(Claim::fence).chain(fence));
        let remaining = timeout.saturating_sub(started.elapsed());
        let mut outcomes =
            fenced(part, &fences, |part| self.commit(attempt, part, remaining)).await?;
        outcomes.truncate(writes);
        Ok((outcomes, ids))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_increase_unless_the_clock_was_far_ahead() {
        assert_eq!(next_position((9000, 7), 9001), (9001, 0));
        assert_eq!(next_position((9000, 7), 8000), (9000, 8));
        assert_eq!(next_position((9000, u16::MAX), 9000), (9001, 0));
        assert_eq!(next_position((9000, 7), 1000), (1000, 0));
    }
}
