use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tempfile::{TempDir, tempdir};

use super::*;
use crate::engine::PageLimits;
use crate::engine::faults;
use crate::engine::testing::{self, TIMEOUT, conformance, put};

pub(super) fn small() -> RocksOptions {
    RocksOptions { memory_limit: 2 * 1024 * 1024, ..RocksOptions::default() }
}

pub(super) fn open(dir: &Path) -> RocksEngine {
    RocksEngine::open(dir, small()).unwrap()
}

pub(super) fn open_with_memory(dir: &Path, memory_limit: usize) -> RocksEngine {
    RocksEngine::open(dir, RocksOptions { memory_limit, ..RocksOptions::default() }).unwrap()
}

/// A temporary directory, and a path in it for a database.
pub(super) fn state_dir() -> (TempDir, PathBuf) {
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
    (root, dir)
}

#[track_caller]
pub(super) fn assert_corruption<T>(result: Result<T>) {
    let error = result.map(drop).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
}

/// Writes the key `number` to both families, with a value of `payload` bytes in `Data` and an empty one in `Meta`.
pub(super) fn write_both(engine: &RocksEngine, number: u32, payload: usize) {
    let mut batch = Batch::new();
    let key = number.to_be_bytes().to_vec();
    batch.put(Family::Data, key.clone(), vec![number as u8; payload]);
    batch.put(Family::Meta, key, "");
    write(engine, &batch);
}

