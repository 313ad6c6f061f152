use std::sync::Arc;

use kvcore_rpc::message;
use kvcore_types::config::Retune;
use kvcore_types::{Kind, NodeId};

use super::*;
use crate::admin::checks::check;
use crate::context::Core;
use crate::planner::Liveness;
use crate::service::dispatch::tests::start_node;

const TIMEOUT: Duration = Duration::from_secs(120);

async fn wait_until_healthy(core: &Arc<Core>) {
    let healthy =
        |checked: message::Checked| checked.problems.is_empty() && checked.warnings.is_empty();
    while !check(core, None, TIMEOUT).await.is_ok_and(healthy) {
        tokio::time::sleep(PERIOD).await;
    }
}

/// Runs a round as the leader of `term` who has not heard from `silent` for a day, and so plans to mark it dead.
async fn round_after_silence(core: &Core, silent: NodeId, term: u64) -> Result<()> {
    let Core { cluster, host, disk, .. } = core;
    while Snapshot::observe(cluster).liveness(silent) != Liveness::Down {
        tokio::time::sleep(PERIOD).await;
    }
    let mut scheduler = Scheduler::default();
    let yesterday = Instant::now() - Duration::from_secs(24 * 3600);
    scheduler.plan(Snapshot { now: yesterday, ..Snapshot::observe(cluster) }).await;
    scheduler.round(cluster, host, disk, term).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plan_of_a_deposed_leader_is_not_committed() {
    let first = start_node(1, &[]).await;
    let second = start_node(1, &[first.address()]).await;
    let third = start_node(1, &[first.address()]).await;
    let silent = third.id();
    let cores = [&first.core, &second.core];
    let leader = async || loop {
        let led =
            |core: &&Arc<Core>| Some((Arc::clone(core), core.cluster.metadata.group().leads_in()?));
        match cores.iter().find_map(led) {
            Some(leader) => break leader,
            None => tokio::time::sleep(PERIOD).await,
        }
    };
    let is_marked = || cores.iter().any(|core| core.cluster.state().members[&silent].dead);
    let scenario = async {
        wait_until_healthy(&first.core).await;
        third.stop().await.unwrap();
        let (_, term) = leader().await;
        // One of them now follows, and the other leads in a later term.
        for core in cores {
            let refusal = round_after_silence(core, silent, term - 1).await.unwrap_err();
            assert_eq!(refusal.kind(), Kind::Unavailable, "{refusal}");
            assert!(!is_marked());
        }
        // On a busy machine the leader may change.
        while !is_marked() {
            let (core, term) = leader().await;
            drop(round_after_silence(&core, silent, term).await);
        }
    };
    tokio::time::timeout(TIMEOUT, scenario).await.unwrap();
    first.stop().await.unwrap();
    second.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_warns_of_a_repair_that_stays_blocked() {
    let first = start_node(1, &[]).await;
    let second = start_node(1, &[first.address()]).await;
    let third = start_node(1, &[first.address()]).await;
    let warned = async {
        wait_until_healthy(&first.core).await;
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
