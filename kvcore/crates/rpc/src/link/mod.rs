//! A link: one bidirectional stream between two processes, over any sink and stream of packets.
//!
//! If a link is lost, unsent calls fail with `Unavailable` and sent ones with `Timeout`.
//!
//! - `handshake` identifies and checks the peer.
//! - `send_queue` holds outgoing frames by priority.
//! - `pending` matches replies to calls.
//! - `inbound` runs incoming requests.
//! - `activity` tracks whether the link is in use.

pub(super) mod activity;
pub(super) mod handshake;
pub(super) mod inbound;
pub(super) mod pending;
pub(super) mod send_queue;

use std::sync::Arc;
use std::time::Duration;

use futures::{Sink, SinkExt, Stream, StreamExt};
use kvcore_types::{Error, Kind, NodeId, Result, limits};
use prost::Message;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use self::activity::{Activity, ActivityGuard, Usage};
use self::inbound::{Dispatcher, Permit};
use self::pending::{Abandoned, Calls, MAX_OPEN_CALLS};
use self::send_queue::{EnqueueError, PacketStream, PriorityClass, Queue};
use super::convert;
use super::handler::Caller;
use super::message::{Cancel, Frame, Packet, Reply, Request, frame, reply, request};
use super::operation::{Priority, describe};
use crate::when_woken::when_woken;

/// The target packet size. A larger frame is sent alone.
pub(super) const PACKET_BYTES: usize = 256 * 1024;
/// When the transport stops sending, the reader gets this long to report the cause.
const CLOSE_REASON_TIMEOUT: Duration = Duration::from_millis(100);
/// The upper bound on a call's timeout.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Why a link closed. Unsent calls fail with this, so the kind is never `maybe_applied`.
#[derive(Clone, Debug)]
pub(super) struct CloseReason(Arc<Error>);

impl CloseReason {
    pub(super) fn new(kind: Kind, message: impl Into<String>) -> CloseReason {
        CloseReason::from(&Error::new(kind, message))
    }

    /// The pool was closed.
    pub(super) fn closed() -> CloseReason {
        CloseReason::new(Kind::Closed, "the connection pool is closed")
    }

    /// The error for unsent calls.
    pub(super) fn error(&self) -> Error {
        self.0.duplicate()
    }
}

impl From<&Error> for CloseReason {
    fn from(error: &Error) -> CloseReason {
        let kind = if error.kind().maybe_applied() { Kind::Unavailable } else { error.kind() };
        CloseReason(Arc::new(error.duplicate().into_kind(kind)))
    }
}

#[derive(Clone, Debug)]
enum State {
    Opening,
    Open(Arc<Caller>),
    Ended(CloseReason),
}

/// A link. Calls queue until it opens, and fail after it closes.
pub(super) struct Link {
    created: Instant,
    activity: Activity,
    queue: Queue,
    calls: Calls,
    state: watch::Sender<State>,
}

impl Link {
    /// Creates a link that is not open yet.
    pub(super) fn new(queue_bytes: usize, activity: Activity) -> Arc<Link> {
        Arc::new(Link {
            created: Instant::now(),
            activity,
            queue: Queue::new(queue_bytes),
            calls: Calls::default(),
            state: watch::Sender::new(State::Opening),
        })
    }

    /// When the last packet after the handshake arrived.
    pub(super) fn last_received(&self) -> Option<Instant> {
        self.activity.last_received()
    }

    /// Whether nothing has arrived for that long, and no call awaits its reply.
    pub(super) fn is_idle_for(&self, time: Duration) -> bool {
        self.last_received().unwrap_or(self.created).elapsed() >= time && self.calls.is_empty()
    }

    pub(super) fn activity(&self) -> &Activity {
        &self.activity
    }

    /// Queues a request.
    ///
    /// # Errors
    /// `TooLarge`, `Overloaded`, or the link's close reason.
    pub(super) fn start(
        self: &Arc<Link>,
        body: request::Body,
        timeout: Duration,
    ) -> Result<Pending> {
        self.start_to(None, body, timeout)
    }

