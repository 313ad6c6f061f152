//! Admission control for public RPCs.
//!
//! An RPC reserves memory from a quota that all public RPCs share: first for the call itself, then
//! for its request as soon as the length is known. Timeouts and undecodable requests are answered
//! with a typed error.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt, TryStreamExt};
use kvcore_types::{Budget, Error, Kind, MemoryPermit, Result, limits};
use tokio::time::{Instant, Sleep};
use tonic::body::Body;
use tonic::codegen::{Body as _, Service, http};
use tonic::service::{AxumBody, Routes};
use tonic::{Code, Status};

use super::sending::ResponseBody;
use super::status::status;
use super::{MAX_AUXILIARY_BYTES, PREFIX, gzip};
use crate::gateway::Call;
use crate::handler::Origin;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// How long before the caller's deadline to respond, capped at a tenth of its timeout. Otherwise the caller gets only
/// the generic timeout error of its own library or of tonic.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);
/// Approximate bytes per call, excluding the request and response.
const CALL_OVERHEAD: usize = 4 * 1024;
/// The longest wait for the next chunk of a request.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Wraps all services of a server, and applies admission control to the public ones.
#[derive(Clone)]
pub(super) struct AdmissionControl {
    routes: Routes,
    /// `None` if there are no public services.
    budget: Option<Budget>,
}

impl AdmissionControl {
    pub(super) fn new(routes: Routes, budget: Option<Budget>) -> AdmissionControl {
        AdmissionControl { routes: routes.prepare(), budget }
    }
}

impl Service<http::Request<Body>> for AdmissionControl {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.routes, context)
    }

    // Tonic's deadline starts when this returns, so ours is never later.
    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let compressed = match gzip::take_encoding(request.headers_mut()) {
            Ok(compressed) => compressed,
            Err(error) => {
                let mut refusal = status(&error).into_http();
                let accepted = http::HeaderValue::from_static("gzip,identity");
                refusal.headers_mut().insert("grpc-accept-encoding", accepted);
                return Box::pin(std::future::ready(Ok(refusal)));
            }
        };
        let budget = self.budget.as_ref().filter(|_| is_public_rpc(request.uri().path()));
        let Some(budget) = budget else {
            if compressed {
                request = request.map(|body| {
                    let chunks = AxumBody::new(body).into_data_stream();
                    let chunks = chunks.map_err(|error| Status::from_error(error.into_inner()));
                    let messages = gzip::decompress(chunks.boxed(), MAX_AUXILIARY_BYTES, None);
                    Body::new(AxumBody::from_stream(messages))
                });
            }
            return Box::pin(self.routes.call(request));
        };
        let origin: Origin = request.extensions_mut().remove().unwrap_or_default();
        let permit = match budget.take_for(origin.owner, CALL_OVERHEAD) {
            Ok(permit) => Arc::new(permit),
            Err(error) => return Box::pin(std::future::ready(Ok(status(&error).into_http()))),
        };
        let (deadline, end, explicit) = deadline(request.headers());
        request.extensions_mut().insert(Call {
            origin,
            deadline,
            said: explicit,
            room: Arc::clone(&permit),
        });
        let response_permit = Arc::clone(&permit);
        let request = request.map(|body| {
            let chunks = RequestBody::new(body, permit.clone(), compressed);
            match compressed {
                true => AxumBody::from_stream(gzip::decompress(
                    chunks.boxed(),
                    limits::MESSAGE_BYTES,
                    Some(permit),
                )),
                false => AxumBody::from_stream(chunks),
            }
        });
        let answer = self.routes.call(request);
        Box::pin(async move {
            Ok(match tokio::time::timeout_at(end, answer).await {
                Ok(Ok(response)) => with_error_details(response)
                    .map(|body| ResponseBody::body(body, response_permit)),
                Err(_) => status(&timeout_error()).into_http(),
            })
        })
    }
}

fn is_public_rpc(path: &str) -> bool {
    ["/distkv.v1.Kv/", "/distkv.v1.Coordination/", "/distkv.v1.Queues/", "/distkv.v1.Cluster/"]
        .iter()
        .any(|service| path.starts_with(service))
}

/// Returns the processing deadline, the response deadline, and whether the caller set a timeout.
fn deadline(headers: &http::HeaderMap) -> (Instant, Instant, bool) {
    let now = Instant::now();
    let (time, margin, explicit) = match parse_timeout(headers) {
        None => (DEFAULT_TIMEOUT, DEADLINE_MARGIN, false),
        Some(time) => {
            let margin = (time / 10).min(DEADLINE_MARGIN);
            (time.saturating_sub(margin), margin, true)
        }
    };
    (now + time, now + time + margin / 2, explicit)
}

