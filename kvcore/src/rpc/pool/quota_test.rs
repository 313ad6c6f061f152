//! Tests of the memory quotas of links.

use super::*;
use crate::rpc::link::handshake;

#[tokio::test]
async fn a_full_queue_is_overloaded() {
    let b = process(2, 9, Some(Arc::new(Script::default()))).await;
    let limits = Limits { inflight_bytes: 1024 * 1024, ..Limits::default() };
    let a = limited(1, 9, None, &limits).await;
    let peer = a.pool.address_peer(&b.address);
    peer.connect(SOON).await.unwrap();
    // Nothing is written before this test awaits something.
    let command = Bytes::from(vec![1; 600 * 1024]);
    let first = peer.call(Propose { command: command.clone() }.into(), SOON);
    let second = peer.call(Propose { command }.into(), SOON);
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    first.await.unwrap();
}

#[tokio::test]
async fn what_clients_want_keeps_no_append_from_leaving() {
    let script = Arc::new(Script::default());
    let b = process(2, 9, Some(script.clone())).await;
    let limits = Limits { inflight_bytes: 1024 * 1024, ..Limits::default() };
    let a = limited(1, 9, None, &limits).await;
    let peer = a.pool.address_peer(&b.address);
    peer.connect(SOON).await.unwrap();
    let put = || {
        let value = Bytes::from(vec![1; 600 * 1024]);
        let operation = execute::Operation::Put(message::Put { value, ..message::Put::default() });
        peer.call(Execute { operation: Some(operation), ..Execute::default() }.into(), SOON)
    };
    // Nothing is written before this test awaits something.
    let (first, second) = (put(), put());
    let append = peer.call(Append::default().into(), SOON);
    append.await.unwrap();
    assert_eq!(script.arrived()[0], "append 0", "it goes ahead of what clients want");
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    first.await.unwrap();
}

#[tokio::test]
async fn requests_being_handled_are_bounded_and_replicas_have_room_of_their_own() {
    let (script, gate) = Script::gated();
    let limits = Limits { inflight_bytes: 20 * 1024 * 1024, ..Limits::default() };
    let b = limited(2, 9, Some(script.clone()), &limits).await;
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&b.address);
    peer.connect(SOON).await.unwrap();
    let wait = || peer.call(Propose { command: "wait".into() }.into(), SOON);
    let waiting: Vec<_> = (0..4096).map(|_| wait()).collect();
    let too_many = wait();
    assert_eq!(too_many.await.unwrap_err().kind(), Kind::Overloaded);
    assert_eq!(*script.rejections.lock(), 1);
    // What replicas say is let in all the same.
    peer.call(Append::default().into(), SOON).await.unwrap();
    gate.add_permits(4096);
    for call in waiting {
        call.await.unwrap();
    }
    // The bound on bytes: one request may be as large as it likes, two may not.
    let wait = || {
        let operation = execute::Operation::Put(message::Put {
            key: vec![0; 12_000_000].into(),
            value: "wait".into(),
            if_revision: None,
        });
        peer.call(Execute { operation: Some(operation), ..Execute::default() }.into(), SOON)
    };
    let (first, second) = (wait(), wait());
    assert_eq!(second.await.unwrap_err().kind(), Kind::Overloaded);
    gate.add_permits(1);
    first.await.unwrap();
}

#[tokio::test]
async fn answers_that_nobody_reads_keep_their_room() {
    let limits = Limits { inflight_bytes: 4 * 1024 * 1024, ..Limits::default() };
    let b = limited(2, 9, Some(Arc::new(Script::default())), &limits).await;
    // Its answer is 1 MiB and a few bytes.
    let get = || {
        let operation = Some(execute::Operation::GetMany(message::GetMany::default()));
        request::Body::from(Execute { operation, ..Execute::default() })
    };
    let (mut outgoing, mut incoming, _) = grpc::client::dial(
        &b.address,
        grpc::Names::default(),
        64 * 1024,
        Activity::default(),
        &Security::default(),
    )
    .await
    .unwrap();
    let ours = Identity::default().hello(false, 0);
    handshake::send(&mut outgoing, frame::Body::Hello(ours)).await.unwrap();
    handshake::receive(&mut incoming).await.unwrap();
    for call in 1..=3 {
        let request = message::Request { relay_to: 0, timeout_ms: 60_000, body: Some(get()) };
        let frame = message::Frame { call, body: Some(frame::Body::Request(request)) };
        outgoing
            .send(Box::pin(futures::stream::iter([message::Packet {
                log_sequence: 0,
                frames: vec![frame],
            }
            .into()])))
            .await
            .unwrap();
    }
    let a = process(0, 0, None).await;
    let peer = a.pool.address_peer(&b.address);
    let until = async |wanted: Option<Kind>| {
        let told = async {
            while peer.call(get(), SOON).await.err().map(|error| error.kind()) != wanted {}
        };
        tokio::time::timeout(SOON, told).await.unwrap_or_else(|_| panic!("never {wanted:?}"));
    };
    until(Some(Kind::Overloaded)).await;
    // There is room to say that something was written.
    assert_eq!(propose(&peer, "written", SOON).await.unwrap(), "written");
    // Each is given back when it is read, and all are when their reader goes.
    let read = incoming.next().await.unwrap().unwrap();
    assert!(matches!(read.frames[0].body, Some(frame::Body::Reply(_))));
    until(None).await;
    drop((outgoing, incoming));
    let all = async {
        while b.pool.0.budgets.answers() > 0 {
            tokio::task::yield_now().await
        }
    };
    tokio::time::timeout(SOON, all).await.expect("all room is given back");
}
