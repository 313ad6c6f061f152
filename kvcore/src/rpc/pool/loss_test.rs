//! Tests of links that break, go silent or fail to connect.

use super::*;

#[tokio::test]
async fn a_lost_link_leaves_sent_calls_open_and_unsent_ones_undone() {
    let (script, _gate) = Script::gated();
    let b = process(2, 9, Some(script.clone())).await;
    let proxy = Proxy::to(&b.address).await;
    let a = process(1, 9, None).await;
    a.pool.set_address(NodeId(2), &proxy.address);
    let peer = a.pool.node(NodeId(2));
    peer.connect(SOON).await.unwrap();
    let sent = peer.call(Propose { command: "wait".into() }.into(), SOON);
    script.wait_for(1).await;
    let began = Instant::now();
    proxy.cut();
    assert_eq!(sent.await.unwrap_err().kind(), Kind::Timeout);
    assert!(began.elapsed() < SOON / 2, "a lost link is noticed before the call's own time is up");
    until_linked(&a.pool, &[]).await;
    assert!(!peer.connected());
    // The address book has learned the node's own address: break that too.
    b.pool.close().await;
    a.clock.0.store(100_000, Ordering::SeqCst);
    assert_eq!(kind(&peer, "x", SOON).await, Kind::Unavailable);
}

#[tokio::test]
async fn a_silent_link_is_noticed() {
    let (script, _gate) = Script::gated();
    let b = process(2, 9, Some(script.clone())).await;
    let proxy = Proxy::to(&b.address).await;
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&proxy.address);
    peer.connect(SOON).await.unwrap();
    until_linked(&b.pool, &[1]).await;
    proxy.silence();
    let began = Instant::now();
    assert_eq!(kind(&peer, "x", SOON * 6).await, Kind::Timeout);
    // Both sides notice.
    until_linked(&b.pool, &[]).await;
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_client_is_watched_only_while_it_waits() {
    let b = process(2, 9, Some(Arc::new(Script::default()))).await;
    let (proxy, nodes) = (Proxy::to(&b.address).await, Proxy::to(&b.address).await);
    let (client, node) = (process(0, 0, None).await, process(1, 9, None).await);
    let peer = client.pool.address_peer(&proxy.address);
    propose(&peer, "x", SOON).await.unwrap();
    node.pool.address_peer(&nodes.address).connect(SOON).await.unwrap();
    // As long as it takes two nodes to make sure of each other again and again, once the last call is over.
    let silence = async {
        let mut before = None;
        while before != Some(proxy.passed.load(Ordering::SeqCst)) {
            before = Some(proxy.passed.load(Ordering::SeqCst));
            for _ in 0..4 {
                let between_nodes = nodes.passed.load(Ordering::SeqCst);
                while nodes.passed.load(Ordering::SeqCst) == between_nodes {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        }
    };
    tokio::time::timeout(SOON, silence).await.expect("a client that does nothing says nothing");
    proxy.silence();
    let began = Instant::now();
    assert_eq!(kind(&peer, "x", SOON * 6).await, Kind::Timeout);
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_dead_peer_fails_fast_until_the_pause_is_over() {
    let a = process(1, 9, None).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let peer = a.pool.address_peer(&address);
    assert_eq!(kind(&peer, "x", SOON).await, Kind::Unavailable);
    // Somebody is there now, but the clock stands still: nothing is dialed.
    let listener = TcpListener::bind(&address).await.unwrap();
    let error = propose(&peer, "x", SOON).now_or_never().expect("at once").unwrap_err();
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(error.message().contains(&address), "{error}");
    a.clock.0.store(50, Ordering::SeqCst);
    let b = process(2, 9, None).await;
    b.pool.serve(listener, None).unwrap();
    assert_eq!(peer.connect(SOON).await.unwrap().node, Some(NodeId(2)));
    // And a process without a handler says so.
    assert_eq!(kind(&peer, "x", SOON).await, Kind::Unsupported);
}

#[tokio::test]
async fn calls_that_wait_for_a_dial_never_left() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&address);
    let began = Instant::now();
    let (short, long, connect) = tokio::join!(
        kind(&peer, "x", Duration::from_millis(50)),
        kind(&peer, "x", SOON * 6),
        peer.connect(SOON * 6),
    );
    assert_eq!((short, long), (Kind::Unavailable, Kind::Unavailable));
    assert_eq!(connect.unwrap_err().kind(), Kind::Unavailable);
    assert!(began.elapsed() < SOON, "a dial has an end: {:?}", began.elapsed());
    assert_eq!(peer.connect(Duration::ZERO).await.unwrap_err().kind(), Kind::Unavailable);
}

#[tokio::test]
async fn a_node_without_an_address_is_unavailable() {
    let a = process(1, 9, None).await;
    assert_eq!(kind(&a.pool.node(NodeId(5)), "x", SOON).await, Kind::Unavailable);
    assert_eq!(kind(&a.pool.address_peer("nowhere"), "x", SOON).await, Kind::InvalidArgument);
}

#[tokio::test]
async fn a_client_gets_no_link_to_a_node_that_has_no_cluster_yet() {
    let script = Arc::new(Script::default());
    let node = process(2, 0, Some(script.clone())).await;
    let (bound, fresh) = (process(0, 8, None).await, process(0, 0, None).await);
    for client in [&bound, &fresh] {
        assert_eq!(
            kind(&client.pool.address_peer(&node.address), "x", SOON).await,
            Kind::Unavailable
        );
        // An older node would answer the handshake.
        let hello = identity(2, 0, "").hello(false, 0);
        assert!(client.pool.0.admit(hello, Origin::LOCAL).is_err());
        client.clock.0.store(100_000, Ordering::SeqCst);
    }
    // An older client would accept the answer.
    assert!(node.pool.0.admit(identity(0, 8, "").hello(false, 0), Origin::LOCAL).is_err());
    assert_eq!(fresh.pool.probe(&node.address).await.unwrap().cluster, None);

    node.pool.set_cluster(ClusterId(9));
    assert_eq!(kind(&bound.pool.address_peer(&node.address), "x", SOON).await, Kind::WrongCluster);
    assert!(script.arrived().is_empty());
    propose(&fresh.pool.address_peer(&node.address), "x", SOON).await.unwrap();
    assert_eq!(fresh.pool.cluster(), Some(ClusterId(9)));
}

#[tokio::test]
async fn a_link_survives_messages_that_take_longer_than_the_keepalive_timeout() {
    async fn throttle(mut from: impl AsyncReadExt + Unpin, mut to: impl AsyncWriteExt + Unpin) {
        let mut buffer = vec![0; 32 * 1024];
        while let Ok(read @ 1..) = from.read(&mut buffer).await
            && to.write_all(&buffer[..read]).await.is_ok()
        {
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
    }
    let (a, b) = (process(1, 9, None).await, process(2, 9, Some(Arc::default())).await);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = a.pool.address_peer(&listener.local_addr().unwrap().to_string());
    let relay = async {
        let front = listener.accept().await.unwrap().0.into_split();
        let back = TcpStream::connect(&b.address).await.unwrap().into_split();
        tokio::join!(throttle(front.0, back.1), throttle(back.0, front.1));
    };
    // Over 3 s in each direction.
    let command = Bytes::from(vec![7; 2560 * 1024]);
    tokio::select! {
        () = relay => panic!("the link was closed"),
        echo = peer.call(Propose { command: command.clone() }.into(), SOON * 6) => {
            assert!(Proposed::try_from(echo.unwrap()).unwrap().outcome == command);
        }
    }
}
