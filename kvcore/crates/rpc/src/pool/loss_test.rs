//! Tests of links that break, go silent or fail to connect.

use super::*;

#[tokio::test]
async fn lost_link_fails_sent_calls_with_timeout_and_unsent_ones_with_unavailable() {
    let (mock, _semaphore) = MockHandler::blocking();
    let b = process(2, 9, Some(mock.clone())).await;
    let proxy = Proxy::to(&b.address).await;
    let a = process(1, 9, None).await;
    a.pool.set_address(NodeId(2), &proxy.address);
    let peer = a.pool.node(NodeId(2));
    peer.connect(TIMEOUT).await.unwrap();
    let sent = peer.call(Propose { command: "wait".into() }.into(), TIMEOUT);
    mock.wait_for(1).await;
    let started = Instant::now();
    proxy.disconnect();
    assert_eq!(sent.await.unwrap_err().kind(), Kind::Timeout);
    assert!(started.elapsed() < TIMEOUT / 2, "a lost link is detected before the call times out");
    until_linked(&a.pool, &[]).await;
    assert!(!peer.connected());
    // The address book has learned the node's own address: break that too.
    b.pool.close().await;
    a.clock.0.store(100_000, Ordering::SeqCst);
    assert_eq!(error_kind(&peer, "x", TIMEOUT).await, Kind::Unavailable);
}

#[tokio::test]
async fn silent_link_is_detected() {
    let (mock, _semaphore) = MockHandler::blocking();
    let b = process(2, 9, Some(mock.clone())).await;
    let proxy = Proxy::to(&b.address).await;
    let a = process(1, 9, None).await;
    let peer = a.connect(&proxy.address).await;
    until_linked(&b.pool, &[1]).await;
    proxy.blackhole();
    let started = Instant::now();
    assert_eq!(error_kind(&peer, "x", TIMEOUT * 6).await, Kind::Timeout);
    // Both sides notice.
    until_linked(&b.pool, &[]).await;
    assert!(started.elapsed() < Duration::from_secs(6), "{:?}", started.elapsed());
}

