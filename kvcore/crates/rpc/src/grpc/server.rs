//! The gRPC server: accepts connections, and serves links, public RPCs, health checks and
//! reflection.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::server::conn::http2::Builder;
use hyper_util::rt::TokioExecutor;
use kvcore_types::{Error, Result, limits};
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

use super::admission::AdmissionControl;
use super::connection::{ConnectionHandle, LinkGuard};
use super::framing::{self, LINK_PATH};
use super::keepalive::{PING_INTERVAL, PING_TIMEOUT};
use super::listener::{Acceptor, LinkOrigin, Transport};
use super::services::PublicServices;
use super::{HTTP_FRAME, Incoming, MAX_AUXILIARY_BYTES, MAX_PACKET_BYTES, Outgoing};
use crate::gateway::Gateway;
use crate::handler::{Handler, Origin};
use crate::message::cluster_server::ClusterServer;
use crate::message::coordination_server::CoordinationServer;
use crate::message::kv_server::KvServer;
use crate::message::queues_server::QueuesServer;
use crate::message::{DESCRIPTORS, peer_server};

/// Concurrent calls per connection. A link or a watch counts as one for its lifetime.
const MAX_STREAMS: u32 = 4096;
const MAX_HEADER_BYTES: u32 = 16 * 1024;
/// The health check names that report whether the node is serving. The empty name is the server as a whole.
const HEALTH_SERVICES: &[&str] =
    &["", "distkv.v1.Kv", "distkv.v1.Coordination", "distkv.v1.Queues", "distkv.v1.Cluster"];

/// The callback for each incoming link.
pub(crate) type Accept = Arc<
    dyn Fn(Outgoing, Incoming, LinkGuard, Result<Origin>) -> Result<()> + Send + Sync + 'static,
>;

/// Serves links, and public RPCs if there is a gateway, until `stop` is set or its sender is dropped. Returns when the
/// last connection has closed. Dropping the future closes all connections.
pub(crate) async fn serve(
    listener: TcpListener,
    window: u32,
    transport: Arc<Transport>,
    handler: Option<Arc<dyn Handler>>,
    accept: Accept,
    gateway: Option<Arc<dyn Gateway>>,
    stop: watch::Receiver<bool>,
) {
    let mut routes = Routes::new(PeerService { accept });
    let mut reporting = None;
    let mut budget = None;
    if let Some(gateway) = gateway {
        budget = Some(gateway.budget());
        let (reporter, health) = tonic_health::server::health_reporter();
        reporter.set_service_status("liveness", ServingStatus::Serving).await;
        reporting = Some(futures::future::join(
            report(reporter.clone(), HEALTH_SERVICES, gateway.serves()),
            report(reporter, &["serving"], gateway.serves_some()),
        ));
        let services = PublicServices(gateway);
        let kv = KvServer::new(services.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PACKET_BYTES);
        let coordination = CoordinationServer::new(services.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PACKET_BYTES);
        let queues = QueuesServer::new(services.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PACKET_BYTES);
        let health = health.max_decoding_message_size(MAX_AUXILIARY_BYTES);
        routes = routes
            .add_service(InterceptedService::new(kv, mark_public))
            .add_service(InterceptedService::new(coordination, mark_public))
            .add_service(InterceptedService::new(queues, mark_public))
            .add_service(InterceptedService::new(ClusterServer::new(services), mark_public))
            .add_service(InterceptedService::new(health, mark_health_check));
        // Clients use either version of the reflection API.
        let v1 = reflection().build_v1();
        let alpha = reflection().build_v1alpha();
        match (v1, alpha) {
            (Ok(v1), Ok(alpha)) => {
                let v1 = v1.max_decoding_message_size(MAX_AUXILIARY_BYTES);
                let alpha = alpha.max_decoding_message_size(MAX_AUXILIARY_BYTES);
                routes = routes
                    .add_service(InterceptedService::new(v1, mark_public))
                    .add_service(InterceptedService::new(alpha, mark_public));
            }
            (Err(error), _) | (_, Err(error)) => {
                tracing::error!(%error, "cannot start gRPC reflection");
            }
        }
    }
    let admission_control = AdmissionControl::new(routes, budget);
    let mut http = Builder::new(TokioExecutor::new());
    http.keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .max_frame_size(HTTP_FRAME)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES);
    let accepting =
        Arc::new(Acceptor { transport, handler, http, admission_control, stop }).run(listener);
    match reporting {
        None => accepting.await,
        Some(reporting) => {
            tokio::select! {
                // Reporting first, because the health service starts out as `SERVING`.
                biased;
                (never, _) = reporting => match never {},
                () = accepting => {}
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

/// Marks the connection as carrying public RPCs.
fn mark_public(request: Request<()>) -> Result<Request<()>, Status> {
    if let Some(handle) = request.extensions().get::<ConnectionHandle>() {
        handle.mark_public().map_err(|error| super::status::status(&error))?;
    }
    Ok(request)
}

/// As [`mark_public`], but an excess connection may make health checks until its handshake timeout.
fn mark_health_check(request: Request<()>) -> Result<Request<()>, Status> {
    if request.extensions().get::<Origin>().is_some() {
        drop(request.extensions().get::<ConnectionHandle>().map(ConnectionHandle::mark_public));
    }
    Ok(request)
}

/// The `Peer` service.
#[derive(Clone)]
struct PeerService {
    accept: Accept,
}

impl NamedService for PeerService {
    const NAME: &'static str = peer_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for PeerService {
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

impl PeerService {
    fn link(&self, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        if request.uri().path() != LINK_PATH {
            return Err(Status::unimplemented(""));
        }
        let handle = request.extensions().get::<ConnectionHandle>();
        let guard = handle.and_then(ConnectionHandle::begin_link);
        let guard = guard.ok_or_else(|| {
            Status::failed_precondition(
                "this connection has already carried a link; open a new connection",
            )
        })?;
        let origin =
            request.extensions().get::<LinkOrigin>().map_or(Ok(Origin::default()), |origin| {
                Result::as_ref(origin).cloned().map_err(Error::duplicate)
            });
        let (outgoing, body) = framing::response_body();
        (self.accept)(outgoing, framing::packets(request.into_body()), guard, origin)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut response = http::Response::new(body);
        response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
        Ok(response)
    }
}
