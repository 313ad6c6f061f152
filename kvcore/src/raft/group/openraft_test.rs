//! Behavior of openraft that distkv relies on.

use futures::FutureExt;

use super::*;

#[tokio::test]
async fn cancelling_a_call_to_a_stopping_core_does_not_affect_other_calls() {
    let sites = three().await;
    let raft = sites[0].group().raft;
    assert!(raft.shutdown().now_or_never().is_none());
    raft.shutdown().await.unwrap();
    raft.with_raft_state(|_| ()).await.unwrap_err();
    close(sites).await;
}

#[tokio::test]
async fn a_core_that_has_panicked_does_not_count_as_running() {
    let mut sites = three().await;
    let first = leader(&sites).unwrap();
    let group = sites[first].group();
    assert!(group.health().running && group.votes());
    group.raft.with_raft_state(|_| -> () { panic!("on purpose") }).await.unwrap_err();
    eventually("that is known", || !group.health().running).await;
    assert!(!group.leads() && !group.votes() && group.leader().is_none());
    assert!(group.propose("lost".into()).await.is_err());
    sites[first].stop().await;
    sites[first].relink().await;
    introduce(&sites);
    sites[first].start().await;
    propose(&sites, "found").await;
    all_equal(&sites).await;
    close(sites).await;
}

#[tokio::test]
async fn who_waits_for_a_change_is_not_woken_without_one() {
    let mut sites = three().await;
    let group = sites[0].group();
    sites[0].stop().await;
    let begun = Instant::now();
    group.changed(Duration::from_millis(20)).await;
    assert!(begun.elapsed() >= Duration::from_millis(20));
    close(sites).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_vote_from_another_term_does_not_override_the_lease() {
    use crate::rpc::message::{AskVote, Position, Vote, Voted};
    let slow = Timers::new(Some(Duration::from_millis(50)), Some(Duration::from_secs(10))).unwrap();
    let sites = three_with([slow.clone(), slow.clone(), slow]).await;
    propose(&sites, "a").await;
    all_equal(&sites).await;
    let first = leader(&sites).unwrap();
    let term = sites[first].group().leads_in().unwrap();
    let (voter, candidate) = (sites[(first + 1) % 3].group(), sites[(first + 2) % 3].group());
    for (ahead, expected) in [(2, false), (1, true)] {
        let vote =
            Some(Vote { term: term + ahead, replica: candidate.tag().replica.0, committed: false });
        let ask = AskVote {
            vote,
            last: Some(Position { term, index: 1000 }),
            transfer: true,
            ..AskVote::default()
        };
        let voted = Voted::try_from(voter.take(ask.into()).await.unwrap()).unwrap();
        assert_eq!(voted.granted, expected, "{ahead} terms ahead");
    }
    close(sites).await;
}

#[tokio::test]
async fn a_skipped_snapshot_is_not_acknowledged_before_its_entries_are_synced() {
    use crate::rpc::message::{Append, LogEntry, Position, SnapshotInstall, Vote};
    let dir = tempfile::tempdir().unwrap();
    let wal = crate::wal::Wal::open(
        dir.path(),
        crate::wal::Options { segment_bytes: 1 << 20, ..Default::default() },
    )
    .unwrap();
    let site = Site::new(2).await;
    site.start_on(LogStore::disk(wal.log(Tag { group: GROUP, replica: site.replica }).unwrap()))
        .await;
    let (vote, at) = (Some(Vote { term: 1, replica: 99, committed: true }), |index| {
        Some(Position { term: 1, index })
    });
    let append = |index: u64| {
        let entries = vec![LogEntry { position: at(index), ..LogEntry::default() }];
        site.group().take(
            Append {
                vote,
                previous: index.checked_sub(1).and_then(at),
                committed: at(index),
                entries,
                ..Append::default()
            }
            .into(),
        )
    };
    append(0).await.unwrap();
    // The writer thread runs this callback, and syncs nothing until it returns.
    let ((release, released), (block, blocked)) =
        (std::sync::mpsc::channel::<()>(), oneshot::channel());
    let other = wal.log(Tag { group: GroupId::Metadata, replica: site.replica }).unwrap();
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
    let raft = site.group().raft;
    let committed = raft.with_raft_state(|state| state.local_committed().map(|at| at.index));
    assert_eq!(committed.await.unwrap(), Some(1));
    let membership = crate::raft::membership::encode(&Default::default()).unwrap();
    let mut install = site.group().take(
        SnapshotInstall { vote, position: at(1), membership, ..SnapshotInstall::default() }.into(),
    );
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut install).await.is_err());
    drop(release);
    install.await.unwrap();
    close(vec![site]).await;
}