/// Writes a batch, retrying on `Overloaded`.
pub(super) fn write(engine: &RocksEngine, batch: &Batch) {
    let since = Instant::now();
    while let Err(error) = engine.write(batch) {
        assert_eq!(error.kind(), Kind::Overloaded, "{error:?}");
        assert!(since.elapsed() < TIMEOUT, "still refused: {error}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Bytes that do not compress.
pub(super) fn noise(seed: u32, bytes: usize) -> Vec<u8> {
    testing::noise(u64::from(seed) + 1, bytes)
}

/// The numbers found in a family.
pub(super) fn numbers(engine: &RocksEngine, family: Family) -> Vec<u32> {
    let view = engine.view().unwrap();
    let pairs = view.scan(family, vec![]..vec![0xFF; 5], false, usize::MAX, usize::MAX).unwrap();
    pairs.iter().map(|(key, _)| u32::from_be_bytes(key.as_ref().try_into().unwrap())).collect()
}

/// Copies the current files to a sibling directory, to simulate a power loss.
pub(super) fn crash_image(dir: &Path, name: &str) -> PathBuf {
    let image = dir.with_file_name(name);
    faults::crash::copy(dir, &image);
    image
}

pub(super) fn files(dir: &Path, matches: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| matches(path.file_name().unwrap().to_str().unwrap()))
        .collect()
}

pub(super) fn tables(dir: &Path) -> Vec<PathBuf> {
    files(dir, |name| name.ends_with(".sst"))
}

pub(super) fn flip_bits(path: &Path, at: usize, mask: u8) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= mask;
    fs::write(path, bytes).unwrap();
}

/// The directory of a closed engine with flushed data in both families.
fn closed() -> (TempDir, PathBuf) {
    let (root, dir) = state_dir();
    let engine = open(&dir);
    for number in 0..100 {
        write_both(&engine, number, 100);
    }
    drop(engine);
    (root, dir)
}

#[test]
fn passes_the_conformance_suite() {
    conformance::suite_on_disk(|dir| Arc::new(open(dir)));
}

#[test]
fn unflushed_writes_are_not_persisted() {
    let root = tempdir().unwrap();
    let engine = open(&root.path().join("state"));
    let key = 1_u32.to_be_bytes();
    write_both(&engine, 1, 10);
    assert!(engine.get(Family::Meta, &key).unwrap().is_some());
    assert_eq!(engine.get_persisted(Family::Data, &key).unwrap(), None);
    assert_eq!(engine.get_persisted(Family::Meta, &key).unwrap(), None);
    engine.flush().unwrap();
    assert_eq!(engine.get_persisted(Family::Data, &key).unwrap().unwrap().len(), 10);
    assert!(engine.get_persisted(Family::Meta, &key).unwrap().is_some());
    write_both(&engine, 1, 20);
    assert_eq!(engine.get_persisted(Family::Data, &key).unwrap().unwrap().len(), 10);
    let mut batch = Batch::new();
    batch.delete_range(Family::Data, vec![]..vec![0xFF]);
    engine.write(&batch).unwrap();
    assert_eq!(engine.get(Family::Data, &key).unwrap(), None);
    assert_eq!(engine.get_persisted(Family::Data, &key).unwrap().unwrap().len(), 10);
    engine.flush().unwrap();
    assert_eq!(engine.get_persisted(Family::Data, &key).unwrap(), None);
}

#[test]
fn a_close_keeps_everything() {
    let (_root, dir) = closed();
    let engine = open(&dir);
    assert_eq!(numbers(&engine, Family::Data), (0..100).collect::<Vec<_>>());
    assert_eq!(numbers(&engine, Family::Meta), (0..100).collect::<Vec<_>>());
}

#[test]
fn a_crash_keeps_flushed_writes() {
    let (_root, dir) = state_dir();
    let engine = open(&dir);
    for number in 0..50 {
        write_both(&engine, number, 100);
    }
    engine.flush().unwrap();
    for number in 50..80 {
        write_both(&engine, number, 100);
    }
    let image = open(&crash_image(&dir, "image"));
    assert_eq!(numbers(&image, Family::Data), (0..50).collect::<Vec<_>>());
    assert_eq!(numbers(&image, Family::Meta), (0..50).collect::<Vec<_>>());
    assert_eq!(numbers(&engine, Family::Meta).len(), 80);
}

/// A full memtable must flush both families, or a crash would leave values without their metadata.
#[test]
fn a_crash_keeps_the_families_together() {
    let (_root, dir) = state_dir();
    let engine = open(&dir);
    let mut last = 0;
    for round in 0..5 {
        for _ in 0..500 {
            write_both(&engine, last, 1_000);
            last += 1;
        }
        // The files must not change during the copy. A write triggers the flush of full memtables before it is
        // applied, so the last write stays in memory and is lost in the crash.
        engine.database.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        let image = open(&crash_image(&dir, &format!("image {round}")));
        let data = numbers(&image, Family::Data);
        assert_eq!(data, numbers(&image, Family::Meta));
        assert_eq!(data, (0..data.len() as u32).collect::<Vec<_>>(), "not a prefix");
        assert!(!data.is_empty(), "nothing was flushed");
        assert!((data.len() as u32) < last, "nothing was lost: the image shows no crash");
        let persisted = |number: u32| {
            engine.get_persisted(Family::Meta, &number.to_be_bytes()).unwrap().is_some()
        };
        assert!(persisted(data.len() as u32 - 1) && !persisted(data.len() as u32));
    }
}

#[test]
fn a_directory_has_one_owner() {
    let (_root, dir) = state_dir();
    let engine = open(&dir);
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert_eq!(error.kind(), Kind::InvalidArgument, "{error:?}");
    assert!(error.message().starts_with("data directory is already open"), "{error}");
    assert!(error.message().contains(dir.to_str().unwrap()), "{error}");

    let view = engine.view().unwrap();
    drop(engine);
    assert!(RocksEngine::open(&dir, small()).is_err(), "the view still reads from it");
    drop(view);
    open(&dir);
}

#[test]
fn options_out_of_range_are_rejected() {
    let (_root, dir) = state_dir();
    for options in [
        RocksOptions { memory_limit: 1024, ..small() },
        RocksOptions { max_open_files: 0, ..small() },
        RocksOptions { background_jobs: 1, ..small() },
        RocksOptions { compaction_rate: 1024, ..small() },
    ] {
        let error = RocksEngine::open(&dir, options).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
    }
    assert!(!dir.exists());
}

#[test]
fn a_creation_error_names_the_directory() {
    let root = tempdir().unwrap();
    let dir = root.path().join("missing").join("state");
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert!(error.message().contains(dir.to_str().unwrap()), "{error}");
}

#[test]
fn an_invalid_manifest_is_corruption() {
    let (_root, dir) = closed();
    for path in files(&dir, |name| name.starts_with("MANIFEST")) {
        flip_bits(&path, path.metadata().unwrap().len() as usize / 2, 0xFF);
    }
    assert_corruption(RocksEngine::open(&dir, small()));
}

#[test]
fn a_missing_manifest_is_corruption() {
    let (_root, dir) = closed();
    files(&dir, |name| name.starts_with("MANIFEST")).iter().for_each(|path| {
        fs::remove_file(path).unwrap();
    });
    assert_corruption(RocksEngine::open(&dir, small()));
}

#[test]
fn an_invalid_current_file_is_corruption() {
    for content in ["", "nonsense", "MANIFEST-999999\n"] {
        let (_root, dir) = closed();
        fs::write(dir.join("CURRENT"), content).unwrap();
        let error = RocksEngine::open(&dir, small()).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "{content:?}: {error:?}");
    }
}

