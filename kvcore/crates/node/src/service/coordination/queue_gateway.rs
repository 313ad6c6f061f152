//! Serves the public `Queues` service through the gateway's in-process clients. It keeps no state between calls.

use std::time::Duration;

use futures::FutureExt;
use kvcore_client::DeadJob;
use kvcore_client::{AsyncClient, Claim};
use kvcore_rpc::{Call, QueuesGateway, Reply, convert, message};
use kvcore_types::consumer::{ClaimOptions, JobOutcome};
use kvcore_types::expiry::{Expiry, check_renewed_ttl};
use kvcore_types::queue::{DEDUP_WINDOW, JobId, QueueStats, queue_prefix};
use kvcore_types::transaction::Part;
use kvcore_types::{Error, Result};

use super::gateway::{expiring_part, fence};
use crate::service::gateway::{Gateway, VALUES_BYTES, attempt, write_result};

const DEFAULT_DEAD_JOBS_LIMIT: u32 = 100;

fn claim(claim: Option<message::JobClaim>) -> Result<Claim> {
    let Some(message::JobClaim { queue, id, token: token @ 1.., attempts: attempts @ 1.., last }) =
        claim
    else {
        let message = "the claim is missing or incomplete; pass it as Claim returned it";
        return Err(Error::invalid_argument(message));
    };
    Ok(Claim { queue: queue_prefix(&queue)?, id: JobId::parse(&id)?, token, attempts, last })
}

fn claim_ttl(ms: u64) -> Result<Duration> {
    let ttl = if ms == 0 { ClaimOptions::default().ttl } else { Duration::from_millis(ms) };
    check_renewed_ttl(ttl).map(|()| ttl)
}

fn stats(stats: QueueStats) -> message::GetQueueStatsResponse {
    let QueueStats { ready, delayed, claimed, dead, oldest_age, .. } = stats;
    let oldest_age_ms = convert::millis(oldest_age);
    message::GetQueueStatsResponse { ready, delayed, claimed, dead, oldest_age_ms }
}

impl Gateway {
    /// Authenticates the caller first, because `work` may end without sending a request.
    fn authenticated<T, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        call: Call,
        work: impl FnOnce(AsyncClient, Call) -> F,
    ) -> Reply<T> {
        let authorized = self.handler.authorize(&call.origin, &mut message::Route {}.into());
        let work = authorized.map(|_| work(self.writer(&call.origin), call));
        async move { work?.await }.boxed()
    }
}

impl QueuesGateway for Gateway {
    fn enqueue(
        &self,
        request: message::EnqueueRequest,
        call: Call,
    ) -> Reply<message::EnqueueResponse> {
        self.authenticated(call, |client, call| async move {
            let client_attempt = request.attempt.map(attempt);
            let delay = Duration::from_millis(request.delay_ms);
            let id = client
                .enqueue(client_attempt, &request.queue, request.value, delay, call.left())
                .await?;
            Ok(message::EnqueueResponse { id: id.to_string() })
        })
    }

    fn enqueue_once(
        &self,
        request: message::EnqueueOnceRequest,
        call: Call,
    ) -> Reply<message::EnqueueResponse> {
        self.authenticated(call, |client, call| async move {
            let message::NewJob { queue, value, delay_ms } = convert::required(request.job, "job")?;
            let [window, delay] = [request.window_ms, delay_ms].map(Duration::from_millis);
            let window = if window.is_zero() { DEDUP_WINDOW } else { window };
            let id = client.enqueue_once(&queue, value, &request.key, window, delay, call.left());
            Ok(message::EnqueueResponse { id: id.await?.to_string() })
        })
    }

    fn claim(&self, request: message::ClaimRequest, call: Call) -> Reply<message::ClaimResponse> {
        self.authenticated(call, |client, call| async move {
            let mut options = ClaimOptions::default();
            // Leave time for the last attempt.
            options.wait =
                Some(Duration::from_millis(request.wait_ms).min(call.left().mul_f32(0.8)));
            options.ttl = claim_ttl(request.ttl_ms)?;
            options.max_attempts = match request.max_attempts {
                0 => ClaimOptions::default().max_attempts,
                given => given,
            };
            options.manual_renewal = true;
            let Some(job) = client.claim(&request.queue, options, call.left()).await? else {
                return Ok(message::ClaimResponse::default());
            };
            if let Err(error) = call.room.grow(job.value.len()) {
                client.unclaim(job, call.left()).await;
                return Err(error);
            }
            let Claim { id, token, attempts, last, .. } = job.claim;
            let queue = request.queue;
            let id = id.to_string();
            Ok(message::ClaimResponse {
                claim: Some(message::JobClaim { queue, id, token, attempts, last }),
                value: job.value,
                remaining_ms: job.holder.detach().as_millis() as u64,
            })
        })
    }

    fn renew_claim(
        &self,
        request: message::RenewClaimRequest,
        call: Call,
    ) -> Reply<message::RenewClaimResponse> {
        self.authenticated(call, |client, call| async move {
            client
                .renew_claim(&claim(request.claim)?, claim_ttl(request.ttl_ms)?, call.left())
                .await?;
            Ok(message::RenewClaimResponse {})
        })
    }

