use std::fs;
use std::path::{Path, PathBuf};

use kvcore_types::{ClusterId, Kind};
use tempfile::TempDir;

use super::fixtures::{claim, header, read};
use super::*;
use crate::backup::{Block, Record, Totals};

async fn open() -> (TempDir, Archive) {
    let dir = tempfile::tempdir().unwrap();
    let archive = Archive::open(dir.path()).await.unwrap();
    (dir, archive)
}

async fn take_over(archive: &Archive, cluster: u128, time_ms: u64) -> Epoch {
    let head = archive.head().await.unwrap();
    let claimed = archive.claim(head.as_ref(), claim(cluster, head.as_ref()), time_ms).await;
    Epoch::new(archive.clone(), claimed.unwrap().unwrap(), false)
}

/// Writes a record of version 1 and cluster 1 with one-letter keys. A capital letter is a tombstone. Each key has a TTL of 100 s.
async fn write(epoch: &Epoch, is_base: bool, time_ms: u64, keys: &str) -> Result<()> {
    let mut upload = epoch.upload();
    let mut encoded = Vec::new();
    for letter in keys.bytes() {
        let key = &[letter.to_ascii_lowercase()];
        let stored = Record { key, value: b"v", revision: 1, ttl_ms: 100_000 };
        if letter.is_ascii_uppercase() { Record::tombstone(key) } else { stored }
            .encode(&mut encoded)?;
    }
    upload
        .add(0, &Block::compress(&encoded, Totals { keys: keys.len() as u64, ..Totals::default() }))
        .await?;
    let mut next = NextRecord::new(header(1, time_ms), at(time_ms), time_ms);
    let run = Some(upload.finish(&next.header, &next.positions).await?);
    *(if is_base { &mut next.base } else { &mut next.increment }) = run;
    epoch.commit(next).await
}

fn at(time_ms: u64) -> Positions {
    [(0, Position { index: time_ms, elapsed: time_ms * 1000 })].into()
}

async fn keys(archive: &Archive, time_ms: Option<u64>) -> Result<String> {
    Ok(read(archive, time_ms).await?.iter().map(|pair| char::from(pair.0[0])).collect())
}

