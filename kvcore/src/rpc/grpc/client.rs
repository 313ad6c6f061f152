//! Opens outgoing connections and starts a link's gRPC stream on them.

use futures::{FutureExt, StreamExt};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::GRPC_CONTENT_TYPE;

use super::dns::Names;
use super::framing::{self, LINK_PATH, lost};
use super::keepalive::{PING, PING_ANSWER, Pings};
use super::socket::Socket;
use super::{HTTP_FRAME, Incoming, Outgoing};
use crate::rpc::link::activity::Activity;
use crate::rpc::security::Security;
use crate::rpc::when_woken::when_woken;
use crate::types::access::Principal;
use crate::types::config::check_address;
use crate::types::{Error, Kind, Result};

/// Dials an address and opens a stream. The connection lives as long as the stream, and is watched while anything is
/// under way over it.
///
/// # Errors
/// `InvalidArgument` for an address that makes no sense, otherwise `Unavailable`.
pub(in crate::rpc) async fn dial(
    address: &str,
    names: Names,
    window: u32,
    activity: Activity,
    security: &Security,
) -> Result<(Outgoing, Incoming, Principal)> {
    check_address(address)?;
    let origin: http::Uri =
        format!("http://{address}{LINK_PATH}").parse().map_err(|error| unavailable(&error))?;
    let mut connector = HttpConnector::new_with_resolver(names);
    connector.set_nodelay(true);
    let ends = Mutex::new(None);
    let connect = || {
        let connecting = connector.call(origin.clone());
        async {
            let tcp = connecting.await.map_err(|error| unavailable(&error))?.into_inner();
            let found = tcp.local_addr().and_then(|local| Ok((local, tcp.peer_addr()?)));
            *ends.lock() = Some(found.map_err(|error| unavailable(&error))?);
            Ok(Socket::new(tcp))
        }
    };
    let (mut stream, remote) = security.connect(address, connect).await?;
    let (principal, encrypted) = (remote.principal(None)?, remote.is_encrypted());
    let mut unverified = ends.into_inner().filter(|_| !encrypted);
    if let Some(ends) = unverified
        && security
            .authenticate_host(&mut stream, address, ends)
            .await
            .map_err(|error| unavailable(&error))?
    {
        unverified = None;
    }
    let (mut requests, connection) = Builder::new(TokioExecutor::new())
        .timer(Pings { activity, accepted: false })
        .keep_alive_interval(PING)
        .keep_alive_timeout(PING_ANSWER)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .max_frame_size(HTTP_FRAME)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| unavailable(&error))?;
    // It ends with the stream; whoever has that hears how.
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
    let incoming = framing::packets(body);
    Ok((
        outgoing,
        incoming.take_until(when_woken(async move { remote.invalidated().await })).boxed(),
        principal,
    ))
}

/// Sends the headers of a link's request, and returns the body of the response.
async fn call(requests: &mut SendRequest<Body>, request: http::Request<Body>) -> Result<Body> {
    let failed = |error: hyper::Error| lost(Status::from_error(error.into()).message());
    requests.ready().await.map_err(failed)?;
    let response = requests.send_request(request).await.map_err(failed)?;
    framing::check_status(response.headers())?;
    if response.status() != http::StatusCode::OK {
        return Err(lost(format!("the server answered with HTTP status {}", response.status())));
    }
    Ok(Body::new(response.into_body()))
}

/// What the transport says first is only that it failed: what happened stands beneath.
fn unavailable(error: &dyn std::error::Error) -> Error {
    let mut cause = error;
    while let Some(beneath) = cause.source() {
        cause = beneath;
    }
    Error::new(Kind::Unavailable, format!("could not connect: {cause}"))
}
