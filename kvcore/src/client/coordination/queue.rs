//! The operations on queues that are commits or reads of a job's keys. `claim` has the one that is not.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::client::operations::{Attempt, Client, unexpected};
use crate::client::transaction::commit::nothing_applied;
use crate::rpc::convert;
use crate::rpc::message::{self, coordinate::Step, executed};
use crate::types::command::integer;
use crate::types::expiry::{Expiry, Fence};
use crate::types::queue::{DeadJob, JobId, JobState, LISTED_JOBS, Phase, QueueStats, queue_prefix};
use crate::types::transaction::{Check, Part};
use crate::types::{Change, Error, Freshness, Kind, Outcome, Result, Revision, limits};

/// Cluster time that goes back by more than this was wrong, and job ids follow it.
const LARGEST_CORRECTION_MS: u64 = 5000;

/// All that it takes to renew or end the claim of a job.
#[derive(Clone, Debug)]
pub struct Claim {
    /// The prefix of the queue's keys.
    pub queue: Bytes,
    /// The job.
    pub id: JobId,
    /// The revision of its state.
    pub token: Revision,
    /// Its attempts, including this one.
    pub attempts: u32,
    /// Whether it gets no further attempt.
    pub last: bool,
}

impl Claim {
    /// The condition that it is not lost.
    pub fn fence(&self) -> Fence {
        Fence { key: self.id.state_key(&self.queue), token: self.token }
    }

    /// The same claim, whose retry uses up no attempt.
    pub(super) fn unused(&self) -> Claim {
        Claim { attempts: self.attempts.saturating_sub(1), last: false, ..self.clone() }
    }

    /// The writes that acknowledge the job.
    pub fn deletes(&self) -> Vec<Change> {
        deletes(&self.queue, self.id)
    }
}

fn deletes(queue: &[u8], id: JobId) -> Vec<Change> {
    [id.value_key(queue), id.state_key(queue)].map(|key| Change::Delete { key }).into()
}

pub(in crate::client) fn claim_lost() -> Error {
    let message = "the job is no longer claimed by this consumer, so nothing was written: it was acknowledged, retried or deleted, or the claim expired; claim the next job";
    Error::new(Kind::Conflict, message)
}

/// The write that makes a job ready after a delay.
fn schedule(key: Bytes, attempts: u32, delay: Duration) -> Result<(Change, Expiry)> {
    let (phase, expiry) = match delay {
        Duration::ZERO => (Phase::Ready, Expiry::Never),
        _ if delay <= limits::LONGEST_TTL => (Phase::Delayed, Expiry::After(delay)),
        _ => {
            return Err(Error::new(
                Kind::InvalidArgument,
                "delay is out of range (0 to 100 years)",
            ));
        }
    };
    Ok((Change::Put { key, value: JobState { phase, attempts }.encode() }, expiry))
}

impl Client {
    /// The time for a job's id. A small correction of cluster time does not reorder the ids of this client.
    fn job_time_ms(&self) -> u64 {
        let (now_ms, mut latest) = (self.time().now_ms(), self.background.job_time_ms.lock());
        if latest.checked_sub(now_ms).is_none_or(|back| back > LARGEST_CORRECTION_MS) {
            *latest = now_ms;
        }
        *latest
    }

    /// The id of a new job, and the writes that add it to the queue with this prefix.
    ///
    /// # Errors
    /// `InvalidArgument` for a delay above 100 years.
    pub fn new_job(
        &self,
        queue: &[u8],
        value: Bytes,
        delay: Duration,
        attempt: Option<Attempt>,
    ) -> Result<(JobId, Part)> {
        let id = match attempt {
            // Every attempt must report the same id.
            Some(it) => {
                JobId::new(it.not_after_ms, it.sequence as u16, it.session.0 ^ it.sequence >> 16)
            }
            None => {
                let counter = self.background.jobs.fetch_add(1, Ordering::Relaxed);
                JobId::new(self.job_time_ms(), counter, self.seam.entropy.next_u64())
            }
        };
        let (state, expiry) = schedule(id.state_key(queue), 0, delay)?;
        let writes = vec![Change::Put { key: id.value_key(queue), value }, state];
        Ok((
            id,
            Part {
                expiries: [Expiry::Never, expiry].into_iter().collect(),
                ..Part::new([], writes)
            },
        ))
    }

    /// Adds a job. `attempt` numbers it in the caller's own session.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`commit`](Client::commit), and the first time as [`colocate`](Client::colocate).
    pub async fn enqueue(
        &self,
        attempt: Option<Attempt>,
        name: &[u8],
        value: Bytes,
        delay: Duration,
        timeout: Duration,
    ) -> Result<JobId> {
        let (queue, begun) = (queue_prefix(name)?, Instant::now());
        let (id, part) = self.new_job(&queue, value, delay, attempt)?;
        self.declare_queues(queue, timeout).await.map_err(nothing_applied)?;
        self.commit(attempt, part, timeout.saturating_sub(begun.elapsed())).await.map(|_| id)
    }

    /// Deletes a claimed job.
    ///
    /// # Errors
    /// `Conflict` if the claim is lost; as [`commit`](Client::commit).
    pub async fn ack_job(&self, claim: &Claim, timeout: Duration) -> Result<()> {
        self.commit_fenced(None, Part::new([], claim.deletes()), Some(claim.fence()), timeout)
            .await
            .map(drop)
    }

