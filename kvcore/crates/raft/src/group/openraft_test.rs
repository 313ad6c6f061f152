//! Behavior of openraft that distkv relies on.

use futures::FutureExt;

use super::*;

#[tokio::test]
async fn cancelling_a_call_to_a_stopping_core_does_not_affect_other_calls() {
    let nodes = three_nodes().await;
    let raft = nodes[0].group().raft;
    assert!(raft.shutdown().now_or_never().is_none());
    raft.shutdown().await.unwrap();
    raft.with_raft_state(|_| ()).await.unwrap_err();
    close(nodes).await;
}

#[tokio::test]
async fn a_core_that_has_panicked_does_not_count_as_running() {
    let mut nodes = three_nodes().await;
    let first = leader(&nodes).unwrap();
    let group = nodes[first].group();
    assert!(group.health().running && group.votes());
    group.raft.with_raft_state(|_| -> () { panic!("on purpose") }).await.unwrap_err();
    eventually("the panic is detected", || !group.health().running).await;
    assert!(!group.leads() && !group.votes() && group.leader().is_none());
    assert!(group.propose("lost".into()).await.is_err());
    nodes[first].stop().await;
    restart(&mut nodes, first).await;
    propose(&nodes, "found").await;
    wait_converged(&nodes).await;
    close(nodes).await;
}

#[tokio::test]
async fn changed_does_not_return_early_on_a_stopped_group() {
    let mut nodes = three_nodes().await;
    let group = nodes[0].group();
    nodes[0].stop().await;
    let started = Instant::now();
    group.changed(Duration::from_millis(20)).await;
    assert!(started.elapsed() >= Duration::from_millis(20));
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_vote_from_another_term_does_not_override_the_lease() {
    use kvcore_rpc::message::{AskVote, Position, Vote, Voted};
    let slow = Timers::new(Some(Duration::from_millis(50)), Some(Duration::from_secs(10))).unwrap();
    let nodes = three_nodes_with([slow.clone(), slow.clone(), slow]).await;
    propose(&nodes, "a").await;
    wait_converged(&nodes).await;
    let first = leader(&nodes).unwrap();
    let term = nodes[first].group().leads_in().unwrap();
    let voter = nodes[(first + 1) % 3].group();
    let candidate = nodes[(first + 2) % 3].group();
    for (ahead, expected) in [(2, false), (1, true)] {
        let vote =
            Some(Vote { term: term + ahead, replica: candidate.tag().replica.0, committed: false });
        let ask = AskVote {
            vote,
            last: Some(Position { term, index: 1000 }),
            transfer: true,
            ..AskVote::default()
        };
        let voted = Voted::try_from(voter.handle_rpc(ask.into()).await.unwrap()).unwrap();
        assert_eq!(voted.granted, expected, "{ahead} terms ahead");
    }
    close(nodes).await;
}

#[tokio::test]
async fn a_skipped_snapshot_is_not_acknowledged_before_its_entries_are_synced() {
    use kvcore_rpc::message::{Append, LogEntry, Position, SnapshotInstall, Vote};
    let dir = tempfile::tempdir().unwrap();
    let options = kvcore_storage::wal::Options { segment_bytes: 1 << 20, ..Default::default() };
    let wal = kvcore_storage::wal::Wal::open(dir.path(), options).unwrap();
    let node = TestNode::new(2).await;
    let log = wal.log(Tag { group: GROUP, replica: node.replica }).unwrap();
    node.start_on(LogStore::disk(log)).await;
    let vote = Some(Vote { term: 1, replica: 99, committed: true });
    let at = |index| Some(Position { term: 1, index });
    let append = |index: u64| {
        let entries = vec![LogEntry { position: at(index), ..LogEntry::default() }];
        let previous = index.checked_sub(1).and_then(at);
        let append = Append { vote, previous, committed: at(index), entries, ..Append::default() };
        node.group().handle_rpc(append.into())
    };
    append(0).await.unwrap();
    // The writer thread runs this callback, and syncs nothing until it returns.
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (block, blocked) = oneshot::channel();
    let other = wal.log(Tag { group: GroupId::Metadata, replica: node.replica }).unwrap();
    other.save_vote(
        "vote".into(),
        Box::new(move |_| {
            block.send(()).unwrap();
            released.recv().unwrap_err();
        }),
    );
    blocked.await.unwrap();
    let _unsynced = append(1);
    // Snapshots have their own queue. One that overtook the append would be installed instead of skipped.
    let raft = node.group().raft;
    let committed = raft.with_raft_state(|state| state.local_committed().map(|at| at.index));
    assert_eq!(committed.await.unwrap(), Some(1));
    let membership = crate::membership::encode(&Default::default()).unwrap();
    let mut install = node.group().handle_rpc(
        SnapshotInstall { vote, position: at(1), membership, ..SnapshotInstall::default() }.into(),
    );
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut install).await.is_err());
    drop(release);
    install.await.unwrap();
    close(vec![node]).await;
}
