//! Access control and TLS beyond single requests: sessions, streams, restarts, lost quorum and connection limits.

use kvcore::api::{AccessChange, Kind, Node, Permission, TlsConfig};
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::{self, Attempt, Consistency, GetRequest, Hello, PutRequest, ScanRequest};
use tonic::Code;

use crate::cluster::{Cluster, TIMEOUT, assert_fails, block_on, get, long_timeout, metric};
use crate::tls_cluster::{Login, TestCa, TlsCluster};

#[test]
fn users_do_not_share_retry_sessions() {
    for cluster in TlsCluster::both(2) {
        block_on(async {
            let a = cluster.user("a", Permission::Write, "a").await;
            let b = cluster.user("b", Permission::Write, "b").await;
            let not_after_ms =
                std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + 300_000;
            let put = async |node, login, key: &'static str, sequence| {
                let attempt = Some(Attempt {
                    session: 7,
                    sequence,
                    lowest_unanswered: sequence,
                    not_after_ms,
                });
                let request = PutRequest { key: key.into(), attempt, ..PutRequest::default() };
                KvClient::new(cluster.connect(node, login).channel)
                    .put(request)
                    .await
                    .unwrap()
                    .into_inner()
                    .revision
            };
            let first = put(0, &a, "a", 1).await;
            assert_ne!(put(0, &b, "b", 1).await, first, "b must not get a's response");
            put(0, &b, "b", 100).await;
            assert_eq!(
                put(1, &a, "a", 1).await,
                first,
                "a's retry is still recognized, at any node"
            );
        });
    }
}

#[test]
fn a_forbidden_put_does_not_fail_those_batched_with_it() {
    for cluster in TlsCluster::both(1) {
        block_on(async {
            cluster.user("a", Permission::Write, "0").await;
            let client = cluster.client(&cluster.nodes[0].address(), "a").await.unwrap();
            let puts: Vec<_> = (0..100)
                .map(|n| client.put(format!("{}/{n}", n % 2).into(), "v".into(), long_timeout()))
                .collect();
            for (n, put) in puts.into_iter().enumerate() {
                assert_eq!(
                    put.await.err().map(|error| error.kind()),
                    (n % 2 == 1).then_some(Kind::PermissionDenied)
                );
            }
        });
        assert_eq!(get(&cluster.admin(), "1/1").unwrap(), None);
    }
}

#[test]
fn a_revocation_ends_an_open_scan() {
    for cluster in TlsCluster::both(1) {
        block_on(async {
            cluster.user("a", Permission::ReadWrite, "").await;
            let token = cluster.admin().create_token("a", long_timeout()).await.unwrap();
            let connection = cluster.connect(0, &Login::Token(token.clone()));
            let mut client = KvClient::new(connection.channel.clone());
            // The first request exceeds the read limit before authentication.
            for n in 0..16 {
                let put = PutRequest {
                    key: n.to_string().into(),
                    value: vec![0; 1 << 20].into(),
                    ..PutRequest::default()
                };
                client.put(connection.request(put)).await.unwrap();
            }
            let mut pages =
                client.scan(connection.request(ScanRequest::default())).await.unwrap().into_inner();
            pages.message().await.unwrap().unwrap();
            cluster.change(AccessChange::RevokeToken { id: token }).await;
            let end = loop {
                match pages.message().await {
                    Ok(page) => assert!(page.is_some(), "the scan ran to its end"),
                    Err(status) => break status.code(),
                }
            };
            assert_eq!(end, Code::Unauthenticated);
        });
    }
}

#[test]
fn a_node_that_could_miss_a_revocation_serves_only_root() {
    for cluster in TlsCluster::both(2) {
        let user = block_on(cluster.user("a", Permission::Read, ""));
        let stale_read = |login: &Login| {
            block_on(async {
                let request = GetRequest {
                    key: "k".into(),
                    consistency: Consistency::Stale.into(),
                    nearest: true,
                    ..GetRequest::default()
                };
                KvClient::new(cluster.connect(0, login).channel)
                    .get(request)
                    .await
                    .err()
                    .map(|status| status.code())
            })
        };
        assert_eq!(stale_read(&user), None);
        cluster.nodes[1].close().unwrap();
        // The documented bound. A slower machine only makes the last confirmation older.
        std::thread::sleep(std::time::Duration::from_secs(2));
        assert_eq!(stale_read(&user), Some(Code::Unavailable));
        assert_eq!(stale_read(&cluster.ca.login("root")), None);
    }
}

