//! The interface of the gRPC gateway, which serves public RPCs to programs that use no distkv
//! library.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::Instant;

use super::handler::{Answer, Origin};
use super::message::{self, request};
use crate::types::{Budget, Result, Room};

/// What there is to know of a plain call beside its request.
#[derive(Clone, Debug)]
pub struct Call {
    /// When it must be answered.
    pub deadline: Instant,
    /// Whether the caller has said so, rather than we for him.
    pub said: bool,
    /// What it takes of the budget of all plain calls: the request is in it already, the answer is to be.
    pub room: Arc<Room>,
    /// Who calls.
    pub origin: Origin,
}

impl Call {
    /// How long until it must be answered.
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The answer to a plain call, later.
pub type Reply<T> = BoxFuture<'static, Result<T>>;

/// Answers plain calls. Each future is dropped when its caller has gone, so it must be safe to drop at any await;
/// a stream is not asked for more than the caller takes.
pub trait Front: CoordinationFront + QueuesFront {
    /// Whether the node serves, now and as it changes.
    fn serves(&self) -> watch::Receiver<bool>;

    /// The same for whether some partition serves through it.
    fn serves_some(&self) -> watch::Receiver<bool> {
        self.serves()
    }

    /// The bytes that all plain calls together may hold.
    fn budget(&self) -> Budget;

    /// The value of a key.
    fn get(&self, request: message::GetRequest, call: Call) -> Reply<message::GetResponse>;

    /// Sets the value of a key.
    fn put(&self, request: message::PutRequest, call: Call) -> Reply<message::PutResponse>;

    /// Removes a key.
    fn delete(&self, request: message::DeleteRequest, call: Call)
    -> Reply<message::DeleteResponse>;

    /// The values of many keys.
    fn get_many(
        &self,
        request: message::GetManyRequest,
        call: Call,
    ) -> Reply<message::GetManyResponse>;

    /// Makes many changes.
    fn batch(&self, request: message::BatchRequest, call: Call) -> Reply<message::BatchResponse>;

    /// All keys of a range, in order. A deadline that was said is that of the whole; otherwise each page has as
    /// long.
    fn scan(
        &self,
        request: message::ScanRequest,
        call: Call,
    ) -> BoxStream<'static, Result<message::ScanResponse>>;

    /// Commits a transaction.
    fn commit(&self, request: message::CommitRequest, call: Call)
    -> Reply<message::CommitResponse>;

    /// Adds to an integer.
    fn increment(
        &self,
        request: message::IncrementRequest,
        call: Call,
    ) -> Reply<message::IncrementResponse>;

    /// Counts the keys with a prefix.
    fn count(&self, request: message::CountRequest, call: Call) -> Reply<message::CountResponse>;

    /// Deletes the keys with a prefix.
    fn delete_prefix(
        &self,
        request: message::DeletePrefixRequest,
        call: Call,
    ) -> Reply<message::DeletePrefixResponse>;

    /// The node's status and the members.
    fn status(&self, call: Call) -> Reply<message::GetStatusResponse>;

    /// What is asked of the cluster as a whole, as over a link.
    fn ask(&self, request: request::Body, call: Call) -> Answer;
}

/// Answers the calls of the `Coordination` service, on the same terms as [`Front`].
pub trait CoordinationFront: Send + Sync + 'static {
    /// Streams changes.
    fn watch(
        &self,
        request: message::WatchRequest,
        call: Call,
    ) -> Reply<BoxStream<'static, Result<message::WatchResponse>>>;

    /// Commits writes with expiries and a fence.
    fn write(&self, request: message::WriteRequest, call: Call) -> Reply<message::CommitResponse>;

    /// The remaining time of a key.
    fn get_ttl(&self, request: message::GetTtlRequest, call: Call) -> Reply<message::KeyTtl>;