#[test]
fn a_missing_current_file_does_not_create_a_new_database() {
    let (_root, dir) = closed();
    fs::remove_file(dir.join("CURRENT")).unwrap();
    assert_corruption(RocksEngine::open(&dir, small()));
    assert!(!tables(&dir).is_empty(), "the data was deleted");
}

#[test]
fn a_missing_table_is_corruption() {
    let (_root, dir) = closed();
    fs::remove_file(&tables(&dir)[0]).unwrap();
    assert_corruption(RocksEngine::open(&dir, small()));
}

#[test]
fn a_flipped_byte_in_a_table_is_found_when_read() {
    let (_root, dir) = closed();
    tables(&dir).iter().for_each(|path| flip_bits(path, 10, 0xFF));
    let engine = open(&dir);
    let view = engine.view().unwrap();
    for family in [Family::Data, Family::Meta] {
        assert_corruption(engine.get(family, &1_u32.to_be_bytes()));
        assert_corruption(view.scan(family, vec![]..vec![0xFF; 5], false, 10, 1_000));
    }
}

fn property(engine: &RocksEngine, family: Family, name: &str) -> u64 {
    let handle = handle(&engine.database, family).unwrap();
    engine.database.property_int_value_cf(handle, name).unwrap().unwrap()
}

#[test]
fn memory_stays_within_its_limit() {
    let root = tempdir().unwrap();
    let limit = 16 * 1024 * 1024;
    let engine = open_with_memory(&root.path().join("state"), limit as usize);
    let mut max = 0;
    let mut check_memory = || {
        let tables = [Family::Data, Family::Meta]
            .map(|family| property(&engine, family, "rocksdb.cur-size-all-mem-tables"));
        assert!(tables.iter().sum::<u64>() <= limit / 2, "tables: {tables:?}");
        // Counts the tables too, and indexes and filters.
        let cached = property(&engine, Family::Data, "rocksdb.block-cache-usage");
        assert!(cached <= limit + limit / 20, "cached: {cached}");
        // Memory outside the block cache.
        assert!(property(&engine, Family::Data, "rocksdb.estimate-table-readers-mem") < limit / 20);
        max = cached.max(max);
    };
    let pairs = 400_u32;
    for number in 0..pairs {
        let mut batch = Batch::new();
        for part in 0..64_u32 {
            let key = [number.to_be_bytes(), part.to_be_bytes()].concat();
            batch.put(Family::Data, key.clone(), noise(number ^ part, 1_000));
            batch.put(Family::Meta, key, noise(number, 100));
        }
        write(&engine, &batch);
        check_memory();
    }
    for number in (0..pairs).chain(0..pairs) {
        let key = [number.to_be_bytes(), 7_u32.to_be_bytes()].concat();
        assert_eq!(engine.get(Family::Data, &key).unwrap().unwrap().len(), 1_000);
        let view = engine.view().unwrap();
        let range = number.to_be_bytes().to_vec()..(number + 1).to_be_bytes().to_vec();
        assert_eq!(view.scan(Family::Data, range, false, 1_000, 100_000).unwrap().len(), 64);
        check_memory();
    }
    assert!(max > limit / 2, "the cache was never used: {max}");
}

