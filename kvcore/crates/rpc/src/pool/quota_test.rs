//! Tests of the memory quotas of links.

use super::*;
use crate::link::handshake;
use crate::message::frame;

#[tokio::test]
async fn a_full_queue_is_overloaded() {
    let b = process(2, 9, Some(Arc::default())).await;
    let limits = Limits { inflight_bytes: 1024 * 1024, ..Limits::default() };
    let a = process_with_limits(1, 9, None, &limits).await;
    let peer = a.connect(&b.address).await;
    // Nothing is written before this test awaits something.
    let command = Bytes::from(vec![1; 600 * 1024]);
    let first = peer.call(Propose { command: command.clone() }.into(), TIMEOUT);
    let second = peer.call(Propose { command }.into(), TIMEOUT);
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    first.await.unwrap();
}

#[tokio::test]
async fn full_client_queue_does_not_block_appends() {
    let mock = Arc::new(MockHandler::default());
    let b = process(2, 9, Some(mock.clone())).await;
    let limits = Limits { inflight_bytes: 1024 * 1024, ..Limits::default() };
    let a = process_with_limits(1, 9, None, &limits).await;
    let peer = a.connect(&b.address).await;
    let put = || {
        let value = Bytes::from(vec![1; 600 * 1024]);
        let operation = execute::Operation::Put(message::Put { value, ..message::Put::default() });
        peer.call(execute_request(operation), TIMEOUT)
    };
    // Nothing is written before this test awaits something.
    let first = put();
    let second = put();
    let append = peer.call(Append::default().into(), TIMEOUT);
    append.await.unwrap();
    assert_eq!(mock.arrived()[0], "append 0", "appends precede client requests");
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    first.await.unwrap();
}

#[tokio::test]
async fn requests_in_flight_are_bounded_and_raft_has_its_own_quota() {
    let (mock, semaphore) = MockHandler::blocking();
    let limits = Limits { inflight_bytes: 20 * 1024 * 1024, ..Limits::default() };
    let b = process_with_limits(2, 9, Some(mock.clone()), &limits).await;
    let a = process(1, 9, None).await;
    let peer = a.connect(&b.address).await;
    let wait = || peer.call(Propose { command: "wait".into() }.into(), TIMEOUT);
    let waiting: Vec<_> = (0..4096).map(|_| wait()).collect();
    let too_many = wait();
    assert_eq!(too_many.await.unwrap_err().kind(), Kind::Overloaded);
    assert_eq!(*mock.rejections.lock(), 1);
    // Raft requests are still admitted.
    peer.call(Append::default().into(), TIMEOUT).await.unwrap();
    semaphore.add_permits(4096);
    for call in waiting {
        call.await.unwrap();
    }
    // The byte limit admits one large request, but not two.
    let wait = || {
        let operation = execute::Operation::Put(message::Put {
            key: vec![0; 12_000_000].into(),
            value: "wait".into(),
            if_revision: None,
        });
        peer.call(execute_request(operation), TIMEOUT)
    };
    let first = wait();
    let second = wait();
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    semaphore.add_permits(1);
    first.await.unwrap();
}

#[tokio::test]
async fn unread_replies_keep_their_memory_reserved() {
    let limits = Limits { inflight_bytes: 4 * 1024 * 1024, ..Limits::default() };
    let b = process_with_limits(2, 9, Some(Arc::default()), &limits).await;
    // Its answer is 1 MiB and a few bytes.
    let get = || execute_request(execute::Operation::GetMany(message::GetMany::default()));
    let resolver = grpc::Resolver::default();
    let security = Security::default();
    let dial = grpc::client::dial(&b.address, resolver, 64 * 1024, Activity::default(), &security);
    let (mut outgoing, mut incoming, _) = dial.await.unwrap();
    let ours = Identity::default().hello(false, 0);
    handshake::send(&mut outgoing, frame::Body::Hello(ours)).await.unwrap();
    handshake::receive(&mut incoming).await.unwrap();
    for call in 1..=3 {
        let request = message::Request { relay_to: 0, timeout_ms: 60_000, body: Some(get()) };
        let frame = message::Frame { call, body: Some(frame::Body::Request(request)) };
        let packet = message::Packet { log_sequence: 0, frames: vec![frame] };
        outgoing.send(Box::pin(futures::stream::iter([packet.into()]))).await.unwrap();
    }
    let a = process(0, 0, None).await;
    let peer = a.pool.address_peer(&b.address);
    let until = async |wanted: Option<Kind>| {
        let observed = async {
            while peer.call(get(), TIMEOUT).await.err().map(|error| error.kind()) != wanted {}
        };
        tokio::time::timeout(TIMEOUT, observed)
            .await
            .unwrap_or_else(|_| panic!("never {wanted:?}"));
    };
    until(Some(Kind::Overloaded)).await;
    // A write can still be acknowledged.
    assert_eq!(propose(&peer, "written", TIMEOUT).await.unwrap(), "written");
    // A reply's memory is released when it is read, or when the reader disconnects.
    let read = incoming.next().await.unwrap().unwrap();
    assert!(matches!(read.frames[0].body, Some(frame::Body::Reply(_))));
    until(None).await;
    drop((outgoing, incoming));
    wait_until("all memory is released", || b.pool.0.budgets.replies() == 0).await;
}