#[tokio::test]
async fn client_link_is_pinged_only_while_calls_are_in_flight() {
    let b = process(2, 9, Some(Arc::default())).await;
    let proxy = Proxy::to(&b.address).await;
    let nodes = Proxy::to(&b.address).await;
    let client = process(0, 0, None).await;
    let node = process(1, 9, None).await;
    let peer = client.pool.address_peer(&proxy.address);
    propose(&peer, "x", TIMEOUT).await.unwrap();
    node.connect(&nodes.address).await;
    // Waits until the client's link stays silent during several pings between the two nodes.
    let silence = async {
        let mut before = None;
        while before != Some(proxy.reads.load(Ordering::SeqCst)) {
            before = Some(proxy.reads.load(Ordering::SeqCst));
            for _ in 0..4 {
                let between_nodes = nodes.reads.load(Ordering::SeqCst);
                while nodes.reads.load(Ordering::SeqCst) == between_nodes {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        }
    };
    tokio::time::timeout(TIMEOUT, silence).await.expect("an idle client sends nothing");
    proxy.blackhole();
    let started = Instant::now();
    assert_eq!(error_kind(&peer, "x", TIMEOUT * 6).await, Kind::Timeout);
    assert!(started.elapsed() < Duration::from_secs(6), "{:?}", started.elapsed());
}

#[tokio::test]
async fn dead_peer_fails_fast_until_the_backoff_expires() {
    let a = process(1, 9, None).await;
    let (listener, address) = listen().await;
    drop(listener);
    let peer = a.pool.address_peer(&address);
    assert_eq!(error_kind(&peer, "x", TIMEOUT).await, Kind::Unavailable);
    // The port is open now, but the clock has not advanced, so there is no new dial.
    let listener = TcpListener::bind(&address).await.unwrap();
    let error = propose(&peer, "x", TIMEOUT).now_or_never().expect("at once").unwrap_err();
    assert_eq!(error.kind(), Kind::Unavailable);
    assert!(error.message().contains(&address), "{error}");
    a.clock.0.store(50, Ordering::SeqCst);
    let b = process(2, 9, None).await;
    b.pool.serve(listener, None).unwrap();
    assert_eq!(peer.connect(TIMEOUT).await.unwrap().node, Some(NodeId(2)));
    // The peer has no handler.
    assert_eq!(error_kind(&peer, "x", TIMEOUT).await, Kind::Unsupported);
}

#[tokio::test]
async fn calls_waiting_for_a_dial_fail_as_unavailable() {
    let (_silent, address) = listen().await;
    let a = process(1, 9, None).await;
    let peer = a.pool.address_peer(&address);
    let started = Instant::now();
    let (short, long, connect) = tokio::join!(
        error_kind(&peer, "x", Duration::from_millis(50)),
        error_kind(&peer, "x", TIMEOUT * 6),
        peer.connect(TIMEOUT * 6),
    );
    assert_eq!((short, long), (Kind::Unavailable, Kind::Unavailable));
    assert_eq!(connect.unwrap_err().kind(), Kind::Unavailable);
    assert!(started.elapsed() < TIMEOUT, "the dial must time out: {:?}", started.elapsed());
    assert_eq!(peer.connect(Duration::ZERO).await.unwrap_err().kind(), Kind::Unavailable);
}

#[tokio::test]
async fn a_node_without_an_address_is_unavailable() {
    let a = process(1, 9, None).await;
    assert_eq!(error_kind(&a.pool.node(NodeId(5)), "x", TIMEOUT).await, Kind::Unavailable);
    assert_eq!(a.error_calling("nowhere").await, Kind::InvalidArgument);
}

#[tokio::test]
async fn a_client_gets_no_link_to_a_node_that_has_no_cluster_yet() {
    let mock = Arc::new(MockHandler::default());
    let node = process(2, 0, Some(mock.clone())).await;
    let bound = process(0, 8, None).await;
    let fresh = process(0, 0, None).await;
    for client in [&bound, &fresh] {
        assert_eq!(client.error_calling(&node.address).await, Kind::Unavailable);
        client.clock.0.store(100_000, Ordering::SeqCst);
    }
    assert_eq!(fresh.pool.probe(&node.address).await.unwrap().cluster, None);

    node.pool.set_cluster(ClusterId(9));
    assert_eq!(bound.error_calling(&node.address).await, Kind::WrongCluster);
    assert!(mock.arrived().is_empty());
    propose(&fresh.pool.address_peer(&node.address), "x", TIMEOUT).await.unwrap();
    assert_eq!(fresh.pool.cluster(), Some(ClusterId(9)));
}

#[tokio::test]
async fn links_of_earlier_releases_are_refused_with_the_upgrade_path() {
    let node = process(2, 8, Some(Arc::new(MockHandler::default()))).await;
    let client = process(0, 0, None).await;
    let admit = |pool: &Pool, id, version: &str, probe| {
        let hello = identity(id, 8, "").hello(false, 0);
        let hello = message::Hello { version: version.into(), probe, ..hello };
        pool.0.admit(hello, Origin::LOCAL, false).map(drop)
    };
    let assert_refused = |admitted: Result<()>, remedy: &str| {
        let error = admitted.unwrap_err();
        assert_eq!(error.kind(), Kind::Unsupported);
        assert!(error.message().contains(remedy), "{error}");
    };
    for version in ["0.1.0", "0.2.0", "0.3.0"] {
        assert_refused(admit(&node.pool, 0, version, false), "upgrade the client to 0.4");
        assert_refused(admit(&node.pool, 3, version, false), "stop all nodes");
        assert_refused(admit(&client.pool, 3, version, false), "stop all nodes");
        admit(&node.pool, 0, version, true).unwrap();
    }
    assert_eq!(client.pool.cluster(), None);
    admit(&node.pool, 3, "0.4.0", false).unwrap();

    node.pool.refuse_previous_release();
    assert_refused(admit(&node.pool, 3, "0.4.0", false), "upgrade that node too");
    admit(&node.pool, 3, "0.5.0", false).unwrap();
    admit(&node.pool, 0, "0.4.0", false).unwrap();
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
    let a = process(1, 9, None).await;
    let b = process(2, 9, Some(Arc::default())).await;
    let (listener, address) = listen().await;
    let peer = a.pool.address_peer(&address);
    let relay = async {
        let downstream = listener.accept().await.unwrap().0.into_split();
        let upstream = TcpStream::connect(&b.address).await.unwrap().into_split();
        tokio::join!(throttle(downstream.0, upstream.1), throttle(upstream.0, downstream.1));
    };
    // Over 3 s in each direction.
    let command = Bytes::from(vec![7; 2560 * 1024]);
    tokio::select! {
        () = relay => panic!("the link was closed"),
        echo = peer.call(Propose { command: command.clone() }.into(), TIMEOUT * 6) => {
            assert!(Proposed::try_from(echo.unwrap()).unwrap().outcome == command);
        }
    }
}
