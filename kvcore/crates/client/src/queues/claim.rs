//! Claims a job, and holds the claim until the job is acknowledged or retried.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, executed};
use kvcore_types::consumer::{ClaimOptions, JobOutcome};
use kvcore_types::coordination::Coordination;
use kvcore_types::queue::{JobId, queue_prefix};
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Error, Freshness, Kind, Mutation, Result};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::claim_callers::Caller;
use super::claim_token::{Claim, claim_lost};
use super::job::Job;
use crate::coordination::holder::{Renewal, Resource};
use crate::misuse::Misuse;
use crate::operations::{AsyncClient, unexpected};
use crate::retry::WhenBlocked;
use crate::transaction::commit::nothing_applied;

/// The maximum wait of one request at the leader.
pub(super) const WAIT: Duration = Duration::from_secs(1);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Jobs of one reply whose follow-up requests run concurrently.
const CONCURRENCY: usize = 16;

/// A call fails after this many consecutive claims have expired before arriving.
const EXPIRED_CLAIMS: u32 = 3;

struct ClaimReply(Option<message::ClaimedJob>);

impl TryFrom<message::Executed> for ClaimReply {
    type Error = Error;

    fn try_from(executed: message::Executed) -> Result<ClaimReply> {
        match executed.result {
            Some(executed::Result::Claimed(job)) => Ok(ClaimReply(Some(job))),
            None => Ok(ClaimReply(None)),
            Some(_) => Err(unexpected()),
        }
    }
}

impl AsyncClient {
    /// Claims the first ready job. `None` if there was none in time. The timeout applies to each request.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`enqueue`](AsyncClient::enqueue).
    pub async fn claim(
        &self,
        name: &[u8],
        options: ClaimOptions,
        timeout: Duration,
    ) -> Result<Option<Job>> {
        let queue = queue_prefix(name)?;
        options.validate()?;
        let (sender, receiver) = oneshot::channel();
        if let Some(caller) = self.background.claims.attach(&queue, options, sender) {
            self.spawn_claim(queue, options, caller, timeout);
        }
        let job =
            receiver.await.map_err(|_| Error::new(Kind::Cancelled, "the client was closed"))??;
        if let (Some(job), Some(consumer), false) = (&job, options.consumer, options.manual_renewal)
        {
            self.background.unfinished.add(consumer, options.ttl, &job.holder);
        }
        Ok(job)
    }

    /// Claims in a task, so that a job that arrives after its caller has cancelled is released at once.
    fn spawn_claim(
        &self,
        queue: Bytes,
        options: ClaimOptions,
        caller: Arc<Caller<Result<Option<Job>>>>,
        timeout: Duration,
    ) {
        let until = options.wait.and_then(|wait| Instant::now().checked_add(wait));
        let remaining =
            move || until.map_or(WAIT, |until| until.saturating_duration_since(Instant::now()));
        let client = self.clone();
        let claim = async move {
            let started = Instant::now();
            let mut expired = 0;
            let claimed = loop {
                if options
                    .consumer
                    .is_some_and(|consumer| client.background.unfinished.is_overdue(consumer))
                    && !remaining().is_zero()
                {
                    Misuse::UnfinishedJob.warn_async().await;
                }
                let jobs = client.claim_once(&queue, options, 1, remaining(), timeout).await;
                match jobs.map(|mut jobs| jobs.pop()) {
                    // That job is gone, and others may be ready.
                    Err(error)
                        if error.kind() == Kind::NotFound
                            && (caller.is_cancelled()
                                || remaining().is_zero() && started.elapsed() >= timeout) =>
                    {
                        break Ok(None);
                    }
                    Err(error) if error.kind() == Kind::NotFound => {}
                    Err(error) if error.kind() == Kind::Conflict => {
                        // Each such claim has used up an attempt of its job.
                        expired += 1;
                        if expired >= EXPIRED_CLAIMS || caller.is_cancelled() {
                            let message = "claims expire before they arrive; raise the ttl";
                            break Err(Error::new(Kind::Unavailable, message)
                                .with("ttl_ms", options.ttl.as_millis()));
                        }
                    }
                    claimed if caller.is_cancelled() || remaining().is_zero() => break claimed,
                    Ok(None) => expired = 0,
                    Err(error) if error.kind().retryable() => tokio::time::sleep(RETRY_DELAY).await,
                    claimed => break claimed,
                }
            };
            if let Err(Ok(Some(job))) = caller.send(claimed) {
                client.unclaim(job, timeout).await;
            }
        };
        self.background.spawn_releasing(claim.boxed());
    }

    /// Returns a job that no consumer has received, without using up an attempt. If that fails, its claim expires.
    pub async fn unclaim(&self, job: Job, timeout: Duration) {
        job.holder.detach();
        drop(self.end_job(&job.claim, &JobOutcome::Released, Duration::ZERO, timeout).await);
    }