    fn ack(&self, request: message::AckRequest, call: Call) -> Reply<message::AckResponse> {
        self.authenticated(call, |client, call| async move {
            let client_attempt = request.attempt.map(attempt);
            let claim = claim(request.claim)?;
            let part = Part::new([], claim.deletes());
            client.commit_fenced(client_attempt, part, Some(claim.fence()), call.left()).await?;
            Ok(message::AckResponse {})
        })
    }

    fn retry(&self, request: message::RetryRequest, call: Call) -> Reply<message::RetryResponse> {
        self.authenticated(call, |client, call| async move {
            let claim = claim(request.claim)?;
            let delay = match request.delay_ms {
                0 => client.default_backoff(&claim),
                given => Duration::from_millis(given),
            };
            let failed = JobOutcome::Failed(request.error);
            client.end_job(&claim, &failed, delay, call.left()).await?;
            Ok(message::RetryResponse {})
        })
    }

    fn release_job(
        &self,
        request: message::ReleaseJobRequest,
        call: Call,
    ) -> Reply<message::ReleaseJobResponse> {
        self.authenticated(call, |client, call| async move {
            let claim = claim(request.claim)?;
            client.end_job(&claim, &JobOutcome::Released, Duration::ZERO, call.left()).await?;
            Ok(message::ReleaseJobResponse {})
        })
    }

    fn commit_jobs(
        &self,
        request: message::CommitJobsRequest,
        call: Call,
    ) -> Reply<message::CommitJobsResponse> {
        self.authenticated(call, |client, call| async move {
            let default = if request.keep_ttl { Expiry::Keep } else { Expiry::Never };
            let part = expiring_part(&request.checks, request.writes, default)?;
            let acks = request.acks.into_iter().map(Some).map(claim).collect::<Result<Vec<_>>>()?;
            let jobs = (request.jobs.into_iter())
                .map(|job| (job.queue, job.value, Duration::from_millis(job.delay_ms)))
                .collect();
            let client_attempt = request.attempt.map(attempt);
            let fence = request.fence.map(fence);
            let (outcomes, ids) =
                client.commit_jobs(client_attempt, part, fence, &acks, jobs, call.left()).await?;
            Ok(message::CommitJobsResponse {
                results: outcomes.into_iter().map(Ok).map(write_result).collect(),
                ids: ids.iter().map(ToString::to_string).collect(),
            })
        })
    }

    fn get_queue_stats(
        &self,
        request: message::GetQueueStatsRequest,
        call: Call,
    ) -> Reply<message::GetQueueStatsResponse> {
        self.authenticated(call, |client, call| async move {
            client.queue_stats(&request.queue, call.left()).await.map(stats)
        })
    }

    fn list_queues(
        &self,
        _: message::ListQueuesRequest,
        call: Call,
    ) -> Reply<message::ListQueuesResponse> {
        self.authenticated(call, |client, call| async move {
            let all = client.queues(call.left()).await?.into_iter();
            let all = all.map(|queue| message::QueueInfo {
                name: queue.name,
                stats: Some(stats(queue.stats)),
            });
            Ok(message::ListQueuesResponse { queues: all.collect() })
        })
    }

    fn list_dead_jobs(
        &self,
        request: message::ListDeadJobsRequest,
        call: Call,
    ) -> Reply<message::ListDeadJobsResponse> {
        let (client, _) = self.client_with_quota(&call, VALUES_BYTES);
        self.authenticated(call, |_, call| async move {
            let limit = if request.limit == 0 { DEFAULT_DEAD_JOBS_LIMIT } else { request.limit };
            let jobs = client.dead_jobs(&request.queue, limit, call.left()).await?.into_iter();
            let jobs = jobs.map(|DeadJob { id, value, attempts, error, died_at_ms, .. }| {
                message::DeadJob { id, value, attempts, error, died_at_ms }
            });
            Ok(message::ListDeadJobsResponse { jobs: jobs.collect() })
        })
    }

    fn requeue_job(&self, request: message::JobRequest, call: Call) -> Reply<message::JobResponse> {
        self.authenticated(call, |client, call| async move {
            let found = client.requeue_job(&request.queue, &request.id, call.left()).await?;
            Ok(message::JobResponse { found })
        })
    }

    fn requeue_dead_jobs(
        &self,
        request: message::RequeueDeadJobsRequest,
        call: Call,
    ) -> Reply<message::RequeueDeadJobsResponse> {
        self.authenticated(call, |client, call| async move {
            let requeued = client.requeue_dead_jobs(&request.queue, call.left()).await?;
            Ok(message::RequeueDeadJobsResponse { requeued })
        })
    }

    fn delete_job(&self, request: message::JobRequest, call: Call) -> Reply<message::JobResponse> {
        self.authenticated(call, |client, call| async move {
            let found = client.delete_job(&request.queue, &request.id, call.left()).await?;
            Ok(message::JobResponse { found })
        })
    }
}
