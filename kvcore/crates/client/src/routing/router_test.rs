use kvcore_rpc::Identity;
use kvcore_types::Limits;
use kvcore_types::clock::frozen;

use super::*;

fn routes(epoch: u64, leaders: [u64; 2]) -> message::Routes {
    let member = |node| message::Member {
        node,
        address: format!("127.0.0.1:{node}"),
        ..message::Member::default()
    };
    message::Routes {
        cluster: convert::cluster_bytes(Some(ClusterId(1))),
        epoch,
        partitions: 2,
        leaders: leaders.to_vec(),
        members: vec![member(1), member(2)],
        ..Default::default()
    }
}

fn router() -> Router {
    let pool = Pool::new(Identity::default(), None, &Limits::default(), frozen::environment());
    let router = Router::new(pool, Vec::new());
    // Suppresses background refreshes.
    router.0.refreshing.store(true, Ordering::Release);
    router
}

fn leaders(router: &Router) -> Vec<Option<NodeId>> {
    router.0.table.read().leaders.clone()
}

#[tokio::test]
async fn a_leader_hint_updates_the_routing_table() {
    let router = router();
    router.apply_routes(routes(5, [1, 1]), Instant::now()).unwrap();
    let hint = |leader| message::Executed { epoch: 5, leader, ..Default::default() };
    router.on_reply(Some(PartitionId(1)), &hint(0));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(1))], "no hint");
    router.on_reply(Some(PartitionId(1)), &hint(2));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(2))]);
    // A hint for a node with an unknown address is ignored.
    router.on_reply(Some(PartitionId(0)), &hint(7));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(2))]);
}

#[tokio::test]
async fn routes_with_an_older_epoch_are_rejected() {
    let router = router();
    router.apply_routes(routes(5, [1, 1]), Instant::now()).unwrap();
    assert_eq!(
        router.apply_routes(routes(4, [2, 2]), Instant::now()).unwrap_err().kind(),
        Kind::Unavailable
    );
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(1))]);
    router.apply_routes(routes(5, [2, 1]), Instant::now()).unwrap();
    assert_eq!(leaders(&router), [Some(NodeId(2)), Some(NodeId(1))]);
}

#[tokio::test]
async fn a_refresh_asks_the_holders_and_the_same_few_spares_until_they_are_down() {
    let router = router();
    let member = |node| message::Member { node, address: "no port".into(), ..Default::default() };
    let holders = vec![message::Holders { nodes: vec![7, 50, 99] }; 2];
    let members = (1..=100).map(member).collect();
    let routes = message::Routes { members, holders, ..routes(5, [7, 50]) };
    router.apply_routes(routes, Instant::now()).unwrap();
    let sources = router.sources();
    assert_eq!(sources.len(), 6);
    assert!(sources.is_superset(&[7, 50, 99].map(NodeId).into()));
    assert_eq!(router.sources(), sources);

    // No member has a valid address, so each refresh must move on to other spares.
    let mut asked = BTreeSet::new();
    for _ in 0..33 {
        asked.extend(router.sources());
        router.fetch_routes(Duration::from_secs(60)).await.unwrap_err();
    }
    assert_eq!(asked.len(), 100);
}
