//! The public gRPC services, `Kv`, `Coordination`, `Queues` and `Cluster`. Every call must have passed admission control.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use kvcore_types::key_groups::QUEUES;
use kvcore_types::{Error, Result};
use tonic::{Request, Response, Status};

use super::status::status;
use crate::gateway::{Call, Gateway};
use crate::message::cluster_server::Cluster;
use crate::message::coordination_server::Coordination;
use crate::message::kv_server::Kv;
use crate::message::queues_server::Queues;
use crate::message::{self, colocate, request};

/// Implements the services by delegating to the gateway.
#[derive(Clone)]
pub(super) struct PublicServices(pub(super) Arc<dyn Gateway>);

/// Returns the message and the context that admission control attached.
fn split_request<T>(mut request: Request<T>) -> Result<(T, Call), Status> {
    let call = request.extensions_mut().remove::<Call>();
    let call =
        call.ok_or_else(|| status(&Error::internal("the call bypassed admission control")))?;
    Ok((request.into_inner(), call))
}

fn to_response<T>(result: Result<T>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| status(&error))
}

/// Implements a service. Each listed unary call goes to the method of [`Gateway`] with the same name.
macro_rules! service {
    ($service:ident { $($name:ident($request:ident) -> $response:ident,)* } $($streams:tt)*) => {
        #[tonic::async_trait]
        impl $service for PublicServices {
            $(async fn $name(
                &self,
                request: Request<message::$request>,
            ) -> Result<Response<message::$response>, Status> {
                let (request, call) = split_request(request)?;
                to_response(self.0.$name(request, call).await)
            })*

            $($streams)*
        }
    };
}

service! {
    Kv {
        get(GetRequest) -> GetResponse,
        put(PutRequest) -> PutResponse,
        delete(DeleteRequest) -> DeleteResponse,
        get_many(GetManyRequest) -> GetManyResponse,
        batch(BatchRequest) -> BatchResponse,
        commit(CommitRequest) -> CommitResponse,
        increment(IncrementRequest) -> IncrementResponse,
        count(CountRequest) -> CountResponse,
        delete_prefix(DeletePrefixRequest) -> DeletePrefixResponse,
        take_snapshot(TakeSnapshotRequest) -> TakeSnapshotResponse,
        release_snapshot(ReleaseSnapshotRequest) -> ReleaseSnapshotResponse,
    }

    type ScanStream = BoxStream<'static, Result<message::ScanResponse, Status>>;

    async fn scan(
        &self,
        request: Request<message::ScanRequest>,
    ) -> Result<Response<Self::ScanStream>, Status> {
        let (request, call) = split_request(request)?;
        let pages = self.0.scan(request, call);
        Ok(Response::new(pages.map(|page| page.map_err(|error| status(&error))).boxed()))
    }
}

service! {
    Coordination {
        write(WriteRequest) -> CommitResponse,
        write_keeping_ttl(WriteRequest) -> CommitResponse,
        increment_keeping_ttl(IncrementKeepingTtlRequest) -> IncrementResponse,
        get_ttl(GetTtlRequest) -> KeyTtl,
        set_ttl(SetTtlRequest) -> SetTtlResponse,
        grant_lease(GrantLeaseRequest) -> LeaseResponse,
        renew_lease(LeaseRequest) -> LeaseResponse,
        revoke_lease(LeaseRequest) -> RevokeLeaseResponse,
        lock(LockRequest) -> LockResponse,
    }

    type WatchStream = BoxStream<'static, Result<message::WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<message::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (request, call) = split_request(request)?;
        let responses = self.0.watch(request, call).await;
        to_response(responses.map(|all| all.map(|next| next.map_err(|error| status(&error))).boxed()))
    }
}

service! {
    Queues {
        enqueue(EnqueueRequest) -> EnqueueResponse,
        claim(ClaimRequest) -> ClaimResponse,
        renew_claim(RenewClaimRequest) -> RenewClaimResponse,
        ack(AckRequest) -> AckResponse,
        retry(RetryRequest) -> RetryResponse,
        commit_jobs(CommitJobsRequest) -> CommitJobsResponse,
        get_queue_stats(GetQueueStatsRequest) -> GetQueueStatsResponse,
        list_dead_jobs(ListDeadJobsRequest) -> ListDeadJobsResponse,
        requeue_job(JobRequest) -> JobResponse,
        enqueue_once(EnqueueOnceRequest) -> EnqueueResponse,
        release_job(ReleaseJobRequest) -> ReleaseJobResponse,
        list_queues(ListQueuesRequest) -> ListQueuesResponse,
        requeue_dead_jobs(RequeueDeadJobsRequest) -> RequeueDeadJobsResponse,
        delete_job(JobRequest) -> JobResponse,
    }
}

impl PublicServices {
    /// Handles a request that has the same messages as over a link.
    async fn dispatch<Req, Resp>(&self, request: Request<Req>) -> Result<Response<Resp>, Status>
    where
        request::Body: From<Req>,
        Resp: TryFrom<message::reply::Body, Error = Error>,
    {
        let (request, call) = split_request(request)?;
        to_response(self.0.ask(request.into(), call).await.and_then(Resp::try_from))
    }
}

#[tonic::async_trait]
impl Cluster for PublicServices {
    async fn get_status(
        &self,
        request: Request<message::GetStatusRequest>,
    ) -> Result<Response<message::GetStatusResponse>, Status> {
        to_response(self.0.status(split_request(request)?.1).await)
    }

    async fn describe(
        &self,
        request: Request<message::Describe>,
    ) -> Result<Response<message::Described>, Status> {
        self.dispatch(request).await
    }

    async fn routes(
        &self,
        request: Request<message::Route>,
    ) -> Result<Response<message::Routes>, Status> {
        self.dispatch(request).await
    }

    async fn plan(
        &self,
        request: Request<message::Plan>,
    ) -> Result<Response<message::Planned>, Status> {
        self.dispatch(request).await
    }

    async fn colocate(
        &self,
        request: Request<message::Colocation>,
    ) -> Result<Response<message::ColocateResponse>, Status> {
        let request =
            request.map(|rule| message::Colocate { subject: Some(colocate::Subject::Rule(rule)) });
        Ok(self.dispatch(request).await?.map(|_: message::Colocated| message::ColocateResponse {}))
    }

    async fn list_colocations(
        &self,
        request: Request<message::ListColocationsRequest>,
    ) -> Result<Response<message::ListColocationsResponse>, Status> {
        let listed = self.dispatch(request.map(|_| message::Colocate { subject: None })).await?;
        Ok(listed.map(|message::Colocated { mut rules }| {
            rules.retain(|rule| rule.prefix != QUEUES);
            message::ListColocationsResponse { rules }
        }))
    }

    async fn manage(
        &self,
        request: Request<message::Manage>,
    ) -> Result<Response<message::Managed>, Status> {
        self.dispatch(request).await
    }
}
