//! gRPC servers that answer every get with the same value.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::runtime::Runtime;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, UnaryService};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::grpc::{Get, GetResponse, GrpcDriver, channel};
use crate::load::LoadMode;
use crate::plan::Plan;
use crate::workload::VALUE_BYTES;

pub fn rate(plan: &Plan, runtime: &Runtime) -> f64 {
    let servers = [(); 3].map(|()| Runtime::new().unwrap());
    let addresses = servers.each_ref().map(|server| {
        let _inside = server.enter();
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        let incoming = incoming.with_nodelay(Some(true));
        server.spawn(async { Server::builder().serve_with_incoming(Routes, incoming).await });
        address
    });
    runtime.block_on(async {
        let driver = GrpcDriver(addresses.iter().map(|address| channel(address)).collect());
        super::measure(&driver, "gets", LoadMode::InFlight(256), plan).await
    })
}

#[derive(Clone)]
struct Routes;

impl Service<http::Request<Body>> for Routes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(async { Ok(Grpc::new(ProstCodec::new()).unary(Constant, request).await) })
    }
}

struct Constant;

impl UnaryService<Get> for Constant {
    type Response = GetResponse;
    type Future = Ready<Result<Response<GetResponse>, Status>>;

    fn call(&mut self, _: Request<Get>) -> Self::Future {
        ready(Ok(Response::new(GetResponse::found(Bytes::from_static(&[7; VALUE_BYTES])))))
    }
}
