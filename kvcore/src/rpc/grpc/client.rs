//! Opens outgoing connections and starts a link's gRPC stream on them.

use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::AsciiMetadataValue;

use super::dns::Names;
use super::keepalive::{PING, PING_ANSWER, Pings};
use super::sending::{Encoded, Sending, packets};
use super::{HTTP_FRAME, Incoming, Outgoing, PACKET};
use crate::rpc::link::activity::Activity;
use crate::rpc::message::peer_client::PeerClient;
use crate::rpc::security::Security;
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
        format!("http://{address}").parse().map_err(|error| unavailable(&error))?;
    let mut connector = HttpConnector::new_with_resolver(names);
    connector.set_nodelay(true);
    let ends = Mutex::new(None);
    let connect = || {
        let connecting = connector.call(origin.clone());
        async {
            let tcp = connecting.await.map_err(|error| unavailable(&error))?.into_inner();
            let found = tcp.local_addr().and_then(|local| Ok((local, tcp.peer_addr()?)));
            *ends.lock() = Some(found.map_err(|error| unavailable(&error))?);
            Ok(tcp)
        }
    };
    let (stream, remote) = security.connect(address, connect).await?;
    let (principal, encrypted) = (remote.principal(None)?, remote.is_encrypted());
    let (requests, connection) = Builder::new(TokioExecutor::new())
        .timer(Pings(activity))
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
    let (outgoing, packets) = packets();
    let carrier = Carrier { requests, encoded: packets.encoded() };
    let mut client = PeerClient::with_origin(carrier, origin)
        .max_decoding_message_size(PACKET)
        .max_encoding_message_size(PACKET);
    let mut request = tonic::Request::new(packets);
    if let Some(token) = security.token.as_ref().filter(|_| encrypted) {
        let mut header = AsciiMetadataValue::try_from(format!("Bearer {token}"))
            .map_err(|error| unavailable(&error))?;
        header.set_sensitive(true);
        request.metadata_mut().insert("authorization", header);
    }
    let response = client.link(request).await.map_err(|status| super::server::lost(&status))?;
    security.check_server(ends.into_inner().filter(|_| !encrypted)).await?;
    let incoming = response.into_inner().map_err(|status| super::server::lost(&status));
    Ok((
        outgoing,
        incoming.take_until(async move { remote.invalidated().await }).boxed(),
        principal,
    ))
}

/// A connection for one link, whose bytes hold what its packets held.
struct Carrier {
    requests: SendRequest<Body>,
    encoded: Encoded,
}

impl Service<http::Request<Body>> for Carrier {
    type Response = http::Response<hyper::body::Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.requests.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let request = request.map(|body| Sending::body(body, self.encoded.clone()));
        self.requests.send_request(request).boxed()
    }
}

/// What the transport says first is only that it failed: what happened stands beneath.
fn unavailable(error: &dyn std::error::Error) -> Error {
    let mut cause = error;
    while let Some(beneath) = cause.source() {
        cause = beneath;
    }
    Error::new(Kind::Unavailable, format!("could not connect: {cause}"))
}
