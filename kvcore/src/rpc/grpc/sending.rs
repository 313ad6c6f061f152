//! Keeps the resources of an outgoing message, mainly its memory quota, until it has been sent.
//!
//! The transport takes a whole message as soon as the receiver reads one byte, so each chunk
//! carries its share of the reservation.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

use crate::types::Room;

/// The same bytes, which keep `held` until they are dropped.
pub(super) fn holding(bytes: Bytes, held: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Piece { bytes, _held: held })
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

/// The response to a public RPC, whose chunks share the call's reservation.
pub(super) struct Sending {
    body: Body,
    room: Arc<Room>,
}

impl Sending {
    pub(super) fn body(body: Body, room: Arc<Room>) -> Body {
        Body::new(Sending { body, room })
    }
}

impl HttpBody for Sending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let piece = |bytes: Bytes| {
            let share = this.room.split(bytes.len());
            holding(bytes, share)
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
