//! Encodes a link's packets as gRPC messages, and decodes them.
//!
//! Each packet has a buffer of its own size. Tonic's codec has one for each direction of a stream, which grows with the
//! largest message and never shrinks, and a link lasts as long as its process.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::channel::mpsc;
use futures::{StreamExt, future, stream};
use http_body::{Body as HttpBody, Frame};
use kvcore_types::{Error, Kind, Result};
use prost::Message;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::{Code, Status};

use super::decode::decode;
use super::sending::with_guard;
use super::{Incoming, MAX_PACKET_BYTES, Outgoing, PREFIX};
use crate::link::send_queue::{OutgoingPacket, PacketStream};
use crate::message::Packet;

/// The path of the call that carries a link.
pub(super) const LINK_PATH: &str = "/distkv.v1.Peer/Link";
/// How often the progress of a packet that arrives slowly is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// Progress is reported from this many bytes on, so never within a handshake.
const PROGRESS_MIN_BYTES: usize = 16 * 1024;

/// The error that ends a link.
pub(super) fn link_lost(cause: impl std::fmt::Display) -> Error {
    Error::new(Kind::Unavailable, format!("the link was lost: {cause}"))
}

/// Fails if the headers or trailers have a gRPC status other than OK.
pub(super) fn check_status(headers: &HeaderMap) -> Result<()> {
    // Tonic panics if the details are not valid base64.
    let mut headers = headers.clone();
    headers.remove(Status::GRPC_STATUS_DETAILS);
    let failed = Status::from_header_map(&headers).filter(|status| status.code() != Code::Ok);
    failed.map_or(Ok(()), |status| Err(link_lost(status.message())))
}

/// The body of a link's request, and the sender of its packets.
pub(super) fn request_body() -> (Outgoing, Body) {
    body(None)
}

/// The body of a link's response, and the sender of its packets.
pub(super) fn response_body() -> (Outgoing, Body) {
    body(Some(HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))])))
}

fn body(trailers: Option<HeaderMap>) -> (Outgoing, Body) {
    let (outgoing, packets) = mpsc::channel(0);
    (outgoing, Body::new(Encoder { packets: packets.flatten(), trailers }))
}

struct Encoder {
    packets: stream::Flatten<mpsc::Receiver<PacketStream>>,
    trailers: Option<HeaderMap>,
}

impl HttpBody for Encoder {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(self.packets.poll_next_unpin(context)) {
            Some(OutgoingPacket { packet, guards }) => {
                Some(encode(&packet).map(|message| Frame::data(with_guard(message, guards))))
            }
            None => self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))),
        })
    }
}

fn encode(packet: &Packet) -> Result<Bytes, Status> {
    let length = packet.encoded_len();
    let prefix = u32::try_from(length).ok().filter(|_| length <= MAX_PACKET_BYTES);
    let prefix = prefix.ok_or_else(|| Status::out_of_range(too_large(length)))?;
    let mut message = Vec::with_capacity(PREFIX + length);
    message.put_u8(0);
    message.put_u32(prefix);
    // `encode` would compute the length again.
    packet.encode_raw(&mut message);
    Ok(message.into())
}

fn too_large(length: usize) -> String {
    format!("a packet of {length} bytes exceeds the limit of {MAX_PACKET_BYTES}")
}

/// The packets in a link's request or response. The stream ends after an error. An empty packet reports that more of a
/// large one has arrived.
pub(super) fn packets(body: Body) -> Incoming {
    let start = (body, Bytes::new(), Decoder::default());
    let next = |(mut body, mut chunk, mut decoder): (Body, Bytes, Decoder)| async move {
        let begun = Instant::now();
        loop {
            if let Some(packet) = decoder.decode(&mut chunk)? {
                return Ok(Some((packet, (body, chunk, decoder))));
            }
            // The transport can reuse its read buffer only when no slice of it is left.
            chunk = Bytes::new();
            if decoder.message.len() >= PROGRESS_MIN_BYTES && begun.elapsed() >= PROGRESS_INTERVAL {
                return Ok(Some((Packet::default(), (body, chunk, decoder))));
            }
            match future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => chunk = data,
                    Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
                },
                Some(Err(status)) if status.code() == Code::Cancelled => return Ok(None),
                Some(Err(status)) => return Err(link_lost(status.message())),
                None if decoder.prefix_bytes == 0 => return Ok(None),
                None => return Err(link_lost("the stream ended within a packet")),
            }
        }
    };
    stream::try_unfold(start, next).boxed()
}

/// Assembles packets from the chunks of a body.
#[derive(Default)]
pub(crate) struct Decoder {
    prefix: [u8; PREFIX],
    /// The bytes of the next packet's prefix that have arrived.
    prefix_bytes: usize,
    message: BytesMut,
}

impl Decoder {
    /// Consumes `chunk` up to the end of the next packet. Returns `None` if that needs a further chunk.
    ///
    /// # Errors
    /// `Unavailable` for a packet that is compressed, too large or malformed.
    pub(crate) fn decode(&mut self, chunk: &mut Bytes) -> Result<Option<Packet>> {
        for byte in self.prefix.iter_mut().skip(self.prefix_bytes).take(chunk.len()) {
            *byte = chunk.get_u8();
            self.prefix_bytes += 1;
        }
        if self.prefix_bytes < PREFIX {
            return Ok(None);
        }
        let [compressed, length @ ..] = self.prefix;
        let length = u32::from_be_bytes(length) as usize;
        if compressed != 0 {
            return Err(link_lost("a packet has an invalid compression flag"));
        }
        if length > MAX_PACKET_BYTES {
            return Err(link_lost(too_large(length)));
        }
        let missing = length - self.message.len();
        self.message.reserve(missing);
        self.message.put(Buf::take(chunk, missing));
        if self.message.len() < length {
            return Ok(None);
        }
        decode(std::mem::take(self).message.freeze()).map(Some).map_err(link_lost)
    }
}

#[cfg(test)]
#[path = "framing_test.rs"]
mod tests;
