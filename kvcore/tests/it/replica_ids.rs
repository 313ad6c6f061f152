//! Tests that a Raft message is delivered only to the replica id that it names.

use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::message::{AskVote, Position, Vote, reply, request};
use kvcore_rpc::{Identity, Pool};
use kvcore_types::{Clock, Entropy, Environment, Kind, Limits, NodeId};

use crate::cluster::{Cluster, put};

#[derive(Debug)]
struct FixedEnv;

impl Clock for FixedEnv {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

impl Entropy for FixedEnv {
    fn next_u64(&self) -> u64 {
        0
    }
}

#[test]
fn a_message_for_another_replica_is_rejected() {
    let cluster = Cluster::start(1, 1, false);
    put(&cluster.client(0), "key", "value").unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let request_vote = |to: u64, term: u64| {
        let env = Environment { clock: Arc::new(FixedEnv), entropy: Arc::new(FixedEnv) };
        let address = cluster.node(0).address();
        let non_member = Identity {
            node: Some(NodeId(99)),
            cluster: Some(cluster.node(0).cluster()),
            address: "127.0.0.1:1".into(),
        };
        runtime.block_on(async move {
            let pool = Pool::new(non_member, None, &Limits::default(), env);
            let vote = AskVote {
                group: 0,
                to,
                vote: Some(Vote { term, replica: 99, committed: false }),
                last: Some(Position { term, index: 1_000 }),
                pre: true,
                transfer: true,
            };
            let peer = pool.address_peer(&address);
            let response = peer.call(request::Body::AskVote(vote), Duration::from_secs(10)).await;
            pool.close().await;
            response
        })
    };
    // The first node's metadata replica has id 1, so its only partition replica has id 2.
    let response = request_vote(2, 7).unwrap();
    assert!(matches!(response, reply::Body::Voted(_)));
    for to in [0, 1, 3, u64::MAX] {
        let error = request_vote(to, 9).unwrap_err();
        assert_eq!(error.kind(), Kind::Unavailable, "{to}");
        assert!(error.message().contains("not on this node"), "{error}");
    }
    put(&cluster.client(0), "key", "value").unwrap();
    cluster.close();
}