    /// Commits writes that keep their keys' expiries by default.
    fn write_keeping_ttl(
        &self,
        request: message::WriteRequest,
        call: Call,
    ) -> Reply<message::CommitResponse>;

    /// Adds to an integer, and keeps its expiry.
    fn increment_keeping_ttl(
        &self,
        request: message::IncrementKeepingTtlRequest,
        call: Call,
    ) -> Reply<message::IncrementResponse>;

    /// Restarts or removes the TTL of a key.
    fn set_ttl(
        &self,
        request: message::SetTtlRequest,
        call: Call,
    ) -> Reply<message::SetTtlResponse>;

    /// Creates a lease.
    fn grant_lease(
        &self,
        request: message::GrantLeaseRequest,
        call: Call,
    ) -> Reply<message::LeaseResponse>;

    /// Restarts the TTL of a lease.
    fn renew_lease(
        &self,
        request: message::LeaseRequest,
        call: Call,
    ) -> Reply<message::LeaseResponse>;

    /// Ends a lease.
    fn revoke_lease(
        &self,
        request: message::LeaseRequest,
        call: Call,
    ) -> Reply<message::RevokeLeaseResponse>;

    /// Acquires a lock.
    fn lock(&self, request: message::LockRequest, call: Call) -> Reply<message::LockResponse>;
}

/// Answers the calls of the `Queues` service, on the same terms as [`Front`].
pub trait QueuesFront: Send + Sync + 'static {
    /// Adds a job.
    fn enqueue(
        &self,
        request: message::EnqueueRequest,
        call: Call,
    ) -> Reply<message::EnqueueResponse>;

    /// Claims the first ready job.
    fn claim(&self, request: message::ClaimRequest, call: Call) -> Reply<message::ClaimResponse>;

    /// Restarts the TTL of a claim.
    fn renew_claim(
        &self,
        request: message::RenewClaimRequest,
        call: Call,
    ) -> Reply<message::RenewClaimResponse>;

    /// Deletes a claimed job.
    fn ack(&self, request: message::AckRequest, call: Call) -> Reply<message::AckResponse>;

    /// Returns a claimed job to its queue.
    fn retry(&self, request: message::RetryRequest, call: Call) -> Reply<message::RetryResponse>;

    /// Commits writes, acknowledgements and new jobs.
    fn commit_jobs(
        &self,
        request: message::CommitJobsRequest,
        call: Call,
    ) -> Reply<message::CommitJobsResponse>;

    /// Counts the jobs of a queue.
    fn get_queue_stats(
        &self,
        request: message::GetQueueStatsRequest,
        call: Call,
    ) -> Reply<message::GetQueueStatsResponse>;

    /// The oldest jobs of a dead-letter list.
    fn list_dead_jobs(
        &self,
        request: message::ListDeadJobsRequest,
        call: Call,
    ) -> Reply<message::ListDeadJobsResponse>;

    /// Makes a dead job ready.
    fn requeue_job(&self, request: message::JobRequest, call: Call) -> Reply<message::JobResponse>;

    /// Adds a job with a deduplication key.
    fn enqueue_once(
        &self,
        request: message::EnqueueOnceRequest,
        call: Call,
    ) -> Reply<message::EnqueueResponse>;

    /// Returns a claimed job without using up an attempt.
    fn release_job(
        &self,
        request: message::ReleaseJobRequest,
        call: Call,
    ) -> Reply<message::ReleaseJobResponse>;

    /// The queues that have jobs.
    fn list_queues(
        &self,
        request: message::ListQueuesRequest,
        call: Call,
    ) -> Reply<message::ListQueuesResponse>;

    /// Makes all dead jobs ready.
    fn requeue_dead_jobs(
        &self,
        request: message::RequeueDeadJobsRequest,
        call: Call,
    ) -> Reply<message::RequeueDeadJobsResponse>;

    /// Deletes a job in any state.
    fn delete_job(&self, request: message::JobRequest, call: Call) -> Reply<message::JobResponse>;
}
