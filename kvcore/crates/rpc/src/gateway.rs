//! The interface of the gRPC gateway, which serves public RPCs to programs that use no distkv
//! library.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use kvcore_types::{Budget, MemoryPermit, Result};
use tokio::sync::watch;
use tokio::time::Instant;

use super::handler::{Answer, Origin};
use super::message::{self, request};

/// The context of a public RPC.
#[derive(Clone, Debug)]
pub struct Call {
    /// The deadline for the response.
    pub deadline: Instant,
    /// Whether the caller set the deadline explicitly.
    pub said: bool,
    /// The call's reservation in the memory quota for public RPCs. It covers the request, but not yet the response.
    pub room: Arc<MemoryPermit>,
    /// The caller's identity.
    pub origin: Origin,
}

impl Call {
    /// The time remaining until the deadline.
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The response future of a public RPC.
pub type Reply<T> = BoxFuture<'static, Result<T>>;

/// Serves public RPCs. Futures must be cancel-safe, because they are dropped when the caller disconnects. Streams are
/// polled only as fast as the caller reads.
pub trait Gateway: CoordinationGateway + QueuesGateway {
    /// Watches whether the node is serving.
    fn serves(&self) -> watch::Receiver<bool>;

    /// Watches whether at least one partition is available through the node.
    fn serves_some(&self) -> watch::Receiver<bool> {
        self.serves()
    }

    /// The memory quota shared by all public RPCs.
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

    /// Applies a batch of changes.
    fn batch(&self, request: message::BatchRequest, call: Call) -> Reply<message::BatchResponse>;

    /// Streams a range in key order. An explicit deadline covers the whole scan; the default timeout applies per page.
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

    /// Fixes the state of all keys for later reads.
    fn take_snapshot(
        &self,
        request: message::TakeSnapshotRequest,
        call: Call,
    ) -> Reply<message::TakeSnapshotResponse>;

    /// Ends a snapshot.
    fn release_snapshot(
        &self,
        request: message::ReleaseSnapshotRequest,
        call: Call,
    ) -> Reply<message::ReleaseSnapshotResponse>;

    /// The node's status and the members.
    fn status(&self, call: Call) -> Reply<message::GetStatusResponse>;

    /// Handles a cluster-level request as if it had arrived over a link.
    fn ask(&self, request: request::Body, call: Call) -> Answer;
}

/// Serves the `Coordination` service, with the same contract as [`Gateway`].
pub trait CoordinationGateway: Send + Sync + 'static {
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

/// Serves the `Queues` service, with the same contract as [`Gateway`].
pub trait QueuesGateway: Send + Sync + 'static {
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
