//! Keeps the resources of an outgoing message, mainly its memory quota, until it has been sent.
//!
//! The transport takes a whole message as soon as the receiver reads one byte, so each chunk
//! carries its share of the reservation.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use kvcore_types::MemoryPermit;
use tonic::Status;
use tonic::body::Body;

/// Keeps `guard` alive until the returned bytes are dropped.
pub(super) fn with_guard(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(GuardedBytes { bytes, _guard: guard })
}

struct GuardedBytes<H> {
    bytes: Bytes,
    _guard: H,
}

impl<H> AsRef<[u8]> for GuardedBytes<H> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The response to a public RPC, whose chunks share the call's reservation.
pub(super) struct ResponseBody {
    body: Body,
    permit: Arc<MemoryPermit>,
}

impl ResponseBody {
    pub(super) fn body(body: Body, permit: Arc<MemoryPermit>) -> Body {
        Body::new(ResponseBody { body, permit })
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let attach_permit = |bytes: Bytes| {
            let share = this.permit.split(bytes.len());
            with_guard(bytes, share)
        };
        let frame = Pin::new(&mut this.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(attach_permit))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
