use super::*;
use crate::rpc::Identity;
use crate::types::Limits;
use crate::types::clock::still;

fn routes(epoch: u64, leaders: [u64; 2]) -> message::Routes {
    let member = |node| message::Member {
        node,
        address: format!("127.0.0.1:{node}"),
        ..message::Member::default()
    };
    message::Routes {
        rules: Default::default(),
        cluster: convert::cluster_bytes(Some(ClusterId(1))),
        epoch,
        partitions: 2,
        leaders: leaders.to_vec(),
        holders: Vec::new(),
        leaves: Vec::new(),
        members: vec![member(1), member(2)],
        ..Default::default()
    }
}

fn router() -> Router {
    let pool = Pool::new(Identity::default(), None, &Limits::default(), still::seam());
    Router(Arc::new(Inner {
        pool,
        endpoints: RwLock::default(),
        picture: RwLock::default(),
        layout: KnownLayout::default(),
        hosted: OnceLock::new(),
        local_reads: AtomicBool::default(),
        outage: RwLock::default(),
        foreign: RwLock::default(),
        refreshing: AtomicBool::new(true),
        turn: AtomicUsize::new(0),
    }))
}

fn leaders(router: &Router) -> Vec<Option<NodeId>> {
    router.0.picture.read().leaders.clone()
}

#[tokio::test]
async fn a_leader_that_an_answer_tells_of_is_asked_next() {
    let router = router();
    router.take(routes(5, [1, 1]), Instant::now()).unwrap();
    let told = |leader| message::Executed { epoch: 5, leader, ..Default::default() };
    router.heard(Some(PartitionId(1)), &told(0));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(1))], "nothing was said");
    router.heard(Some(PartitionId(1)), &told(2));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(2))]);
    // Where it is, is not known here.
    router.heard(Some(PartitionId(0)), &told(7));
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(2))]);
}

#[tokio::test]
async fn a_picture_does_not_go_back() {
    let router = router();
    router.take(routes(5, [1, 1]), Instant::now()).unwrap();
    assert_eq!(
        router.take(routes(4, [2, 2]), Instant::now()).unwrap_err().kind(),
        Kind::Unavailable
    );
    assert_eq!(leaders(&router), [Some(NodeId(1)), Some(NodeId(1))]);
    router.take(routes(5, [2, 1]), Instant::now()).unwrap();
    assert_eq!(leaders(&router), [Some(NodeId(2)), Some(NodeId(1))]);
}