    /// Makes a claimed job ready after a delay, or dead after its last attempt.
    ///
    /// # Errors
    /// As [`ack_job`](Client::ack_job).
    pub async fn retry_job(&self, claim: &Claim, delay: Duration, timeout: Duration) -> Result<()> {
        let (fence, attempts) = (claim.fence(), claim.attempts);
        let mut write = schedule(fence.key.clone(), attempts, delay)?;
        if claim.last {
            write = (
                Change::Put {
                    key: fence.key.clone(),
                    value: JobState { phase: Phase::Dead, attempts }.encode(),
                },
                Expiry::Never,
            );
        }
        self.write(write, Some(fence), None, timeout).await.map(drop)
    }

    /// Restarts the TTL of a claim.
    ///
    /// # Errors
    /// As [`ack_job`](Client::ack_job).
    pub async fn renew_claim(&self, claim: &Claim, ttl: Duration, timeout: Duration) -> Result<()> {
        match self.set_ttl(claim.fence().key, Some(ttl), Some(claim.token), timeout).await {
            Ok(true) => Ok(()),
            Err(error) if error.kind() != Kind::Conflict => Err(error),
            _ => Err(claim_lost()),
        }
    }

    /// Deletes a job in any state. False if there is none.
    ///
    /// # Errors
    /// As [`commit`](Client::commit).
    pub async fn delete_job(&self, name: &[u8], id: &str, timeout: Duration) -> Result<bool> {
        let part = Part::new([], deletes(&queue_prefix(name)?, JobId::parse(id)?));
        Ok(self.commit(None, part, timeout).await?.contains(&Outcome::Deleted { existed: true }))
    }

    /// Makes a dead job ready, with no attempts. False if it is not dead.
    ///
    /// # Errors
    /// As [`commit`](Client::commit).
    pub async fn requeue_job(&self, name: &[u8], id: &str, timeout: Duration) -> Result<bool> {
        let (key, begun) = (JobId::parse(id)?.state_key(&queue_prefix(name)?), Instant::now());
        let found =
            self.get(key.clone(), Freshness::default(), timeout).await.map_err(nothing_applied)?;
        let Some((_, revision)) = found.value.filter(|it| dead_after(&it.0).is_some()) else {
            return Ok(false);
        };
        let part = Part::new(
            [Check::revision(key.clone(), revision)],
            vec![schedule(key, 0, Duration::ZERO)?.0],
        );
        match self.commit(None, part, timeout.saturating_sub(begun.elapsed())).await {
            Err(error) if error.kind() == Kind::Conflict => Ok(false),
            committed => committed.map(|_| true),
        }
    }

    /// The counts of a queue.
    ///
    /// # Errors
    /// As [`get`](Client::get).
    pub async fn queue_stats(&self, name: &[u8], timeout: Duration) -> Result<QueueStats> {
        let message::InspectedQueue { ready, delayed, claimed, dead, oldest_age_ms, .. } =
            self.inspect_queue(queue_prefix(name)?, 0, timeout).await?;
        Ok(QueueStats {
            ready,
            delayed,
            claimed,
            dead,
            oldest_age: Duration::from_millis(oldest_age_ms),
        })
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
            return Err(Error::new(
                Kind::InvalidArgument,
                "limit must be at most 1000; requeue or delete those jobs to see the next",
            ));
        }
        let (queue, begun) = (queue_prefix(name)?, Instant::now());
        let (ids, mut keys) =
            (self.inspect_queue(queue.clone(), limit, timeout).await?.dead_ids, Vec::new());
        for id in &ids {
            let id = JobId::parse(id)?;
            keys.extend([id.value_key(&queue), id.state_key(&queue)]);
        }
        let found = self
            .get_many(keys, Freshness::default(), timeout.saturating_sub(begun.elapsed()))
            .await?;
        let found = found.into_iter().map(|it| Ok(it?.value)).collect::<Result<Vec<_>>>()?;
        let jobs = ids.into_iter().zip(found.as_chunks().0).filter_map(|(id, [value, state])| {
            Some(DeadJob {
                id,
                attempts: dead_after(&state.as_ref()?.0)?,
                value: value.clone().unwrap_or_default().0,
            })
        });
        Ok(jobs.collect())
    }

    async fn inspect_queue(
        &self,
        queue: Bytes,
        dead: u32,
        timeout: Duration,
    ) -> Result<message::InspectedQueue> {
        let partition = self.partition(&queue);
        let operation =
            Some(convert::coordinate(Step::InspectQueue(message::InspectQueue { queue, dead })));
        let execute = message::Execute { operation, ..message::Execute::default() };
        match self.execute(partition, execute, Freshness::default(), timeout).await?.result {
            Some(executed::Result::Queue(inspected)) => Ok(inspected),
            _ => Err(unexpected()),
        }
    }
}

/// The attempts of a job with this state, if it is dead.
fn dead_after(state: &[u8]) -> Option<u32> {
    JobState::decode(integer(state)?).filter(|it| it.phase == Phase::Dead).map(|it| it.attempts)
}
