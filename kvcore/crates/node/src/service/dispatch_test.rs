use kvcore_rpc::{Identity, Pool};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Clock, Entropy, Environment, Limits};
use tokio::time::Instant;

use super::*;
use crate::lifecycle::running::Node;

#[derive(Debug)]
struct TestSource(Instant);

impl Clock for TestSource {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        1_000
    }
}

impl Entropy for TestSource {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

pub(crate) fn test_env() -> Environment {
    let source = Arc::new(TestSource(Instant::now()));
    Environment { clock: source.clone(), entropy: source }
}

/// Starts an in-memory node on a free loopback port.
pub(crate) async fn start_node(partitions: u16, join: &[&str]) -> Node {
    let join = join.iter().map(ToString::to_string).collect();
    let mut config = NodeConfig { join, ..NodeConfig::default() };
    config.founding.partitions = Some(partitions);
    let mut options = config;
    options.in_memory = true;
    Node::start(options, test_env()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raft_messages_are_accepted_only_from_members() {
    let node = start_node(1, &[]).await;
    let vote = request::Body::AskVote(message::AskVote { to: 77, ..message::AskVote::default() });
    let change = request::Body::Propose(message::Propose::default());
    let member = Identity {
        node: Some(NodeId(9)),
        cluster: Some(node.cluster()),
        address: "127.0.0.1:9".into(),
    };
    let joining = Identity { cluster: None, ..member.clone() };
    for (identity, allowed) in [(Identity::default(), false), (member, true), (joining, true)] {
        let pool = Pool::new(identity.clone(), None, &Limits::default(), test_env());
        let peer = pool.address_peer(node.address());
        for request in [vote.clone(), change.clone()] {
            // Both requests are invalid: the replica and the change do not exist.
            let kind = peer.call(request, Duration::from_secs(10)).await.unwrap_err().kind();
            assert_eq!(kind != Kind::PermissionDenied, allowed, "{identity:?}: {kind}");
        }
        pool.close().await;
    }
    node.stop().await.unwrap();
}

#[test]
fn foreign_and_removed_nodes_are_not_members() {
    let caller = |cluster| Caller { node: Some(NodeId(9)), cluster, ..Caller::default() };
    let member = caller(Some(ClusterId(1)));
    let foreign = caller(Some(ClusterId(2)));
    let none_removed = BTreeSet::new();
    let removed = BTreeSet::from([NodeId(9)]);
    check_member(ClusterId(1), &none_removed, &member).unwrap();
    check_member(ClusterId(1), &none_removed, &caller(None)).unwrap();
    let refusal = |removed, caller| check_member(ClusterId(1), removed, caller).unwrap_err().kind();
    assert_eq!(refusal(&none_removed, &foreign), Kind::PermissionDenied);
    assert_eq!(refusal(&removed, &foreign), Kind::PermissionDenied);
    assert_eq!(refusal(&removed, &member), Kind::Unavailable);
}

#[tokio::test]
async fn a_node_that_is_not_serving_gives_the_cause() {
    let check = async |handlers: &Handlers, cause: &str| {
        let answer =
            handlers.handle(&Arc::default(), message::Route {}.into(), Duration::from_secs(1));
        let error = answer.await.unwrap_err();
        assert_eq!(error.kind(), Kind::Unavailable);
        assert!(error.to_string().contains(cause), "{error}");
    };
    let handlers = Handlers::new(1).unwrap();
    check(&handlers, "starting").await;
    handlers.close();
    check(&handlers, "stopped").await;
    let failed = Departure::Damaged("bad checksum".into());
    for (departure, cause) in [(Departure::Removed, "removed"), (failed, "failed: bad checksum")] {
        let handlers = Handlers::new(1).unwrap();
        handlers.close_with_cause(departure);
        check(&handlers, cause).await;
        handlers.close();
        check(&handlers, cause).await;
    }
}
