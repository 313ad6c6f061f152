//! The public gRPC services, `Kv`, `Coordination` and `Cluster`. Every call must have passed admission control.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status};

use super::status::status;
use crate::rpc::gateway::{Call, Front};
use crate::rpc::message::cluster_server::Cluster;
use crate::rpc::message::coordination_server::Coordination;
use crate::rpc::message::kv_server::Kv;
use crate::rpc::message::{self, request};
use crate::types::{Error, Result};

/// The services, over whoever answers.
#[derive(Clone)]
pub(super) struct Plain(pub(super) Arc<dyn Front>);

/// What is asked, and what the gate has noted of the call.
fn opened<T>(mut request: Request<T>) -> Result<(T, Call), Status> {
    let call = request.extensions_mut().remove::<Call>();
    let call =
        call.ok_or_else(|| status(&Error::internal("the call bypassed admission control")))?;
    Ok((request.into_inner(), call))
}

fn answer<T>(result: Result<T>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| status(&error))
}

#[tonic::async_trait]
impl Kv for Plain {
    type ScanStream = BoxStream<'static, Result<message::ScanResponse, Status>>;

    async fn get(
        &self,
        request: Request<message::GetRequest>,
    ) -> Result<Response<message::GetResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.get(request, call).await)
    }

    async fn put(
        &self,
        request: Request<message::PutRequest>,
    ) -> Result<Response<message::PutResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.put(request, call).await)
    }

    async fn delete(
        &self,
        request: Request<message::DeleteRequest>,
    ) -> Result<Response<message::DeleteResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.delete(request, call).await)
    }

    async fn get_many(
        &self,
        request: Request<message::GetManyRequest>,
    ) -> Result<Response<message::GetManyResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.get_many(request, call).await)
    }

    async fn batch(
        &self,
        request: Request<message::BatchRequest>,
    ) -> Result<Response<message::BatchResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.batch(request, call).await)
    }

    async fn commit(
        &self,
        request: Request<message::CommitRequest>,
    ) -> Result<Response<message::CommitResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.commit(request, call).await)
    }

    async fn increment(
        &self,
        request: Request<message::IncrementRequest>,
    ) -> Result<Response<message::IncrementResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.increment(request, call).await)
    }

    async fn count(
        &self,
        request: Request<message::CountRequest>,
    ) -> Result<Response<message::CountResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.count(request, call).await)
    }

    async fn delete_prefix(
        &self,
        request: Request<message::DeletePrefixRequest>,
    ) -> Result<Response<message::DeletePrefixResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.delete_prefix(request, call).await)
    }

    async fn scan(
        &self,
        request: Request<message::ScanRequest>,
    ) -> Result<Response<Self::ScanStream>, Status> {
        let (request, call) = opened(request)?;
        let pages = self.0.scan(request, call);
        Ok(Response::new(pages.map(|page| page.map_err(|error| status(&error))).boxed()))
    }
}

#[tonic::async_trait]
impl Coordination for Plain {
    type WatchStream = BoxStream<'static, Result<message::WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<message::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (request, call) = opened(request)?;
        let responses = self.0.watch(request, call).await;
        answer(responses.map(|all| all.map(|next| next.map_err(|error| status(&error))).boxed()))
    }

    async fn write(
        &self,
        request: Request<message::WriteRequest>,
    ) -> Result<Response<message::CommitResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.write(request, call).await)
    }

    async fn get_ttl(
        &self,
        request: Request<message::GetTtlRequest>,
    ) -> Result<Response<message::KeyTtl>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.get_ttl(request, call).await)
    }

    async fn set_ttl(
        &self,
        request: Request<message::SetTtlRequest>,
    ) -> Result<Response<message::SetTtlResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.set_ttl(request, call).await)
    }

    async fn grant_lease(
        &self,
        request: Request<message::GrantLeaseRequest>,
    ) -> Result<Response<message::LeaseResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.grant_lease(request, call).await)
    }

    async fn renew_lease(
        &self,
        request: Request<message::LeaseRequest>,
    ) -> Result<Response<message::LeaseResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.renew_lease(request, call).await)
    }

    async fn revoke_lease(
        &self,
        request: Request<message::LeaseRequest>,
    ) -> Result<Response<message::RevokeLeaseResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.revoke_lease(request, call).await)
    }

    async fn lock(
        &self,
        request: Request<message::LockRequest>,
    ) -> Result<Response<message::LockResponse>, Status> {
        let (request, call) = opened(request)?;
        answer(self.0.lock(request, call).await)
    }
}

impl Plain {
    /// What is asked and answered as over a link.
    async fn ask<Asked, Answered>(
        &self,
        request: Request<Asked>,
    ) -> Result<Response<Answered>, Status>
    where
        request::Body: From<Asked>,
        Answered: TryFrom<message::reply::Body, Error = Error>,
    {
        let (request, call) = opened(request)?;
        answer(self.0.ask(request.into(), call).await.and_then(Answered::try_from))
    }
}

#[tonic::async_trait]
impl Cluster for Plain {
    async fn get_status(
        &self,
        request: Request<message::GetStatusRequest>,
    ) -> Result<Response<message::GetStatusResponse>, Status> {
        answer(self.0.status(opened(request)?.1).await)
    }

    async fn describe(
        &self,
        request: Request<message::Describe>,
    ) -> Result<Response<message::Described>, Status> {
        self.ask(request).await
    }

    async fn routes(
        &self,
        request: Request<message::Route>,
    ) -> Result<Response<message::Routes>, Status> {
        self.ask(request).await
    }

    async fn plan(
        &self,
        request: Request<message::Plan>,
    ) -> Result<Response<message::Planned>, Status> {
        self.ask(request).await
    }

    async fn manage(
        &self,
        request: Request<message::Manage>,
    ) -> Result<Response<message::Managed>, Status> {
        self.ask(request).await
    }
}