fn files(root: &Path) -> Vec<PathBuf> {
    let folders = ["epochs", "heartbeats", "records", "parts"]
        .map(|folder| fs::read_dir(root.join(folder)).unwrap());
    folders.into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn one_of_two_claimants_wins_and_a_repeated_claim_finds_its_own_write() {
    let (_dir, archive) = open().await;
    let won = async |cluster| archive.claim(None, claim(cluster, None), 0).await.unwrap().is_some();
    assert_eq!([won(1).await, won(2).await, won(1).await], [true, false, true]);
}

#[tokio::test]
async fn no_record_follows_the_one_that_a_successor_starts_from() {
    let (_dir, archive) = open().await;
    let old = take_over(&archive, 1, 0).await;
    write(&old, true, 10, "a").await.unwrap();
    let stale = archive.head().await.unwrap().unwrap();
    write(&old, false, 20, "b").await.unwrap();
    assert!(archive.claim(Some(&stale), claim(2, Some(&stale)), 30).await.unwrap().is_none());

    // Two successors end before they write a record.
    take_over(&archive, 2, 30).await;
    take_over(&archive, 3, 40).await;
    assert_eq!(write(&old, false, 50, "c").await.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(old.beat().await.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(keys(&archive, None).await.unwrap(), "ab");
    assert_eq!(keys(&archive, Some(99)).await.unwrap(), "ab");

    let standing = async |name, cluster| archive.standing(name, ClusterId(cluster)).await;
    assert!(matches!(standing("shop", 1).await, Ok(Standing::Superseded(_))));
    assert!(matches!(standing("shop", 3).await, Ok(Standing::Own(_))));
    assert_eq!(standing("shop", 4).await.err().unwrap().kind(), Kind::WrongCluster);
    assert!(standing("mail", 4).await.err().unwrap().message().contains("found=`shop`"));
}

#[tokio::test]
async fn every_missing_or_corrupt_object_is_an_error_that_names_it() {
    let (dir, archive) = open().await;
    let epoch = take_over(&archive, 1, 0).await;
    for (time_ms, changed) in [(10, "ab"), (20, "Ac"), (30, "d")] {
        write(&epoch, time_ms == 10, time_ms, changed).await.unwrap();
    }
    // Only a heartbeat shows that the last record has existed. In a node, `keep_alive` writes one that was postponed.
    epoch.beat().await.unwrap();
    assert_eq!(files(dir.path()).len(), 8);
    for file in files(dir.path()) {
        let intact = fs::read(&file).unwrap();
        let name = file.strip_prefix(dir.path()).unwrap().to_str().unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() - 2] ^= 1;
        for damaged in [None, Some(flipped), Some(Vec::new())] {
            damaged
                .map_or_else(|| fs::remove_file(&file), |bytes| fs::write(&file, bytes))
                .unwrap();
            let error = keys(&archive, None).await.unwrap_err();
            assert!(
                error.kind() == Kind::Corruption && error.message().contains(name),
                "{name}: {error}"
            );
        }
        fs::write(&file, intact).unwrap();
    }
    assert_eq!(keys(&archive, None).await.unwrap(), "bcd");

    fs::write(dir.path().join("records/000000000001-000000000003"), "").unwrap();
    assert_eq!(keys(&archive, Some(25)).await.unwrap(), "bc");
    assert!(epoch.previous().is_some() && epoch.audit().await.unwrap().is_some());
    assert!(epoch.previous().is_none(), "the next record is a base");
}

#[tokio::test]
async fn a_missing_volume_is_not_an_empty_archive() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    let head = async |path| Archive::open(&dir.path().join(path)).await.unwrap().head().await;
    assert!(head("new").await.unwrap().is_none());
    for path in ["volume/archive", "file", "file/archive"] {
        assert_eq!(head(path).await.err().unwrap().kind(), Kind::InvalidArgument, "{path}");
    }
}

#[tokio::test]
async fn ttls_run_on_through_increments_and_idle_time() {
    let (_dir, archive) = open().await;
    let epoch = take_over(&archive, 1, 0).await;
    write(&epoch, true, 1000, "a").await.unwrap();
    write(&epoch, false, 31_000, "b").await.unwrap();
    for (time_ms, ttls) in [(61_000, [40_000, 70_000]), (121_000, [1, 10_000])] {
        epoch.confirm(time_ms, at(time_ms)).await.unwrap();
        // In a node, `keep_alive` writes a heartbeat that was postponed.
        epoch.beat().await.unwrap();
        assert_eq!(
            Vec::from_iter(read(&archive, None).await.unwrap().iter().map(|pair| pair.3)),
            ttls
        );
    }
}

#[tokio::test]
async fn pruning_keeps_each_state_from_its_time_on() {
    let (dir, archive) = open().await;
    write(&take_over(&archive, 2, 0).await, true, 5, "z").await.unwrap();
    let epoch = take_over(&archive, 1, 7).await;
    for (time_ms, changed) in [(10, "a"), (20, "b"), (30, "abc"), (40, "B")] {
        write(&epoch, time_ms % 20 == 10, time_ms, changed).await.unwrap();
    }
    fs::write(dir.path().join("parts/0.txt"), "").unwrap();
    for (cutoff, objects, state) in [(9, 16, "z"), (25, 12, "ab"), (u64::MAX, 8, "ac")] {
        archive.prune(cutoff).await.unwrap();
        assert_eq!(files(dir.path()).len(), objects, "{cutoff}");
        assert_eq!(keys(&archive, Some(cutoff)).await.unwrap(), state);
    }
    let error = keys(&archive, Some(29)).await.unwrap_err();
    assert!(error.message().contains("earliest=`1970-01-01T00:00:00.030Z`"), "{error}");
}

#[tokio::test]
async fn the_check_of_a_state_finds_each_missing_or_shortened_object() {
    let (dir, archive) = open().await;
    let epoch = take_over(&archive, 1, 0).await;
    for (time_ms, changed) in [(10, "ab"), (20, "Ac"), (30, "d")] {
        write(&epoch, time_ms == 10, time_ms, changed).await.unwrap();
    }
    let last = epoch.point().unwrap().record;
    let written = epoch.state.lock().manifest.clone().unwrap();
    let read = archive.manifest(&archive.cut(last).await.unwrap()).await.unwrap();
    for file in files(dir.path()) {
        let name = file.strip_prefix(dir.path()).unwrap().to_str().unwrap();
        if !name.starts_with("records") && !name.starts_with("parts") {
            continue;
        }
        let intact = fs::read(&file).unwrap();
        // The writer remembers the records, and another process reads them.
        for manifest in [&written, &read] {
            fs::remove_file(&file).unwrap();
            let missing = archive.check_complete(manifest, true).await.unwrap_err();
            fs::write(&file, &intact[..intact.len() - 1]).unwrap();
            for error in [missing, archive.check_complete(manifest, true).await.unwrap_err()] {
                assert_eq!(error.kind(), Kind::Corruption);
                assert!(error.message().contains(name), "{name}: {error}");
            }
            fs::write(&file, &intact).unwrap();
            archive.check_complete(manifest, true).await.unwrap();
        }
    }

    // The quick check does not read a record that the process has written.
    let record = dir.path().join(last.object());
    fs::write(&record, vec![0; fs::read(&record).unwrap().len()]).unwrap();
    assert!(epoch.audit_sizes().await.unwrap().is_none());
    assert_eq!(archive.check_intact(last).await.unwrap_err().kind(), Kind::Corruption);
}

#[tokio::test]
async fn a_state_that_retention_has_deleted_is_told_from_a_damaged_one() {
    let (dir, archive) = open().await;
    let epoch = take_over(&archive, 1, 0).await;
    write(&epoch, true, 10, "a").await.unwrap();
    write(&epoch, false, 20, "b").await.unwrap();
    let state = epoch.point().unwrap().record;
    fs::remove_file(dir.path().join("records/000000000001-000000000001")).unwrap();
    assert!(!archive.has_expired(state).await.unwrap());
    write(&epoch, true, 30, "ab").await.unwrap();
    assert!(!archive.has_expired(state).await.unwrap());
    archive.prune(30).await.unwrap();
    assert!(archive.has_expired(state).await.unwrap());
}

#[tokio::test]
async fn each_process_checks_with_its_own_object_and_pruning_deletes_them() {
    let (dir, archive) = open().await;
    let checks = || fs::read_dir(dir.path().join("checks")).unwrap().count();
    fs::write(dir.path().join("check"), "distkv\n").unwrap();
    archive.check_writable().await.unwrap();
    archive.clone().check_conditional_writes().await.unwrap();
    Archive::open(dir.path()).await.unwrap().check_writable().await.unwrap();
    assert_eq!(checks(), 2);
    archive.prune(0).await.unwrap();
    assert_eq!(checks(), 0);
    assert!(!dir.path().join("check").exists());
    // The deletion does not pass for a store that ignores conditions.
    archive.check_conditional_writes().await.unwrap();
}