/// Writers outrun a disk that takes 1 MiB a second.
#[test]
fn writes_are_rejected_instead_of_stalled() {
    let root = tempdir().unwrap();
    let options = RocksOptions { compaction_rate: 1024 * 1024, ..small() };
    let engine = RocksEngine::open(&root.path().join("state"), options).unwrap();
    let mut refused = 0;
    for number in 0..300_u32 {
        let batch = put(number.to_be_bytes(), noise(number, 10_000));
        let since = Instant::now();
        while let Err(error) = engine.write(&batch) {
            assert_eq!(error.kind(), Kind::Overloaded, "{error:?}");
            assert!(error.message().contains("behind on earlier writes"), "{error}");
            let absent = engine.get(Family::Data, &number.to_be_bytes()).unwrap();
            assert_eq!(absent, None, "a rejected write was applied");
            assert!(engine.failure().is_none());
            assert!(since.elapsed() < TIMEOUT, "still refused: {error}");
            refused += 1;
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    assert!(refused > 0, "no write was rejected");
    assert_eq!(numbers(&engine, Family::Data), (0..300).collect::<Vec<_>>());
}

#[test]
fn large_batches_are_throttled_during_a_compaction_backlog() {
    let root = tempdir().unwrap();
    let engine = open(&root.path().join("state"));
    for family in [Family::Data, Family::Meta] {
        let handle = handle(&engine.database, family).unwrap();
        engine.database.set_options_cf(handle, &[("disable_auto_compactions", "true")]).unwrap();
    }
    let large = put("large", noise(1, 2 * 1024 * 1024));
    write(&engine, &large);
    write(&engine, &large);
    for number in 0..backlog::SLOWDOWN as u32 {
        write_both(&engine, number, 10);
        engine.flush().unwrap();
    }
    write(&engine, &large);
    let refused = engine.write(&large).unwrap_err();
    assert_eq!(refused.kind(), Kind::Overloaded, "{refused}");
    assert!(refused.to_string().contains("throttled by compaction"), "{refused}");
    write_both(&engine, 1, 10);
    let since = Instant::now();
    write(&engine, &large);
    assert!(since.elapsed() > Duration::from_millis(50), "accepted after {:?}", since.elapsed());
}

#[test]
fn corruption_found_by_compaction_is_fatal() {
    let (_root, dir) = closed();
    tables(&dir).iter().for_each(|path| flip_bits(path, 10, 0xFF));
    let engine = open(&dir);
    assert!(engine.failure().is_none(), "nothing has read it yet");
    // The fourth file of level 0 is what makes RocksDB compact.
    let since = Instant::now();
    let failure = loop {
        if let Some(failure) = engine.failure() {
            break failure;
        }
        assert!(since.elapsed() < TIMEOUT, "no compaction has read the corrupt file");
        let mut batch = Batch::new();
        batch.put(Family::Data, 1_u32.to_be_bytes(), "new");
        batch.put(Family::Meta, 1_u32.to_be_bytes(), "new");
        // The flush fails once the compaction has failed.
        if engine.write(&batch).is_ok() && engine.flush().is_err() {
            assert!(engine.failure().is_some());
        }
    };
    assert_eq!(failure.kind(), Kind::Corruption, "{failure:?}");
    assert!(failure.to_string().contains(".sst"), "names no file: {failure}");
    let batch = put("after", "");
    assert_eq!(engine.write(&batch).unwrap_err().kind(), Kind::Corruption);
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::Corruption);
    assert_eq!(engine.get(Family::Data, b"after").unwrap(), None);
    assert_eq!(engine.get(Family::Data, &1_u32.to_be_bytes()).unwrap().unwrap(), "new");
    assert_eq!(engine.failure().unwrap().to_string(), failure.to_string());
}

/// Writes every `step`th key, or deletes it in step 3, and flushes.
fn flush_overlapping_file(engine: &RocksEngine, step: u8) {
    let mut batch = Batch::new();
    for key in (0..20_000u32).step_by(step.into()).map(u32::to_be_bytes) {
        if step == 3 {
            batch.delete(Family::Data, key);
        } else {
            batch.put(Family::Data, key, [step; 200]);
        }
    }
    engine.write_waiting(&batch, TIMEOUT).unwrap();
    engine.flush().unwrap();
}

#[test]
fn a_cached_read_misses_or_agrees_with_the_disk() {
    let dir = tempdir().unwrap();
    let engine = open(dir.path());
    // Overlapping files, of which an older one may be cached while a newer one is not.
    for step in 1..5u8 {
        flush_overlapping_file(&engine, step);
        let mut hits = 0;
        for key in (0..5_000u32).map(|nth| (nth * 7919 % 21_000).to_be_bytes()) {
            let cached = engine.get_cached(Family::Data, &key).unwrap();
            let stored = engine.get(Family::Data, &key).unwrap();
            hits += usize::from(cached.is_some());
            assert!(cached.is_none_or(|cached| cached == stored), "{key:?}");
        }
        assert!((1..5_000).contains(&hits), "{hits}");
    }
}

#[test]
fn a_cached_page_misses_or_agrees_with_the_disk() {
    let dir = tempdir().unwrap();
    let engine = open(dir.path());
    for step in 1..5u8 {
        flush_overlapping_file(&engine, step);
        let view = engine.view().unwrap();
        let limits = PageLimits::of(25, 8192);
        let mut hits = 0;
        // Each range twice: partly cached at first, then wholly.
        for nth in (0..2_000u32).map(|nth| nth / 2) {
            let start = nth * 7919 % 21_000;
            let reverse = nth % 2 == 0;
            let range = start.to_be_bytes().to_vec()..(start + 40).to_be_bytes().to_vec();
            let cached = view.page_cached(Family::Data, range.clone(), reverse, limits).unwrap();
            let stored = view.page(Family::Data, range, reverse, limits).unwrap();
            if let Some(cached) = cached {
                assert_eq!((cached.items, cached.more), (stored.items, stored.more), "{start}");
                hits += 1;
            }
        }
        assert!((1..2_000).contains(&hits), "{hits}");
    }
}

#[test]
fn a_cached_page_does_not_skip_a_long_run_of_deleted_keys() {
    let dir = tempdir().unwrap();
    let engine = open(dir.path());
    let mut batch = Batch::default();
    for number in 0..1_000u32 {
        batch.delete(Family::Data, number.to_be_bytes());
    }
    write(&engine, &batch);
    write_both(&engine, 1_000, 1);
    let view = engine.view().unwrap();
    let all = vec![0]..vec![1];
    let limits = PageLimits::of(5, 8192);
    for reverse in [false, true] {
        assert!(view.page_cached(Family::Data, all.clone(), reverse, limits).unwrap().is_none());
        assert_eq!(view.page(Family::Data, all.clone(), reverse, limits).unwrap().items.len(), 1);
    }
}

#[test]
fn a_scan_over_many_deleted_keys_leads_to_their_compaction() {
    let dir = tempdir().unwrap();
    let engine = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
    let deleted = 2 * options::TOMBSTONES as u32;
    let mut puts = Batch::new();
    let mut deletes = Batch::new();
    (0..=deleted).for_each(|key| puts.put(Family::Data, key.to_be_bytes(), "value"));
    (0..deleted).for_each(|key| deletes.delete(Family::Data, key.to_be_bytes()));
    write(&engine, &puts);
    engine.flush().unwrap();
    write(&engine, &deletes);
    let from = |start: u32| start.to_be_bytes().to_vec()..vec![0xFF];
    let first = |start| {
        let page =
            engine.view().unwrap().page(Family::Data, from(start), false, PageLimits::of(1, 99));
        assert_eq!(page.unwrap().items[0].key, deleted.to_be_bytes().as_slice());
    };
    first(deleted);
    assert!(!engine.wants_flush(), "that scan skipped nothing");
    first(0);
    assert!(engine.wants_flush() && !engine.wants_flush());
    engine.flush().unwrap();
    // A cached read gives up after a few tombstones.
    let since = Instant::now();
    loop {
        first(0);
        let page =
            engine.view().unwrap().page_cached(Family::Data, from(0), false, PageLimits::of(1, 99));
        if page.unwrap().is_some() {
            break;
        }
        assert!(since.elapsed() < TIMEOUT, "the tombstones are still there");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(!engine.wants_flush());
}
