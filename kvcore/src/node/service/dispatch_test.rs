use tokio::time::Instant;

use super::*;
use crate::node::Node;
use crate::rpc::{Identity, Pool};
use crate::types::config::NodeConfig;
use crate::types::{Clock, Entropy, Limits, Seam};

#[derive(Debug)]
struct Real(Instant);

impl Clock for Real {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        1_000
    }
}

impl Entropy for Real {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

pub(crate) fn seam() -> Seam {
    Seam { clock: Arc::new(Real(Instant::now())), entropy: Arc::new(Real(Instant::now())) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_between_replicas_are_taken_from_members_only() {
    let mut config = NodeConfig { listen: "127.0.0.1:0".into(), ..NodeConfig::default() };
    config.founding.partitions = Some(1);
    let node = Node::start(config, seam()).await.unwrap();
    let ask = request::Body::AskVote(message::AskVote { to: 77, ..message::AskVote::default() });
    let change = request::Body::Propose(message::Propose::default());
    let member = Identity {
        node: Some(NodeId(9)),
        cluster: Some(node.cluster()),
        address: "127.0.0.1:9".into(),
    };
    let newcomer = Identity { cluster: None, ..member.clone() };
    for (identity, allowed) in [(Identity::default(), false), (member, true), (newcomer, true)] {
        let pool = Pool::new(identity.clone(), None, &Limits::default(), seam());
        let peer = pool.address_peer(node.address());
        for request in [ask.clone(), change.clone()] {
            // Neither makes sense: there is no such replica and no such change.
            let kind = peer.call(request, Duration::from_secs(10)).await.unwrap_err().kind();
            assert_eq!(kind != Kind::PermissionDenied, allowed, "{identity:?}: {kind}");
        }
        pool.close().await;
    }
    node.stop().await.unwrap();
}

#[test]
fn a_member_of_another_cluster_is_no_member_and_one_that_was_removed_neither() {
    let caller = |cluster| Caller { node: Some(NodeId(9)), cluster, ..Caller::default() };
    let (here, there) = (caller(Some(ClusterId(1))), caller(Some(ClusterId(2))));
    let (nobody, it) = (BTreeSet::new(), BTreeSet::from([NodeId(9)]));
    check_member(ClusterId(1), &nobody, &here).unwrap();
    check_member(ClusterId(1), &nobody, &caller(None)).unwrap();
    for refused in
        [check_member(ClusterId(1), &nobody, &there), check_member(ClusterId(1), &it, &here)]
    {
        assert_eq!(refused.unwrap_err().kind(), Kind::PermissionDenied);
    }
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
        handlers.depart(departure);
        check(&handlers, cause).await;
        handlers.close();
        check(&handlers, cause).await;
    }
}