    /// As [`start`](Link::start). With `relay_to`, the other side passes the request on to that node.
    pub(super) fn start_to(
        self: &Arc<Link>,
        relay_to: Option<NodeId>,
        body: request::Body,
        timeout: Duration,
    ) -> Result<Pending> {
        let timeout = timeout.min(MAX_TIMEOUT);
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
        let priority = describe(&body).priority;
        let class = PriorityClass::of(priority);
        // Requests between replicas must run even if the caller stops waiting.
        let cancel_on_drop = class == PriorityClass::Clients;
        let usage = if priority == Priority::Poll { Usage::Poll } else { Usage::Call };
        let request =
            Request { relay_to: relay_to.map_or(0, |node| node.0), timeout_ms, body: Some(body) };
        let bytes = request.encoded_len();
        if bytes > limits::MESSAGE_BYTES {
            return Err(Error::new(Kind::TooLarge, "request is too large")
                .with("bytes", bytes)
                .with("limit", limits::MESSAGE_BYTES));
        }
        let (call, answer) = self.calls.open().map_err(|refusal| match refusal {
            EnqueueError::Full => Error::new(
                Kind::Overloaded,
                "too many calls in flight on one connection; retry later",
            )
            .with("limit", MAX_OPEN_CALLS),
            EnqueueError::Closed => self.close_error(),
        })?;
        let deadline = Instant::now() + timeout;
        let _active = self.activity.begin(usage);
        // Created before the push, so that its drop removes the call if the queue refuses the frame.
        let pending =
            Pending { link: Arc::clone(self), call, answer, deadline, cancel_on_drop, _active };
        let frame = Frame { call, body: Some(frame::Body::Request(request)) };
        match self.queue.push_sized(class, bytes, frame, None) {
            Ok(()) => Ok(pending),
            Err(EnqueueError::Full) => Err(Error::new(
                Kind::Overloaded,
                "the connection's send queue is full; retry later",
            )
            .with("bytes", bytes)
            .with("limit", self.queue.limit())),
            Err(EnqueueError::Closed) => Err(self.close_error()),
        }
    }

    /// Queues the reply to a request, or its error.
    pub(super) fn respond(&self, call: u64, result: Result<reply::Body>, permit: &Permit) {
        let result = result.and_then(|reply| self.push_reply(call, reply, permit));
        if let Err(error) = result {
            self.refuse(call, &error, Some(permit));
        }
    }

    /// Queues an error reply.
    pub(super) fn refuse(&self, call: u64, error: &Error, permit: Option<&Permit>) {
        let body = Some(frame::Body::Failure(convert::failure(error)));
        let frame = Frame { call, body };
        // An error is small, so it is sent even if the quota is exhausted.
        let guard = permit.and_then(|permit| permit.reserve_reply(frame.encoded_len()).ok());
        if let Err(EnqueueError::Full) = self.queue.push(PriorityClass::Urgent, frame, guard) {
            // The queue holds thousands of errors, so the peer is sending without reading.
            self.end(CloseReason::new(Kind::Unavailable, "the peer is not reading its responses"));
        }
    }

    /// Queues a reply, or returns the error to send instead.
    fn push_reply(&self, call: u64, body: reply::Body, permit: &Permit) -> Result<()> {
        let class = permit.class.for_reply(&body);
        let reply = Reply { body: Some(body) };
        let bytes = reply.encoded_len();
        if bytes > limits::MESSAGE_BYTES {
            return Err(Error::internal("the reply exceeds the message size limit")
                .with("bytes", bytes)
                .with("limit", limits::MESSAGE_BYTES));
        }
        let guard = permit.reserve_reply(bytes)?;
        let frame = Frame { call, body: Some(frame::Body::Reply(reply)) };
        match self.queue.push_sized(class, bytes, frame, Some(guard)) {
            Ok(()) | Err(EnqueueError::Closed) => Ok(()),
            Err(EnqueueError::Full) => Err(permit.quota_error(bytes, self.queue.limit())),
        }
    }

