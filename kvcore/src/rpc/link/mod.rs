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
use prost::Message;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use self::activity::{Active, Activity, Usage};
use self::inbound::{Permit, Serving};
use self::pending::{Abandoned, Calls, OPEN_CALLS};
use self::send_queue::{Lane, Parcels, Queue, Refusal};
use super::convert;
use super::handler::Caller;
use super::message::{Cancel, Frame, Packet, Reply, Request, frame, reply, request};
use super::operation::{Priority, describe};
use crate::rpc::when_woken::when_woken;
use crate::types::{Error, Kind, NodeId, Result, limits};

/// About the most that is put into one packet; a larger frame goes alone.
pub(super) const PACKET_BYTES: usize = 256 * 1024;
/// When the transport stops sending, the reader gets this long to report the cause.
const CAUSE: Duration = Duration::from_millis(100);
/// The longest that a call may wait, whatever it says.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(24 * 3600);

/// Why a link is no more. The kind is one that rules out that anything was applied, since it is the
/// answer to what has not been sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Ending {
    kind: Kind,
    message: String,
}

impl Ending {
    /// An end with that kind and sentence.
    pub(super) fn new(kind: Kind, message: impl Into<String>) -> Ending {
        let kind = if kind.maybe_applied() { Kind::Unavailable } else { kind };
        Ending { kind, message: message.into() }
    }

    /// The end of everything in this process.
    pub(super) fn closed() -> Ending {
        Ending::new(Kind::Closed, "the connection pool is closed")
    }

    /// The answer to what has not been sent.
    pub(super) fn error(&self) -> Error {
        Error::new(self.kind, self.message.clone())
    }
}

impl From<&Error> for Ending {
    fn from(error: &Error) -> Ending {
        Ending::new(error.kind(), error.to_string())
    }
}

#[derive(Clone, Debug)]
enum Stage {
    Opening,
    Open(Arc<Caller>),
    Ended(Ending),
}

/// A link, from before it is connected (calls wait in its queue) to after its end (calls fail).
pub(super) struct Link {
    activity: Activity,
    queue: Queue,
    calls: Calls,
    stage: watch::Sender<Stage>,
}

impl Link {
    /// A link that is not open yet, with a queue for up to `queue_bytes` and what is under way over its connection.
    pub(super) fn new(queue_bytes: usize, activity: Activity) -> Arc<Link> {
        Arc::new(Link {
            activity,
            queue: Queue::new(queue_bytes),
            calls: Calls::default(),
            stage: watch::Sender::new(Stage::Opening),
        })
    }

    /// When the last packet after the handshake arrived.
    pub(super) fn last_received(&self) -> Option<Instant> {
        self.activity.last_received()
    }

    /// What is under way over its connection.
    pub(super) fn activity(&self) -> &Activity {
        &self.activity
    }

