//! Claims a job, and holds the claim until the job is acknowledged or retried.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::claim_callers::Caller;
use super::queue::{Claim, claim_lost};
use super::renewal::{Holder, Renewal, Renewed};
use crate::client::operations::{Client, unexpected};
use crate::client::retry::WhenBlocked;
use crate::client::transaction::commit::nothing_applied;
use crate::rpc::convert;
use crate::rpc::message::{self, executed};
use crate::types::coordination::Coordination;
use crate::types::expiry::check_renewed_ttl;
use crate::types::queue::{ClaimOptions, JobId, queue_prefix};
use crate::types::transaction::{Check, Part};
use crate::types::{Error, Kind, Mutation, Result};

/// The longest that one request waits at the leader.
const WAIT: Duration = Duration::from_secs(1);
/// The pause after a failed request.
const PAUSE: Duration = Duration::from_millis(50);

/// A call gives up after so many claims in a row have expired before it got them.
const EXPIRED_CLAIMS: u32 = 3;

/// A claimed job. Dropping the last clone retries it in the background, unless it has ended.
#[derive(Clone)]
pub struct Job {
    /// Its claim.
    pub claim: Claim,
    /// Its value.
    pub value: Bytes,
    /// Renews the claim.
    pub holder: Arc<Holder>,
}

struct Answer(Option<message::ClaimedJob>);

impl TryFrom<message::Executed> for Answer {
    type Error = Error;

    fn try_from(executed: message::Executed) -> Result<Answer> {
        match executed.result {
            Some(executed::Result::Claimed(job)) => Ok(Answer(Some(job))),
            None => Ok(Answer(None)),
            Some(_) => Err(unexpected()),
        }
    }
}

impl Job {
    /// Stops renewing, unless acknowledging or retrying has failed in a way that allows another try.
    ///
    /// # Errors
    /// That of `result`.
    pub fn end_with(&self, result: Result<()>) -> Result<()> {
        if result.as_ref().err().is_none_or(|error| error.kind() == Kind::Conflict) {
            self.holder.detach();
        }
        result
    }
}

impl Client {
    /// Claims the first ready job. `None` if there was none in time. The timeout applies to each request.
    ///
    /// # Errors
    /// `InvalidArgument`; as [`enqueue`](Client::enqueue).
    pub async fn claim(
        &self,
        name: &[u8],
        options: ClaimOptions,
        timeout: Duration,
    ) -> Result<Option<Job>> {
        let queue = queue_prefix(name)?;
        check_renewed_ttl(options.ttl)?;
        if options.max_attempts == 0 {
            return Err(Error::new(Kind::InvalidArgument, "max_attempts must be at least 1"));
        }
        let (tell, told) = oneshot::channel();
        if let Some(caller) = self.background.claims.attach(&queue, options, tell) {
            self.spawn_claim(queue, options, caller, timeout);
        }
        told.await.unwrap_or_else(|_| Err(Error::new(Kind::Cancelled, "the client was closed")))
    }

    /// Claims in a task, so that a job that arrives after its caller has left is returned at once.
    fn spawn_claim(
        &self,
        queue: Bytes,
        options: ClaimOptions,
        caller: Arc<Caller<Result<Option<Job>>>>,
        timeout: Duration,
    ) {
        let until = options.wait.and_then(|wait| Instant::now().checked_add(wait));
        let left =
            move || until.map_or(WAIT, |until| until.saturating_duration_since(Instant::now()));
        let client = self.clone();
        let claim = async move {
            let (begun, mut expired) = (Instant::now(), 0);
            let claimed = loop {
                let wait = left().min(WAIT).min(options.ttl / 3);
                match client.claim_once(&queue, options, wait, timeout).await {
                    // That job is gone, and others may be ready.
                    Err(error)
                        if error.kind() == Kind::NotFound
                            && (caller.has_left()
                                || left().is_zero() && begun.elapsed() >= timeout) =>
                    {
                        break Ok(None);
                    }
                    Err(error) if error.kind() == Kind::NotFound => {}
                    Err(error) if error.kind() == Kind::Conflict => {
                        // Each such claim has used up an attempt of its job.
                        expired += 1;
                        if expired >= EXPIRED_CLAIMS || caller.has_left() {
                            let message = "claims expire before they arrive; raise the ttl";
                            break Err(Error::new(Kind::Unavailable, message)
                                .with("ttl_ms", options.ttl.as_millis()));
                        }
                    }
                    claimed if caller.has_left() || left().is_zero() => break claimed,
                    Ok(None) => expired = 0,
                    Err(error) if error.kind().retryable() => tokio::time::sleep(PAUSE).await,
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
        drop(self.retry_job(&job.claim.unused(), Duration::ZERO, timeout).await);
    }

    async fn claim_once(
        &self,
        queue: &Bytes,
        options: ClaimOptions,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Option<Job>> {
        let ClaimOptions { ttl, max_attempts, manual_renewal, .. } = options;
        self.declare_queues(queue.clone(), timeout).await.map_err(nothing_applied)?;
        let wait_ms = convert::millis(wait) as u32;
        let command = Mutation::Coordinate(Coordination::Claim {
            queue: queue.clone(),
            ttl,
            max_attempts,
            wait_ms,
        });
        let _room = self.in_flight.take(command.weight())?;
        let (mut sent, partition) = (self.seam.clock.monotonic(), self.layout.leaf_of(queue));
        let answer = self.settle_renewed(
            partition,
            command,
            WhenBlocked::Retry,
            timeout.saturating_add(wait),
            |_| {},
        );
        let Answer(Some(message::ClaimedJob { id, revision, attempts, value })) = answer.await?
        else {
            return Ok(None);
        };
        let claim = Claim {
            queue: queue.clone(),
            id: JobId::parse(&id)?,
            token: revision,
            attempts,
            last: attempts >= max_attempts,
        };
        let value = match value {
            _ if attempts == 0 => return Err(claim_lost()),
            Some(value) => Bytes::copy_from_slice(&value),
            None => {
                // A bulk delete has removed one of its keys.
                let rest = Part::new([Check::absent(claim.id.value_key(queue))], claim.deletes());
                self.commit(None, rest, timeout).await?;
                return Err(Error::new(Kind::NotFound, "the job was deleted"));
            }
        };
        let (renewal, now) = (Renewal::manual_if(manual_renewal), self.seam.clock.monotonic());
        if renewal.is_due_at_start(ttl, now.saturating_sub(sent)) {
            self.renew_claim(&claim, ttl, timeout).await?;
            sent = now;
        }
        let holder = Holder::start(self, Renewed::Job(claim.clone()), ttl, renewal, sent);
        Ok(Some(Job { claim, value, holder: Arc::new(holder) }))
    }
}