    /// Records the peer and marks the link as open, unless it has closed.
    pub(super) fn open(&self, caller: &Arc<Caller>) {
        self.state.send_if_modified(|state| {
            let opening = matches!(state, State::Opening);
            if opening {
                *state = State::Open(Arc::clone(caller));
            }
            opening
        });
    }

    /// Closes the link and fails all its calls. The first reason is kept.
    pub(super) fn end(&self, reason: CloseReason) {
        self.state.send_if_modified(|state| {
            let first = !matches!(state, State::Ended(_));
            if first {
                *state = State::Ended(reason);
            }
            first
        });
        // After the state, so that a call that finds the queue closed also finds the reason.
        self.queue.close();
        self.calls.end(|| self.close_error());
    }

    /// The peer, while the link is open.
    pub(super) fn caller(&self) -> Option<Arc<Caller>> {
        match &*self.state.borrow() {
            State::Open(caller) => Some(Arc::clone(caller)),
            State::Opening | State::Ended(_) => None,
        }
    }

    /// Waits until the link is open.
    ///
    /// # Errors
    /// The link's close reason; `Unavailable` on timeout.
    pub(super) async fn opened(&self, timeout: Duration) -> Result<Arc<Caller>> {
        let mut state = self.state.subscribe();
        let settled = state.wait_for(|state| !matches!(state, State::Opening));
        match tokio::time::timeout(timeout.min(MAX_TIMEOUT), settled).await {
            Ok(Ok(state)) => match &*state {
                State::Open(caller) => Ok(Arc::clone(caller)),
                State::Ended(reason) => Err(reason.error()),
                State::Opening => {
                    Err(Error::internal("the link is still opening after the wait ended"))
                }
            },
            Ok(Err(_)) => Err(Error::internal("the link was dropped while in use")),
            Err(_) => Err(Error::new(Kind::Unavailable, "timed out connecting to the peer")
                .with("timeout_ms", timeout.as_millis())),
        }
    }

    /// Waits until the link has ended.
    pub(super) async fn ended(&self) -> CloseReason {
        let mut state = self.state.subscribe();
        // The sender is part of the link, so the wait itself cannot fail.
        if state.wait_for(|state| matches!(state, State::Ended(_))).await.is_err() {
            return CloseReason::closed();
        }
        CloseReason::from(&self.close_error())
    }

    fn close_error(&self) -> Error {
        match &*self.state.borrow() {
            State::Ended(reason) => reason.error(),
            _ => Error::new(Kind::Unavailable, "the connection is closed"),
        }
    }
}

/// Ensures that a link never outlives the task that runs it.
pub(super) struct CloseOnDrop(pub(super) Arc<Link>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.end(CloseReason::closed());
    }
}

/// A call in flight. Dropping it discards an unsent request, and cancels a sent one on the peer.
pub(super) struct Pending {
    link: Arc<Link>,
    call: u64,
    answer: oneshot::Receiver<Result<reply::Body>>,
    deadline: Instant,
    /// Whether dropping the call sends `Cancel` to the peer.
    cancel_on_drop: bool,
    /// Keeps keepalive pings frequent while the caller waits.
    _active: ActivityGuard,
}

