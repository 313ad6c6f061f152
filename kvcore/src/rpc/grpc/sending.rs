//! Keeps the resources of an outgoing message, mainly its memory quota, until it has been sent.
//!
//! The transport takes a whole message as soon as the receiver reads one byte, so each chunk
//! carries its share of the reservation.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::channel::mpsc;
use futures::{Stream, StreamExt};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use super::Outgoing;
use crate::rpc::link::inbound::Held;
use crate::rpc::link::send_queue::Parcel;
use crate::rpc::message::Packet;
use crate::types::Room;

/// Where a piece gets from what it holds.
pub(super) trait Source: Send + Unpin + 'static {
    type Held: Send + 'static;

    /// What the next so many bytes hold, if it is anything.
    fn next(&self, bytes: usize) -> Option<Self::Held>;
}

/// The answer to a plain call has one room, of which each piece has its share.
impl Source for Arc<Room> {
    type Held = Room;

    fn next(&self, bytes: usize) -> Option<Room> {
        Some(self.split(bytes))
    }
}

/// What those packets of a link held that have been encoded, and whose bytes have not been taken yet.
#[derive(Clone, Default)]
pub(super) struct Encoded(Arc<Mutex<Vec<Held>>>);

impl Source for Encoded {
    type Held = Vec<Held>;

    fn next(&self, _: usize) -> Option<Vec<Held>> {
        Some(std::mem::take(&mut *self.0.lock())).filter(|held| !held.is_empty())
    }
}

/// The packets of a link as its stream takes them.
pub(super) struct Packets {
    parcels: mpsc::Receiver<Parcel>,
    encoded: Encoded,
}

/// The two ends of what a link sends.
pub(super) fn packets() -> (Outgoing, Packets) {
    let (outgoing, parcels) = mpsc::channel(0);
    (outgoing, Packets { parcels, encoded: Encoded::default() })
}

impl Packets {
    /// What the body is to be given that the packets are encoded into.
    pub(super) fn encoded(&self) -> Encoded {
        self.encoded.clone()
    }
}

impl Stream for Packets {
    type Item = Packet;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Packet>> {
        let parcel = self.parcels.poll_next_unpin(context);
        parcel.map(|parcel| {
            let Parcel { packet, mut held } = parcel?;
            self.encoded.0.lock().append(&mut held);
            Some(packet)
        })
    }
}

/// A body that gives each piece of it what that holds.
pub(super) struct Sending<S> {
    body: Body,
    source: S,
}

/// Bytes that hold something until they are sent, or are not to be sent any more.
struct Piece<H> {
    bytes: Bytes,
    _held: H,
}

impl<H> AsRef<[u8]> for Piece<H> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<S: Source> Sending<S> {
    pub(super) fn body(body: Body, source: S) -> Body {
        Body::new(Sending { body, source })
    }
}

impl<S: Source> HttpBody for Sending<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let piece = |bytes: Bytes| match this.source.next(bytes.len()) {
            Some(held) => Bytes::from_owner(Piece { bytes, _held: held }),
            None => bytes,
        };
        let frame = Pin::new(&mut this.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(piece))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
