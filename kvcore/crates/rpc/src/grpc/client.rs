//! Opens outgoing connections and starts a link's gRPC stream on them.

use futures::{FutureExt, StreamExt};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvcore_runtime::os::poll_as_process;
use kvcore_types::access::Principal;
use kvcore_types::config::check_address;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;

use super::dns::Resolver;
use super::framing::{self, LINK_PATH, link_lost};
use super::keepalive::{KeepaliveTimer, PING_INTERVAL, PING_TIMEOUT};
use super::socket::Socket;
use super::{HTTP_FRAME, Incoming, Outgoing};
use crate::link::activity::Activity;
use crate::security::Security;
use crate::when_woken::when_woken;

/// Dials an address and opens a stream. The connection lives as long as the stream, and is pinged while in use.
///
/// # Errors
/// `InvalidArgument` for an invalid address, otherwise `Unavailable`.
pub(crate) async fn dial(
    address: &str,
    resolver: Resolver,
    window: u32,
    activity: Activity,
    security: &Security,
) -> Result<(Outgoing, Incoming, Principal)> {
    check_address(address)?;
    let origin: http::Uri =
        format!("http://{address}{LINK_PATH}").parse().map_err(|error| unavailable(&error))?;
    let mut connector = HttpConnector::new_with_resolver(resolver);
    connector.set_nodelay(true);
    let endpoints = Mutex::new(None);
    let connect = || {
        let connecting = poll_as_process(connector.call(origin.clone()));
        async {
            let tcp = connecting.await.map_err(|error| unavailable(&error))?.into_inner();
            let found = tcp.local_addr().and_then(|local| Ok((local, tcp.peer_addr()?)));
            *endpoints.lock() = Some(found.map_err(|error| unavailable(&error))?);
            Ok(Socket::new(tcp))
        }
    };
    let (mut stream, remote) = security.connect(address, connect).await?;
    let principal = remote.principal(None)?;
    let encrypted = remote.is_encrypted();
    let mut unverified = endpoints.into_inner().filter(|_| !encrypted);
    if let Some(endpoints) = unverified
        && security
            .authenticate_host(&mut stream, address, endpoints)
            .await
            .map_err(|error| unavailable(&error))?
    {
        unverified = None;
    }
    let (mut requests, connection) = Builder::new(TokioExecutor::new())
        .timer(KeepaliveTimer { activity, accepted: false })
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .max_frame_size(HTTP_FRAME)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| unavailable(&error))?;
    // The task ends with the stream, which reports any error.
    tokio::spawn(connection.map(drop));
    let (outgoing, body) = framing::request_body();
    let mut request = http::Request::post(origin)
        .header(http::header::TE, "trailers")
        .header(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    if let Some(token) = security.token.as_ref().filter(|_| encrypted) {
        let mut header = http::HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|error| unavailable(&error))?;
        header.set_sensitive(true);
        request = request.header(http::header::AUTHORIZATION, header);
    }
    let request = request.body(body).map_err(|error| unavailable(&error))?;
    let body = call(&mut requests, request).await?;
    security.check_server(unverified).await?;
    let invalidated = when_woken(async move { remote.invalidated().await });
    Ok((outgoing, framing::packets(body).take_until(invalidated).boxed(), principal))
}

/// Sends the headers of a link's request, and returns the body of the response.
async fn call(requests: &mut SendRequest<Body>, request: http::Request<Body>) -> Result<Body> {
    let failed = |error: hyper::Error| link_lost(Status::from_error(error.into()).message());
    requests.ready().await.map_err(failed)?;
    let response = requests.send_request(request).await.map_err(failed)?;
    framing::check_status(response.headers())?;
    if response.status() != http::StatusCode::OK {
        return Err(link_lost(format!(
            "the server answered with HTTP status {}",
            response.status()
        )));
    }
    Ok(Body::new(response.into_body()))
}

/// Reports the root cause, because the transport's top-level error is generic.
fn unavailable(error: &dyn std::error::Error) -> Error {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    Error::new(Kind::Unavailable, format!("could not connect: {cause}"))
}