impl Pending {
    /// Waits for the reply.
    ///
    /// # Errors
    /// The peer's error; `Unavailable` if the request was never sent; `Timeout` if it was sent but got no reply.
    pub(super) async fn finish(mut self) -> Result<reply::Body> {
        if let Ok(answer) = tokio::time::timeout_at(self.deadline, &mut self.answer).await {
            return answer.unwrap_or_else(|_| Err(response_timeout()));
        }
        match self.link.calls.abandon(self.call) {
            Abandoned::Unsent => {
                Err(Error::new(Kind::Unavailable, "timed out before the request was sent"))
            }
            Abandoned::Sent => Err(response_timeout()),
            // The reply raced with the timeout.
            Abandoned::Answered => {
                self.answer.try_recv().unwrap_or_else(|_| Err(response_timeout()))
            }
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let abandoned = self.link.calls.abandon(self.call);
        if self.cancel_on_drop && matches!(abandoned, Abandoned::Sent) {
            let body = Some(frame::Body::Cancel(Cancel {}));
            // If the queue is full, the request ends at its deadline.
            self.link
                .queue
                .push(PriorityClass::Urgent, Frame { call: self.call, body }, None)
                .unwrap_or(());
        }
    }
}

fn response_timeout() -> Error {
    Error::new(Kind::Timeout, "timed out waiting for the response")
}

/// Runs a link until it, the stream or the sink closes. Then closes the link and aborts its incoming requests.
pub(super) async fn run<I, O>(
    link: &Arc<Link>,
    mut dispatcher: Dispatcher,
    incoming: I,
    outgoing: O,
) -> CloseReason
where
    I: Stream<Item = Result<Packet>> + Unpin,
    O: Sink<PacketStream> + Unpin,
{
    let reason = tokio::select! {
        reason = when_woken(read(link, &mut dispatcher, incoming)) => reason,
        reason = when_woken(write(link, outgoing)) => reason,
        reason = when_woken(link.ended()) => reason,
    };
    link.end(reason.clone());
    dispatcher.stop().await;
    reason
}

async fn read<I>(link: &Link, dispatcher: &mut Dispatcher, mut incoming: I) -> CloseReason
where
    I: Stream<Item = Result<Packet>> + Unpin,
{
    loop {
        let packet = match incoming.next().await {
            Some(Ok(packet)) => packet,
            Some(Err(error)) => return CloseReason::new(Kind::Unavailable, error.to_string()),
            None => return CloseReason::new(Kind::Unavailable, "the peer closed the connection"),
        };
        link.activity.record_received();
        if packet.frames.is_empty() {
            // A large packet is arriving, and its sender's pings wait behind it. Every version ignores an empty frame.
            link.queue.push(PriorityClass::Urgent, Frame::default(), None).unwrap_or(());
        }
        for Frame { call, body } in packet.frames {
            match body {
                Some(frame::Body::Request(request)) => {
                    dispatcher.dispatch(call, request);
                    // Requests that are answered inline must not keep their replies from being sent.
                    tokio::task::coop::consume_budget().await;
                }
                Some(frame::Body::Cancel(Cancel {})) => dispatcher.cancel(call),
                Some(frame::Body::Reply(Reply { body })) => {
                    link.calls.complete(call, body.ok_or_else(unknown_reply));
                }
                Some(frame::Body::Failure(failure)) => {
                    link.calls.complete(call, Err(convert::error(failure)));
                }
                Some(frame::Body::Hello(_)) => {
                    return CloseReason::new(Kind::Unavailable, "the peer sent a second handshake");
                }
                // A frame type from a newer version.
                None => {}
            }
        }
    }
}

fn unknown_reply() -> Error {
    Error::internal("this version does not support the reply type")
}

async fn write<O>(link: &Arc<Link>, mut outgoing: O) -> CloseReason
where
    O: Sink<PacketStream> + Unpin,
{
    let (in_use, dropped) = oneshot::channel::<()>();
    let packets = futures::stream::unfold((link.clone(), in_use), |(link, in_use)| async move {
        let wanted = |frame: &Frame| match frame.body {
            Some(frame::Body::Request(_)) => link.calls.mark_sent(frame.call),
            _ => true,
        };
        let outbound = link.queue.take(PACKET_BYTES, wanted).await?;
        Some((outbound, (link, in_use)))
    });
    if outgoing.send(packets.boxed()).await.is_ok() {
        dropped.await.unwrap_or(());
    }
    tokio::time::sleep(CLOSE_REASON_TIMEOUT).await;
    CloseReason::new(Kind::Unavailable, "the peer closed the connection")
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