/// Parses the `grpc-timeout` header: a number and a unit (gRPC over HTTP2, "Requests").
fn parse_timeout(headers: &http::HeaderMap) -> Option<Duration> {
    let header = headers.get("grpc-timeout")?.to_str().ok()?;
    let (number, unit) = header.split_at_checked(header.len().checked_sub(1)?)?;
    let number = number.parse::<u32>().ok()?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit.saturating_mul(number).min(MAX_TIMEOUT))
}

fn timeout_error() -> Error {
    Error::new(Kind::Timeout, "timed out handling the call")
}

/// Adds typed error details to a status that tonic generated for a request that it cannot read.
fn with_error_details(response: http::Response<Body>) -> http::Response<Body> {
    let headers = response.headers();
    if !headers.contains_key("grpc-status") || headers.contains_key("grpc-status-details-bin") {
        return response;
    }
    let Some(refusal) = Status::from_header_map(headers) else { return response };
    let (kind, summary) = match refusal.code() {
        Code::Ok => return response,
        Code::Unimplemented => (Kind::Unsupported, "this node does not support the gRPC method"),
        Code::OutOfRange => (Kind::TooLarge, "the request is too large"),
        _ => (Kind::InvalidArgument, "cannot decode the request"),
    };
    let error = match refusal.message() {
        "" => Error::new(kind, summary),
        cause => Error::new(kind, summary).because(cause),
    };
    status(&error).into_http()
}

/// A request body that reserves memory for its message.
struct RequestBody {
    body: Body,
    permit: Arc<MemoryPermit>,
    /// Whether the headers declare gzip encoding.
    gzip: bool,
    prefix: [u8; PREFIX],
    /// Bytes received, and bytes expected in total once the prefix is known.
    received: usize,
    expected: usize,
    /// Runs while no data arrives.
    idle: Option<Pin<Box<Sleep>>>,
}

impl RequestBody {
    fn new(body: Body, permit: Arc<MemoryPermit>, gzip: bool) -> RequestBody {
        RequestBody {
            body,
            permit,
            gzip,
            prefix: [0; PREFIX],
            received: 0,
            expected: usize::MAX,
            idle: None,
        }
    }

    fn record_chunk(&mut self, data: &[u8]) -> Result<()> {
        let before = self.received;
        self.received += data.len();
        if before < PREFIX {
            for (slot, byte) in self.prefix.iter_mut().skip(before).zip(data) {
                *slot = *byte;
            }
            if self.received >= PREFIX {
                let [_, length @ ..] = self.prefix;
                let bytes = u32::from_be_bytes(length) as usize;
                if bytes > limits::MESSAGE_BYTES {
                    return Err(Error::new(Kind::TooLarge, "the request is too large")
                        .with("bytes", bytes)
                        .with("limit", limits::MESSAGE_BYTES));
                }
                self.permit.grow(bytes)?;
                self.expected = PREFIX + bytes;
            }
        }
        if self.received > self.expected {
            return Err(Error::invalid_argument("more than one message in a request"));
        }
        Ok(())
    }

    /// Rejects a compressed message without a declared encoding. Tonic would too, but with the same status code as
    /// for other framing errors.
    fn check_compression(&self) -> Result<(), Status> {
        if self.gzip || self.received < PREFIX || !matches!(self.prefix, [1, ..]) {
            return Ok(());
        }
        let cause = "protocol error: received message with compressed-flag but no grpc-encoding was specified";
        let error = Error::invalid_argument("cannot decode the request").because(cause);
        Err(gzip::malformed(&error))
    }
}

impl Stream for RequestBody {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            match Pin::new(&mut this.body).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) => {
                    this.idle = None;
                    // Trailers are ignored.
                    let Ok(data) = frame.into_data() else { continue };
                    let recorded = this.record_chunk(&data).map_err(|error| status(&error));
                    return Poll::Ready(Some(
                        recorded.and_then(|()| this.check_compression()).map(|()| data),
                    ));
                }
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    let idle = this
                        .idle
                        .get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_TIMEOUT)));
                    ready!(idle.as_mut().poll(context));
                    let error = Error::new(
                        Kind::Unavailable,
                        "timed out waiting for the rest of the request",
                    )
                    .with("waited_ms", STALL_TIMEOUT.as_millis());
                    return Poll::Ready(Some(Err(status(&error))));
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "admission_test.rs"]
mod tests;
