//! Serves a claim at the leader. It is proposed only if a job is ready, so idle consumers write no log entries.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use kvcore_storage::engine::{Family, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::queue::JobId;
use kvcore_types::transaction::{Access, prefix_end};
use kvcore_types::{Command, Consistency, Error, Mutation, Outcome, Result, Revision};
use tokio::time::Instant;

use super::apply::Queue;
use crate::partition::records;
use crate::partition::replica::Replica;

/// The longest that one request waits for a job.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The same for a request that claims nothing.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(20);
/// The pause while transactions have locked the ready jobs.
const PAUSE: Duration = Duration::from_millis(20);

fn limit_wait(wait_ms: u32, timeout: Duration) -> Duration {
    Duration::from_millis(wait_ms.into()).min(timeout / 2)
}

impl Replica {
    /// If the claim before this attempt of a job has expired: whether this is the first call that says so.
    pub fn report_expired_claim(&self, job: JobId, attempt: u32) -> Option<bool> {
        self.expired_claims.report(job, attempt)
    }

    /// Applies a claim exactly once. Returns each job with the revision of its state; none if none was ready in time.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn claim(
        &self,
        command: Command,
        timeout: Duration,
    ) -> Result<Vec<(JobId, Revision)>> {
        let Mutation::Coordinate(
            Coordination::Claim { queue, wait_ms, .. }
            | Coordination::ClaimMany { queue, wait_ms, .. },
        ) = &command.mutation
        else {
            return Err(Error::internal("the command is not a claim"));
        };
        self.check_placed(command.mutation.keys())?;
        let wait = limit_wait(*wait_ms, timeout).min(MAX_WAIT);
        let consumer = self.consumers.join(queue);
        let deadline = Instant::now() + wait;
        let outcome = loop {
            let turn = tokio::time::timeout_at(deadline, consumer.turn(|| self.ready_jobs(queue)));
            let turn = turn.await.ok().transpose()?;
            if turn.is_none() && self.has_no_ready_job(queue).await? {
                // An earlier attempt may have claimed the last job.
                break self
                    .earlier_answer((command.session, command.sequence), command.not_after_ms)
                    .await?;
            }
            match self.proposer.submit(command.clone(), Box::new(())).await? {
                Outcome::Contended if Instant::now() < deadline => {
                    // Otherwise a claim of several jobs has taken them.
                    if self.ready_jobs(queue).await? > 0 {
                        tokio::time::sleep(PAUSE).await;
                    }
                }
                Outcome::Contended if self.has_no_ready_job(queue).await? => break None,
                outcome => break Some(outcome),
            }
        };
        match outcome.map(Outcome::into_result).transpose()? {
            Some(Outcome::Claimed(id, revision)) => Ok(vec![(id, revision)]),
            Some(Outcome::ClaimedMany(jobs)) => Ok(jobs),
            Some(_) => Err(Error::internal("unexpected outcome of a claim")),
            None => Ok(Vec::new()),
        }
    }

    /// Waits in line with a queue's consumers for a ready job or the timeout, without claiming.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn wait_for_job(&self, queue: &Bytes, wait_ms: u32, timeout: Duration) -> Result<()> {
        let consumer = self.consumers.join(queue);
        let mut turn = pin!(consumer.turn(|| self.ready_jobs(queue)));
        let deadline = Instant::now() + limit_wait(wait_ms, timeout).min(MAX_IDLE_WAIT);
        // Nothing wakes the request if its jobs now arrive elsewhere.
        while Instant::now() < deadline && self.group().leads() && !self.is_sealed() {
            let next_check = deadline.min(Instant::now() + MAX_WAIT);
            if let Ok(turn) = tokio::time::timeout_at(next_check, &mut turn).await {
                return turn.map(drop);
            }
        }
        Ok(())
    }

    async fn has_no_ready_job(&self, queue: &[u8]) -> Result<bool> {
        self.await_queue(queue).await?;
        Ok(self.ready_jobs(queue).await? == 0)
    }

    /// Waits until every change to a queue that committed before the call is applied here.
    pub(super) async fn await_queue(&self, queue: &[u8]) -> Result<()> {
        self.ensure_fresh(Consistency::Linearizable).await?;
        self.wait_for(self.locks.writers(Access::Range(queue, prefix_end(queue).as_deref())))
            .await?;
        self.check_placed([queue].into_iter())
    }

    async fn ready_jobs(&self, queue: &[u8]) -> Result<u64> {
        let engine_key = keys::queue(self.group_id(), queue);
        let cached = self.group().read_state(|| self.engine.get_cached(Family::Meta, &engine_key));
        let stored = match cached.transpose() {
            Some(stored) => stored,
            None => {
                let group = self.group().clone();
                let engine = self.engine.clone();
                self.readers
                    .read(move || group.read_state(|| engine.get(Family::Meta, &engine_key)))
                    .await
            }
        };
        Ok(self.check_read(stored.and_then(records::decode_or_default::<Queue>))?.ready.length)
    }
}
