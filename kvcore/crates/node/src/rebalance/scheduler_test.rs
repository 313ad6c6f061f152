use kvcore_rpc::message;
use kvcore_types::config::Retune;

use super::*;
use crate::admin::checks::check;
use crate::service::dispatch::tests::start_node;

const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_warns_of_a_repair_that_stays_blocked() {
    let first = start_node(1, &[]).await;
    let second = start_node(1, &[first.address()]).await;
    let third = start_node(1, &[first.address()]).await;
    let warned = async {
        let healthy =
            |checked: message::Checked| checked.problems.is_empty() && checked.warnings.is_empty();
        while !check(&first.core, None, TIMEOUT).await.is_ok_and(healthy) {
            tokio::time::sleep(PERIOD).await;
        }
        third.stop().await.unwrap();
        let change = Retune { dead_node_timeout_ms: Some(1000), ..Retune::default() };
        while first.core.cluster.propose(&Change::Tune { change }, PERIOD).await.is_err() {
            tokio::time::sleep(PERIOD).await;
        }
        for node in [&first, &second] {
            let warns = |checked: message::Checked| {
                checked.warnings.concat().contains("no other node can take")
            };
            while !check(&node.core, None, TIMEOUT).await.is_ok_and(warns) {
                tokio::time::sleep(PERIOD).await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, warned).await.unwrap();
    first.stop().await.unwrap();
    second.stop().await.unwrap();
}
