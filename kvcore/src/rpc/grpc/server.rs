//! The gRPC server: accepts connections, and serves links, public RPCs, health checks and
//! reflection.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::server::conn::http2::Builder;
use hyper_util::rt::TokioExecutor;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::admission::Gate;
use super::connection::{Door, Doorbell};
use super::framing::{self, LINK_PATH};
use super::keepalive::{PING, PING_ANSWER};
use super::listener::{Acceptor, LinkOrigin, Transport};
use super::services::Plain;
use super::{HTTP_FRAME, Incoming, Outgoing, PACKET, QUESTION};
use crate::rpc::gateway::Front;
use crate::rpc::handler::{Handler, Origin};
use crate::rpc::message::cluster_server::ClusterServer;
use crate::rpc::message::coordination_server::CoordinationServer;
use crate::rpc::message::kv_server::KvServer;
use crate::rpc::message::queues_server::QueuesServer;
use crate::rpc::message::{DESCRIPTORS, peer_server};
use crate::types::{Error, Result, limits};

/// Plain calls that one connection may have under way. A link or a watch is one, for all its life.
const STREAMS: u32 = 4096;
/// Headers of a request, in bytes.
const HEADERS: u32 = 16 * 1024;

/// Takes each link that comes in.
pub(in crate::rpc) type Accept =
    Arc<dyn Fn(Outgoing, Incoming, Door, Result<Origin>) -> Result<()> + Send + Sync + 'static>;

/// Accepts links, and plain calls if there is a front for them, until `stop` says so or its sender is gone. Returns when
/// the last connection has ended; they end at once when this is dropped.
pub(in crate::rpc) async fn serve(
    listener: TcpListener,
    window: u32,
    transport: Arc<Transport>,
    handler: Option<Arc<dyn Handler>>,
    accept: Accept,
    front: Option<Arc<dyn Front>>,
    stop: watch::Receiver<bool>,
) {
    let mut routes = Routes::new(Links { accept });
    let (mut reporting, mut budget) = (None, None);
    if let Some(front) = front {
        budget = Some(front.budget());
        let (reporter, health) = tonic_health::server::health_reporter();
        reporter.set_service_status("liveness", ServingStatus::Serving).await;
        reporting = Some(futures::future::join(
            report(
                reporter.clone(),
                &[
                    "",
                    "distkv.v1.Kv",
                    "distkv.v1.Coordination",
                    "distkv.v1.Queues",
                    "distkv.v1.Cluster",
                ],
                front.serves(),
            ),
            report(reporter, &["serving"], front.serves_some()),
        ));
        let plain = Plain(front);
        let kv = KvServer::new(plain.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(PACKET);
        let coordination = CoordinationServer::new(plain.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(PACKET);
        let queues = QueuesServer::new(plain.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(PACKET);
        let health = health.max_decoding_message_size(QUESTION);
        routes = routes
            .add_service(InterceptedService::new(kv, visit))
            .add_service(InterceptedService::new(coordination, visit))
            .add_service(InterceptedService::new(queues, visit))
            .add_service(InterceptedService::new(ClusterServer::new(plain), visit))
            .add_service(InterceptedService::new(health, visit_health));
        // Clients ask in either of two versions.
        let (one, alpha) = (reflection().build_v1(), reflection().build_v1alpha());
        match (one, alpha) {
            (Ok(one), Ok(alpha)) => {
                let one = one.max_decoding_message_size(QUESTION);
                let alpha = alpha.max_decoding_message_size(QUESTION);
                routes = routes
                    .add_service(InterceptedService::new(one, visit))
                    .add_service(InterceptedService::new(alpha, visit));
            }
            (Err(error), _) | (_, Err(error)) => {
                tracing::error!(%error, "cannot start gRPC reflection");
            }
        }
    }
    let gate = Gate::new(routes, budget);
    let mut http = Builder::new(TokioExecutor::new());
    http.keep_alive_interval(PING)
        .keep_alive_timeout(PING_ANSWER)
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .max_frame_size(HTTP_FRAME)
        .max_concurrent_streams(STREAMS)
        .max_header_list_size(HEADERS);
    let serving = Arc::new(Acceptor { transport, handler, http, gate, stop }).run(listener);
    match reporting {
        None => serving.await,
        Some(reporting) => {
            tokio::select! {
                // Reporting first, because the health service starts out as `SERVING`.
                biased;
                (never, _) = reporting => match never {},
                () = serving => {}
            }
        }
    }
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Keeps the health status of these services up to date; never ends.
async fn report(
    reporter: HealthReporter,
    services: &[&str],
    mut serves: watch::Receiver<bool>,
) -> Infallible {
    loop {
        let status = match *serves.borrow_and_update() {
            true => ServingStatus::Serving,
            false => ServingStatus::NotServing,
        };
        for service in services {
            reporter.set_service_status(service, status).await;
        }
        if serves.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Lets the connection know that plain calls come over it.
fn visit(request: Request<()>) -> Result<Request<()>, Status> {
    if let Some(bell) = request.extensions().get::<Doorbell>() {
        bell.visit().map_err(|error| super::status::status(&error))?;
    }
    Ok(request)
}

/// As [`visit`], but a health check is answered on an excess connection too, until its handshake timeout closes it.
fn visit_health(request: Request<()>) -> Result<Request<()>, Status> {
    if request.extensions().get::<Origin>().is_some() {
        drop(request.extensions().get::<Doorbell>().map(Doorbell::visit));
    }
    Ok(request)
}

/// The `Peer` service.
#[derive(Clone)]
struct Links {
    accept: Accept,
}

impl NamedService for Links {
    const NAME: &'static str = peer_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for Links {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        ready(Ok(self.link(request).unwrap_or_else(Status::into_http)))
    }
}

impl Links {
    fn link(&self, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        if request.uri().path() != LINK_PATH {
            return Err(Status::unimplemented(""));
        }
        let bell = request.extensions().get::<Doorbell>();
        let door = bell.and_then(Doorbell::enter);
        let door = door.ok_or_else(|| {
            Status::failed_precondition(
                "this connection has already carried a link; open a new connection",
            )
        })?;
        let origin =
            request.extensions().get::<LinkOrigin>().map_or(Ok(Origin::default()), |origin| {
                Result::as_ref(origin).cloned().map_err(Error::again)
            });
        let (outgoing, body) = framing::response_body();
        (self.accept)(outgoing, framing::packets(request.into_body()), door, origin)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut response = http::Response::new(body);
        response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
        Ok(response)
    }
}