    /// Puts a request into the queue.
    ///
    /// # Errors
    /// `TooLarge`, `Overloaded`, or why the link has ended.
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
        let timeout = timeout.min(LONGEST_WAIT);
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1);
        let priority = describe(&body).priority;
        let lane = Lane::of(priority);
        // What replicas say to each other counts, whether or not anybody waits for the answer.
        let tell = lane == Lane::Clients;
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
            Refusal::Full => Error::new(
                Kind::Overloaded,
                "too many calls in flight on one connection; retry later",
            )
            .with("limit", OPEN_CALLS),
            Refusal::Closed => self.why_ended(),
        })?;
        let deadline = Instant::now() + timeout;
        let _active = self.activity.begin(usage);
        let pending = Pending { link: Arc::clone(self), call, answer, deadline, tell, _active };
        let frame = Frame { call, body: Some(frame::Body::Request(request)) };
        match self.queue.push_sized(lane, bytes, frame, None) {
            Ok(()) => Ok(pending),
            Err(Refusal::Full) => Err(Error::new(
                Kind::Overloaded,
                "the connection's send queue is full; retry later",
            )
            .with("bytes", bytes)
            .with("limit", self.queue.limit())),
            Err(Refusal::Closed) => Err(self.why_ended()),
        }
    }

    /// Answers a request of the other side, with what it holds.
    pub(super) fn respond(&self, call: u64, result: Result<reply::Body>, permit: &Permit) {
        let result = result.and_then(|reply| self.push_reply(call, reply, permit));
        if let Err(error) = result {
            self.refuse(call, &error, Some(permit));
        }
    }

    /// Says that a request of the other side has failed.
    pub(super) fn refuse(&self, call: u64, error: &Error, permit: Option<&Permit>) {
        let body = Some(frame::Body::Failure(convert::failure(error)));
        let frame = Frame { call, body };
        // One without room is small, and said all the same.
        let held = permit.and_then(|permit| permit.hold(frame.encoded_len()).ok());
        if let Err(Refusal::Full) = self.queue.push(Lane::Urgent, frame, held) {
            // There is room for thousands of failures: the other side sends and does not read.
            self.end(Ending::new(Kind::Unavailable, "the peer is not reading its responses"));
        }
    }

    /// Queues a reply, or says what to answer instead.
    fn push_reply(&self, call: u64, body: reply::Body, permit: &Permit) -> Result<()> {
        let lane = permit.lane.for_reply(&body);
        let reply = Reply { body: Some(body) };
        let bytes = reply.encoded_len();
        if bytes > limits::MESSAGE_BYTES {
            return Err(Error::internal("the reply exceeds the message size limit")
                .with("bytes", bytes)
                .with("limit", limits::MESSAGE_BYTES));
        }
        let held = permit.hold(bytes)?;
        let frame = Frame { call, body: Some(frame::Body::Reply(reply)) };
        match self.queue.push_sized(lane, bytes, frame, Some(held)) {
            Ok(()) | Err(Refusal::Closed) => Ok(()),
            Err(Refusal::Full) => Err(permit.refusal(bytes, self.queue.limit())),
        }
    }

    /// Notes who is on the other side: from now on the link is open, unless it has ended.
    pub(super) fn open(&self, caller: &Arc<Caller>) {
        self.stage.send_if_modified(|stage| {
            let opening = matches!(stage, Stage::Opening);
            if opening {
                *stage = Stage::Open(Arc::clone(caller));
            }
            opening
        });
    }

    /// Ends the link and every call on it; the first reason counts.
    pub(super) fn end(&self, ending: Ending) {
        self.stage.send_if_modified(|stage| {
            let first = !matches!(stage, Stage::Ended(_));
            if first {
                *stage = Stage::Ended(ending);
            }
            first
        });
        self.queue.close();
        self.calls.end(|| self.why_ended());
    }

    /// Who is on the other side, while the link is open.
    pub(super) fn caller(&self) -> Option<Arc<Caller>> {
        match &*self.stage.borrow() {
            Stage::Open(caller) => Some(Arc::clone(caller)),
            Stage::Opening | Stage::Ended(_) => None,
        }
    }

    /// Waits until the link is open.
    ///
    /// # Errors
    /// Why the link has ended instead; `Unavailable` when the time is up.
    pub(super) async fn opened(&self, timeout: Duration) -> Result<Arc<Caller>> {
        let mut stage = self.stage.subscribe();
        let settled = stage.wait_for(|stage| !matches!(stage, Stage::Opening));
        match tokio::time::timeout(timeout.min(LONGEST_WAIT), settled).await {
            Ok(Ok(stage)) => match &*stage {
                Stage::Open(caller) => Ok(Arc::clone(caller)),
                Stage::Ended(ending) => Err(ending.error()),
                Stage::Opening => {
                    Err(Error::internal("the link is still opening after the wait ended"))
                }
            },
            Ok(Err(_)) => Err(Error::internal("the link was dropped while in use")),
            Err(_) => Err(Error::new(Kind::Unavailable, "timed out connecting to the peer")
                .with("timeout_ms", timeout.as_millis())),
        }
    }

    /// Waits until the link has ended.
    pub(super) async fn ended(&self) -> Ending {
        let mut stage = self.stage.subscribe();
        // The sender is part of the link, so the wait itself cannot fail.
        if stage.wait_for(|stage| matches!(stage, Stage::Ended(_))).await.is_err() {
            return Ending::closed();
        }
        Ending::from(&self.why_ended())
    }

    fn why_ended(&self) -> Error {
        match &*self.stage.borrow() {
            Stage::Ended(ending) => ending.error(),
            _ => Error::new(Kind::Unavailable, "the connection is closed"),
        }
    }
}

/// Ends its link when dropped: a link never outlives the task that carries it.
pub(super) struct Lifeline(pub(super) Arc<Link>);

impl Drop for Lifeline {
    fn drop(&mut self) {
        self.0.end(Ending::closed());
    }
}

/// A call on its way. Dropping it forgets the call, and takes back the request if it has not left; if it has, the
/// other side is told.
pub(super) struct Pending {
    link: Arc<Link>,
    call: u64,
    answer: oneshot::Receiver<Result<reply::Body>>,
    deadline: Instant,
    /// Whether the other side is told if nobody waits any more.
    tell: bool,
    /// Somebody waits: a silent connection must be noticed.
    _active: Active,
}