#[test]
fn the_policy_survives_a_restart() {
    let ca = TestCa::new();
    let mut options = ca.node_options();
    options.data_dir = Some(ca.dir.path().join("data"));
    let mut cluster = TlsCluster { nodes: vec![Node::start(options.clone()).wait().unwrap()], ca };
    block_on(cluster.user("a", Permission::Read, "a"));
    cluster.admin().create_token("a", long_timeout()).wait().unwrap();
    let before = cluster.admin().access_list(long_timeout()).wait().unwrap();
    cluster.nodes[0].close().unwrap();
    cluster.nodes[0] = Node::start(options).wait().unwrap();
    assert_eq!(cluster.admin().access_list(long_timeout()).wait().unwrap(), before);
    assert_eq!(before.users[0].tokens.len(), 1);
}

#[test]
fn built_in_and_malformed_names_are_refused() {
    let cluster = TlsCluster::start(1);
    for (change, kind) in [
        (AccessChange::RemoveUser { user: "root".into() }, Kind::InvalidArgument),
        (
            AccessChange::RevokeRole { user: "root".into(), role: "admin".into() },
            Kind::InvalidArgument,
        ),
        (AccessChange::RemoveRole { role: "admin".into() }, Kind::InvalidArgument),
        (AccessChange::AddUser { user: "node".into() }, Kind::InvalidArgument),
        (AccessChange::AddUser { user: "a\nb".into() }, Kind::InvalidArgument),
        (AccessChange::AddUser { user: "r\u{43e}\u{43e}t".into() }, Kind::InvalidArgument),
        (AccessChange::AddUser { user: "a".repeat(1 << 20) }, Kind::TooLarge),
        (AccessChange::RemoveUser { user: "typo".into() }, Kind::NotFound),
        (AccessChange::RevokeToken { id: "typo".into() }, Kind::NotFound),
    ] {
        assert_fails(cluster.admin().change_access(change, long_timeout()).wait(), kind);
    }
}

#[test]
fn host_names_keys_and_the_kind_of_certificate_are_verified() {
    let cluster = TlsCluster::start(1);
    let other = TestCa::new();
    let by_name = cluster.nodes[0].address().replace("127.0.0.1", "localhost");
    assert_eq!(
        block_on(cluster.client(&by_name, "root")).err().unwrap().kind(),
        Kind::Unauthenticated
    );

    let without_key = cluster.ca.issue("root", 3600);
    std::fs::copy(other.issue("root", 3600).join("tls.key"), without_key.join("tls.key")).unwrap();
    assert!(block_on(async {
        cluster.connect(0, &Login::Certificate(without_key)).link(Hello::default()).await.is_err()
    }));

    for (tls, kind) in [
        (TlsConfig::in_dir(cluster.ca.issue("root", 3600)), Kind::InvalidArgument),
        (other.node_options().tls, Kind::Unauthenticated),
        (TlsConfig::default(), Kind::Unauthenticated),
    ] {
        let mut options = cluster.ca.node_options();
        options.in_memory = true;
        options.tls = tls;
        options.bootstrap = true;
        options.join = vec![cluster.nodes[0].address()];
        assert_eq!(Node::start(options).wait().err().unwrap().kind(), kind);
    }
}

#[test]
fn a_client_refuses_a_server_with_a_user_certificate() {
    for cluster in TlsCluster::both(1) {
        block_on(async {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let tls = cluster.ca.server("root");
            let serve = async {
                let mut open = Vec::new();
                loop {
                    open.push(tls.accept(listener.accept().await.unwrap().0).await);
                }
            };
            let error = tokio::select! {
                connected = cluster.client(&address, "root") => connected.err().unwrap(),
                () = serve => unreachable!(),
            };
            assert_eq!(error.kind(), Kind::Unauthenticated);
            assert!(error.message().contains("not a node certificate"), "{error}");
        });
    }
}

