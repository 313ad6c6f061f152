//! Tests the ordering, limits and cleanup of snapshot transfers.

use bytes::Bytes;
use kvcore_rpc::message::SnapshotChunk;
use kvcore_storage::engine::{Content, Family};
use kvcore_types::{GroupId, PartitionId, ReplicaId};

use super::*;

fn tag(partition: u16) -> Tag {
    Tag { group: GroupId::Partition(PartitionId(partition)), replica: ReplicaId(9) }
}

fn chunk(transfer: u64, chunk: u32, run: u32, data: &'static str) -> SnapshotChunk {
    SnapshotChunk {
        transfer,
        chunk,
        run,
        data_family: run == 0,
        data: Bytes::from_static(data.as_bytes()),
        checksum: crc32c::crc32c(data.as_bytes()),
        ..SnapshotChunk::default()
    }
}

fn contents(staged: &Staged) -> Vec<(Family, Vec<u8>)> {
    let read = |run: &Run| match &run.content {
        Content::File { path, bytes } => {
            let data = fs::read(path).unwrap();
            assert_eq!(data.len() as u64, *bytes);
            data
        }
        Content::Memory(data) => data.to_vec(),
    };
    staged.runs().iter().map(|run| (run.family, read(run))).collect()
}

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// An on-disk and an in-memory staging area.
fn both() -> (tempfile::TempDir, [Staging; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let open = |dir| Staging::open(dir, 100, 1 << 30, 1).unwrap();
    let both = [open(Some(dir.path().join("snapshots"))), open(None)];
    (dir, both)
}

#[tokio::test]
async fn chunks_become_runs() {
    let (dir, both) = both();
    for staging in both {
        for sent in [
            chunk(1, 0, 0, "one "),
            chunk(1, 1, 0, "two"),
            chunk(1, 2, 1, "three"),
            chunk(1, 3, 2, ""),
        ] {
            staging.receive(tag(1), sent).await.unwrap();
        }
        let staged = staging.complete(tag(1), 1, 4).await.unwrap();
        let expected = [
            (Family::Data, b"one two".to_vec()),
            (Family::Meta, b"three".to_vec()),
            (Family::Meta, Vec::new()),
        ];
        assert_eq!(contents(&staged), expected);
        drop(staged);
        assert!(names(&dir.path().join("snapshots")).is_empty());
    }
}

#[tokio::test]
async fn an_empty_snapshot_completes() {
    let (_dir, both) = both();
    for staging in both {
        assert!(staging.complete(tag(1), 5, 0).await.unwrap().runs().is_empty());
    }
}

#[tokio::test]
async fn an_out_of_order_or_corrupt_chunk_ends_the_transfer() {
    let (dir, both) = both();
    for staging in both {
        let corrupt = SnapshotChunk { checksum: 0, ..chunk(1, 1, 0, "two") };
        for (bad, kind) in [
            (chunk(1, 2, 0, "three"), Kind::InvalidArgument),
            (chunk(1, 1, 2, "two"), Kind::InvalidArgument),
            (corrupt, Kind::Corruption),
        ] {
            staging.receive(tag(1), chunk(1, 0, 0, "one")).await.unwrap();
            assert_eq!(staging.receive(tag(1), bad).await.unwrap_err().kind(), kind);
            let next = staging.receive(tag(1), chunk(1, 1, 0, "two")).await;
            assert_eq!(next.unwrap_err().kind(), Kind::InvalidArgument);
            assert!(names(&dir.path().join("snapshots")).is_empty());
        }
        staging.receive(tag(1), chunk(1, 0, 0, "one")).await.unwrap();
        let short = staging.complete(tag(1), 1, 2).await.err().unwrap();
        assert_eq!(short.kind(), Kind::InvalidArgument);
    }
}

#[tokio::test]
async fn a_new_transfer_replaces_the_old_one_and_late_chunks_are_refused() {
    let (_dir, both) = both();
    for staging in both {
        staging.receive(tag(1), chunk(1, 0, 0, "old")).await.unwrap();
        staging.receive(tag(1), chunk(2, 0, 0, "new ")).await.unwrap();
        let late = staging.receive(tag(1), chunk(1, 1, 0, "old")).await.unwrap_err();
        assert_eq!(late.kind(), Kind::InvalidArgument);
        staging.receive(tag(1), chunk(2, 1, 0, "one")).await.unwrap();
        let late = staging.complete(tag(1), 1, 2).await.err().unwrap();
        assert_eq!(late.kind(), Kind::InvalidArgument);
        let staged = staging.complete(tag(1), 2, 2).await.unwrap();
        assert_eq!(contents(&staged), [(Family::Data, b"new one".to_vec())]);
        drop(staged);
        // An empty snapshot replaces it too.
        staging.receive(tag(1), chunk(3, 0, 0, "old")).await.unwrap();
        assert!(staging.complete(tag(1), 4, 0).await.unwrap().runs().is_empty());
    }
}

#[tokio::test]
async fn a_staged_snapshot_is_not_replaced_by_a_new_transfer() {
    let (_dir, both) = both();
    for staging in both {
        staging.receive(tag(1), chunk(1, 0, 0, "one")).await.unwrap();
        let staged = staging.complete(tag(1), 1, 1).await.unwrap();
        // The leader missed the response and starts over.
        let next = staging.receive(tag(1), chunk(2, 0, 0, "again")).await.unwrap_err();
        assert_eq!(next.kind(), Kind::Unavailable);
        let empty = staging.complete(tag(1), 3, 0).await.err().unwrap();
        assert_eq!(empty.kind(), Kind::Unavailable);
        assert_eq!(contents(&staged), [(Family::Data, b"one".to_vec())]);
        drop(staged);
        staging.receive(tag(1), chunk(2, 0, 0, "again")).await.unwrap();
        let staged = staging.complete(tag(1), 2, 1).await.unwrap();
        assert_eq!(contents(&staged), [(Family::Data, b"again".to_vec())]);
    }
}

#[tokio::test(start_paused = true)]
async fn at_most_two_transfers_run_in_each_direction() {
    let (_dir, both) = both();
    for staging in both {
        staging.receive(tag(1), chunk(1, 0, 0, "a")).await.unwrap();
        staging.receive(tag(2), chunk(2, 0, 0, "b")).await.unwrap();
        let third = staging.receive(tag(3), chunk(3, 0, 0, "c")).await.unwrap_err();
        assert_eq!(third.kind(), Kind::Overloaded);
        // A snapshot holds its permit during the install.
        let staged = staging.complete(tag(1), 1, 1).await.unwrap();
        assert!(staging.receive(tag(3), chunk(3, 0, 0, "c")).await.is_err());
        drop(staged);
        staging.receive(tag(3), chunk(3, 0, 0, "c")).await.unwrap();
        // A stale transfer is evicted.
        tokio::time::advance(IDLE_TIMEOUT).await;
        staging.receive(tag(3), chunk(3, 1, 0, "c")).await.unwrap();
        staging.receive(tag(4), chunk(4, 0, 0, "d")).await.unwrap();
        assert!(staging.complete(tag(2), 2, 1).await.is_err());

        let first = staging.send(GroupId::Metadata).unwrap();
        let second = staging.send(GroupId::Metadata).unwrap();
        assert_ne!(first.transfer(), second.transfer());
        assert_eq!(staging.send(GroupId::Metadata).err().unwrap().kind(), Kind::Overloaded);
        drop(first);
        staging.send(GroupId::Metadata).unwrap();
    }
}

#[tokio::test]
async fn memory_is_bounded() {
    let staging = Staging::open(None, 10, 1 << 30, 1).unwrap();
    staging.receive(tag(1), chunk(1, 0, 0, "0123456")).await.unwrap();
    let error = staging.receive(tag(1), chunk(1, 1, 0, "789a")).await.unwrap_err();
    assert_eq!(error.kind(), Kind::TooLarge);
}

#[tokio::test]
async fn startup_removes_snapshots_without_a_marker() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("snapshots");
    let open = || Staging::open(Some(dir.clone()), 0, 1 << 30, 1).unwrap();
    let staging = open();
    let sending = staging.send(GroupId::Metadata).unwrap();
    staging.receive(tag(1), chunk(1, 0, 0, "one")).await.unwrap();
    staging.receive(tag(2), chunk(2, 0, 0, "two")).await.unwrap();
    let marked = staging.complete(tag(2), 2, 1).await.unwrap();
    marked.write_marker(&InstallMarker::new(None, Bytes::new(), marked.runs())).unwrap();
    drop(marked);
    assert_eq!(names(&dir).len(), 3, "a marker keeps its files");
    std::mem::forget(sending);
    std::mem::forget(staging);

    let staging = open();
    assert_eq!(names(&dir), ["in-2-9"]);
    assert!(staging.interrupted_install(tag(1)).unwrap().is_none());
    // The replica accepts no other snapshot before the install.
    let next = staging.receive(tag(2), chunk(3, 0, 0, "new")).await.unwrap_err();
    assert_eq!(next.kind(), Kind::Unavailable);
    let (_, staged) = staging.interrupted_install(tag(2)).unwrap().unwrap();
    assert_eq!(contents(&staged), [(Family::Data, b"two".to_vec())]);
    drop(staged);
    assert!(staging.interrupted_install(tag(2)).unwrap().is_some(), "it is not installed yet");
    let (_, staged) = staging.interrupted_install(tag(2)).unwrap().unwrap();
    staged.installed().unwrap();
    assert!(staging.interrupted_install(tag(2)).unwrap().is_none());
    assert!(names(&dir).is_empty());
}

#[tokio::test(start_paused = true)]
async fn senders_share_the_rate_limit() {
    let staging = Staging::open(None, 0, 1000, 0).unwrap();
    let began = Instant::now();
    let senders = (0..10).map(|_| async {
        for _ in 0..5 {
            staging.throttle(100).await;
        }
    });
    futures::future::join_all(senders).await;
    // The last send does not wait for its own cost.
    assert_eq!(began.elapsed().as_millis(), 4900);
    // Idle time earns no burst.
    tokio::time::sleep(Duration::from_secs(60)).await;
    let began = Instant::now();
    staging.throttle(1000).await;
    staging.throttle(1000).await;
    assert_eq!(began.elapsed().as_millis(), 1000);
    // The new rate applies to later sends.
    staging.set_rate(500);
    staging.throttle(1000).await;
    staging.throttle(1000).await;
    assert_eq!(began.elapsed().as_millis(), 4000);
}