impl Pending {
    /// Waits for the reply.
    ///
    /// # Errors
    /// What the other side answered; `Unavailable` if the request never left; `Timeout` if it did and
    /// no answer came.
    pub(super) async fn finish(mut self) -> Result<reply::Body> {
        if let Ok(answer) = tokio::time::timeout_at(self.deadline, &mut self.answer).await {
            return answer.unwrap_or_else(|_| Err(no_answer()));
        }
        match self.link.calls.abandon(self.call) {
            Abandoned::Unsent => {
                Err(Error::new(Kind::Unavailable, "timed out before the request was sent"))
            }
            Abandoned::Sent => Err(no_answer()),
            // The answer came in the very moment that the time was up.
            Abandoned::Answered => self.answer.try_recv().unwrap_or_else(|_| Err(no_answer())),
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let abandoned = self.link.calls.abandon(self.call);
        if self.tell && matches!(abandoned, Abandoned::Sent) {
            let body = Some(frame::Body::Cancel(Cancel {}));
            // Where there is no room for it, the call ends at its deadline.
            self.link.queue.push(Lane::Urgent, Frame { call: self.call, body }, None).unwrap_or(());
        }
    }
}

fn no_answer() -> Error {
    Error::new(Kind::Timeout, "timed out waiting for the response")
}

/// Carries a link over a pair of a stream and a sink until either ends, or the link is ended; then
/// ends the link, and stops what its requests still do.
pub(super) async fn run<I, O>(
    link: &Arc<Link>,
    mut serving: Serving,
    incoming: I,
    outgoing: O,
) -> Ending
where
    I: Stream<Item = Result<Packet>> + Unpin,
    O: Sink<Parcels> + Unpin,
{
    let ending = tokio::select! {
        ending = when_woken(read(link, &mut serving, incoming)) => ending,
        ending = when_woken(write(link, outgoing)) => ending,
        ending = when_woken(link.ended()) => ending,
    };
    link.end(ending.clone());
    serving.stop().await;
    ending
}

async fn read<I>(link: &Link, serving: &mut Serving, mut incoming: I) -> Ending
where
    I: Stream<Item = Result<Packet>> + Unpin,
{
    loop {
        let packet = match incoming.next().await {
            Some(Ok(packet)) => packet,
            Some(Err(error)) => return Ending::new(Kind::Unavailable, error.to_string()),
            None => return Ending::new(Kind::Unavailable, "the peer closed the connection"),
        };
        link.activity.note_received();
        if packet.frames.is_empty() {
            // A large packet is arriving, and its sender's pings wait behind it. Every version ignores an empty frame.
            link.queue.push(Lane::Urgent, Frame::default(), None).unwrap_or(());
        }
        for Frame { call, body } in packet.frames {
            match body {
                Some(frame::Body::Request(request)) => {
                    serving.take(call, request);
                    // Requests that are answered inline must not keep their replies from being sent.
                    tokio::task::coop::consume_budget().await;
                }
                Some(frame::Body::Cancel(Cancel {})) => serving.give_up(call),
                Some(frame::Body::Reply(Reply { body })) => {
                    link.calls.answer(call, body.ok_or_else(unknown_reply));
                }
                Some(frame::Body::Failure(failure)) => {
                    link.calls.answer(call, Err(convert::error(failure)));
                }
                Some(frame::Body::Hello(_)) => {
                    return Ending::new(Kind::Unavailable, "the peer sent a second handshake");
                }
                // Of a kind that only newer versions know: not for us.
                None => {}
            }
        }
    }
}

fn unknown_reply() -> Error {
    Error::internal("this version does not support the reply type")
}

async fn write<O>(link: &Arc<Link>, mut outgoing: O) -> Ending
where
    O: Sink<Parcels> + Unpin,
{
    let (in_use, dropped) = oneshot::channel::<()>();
    let parcels = futures::stream::unfold((link.clone(), in_use), |(link, in_use)| async move {
        let wanted = |frame: &Frame| match frame.body {
            Some(frame::Body::Request(_)) => link.calls.leaving(frame.call),
            _ => true,
        };
        let parcel = link.queue.take(PACKET_BYTES, wanted).await?;
        Some((parcel, (link, in_use)))
    });
    if outgoing.send(parcels.boxed()).await.is_ok() {
        dropped.await.unwrap_or(());
    }
    tokio::time::sleep(CAUSE).await;
    Ending::new(Kind::Unavailable, "the peer closed the connection")
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
