//! Tests of links over in-memory channels.

use futures::FutureExt;
use futures::channel::mpsc;

use super::inbound::Budgets;
use super::*;
use crate::handler::{Answer, Handler};
use crate::message::{self, Describe, Described, Hello, Ping, Pong};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Answers a `Ping`, and never a `Describe`.
struct Echo;

impl Handler for Echo {
    fn handle(&self, _: &Arc<Caller>, request: request::Body, _: Duration) -> Answer {
        async move {
            match request {
                request::Body::Ping(_) => Ok(Pong::default().into()),
                request::Body::Describe(_) => futures::future::pending().await,
                // A reply much larger than its request.
                _ => Ok(Described { json: vec![7; 100_000].into(), ..Default::default() }.into()),
            }
        }
        .boxed()
    }
}

type Sender = mpsc::Sender<Packet>;
type Receiver = futures::stream::Flatten<mpsc::Receiver<PacketStream>>;

/// Runs an open link in a task. Returns the link, its output, its input and the task.
fn spawn_link(
    queue_bytes: usize,
) -> (Arc<Link>, Receiver, Sender, tokio::task::JoinHandle<CloseReason>) {
    let link = Link::new(queue_bytes, Activity::default());
    let caller = Arc::new(Caller::default());
    let budgets = Budgets::new(1 << 20);
    let dispatcher = Dispatcher::new(link.clone(), Some(Arc::new(Echo)), caller.clone(), budgets);
    link.open(&caller);
    let (outgoing, sent) = mpsc::channel(0);
    let (sender, incoming) = mpsc::channel(0);
    let running = link.clone();
    let task =
        tokio::spawn(async move { run(&running, dispatcher, incoming.map(Ok), outgoing).await });
    (link, sent.flatten(), sender, task)
}

fn packet(call: u64, body: frame::Body) -> Packet {
    Packet { log_sequence: 0, frames: vec![Frame { call, body: Some(body) }] }
}

fn request_packet(call: u64, body: impl Into<request::Body>) -> Packet {
    let request = Request { relay_to: 0, timeout_ms: 60_000, body: Some(body.into()) };
    packet(call, frame::Body::Request(request))
}

#[tokio::test]
async fn calls_go_both_ways_at_once() {
    let (a, from_a, to_a, _task) = spawn_link(1 << 20);
    let (b, from_b, to_b, _other) = spawn_link(1 << 20);
    tokio::spawn(from_a.map(|outbound| Ok(outbound.packet)).forward(to_b));
    tokio::spawn(from_b.map(|outbound| Ok(outbound.packet)).forward(to_a));
    let [one, two] = [&a, &b].map(|link| link.start(Ping::default().into(), TIMEOUT).unwrap());
    assert_eq!(one.finish().await.unwrap(), Pong::default().into());
    assert_eq!(two.finish().await.unwrap(), Pong::default().into());
}

#[tokio::test]
async fn call_dropped_while_queued_is_never_sent() {
    let (link, mut sent, _sender, _task) = spawn_link(1 << 20);
    let dropped = link.start(Ping::default().into(), TIMEOUT).unwrap();
    let kept = link.start(Describe::default().into(), TIMEOUT).unwrap();
    drop(dropped);
    let packet = sent.next().await.unwrap().packet;
    assert_eq!(packet.frames.len(), 1);
    assert_eq!(packet.frames[0].call, kept.call);
}

#[tokio::test]
async fn reply_that_overflows_the_queue_reports_an_unknown_outcome() {
    let (_link, mut sent, mut sender, _task) = spawn_link(150_000);
    // The first reply waits in the queue, and the second does not fit.
    let mut kinds = Vec::new();
    for call in 1..=8 {
        sender.send(request_packet(call, message::Route {})).await.unwrap();
    }
    while kinds.len() < 8 {
        for frame in sent.next().await.unwrap().packet.frames {
            kinds.push(match frame.body {
                Some(frame::Body::Failure(failure)) => Kind::from_code(failure.code),
                _ => None,
            });
        }
    }
    assert!(kinds.contains(&Some(Kind::Timeout)), "{kinds:?}");
    assert!(kinds.contains(&None), "{kinds:?}");
}

#[tokio::test]
async fn peer_that_never_reads_is_disconnected() {
    let (link, _sent, mut sender, task) = spawn_link(1000);
    let flood = async {
        for call in 0.. {
            // An unknown request type, so each is rejected.
            let body = frame::Body::Request(Request { relay_to: 0, timeout_ms: 1, body: None });
            if sender.send(packet(call, body)).await.is_err() {
                break;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, flood).await.expect("the link ends");
    assert!(task.await.unwrap().error().message().contains("is not reading"));
    assert!(link.caller().is_none());
}

#[tokio::test]
async fn second_handshake_closes_the_link_and_fails_its_calls() {
    let (link, _sent, mut sender, task) = spawn_link(1 << 20);
    let call = link.start(Describe::default().into(), TIMEOUT).unwrap();
    sender.send(request_packet(1, Describe::default())).await.unwrap();
    sender.send(packet(0, frame::Body::Hello(Hello::default()))).await.unwrap();
    assert_eq!(task.await.unwrap().error().kind(), Kind::Unavailable);
    assert!(call.finish().await.is_err());
    let late = link.start(Ping::default().into(), TIMEOUT).err().unwrap();
    assert_eq!(late.kind(), Kind::Unavailable);
}

#[tokio::test]
async fn unknown_frame_type_is_ignored() {
    let (_link, mut sent, mut sender, _task) = spawn_link(1 << 20);
    let frames = vec![Frame { call: 1, body: None }];
    sender.send(Packet { log_sequence: 0, frames }).await.unwrap();
    sender.send(request_packet(2, Ping::default())).await.unwrap();
    assert_eq!(sent.next().await.unwrap().packet.frames[0].call, 2);
}

#[tokio::test]
async fn a_link_ends_when_its_transport_stops_sending() {
    let (link, mut sent, _sender, task) = spawn_link(1 << 20);
    let in_flight = link.start(Ping::default().into(), TIMEOUT).unwrap();
    sent.next().await.unwrap();
    let queued = link.start(Ping::default().into(), TIMEOUT).unwrap();
    drop(sent);
    assert_eq!(task.await.unwrap().error().kind(), Kind::Unavailable);
    assert_eq!(in_flight.finish().await.unwrap_err().kind(), Kind::Timeout);
    assert_eq!(queued.finish().await.unwrap_err().kind(), Kind::Unavailable);
}
