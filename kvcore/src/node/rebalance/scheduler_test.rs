use super::*;
use crate::node::admin::checks::check;
use crate::node::service::dispatch::tests::start_node;
use crate::rpc::message;
use crate::types::config::Retune;

const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_warns_of_a_repair_that_stays_blocked() {
    let first = start_node(1, &[]).await;
    let (second, third) =
        (start_node(1, &[first.address()]).await, start_node(1, &[first.address()]).await);
    let warned = async {
        let healthy = |it: message::Checked| it.problems.is_empty() && it.warnings.is_empty();
        while !check(&first.core, None, TIMEOUT).await.is_ok_and(healthy) {
            tokio::time::sleep(PERIOD).await;
        }
        third.stop().await.unwrap();
        let change = Retune { dead_node_timeout_ms: Some(1000), ..Retune::default() };
        while first.core.cluster.propose(&Change::Tune { change }, PERIOD).await.is_err() {
            tokio::time::sleep(PERIOD).await;
        }
        for node in [&first, &second] {
            let warns =
                |it: message::Checked| it.warnings.concat().contains("no other node can take");
            while !check(&node.core, None, TIMEOUT).await.is_ok_and(warns) {
                tokio::time::sleep(PERIOD).await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, warned).await.unwrap();
    first.stop().await.unwrap();
    second.stop().await.unwrap();
}
