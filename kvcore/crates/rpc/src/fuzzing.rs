//! Exposes this layer's parsers of untrusted input to `tests/fuzz`. Not for other use.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::{FutureExt, StreamExt, stream};
use kvcore_types::{Error, Kind, Result};
use prost::Message;

use super::grpc::framing::Decoder;
use super::handler::{Caller, Handler};
use super::link::activity::Activity;
use super::link::handshake::{Identity, receive};
use super::link::inbound::{Budgets, Dispatcher};
use super::link::{Link, run};
use super::message::{Frame, Packet, frame};

/// The limit on queued bytes, and on bytes of requests in flight.
const QUOTA_BYTES: usize = 1 << 20;

/// Decodes a packet.
///
/// # Errors
/// `Unavailable`, which closes the link.
pub fn decode(bytes: Bytes) -> Result<Packet> {
    Packet::decode(bytes)
        .map_err(|error| Error::new(Kind::Unavailable, "cannot decode the packet").because(error))
}

/// Whether a packet passes the check that precedes the decoding of large ones.
pub fn is_within_list_limit(bytes: &[u8]) -> bool {
    super::grpc::decode::check::<Packet>(bytes).is_ok()
}

/// The packets in a link's stream that arrives in chunks of `size` bytes, and the error that ends it, if any.
pub fn decode_stream(stream: &[u8], size: usize) -> (Vec<Packet>, Option<Error>) {
    let mut decoder = Decoder::default();
    let mut packets = Vec::new();
    let decoded = stream.chunks(size.max(1)).try_for_each(|chunk| {
        let mut chunk = Bytes::copy_from_slice(chunk);
        while let Some(packet) = decoder.decode(&mut chunk)? {
            packets.push(packet);
        }
        Ok(())
    });
    (packets, decoded.err())
}

/// Encodes a packet.
pub fn encode(packet: &Packet) -> Bytes {
    packet.encode_to_vec().into()
}

/// Validates a link's first packet at wall-clock time `time_ms`, and returns the peer's identity.
///
/// # Errors
/// The reason why the handshake was rejected.
pub fn check_handshake(ours: &Identity, packet: Packet, time_ms: u64) -> Result<Caller> {
    let mut incoming = stream::iter([Ok(packet)]);
    let hello = receive(&mut incoming).now_or_never();
    let blocked = || Error::internal("the handshake blocked although a packet was ready");
    ours.admit(hello.ok_or_else(blocked)??, time_ms)
}

/// Feeds `packets` and then the request `last` to an open link. Returns the reply to `last`, or `None` if the link
/// closed first.
///
/// # Errors
/// `Internal` if there is no runtime.
pub fn run_link(
    handler: Arc<dyn Handler>,
    packets: Vec<Packet>,
    last: Frame,
) -> Result<Option<frame::Body>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.map_err(Error::from)?.block_on(async {
        let caller = Arc::new(Caller::default());
        let link = Link::new(QUOTA_BYTES, Activity::default());
        let dispatcher =
            Dispatcher::new(link.clone(), Some(handler), caller.clone(), Budgets::new(QUOTA_BYTES));
        link.open(&caller);
        let call = last.call;
        let last = Packet { log_sequence: 0, frames: vec![last] };
        let packets = packets.into_iter().chain([last]).map(Ok);
        let (outgoing, sent) = mpsc::channel(0);
        let running =
            run(&link, dispatcher, stream::iter(packets).chain(stream::pending()), outgoing);
        let answered = async {
            let mut sent = sent.flatten();
            while let Some(outbound) = sent.next().await {
                let mut frames = outbound.packet.frames.into_iter();
                if let Some(answer) = frames.find(|frame| frame.call == call) {
                    return answer.body;
                }
            }
            None
        };
        tokio::select! {
            _ = running => Ok(None),
            answer = answered => Ok(answer),
        }
    })
}