    /// As [`unclaim`](AsyncClient::unclaim), in the background, for a job that has no holder yet.
    fn spawn_release(&self, claim: Claim, timeout: Duration) {
        let client = self.clone();
        let release = async move {
            drop(client.end_job(&claim, &JobOutcome::Released, Duration::ZERO, timeout).await);
        };
        self.background.spawn_releasing(release.boxed());
    }

    /// Sends one request for up to `count` jobs. If it claims some but none can be used, it fails with `NotFound` for a
    /// deleted or postponed job, or `Conflict` for an expired claim.
    pub(super) async fn claim_once(
        &self,
        queue: &Bytes,
        options: ClaimOptions,
        count: u16,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Vec<Job>> {
        let ClaimOptions { ttl, max_attempts, .. } = options;
        self.declare_queues(queue.clone(), timeout).await.map_err(nothing_applied)?;
        let wait = wait.min(WAIT).min(ttl / 3);
        let wait_ms = convert::millis(wait) as u32;
        // The leader chooses the command that it logs.
        let command = Mutation::Coordinate(Coordination::ClaimMany {
            queue: queue.clone(),
            ttl,
            max_attempts,
            count,
            wait_ms,
        });
        let _permit = self.in_flight.take(command.weight())?;
        let sent = self.env.clock.monotonic();
        let partition = self.layout.leaf_of(queue);
        let reply = self.submit_with(
            partition,
            command,
            WhenBlocked::Retry,
            timeout.saturating_add(wait),
            |_| {},
        );
        let ClaimReply(Some(mut first)) = reply.await? else { return Ok(Vec::new()) };
        let others = std::mem::take(&mut first.others);
        let all = stream::iter([first].into_iter().chain(others));
        let mut held: Vec<_> = all
            .map(|job| self.hold(queue, job, options, sent, timeout))
            .buffered(CONCURRENCY)
            .collect()
            .await;
        if held.iter().any(Result::is_ok) {
            held.retain(Result::is_ok);
        }
        held.into_iter().collect()
    }

    /// Starts holding a job that was claimed by a request sent at `sent`.
    async fn hold(
        &self,
        queue: &Bytes,
        job: message::ClaimedJob,
        options: ClaimOptions,
        mut sent: Duration,
        timeout: Duration,
    ) -> Result<Job> {
        let ClaimOptions { ttl, max_attempts, manual_renewal, .. } = options;
        let message::ClaimedJob { id, revision, attempts, mut value, value_omitted, .. } = job;
        let after_expiry = job.after_expiry;
        let random = self.env.entropy.next_u64();
        let claim = Claim {
            queue: queue.clone(),
            id: JobId::parse(&id)?,
            token: revision,
            attempts,
            last: attempts >= max_attempts,
        };
        let release = |error: &Error| {
            if error.kind() != Kind::Conflict {
                self.spawn_release(claim.clone(), timeout);
            }
        };
        let delay = options.delay_after(attempts.saturating_sub(1), random);
        if job.needs_backoff && delay.as_millis() > 0 {
            // The jitter separates the jobs of a consumer that has crashed, one of which may be the cause.
            match self.postpone(&claim, delay, timeout).boxed().await {
                Ok(()) => return Err(Error::new(Kind::NotFound, "the job was postponed")),
                // Running it frees space.
                Err(error) if error.kind() == Kind::StorageFull => {}
                Err(error) => return Err(error).inspect_err(release),
            }
        }
        if value_omitted {
            let found = self.get(claim.id.value_key(queue), Freshness::default(), timeout).boxed();
            value = found.await.inspect_err(release)?.value.map(|stored| stored.0);
        }
        let value = match value {
            _ if attempts == 0 => return Err(claim_lost()),
            Some(value) => Bytes::copy_from_slice(&value),
            None => {
                // A bulk delete has removed one of its keys.
                let rest = Part::new([Check::absent(claim.id.value_key(queue))], claim.deletes());
                self.commit(None, rest, timeout).boxed().await?;
                return Err(Error::new(Kind::NotFound, "the job was deleted"));
            }
        };
        let renewal = Renewal::manual_if(manual_renewal);
        let now = self.env.clock.monotonic();
        if renewal.is_due_at_start(ttl, now.saturating_sub(sent)) {
            self.renew_claim(&claim, ttl, timeout).boxed().await.inspect_err(release)?;
            sent = now;
        }
        let backoff = options.delay_after(attempts, random);
        let holder = self.start_holder(Resource::Job(claim.clone(), backoff), ttl, renewal, sent);
        Ok(Job { claim, value, backoff, after_expiry, holder: Arc::new(holder) })
    }
}