#[test]
fn a_connection_ends_when_its_certificate_expires() {
    let cluster = TlsCluster::start(1);
    block_on(async {
        let mut link = cluster
            .connect(0, &Login::Certificate(cluster.ca.issue("root", 5)))
            .link(Hello::default())
            .await
            .unwrap();
        assert!(!matches!(link.incoming.message().await, Ok(Some(_))));
    });
}

#[test]
fn idle_connections_are_limited_and_do_not_block_clients() {
    for cluster in TlsCluster::both(1) {
        let node = &cluster.nodes[0];
        let address = cluster.nodes[0].address();
        let silent: Vec<_> =
            (0..300).map(|_| std::net::TcpStream::connect(&address).unwrap()).collect();
        block_on(cluster.client(&address, "root")).unwrap();
        let open = metric(node, "connections");
        assert!(open <= 260, "{open}");
        for connection in silent {
            connection.set_read_timeout(Some(TIMEOUT)).unwrap();
            assert_eq!(connection.peek(&mut [0]).unwrap(), 0, "the node closes it");
        }
    }
}

#[test]
fn switching_from_tls_to_plaintext_requires_opt_in() {
    let ca = TestCa::new();
    let mut options = ca.node_options();
    options.data_dir = Some(ca.dir.path().join("data"));
    Node::start(options.clone()).wait().unwrap().close().unwrap();
    options.tls = TlsConfig::default();
    options.same_user_only = true;
    for (allow_plaintext, starts) in [(false, false), (true, true), (false, true)] {
        options.allow_plaintext = allow_plaintext;
        assert_eq!(
            Node::start(options.clone()).wait().and_then(|node| node.close()).is_ok(),
            starts
        );
    }
}

#[test]
fn a_failed_first_start_with_tls_does_not_require_it_later() {
    let ca = TestCa::new();
    let plain = Cluster::start(1, 1, true);
    let mut options = ca.node_options();
    options.data_dir = Some(ca.dir.path().join("data"));
    options.join = vec![plain.endpoints()];
    assert!(Node::start(options.clone()).wait().is_err());
    options.tls = TlsConfig::default();
    Node::start(options).wait().unwrap().close().unwrap();
}

#[test]
fn raft_messages_from_a_non_member_count_as_denials() {
    let cluster = TlsCluster::start(1);
    block_on(async {
        let mut link =
            cluster.connect(0, &cluster.ca.login("node")).link(Hello::default()).await.unwrap();
        let body = Some(message::Append::default().into());
        let refused = link.call(message::Request { body, ..Default::default() }).await;
        assert_eq!(refused.err(), Some(Kind::PermissionDenied));
    });
    assert_eq!(metric(&cluster.nodes[0], "access_denied_total{kind=\"PermissionDenied\"}"), 1);
}

#[test]
fn concatenated_bundles_load_and_errors_do_not_leak_the_key() {
    let ca = TestCa::new();
    let other = TestCa::new();
    let mut options = ca.node_options();
    let dir = options.tls.dir.clone().unwrap();
    let read = |path| std::fs::read_to_string(path).unwrap();
    let ours = read(dir.join("ca.crt"));
    let theirs = read(other.issue("node", 60).join("ca.crt"));
    for bundle in [
        format!("{theirs}\u{feff}{ours}"),
        format!("{}{ours}", theirs.trim()),
        format!("{}\u{feff}{ours}", theirs.trim()),
    ] {
        std::fs::write(dir.join("ca.crt"), bundle).unwrap();
        Node::start(options.clone()).wait().unwrap().close().unwrap();
    }
    options.tls.key = Some(read(dir.join("tls.key")).into());
    assert!(!Node::start(options).wait().err().unwrap().to_string().contains("PRIVATE KEY"));
}
