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
use tokio::time::{Instant, Sleep};
use tonic::body::Body;
use tonic::codegen::{Body as _, Service, http};
use tonic::service::{AxumBody, Routes};
use tonic::{Code, Status};

use super::sending::Sending;
use super::status::status;
use super::{PREFIX, QUESTION, gzip};
use crate::rpc::gateway::Call;
use crate::rpc::handler::Origin;
use crate::types::{Budget, Error, Kind, Result, Room, limits};

/// How long a call may take that does not say so itself.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest that a call may say.
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);
/// An answer is there so much before the caller gives up, or a tenth of his time if that is less: else all he gets is
/// what his own library, or tonic, says at the end of it.
const SPARE: Duration = Duration::from_millis(100);
/// About what a call takes beside its request and answer, in bytes.
const CALL: usize = 4 * 1024;
/// How long a request may stop coming.
const STALLED: Duration = Duration::from_secs(10);

/// All services of a server, and before the plain ones what their calls pass.
#[derive(Clone)]
pub(super) struct Gate {
    routes: Routes,
    /// None if there are no plain services.
    budget: Option<Budget>,
}

impl Gate {
    /// A gate before all services, of which plain calls may hold so much together.
    pub(super) fn new(routes: Routes, budget: Option<Budget>) -> Gate {
        Gate { routes: routes.prepare(), budget }
    }
}

impl Service<http::Request<Body>> for Gate {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.routes, context)
    }

    // Tonic's own deadline begins when this returns, so that ours is never the later one.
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
        let budget = self.budget.as_ref().filter(|_| is_ours(request.uri().path()));
        let Some(budget) = budget else {
            if compressed {
                request = request.map(|body| {
                    let chunks = AxumBody::new(body).into_data_stream();
                    let chunks = chunks.map_err(|error| Status::from_error(error.into_inner()));
                    Body::new(AxumBody::from_stream(gzip::decompress(
                        chunks.boxed(),
                        QUESTION,
                        None,
                    )))
                });
            }
            return Box::pin(self.routes.call(request));
        };
        let origin: Origin = request.extensions_mut().remove().unwrap_or_default();
        let room = match budget.take_for(origin.owner, CALL) {
            Ok(room) => Arc::new(room),
            Err(error) => return Box::pin(std::future::ready(Ok(status(&error).into_http()))),
        };
        let (deadline, end, said) = deadline(request.headers());
        request.extensions_mut().insert(Call { origin, deadline, said, room: Arc::clone(&room) });
        let held = Arc::clone(&room);
        let request = request.map(|body| {
            let chunks = Receiving::new(body, room.clone());
            match compressed {
                true => AxumBody::from_stream(gzip::decompress(
                    chunks.boxed(),
                    limits::MESSAGE_BYTES,
                    Some(room),
                )),
                false => AxumBody::from_stream(chunks),
            }
        });
        let answer = self.routes.call(request);
        Box::pin(async move {
            Ok(match tokio::time::timeout_at(end, answer).await {
                Ok(Ok(response)) => explained(response).map(|body| Sending::body(body, held)),
                Err(_) => status(&late()).into_http(),
            })
        })
    }
}

/// Whether it is a plain call to a service of ours: one request, counted and answered in time.
fn is_ours(path: &str) -> bool {
    ["/distkv.v1.Kv/", "/distkv.v1.Coordination/", "/distkv.v1.Queues/", "/distkv.v1.Cluster/"]
        .iter()
        .any(|service| path.starts_with(service))
}

/// Until when a call is worked on, until when it is answered at the latest, and whether the caller has said so.
fn deadline(headers: &http::HeaderMap) -> (Instant, Instant, bool) {
    let now = Instant::now();
    let (time, spare, said) = match said(headers) {
        None => (TIMEOUT, SPARE, false),
        Some(time) => {
            let spare = (time / 10).min(SPARE);
            (time.saturating_sub(spare), spare, true)
        }
    };
    (now + time, now + time + spare / 2, said)
}

/// How long the caller waits: the header `grpc-timeout`, a number and a unit (gRPC over HTTP2, "Requests").
fn said(headers: &http::HeaderMap) -> Option<Duration> {
    let said = headers.get("grpc-timeout")?.to_str().ok()?;
    let (number, unit) = said.split_at_checked(said.len().checked_sub(1)?)?;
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
    Some(unit.saturating_mul(number).min(LONGEST))
}

fn late() -> Error {
    Error::new(Kind::Timeout, "timed out handling the call")
}

/// What tonic refuses by itself is a request that it cannot read; its caller is told as for any other error.
fn explained(response: http::Response<Body>) -> http::Response<Body> {
    let headers = response.headers();
    if !headers.contains_key("grpc-status") || headers.contains_key("grpc-status-details-bin") {
        return response;
    }
    let Some(refusal) = Status::from_header_map(headers) else { return response };
    let (kind, what) = match refusal.code() {
        Code::Ok => return response,
        Code::Unimplemented => (Kind::Unsupported, "this node does not support the gRPC method"),
        Code::OutOfRange => (Kind::TooLarge, "the request is too large"),
        _ => (Kind::InvalidArgument, "cannot decode the request"),
    };
    let error = match refusal.message() {
        "" => Error::new(kind, what),
        said => Error::new(kind, what).because(said),
    };
    match refusal.message().contains("compressed-flag") {
        true => gzip::malformed(&error).into_http(),
        false => status(&error).into_http(),
    }
}

/// The body of a request, which takes room for its message.
struct Receiving {
    body: Body,
    room: Arc<Room>,
    prefix: [u8; PREFIX],
    /// How much has come, and how much is to come as far as is known.
    came: usize,
    whole: usize,
    /// Runs while nothing comes.
    idle: Option<Pin<Box<Sleep>>>,
}

impl Receiving {
    fn new(body: Body, room: Arc<Room>) -> Receiving {
        Receiving { body, room, prefix: [0; PREFIX], came: 0, whole: usize::MAX, idle: None }
    }

    /// Takes note of what has come.
    fn note(&mut self, data: &[u8]) -> Result<()> {
        let before = self.came;
        self.came += data.len();
        if before < PREFIX {
            for (place, byte) in self.prefix.iter_mut().skip(before).zip(data) {
                *place = *byte;
            }
            if self.came >= PREFIX {
                let [_, length @ ..] = self.prefix;
                let bytes = u32::from_be_bytes(length) as usize;
                if bytes > limits::MESSAGE_BYTES {
                    return Err(Error::new(Kind::TooLarge, "the request is too large")
                        .with("bytes", bytes)
                        .with("limit", limits::MESSAGE_BYTES));
                }
                self.room.grow(bytes)?;
                self.whole = PREFIX + bytes;
            }
        }
        if self.came > self.whole {
            return Err(Error::new(Kind::InvalidArgument, "more than one message in a request"));
        }
        Ok(())
    }
}

impl Stream for Receiving {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            match Pin::new(&mut this.body).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) => {
                    this.idle = None;
                    // Nothing is expected behind the message.
                    let Ok(data) = frame.into_data() else { continue };
                    let noted = this.note(&data).map_err(|error| status(&error));
                    return Poll::Ready(Some(noted.map(|()| data)));
                }
                Poll::Ready(Some(Err(lost))) => return Poll::Ready(Some(Err(lost))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    let idle =
                        this.idle.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALLED)));
                    ready!(idle.as_mut().poll(context));
                    let error = Error::new(
                        Kind::Unavailable,
                        "timed out waiting for the rest of the request",
                    )
                    .with("waited_ms", STALLED.as_millis());
                    return Poll::Ready(Some(Err(status(&error))));
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "admission_test.rs"]
mod tests;
