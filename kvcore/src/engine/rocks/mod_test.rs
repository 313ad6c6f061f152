use std::cell::Cell;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tempfile::{TempDir, tempdir};

use super::*;
use crate::engine::Measure;
use crate::engine::testing::conformance;

/// How long a test waits for what must happen.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

fn small() -> RocksOptions {
    RocksOptions { memory_limit: 2 * 1024 * 1024, ..RocksOptions::default() }
}

pub(super) fn open(dir: &Path) -> RocksEngine {
    RocksEngine::open(dir, small()).unwrap()
}

/// The same number under the same key in both families, and a payload that fills only one.
pub(super) fn write_both(engine: &RocksEngine, number: u32, payload: usize) {
    let mut batch = Batch::new();
    let key = number.to_be_bytes().to_vec();
    batch.put(Family::Data, key.clone(), vec![number as u8; payload]);
    batch.put(Family::Meta, key, "");
    write(engine, &batch);
}

/// Writes a batch, as often as it is refused because the disk has to catch up.
pub(super) fn write(engine: &RocksEngine, batch: &Batch) {
    let since = Instant::now();
    while let Err(error) = engine.write(batch) {
        assert_eq!(error.kind(), Kind::Overloaded, "{error:?}");
        assert!(since.elapsed() < PATIENCE, "still refused: {error}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Bytes that do not compress.
pub(super) fn noise(seed: u32, bytes: usize) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let next = || {
        state = state.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    std::iter::repeat_with(next).take(bytes).collect()
}

/// The numbers found in a family.
pub(super) fn numbers(engine: &RocksEngine, family: Family) -> Vec<u32> {
    let view = engine.view().unwrap();
    let pairs = view.scan(family, vec![]..vec![0xFF; 5], false, usize::MAX, usize::MAX).unwrap();
    pairs.iter().map(|(key, _)| u32::from_be_bytes(key.as_ref().try_into().unwrap())).collect()
}

/// What a power loss would leave: the files as they are now, next to the open ones.
fn crash_image(dir: &Path, name: &str) -> PathBuf {
    let image = dir.with_file_name(name);
    fs::create_dir(&image).unwrap();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        fs::copy(&path, image.join(path.file_name().unwrap())).unwrap();
    }
    image
}

fn files(dir: &Path, matches: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| matches(path.file_name().unwrap().to_str().unwrap()))
        .collect()
}

/// A closed directory with something flushed in both families.
fn closed() -> (TempDir, PathBuf) {
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
    let engine = open(&dir);
    for number in 0..100 {
        write_both(&engine, number, 100);
    }
    drop(engine);
    (root, dir)
}

#[test]
fn rocks_is_an_engine() {
    let root = tempdir().unwrap();
    let opened = Cell::new(0);
    conformance::suite(|| {
        opened.set(opened.get() + 1);
        Arc::new(open(&root.path().join(opened.get().to_string())))
    });
}

#[test]
fn what_is_not_flushed_is_not_persisted() {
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
fn a_crash_keeps_what_was_flushed() {
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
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

/// Tables are flushed without being asked when one family's is full. The other family's must go with
/// it, or a crash would leave values without the records that explain them.
#[test]
fn a_crash_keeps_the_families_together() {
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
    let engine = open(&dir);
    let mut last = 0;
    for round in 0..5 {
        for _ in 0..500 {
            write_both(&engine, last, 1_000);
            last += 1;
        }
        // Files must not come and go while they are copied. A write has full tables flushed before it
        // goes into a new one, so the last one stays in memory, for the crash to take away.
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
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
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
fn options_have_ranges() {
    let root = tempdir().unwrap();
    let dir = root.path().join("state");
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
fn a_directory_that_cannot_be_made_is_named() {
    let root = tempdir().unwrap();
    let dir = root.path().join("missing").join("state");
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert!(error.message().contains(dir.to_str().unwrap()), "{error}");
}

#[test]
fn a_damaged_manifest_is_corruption() {
    let (_root, dir) = closed();
    for path in files(&dir, |name| name.starts_with("MANIFEST")) {
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0xFF;
        fs::write(&path, bytes).unwrap();
    }
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
}

#[test]
fn a_missing_manifest_is_corruption() {
    let (_root, dir) = closed();
    files(&dir, |name| name.starts_with("MANIFEST")).iter().for_each(|path| {
        fs::remove_file(path).unwrap();
    });
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
}

#[test]
fn a_damaged_current_is_corruption() {
    for content in ["", "nonsense", "MANIFEST-999999\n"] {
        let (_root, dir) = closed();
        fs::write(dir.join("CURRENT"), content).unwrap();
        let error = RocksEngine::open(&dir, small()).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "{content:?}: {error:?}");
    }
}

#[test]
fn a_missing_current_does_not_found_a_new_database() {
    let (_root, dir) = closed();
    fs::remove_file(dir.join("CURRENT")).unwrap();
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
    assert!(!files(&dir, |name| name.ends_with(".sst")).is_empty(), "the data was deleted");
}

#[test]
fn a_missing_table_is_corruption() {
    let (_root, dir) = closed();
    fs::remove_file(files(&dir, |name| name.ends_with(".sst")).first().unwrap()).unwrap();
    let error = RocksEngine::open(&dir, small()).unwrap_err();
    assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
}

#[test]
fn a_flipped_byte_in_a_table_is_found_when_read() {
    let (_root, dir) = closed();
    for path in files(&dir, |name| name.ends_with(".sst")) {
        let mut bytes = fs::read(&path).unwrap();
        bytes[10] ^= 0xFF;
        fs::write(&path, bytes).unwrap();
    }
    let engine = open(&dir);
    let view = engine.view().unwrap();
    for family in [Family::Data, Family::Meta] {
        let error = engine.get(family, &1_u32.to_be_bytes()).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
        let error = view.scan(family, vec![]..vec![0xFF; 5], false, 10, 1_000).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption, "{error:?}");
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
    let options = RocksOptions { memory_limit: limit as usize, ..RocksOptions::default() };
    let engine = RocksEngine::open(&root.path().join("state"), options).unwrap();
    let mut most = 0;
    let mut look = || {
        let tables = [Family::Data, Family::Meta]
            .map(|family| property(&engine, family, "rocksdb.cur-size-all-mem-tables"));
        assert!(tables.iter().sum::<u64>() <= limit / 2, "tables: {tables:?}");
        // Counts the tables too, and indexes and filters.
        let cached = property(&engine, Family::Data, "rocksdb.block-cache-usage");
        assert!(cached <= limit + limit / 20, "cached: {cached}");
        // What stands outside.
        assert!(property(&engine, Family::Data, "rocksdb.estimate-table-readers-mem") < limit / 20);
        most = cached.max(most);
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
        look();
    }
    for number in (0..pairs).chain(0..pairs) {
        let key = [number.to_be_bytes(), 7_u32.to_be_bytes()].concat();
        assert_eq!(engine.get(Family::Data, &key).unwrap().unwrap().len(), 1_000);
        let view = engine.view().unwrap();
        let range = number.to_be_bytes().to_vec()..(number + 1).to_be_bytes().to_vec();
        assert_eq!(view.scan(Family::Data, range, false, 1_000, 100_000).unwrap().len(), 64);
        look();
    }
    assert!(most > limit / 2, "the cache was never used: {most}");
}

/// Writers outrun a disk that takes 1 MiB a second.
#[test]
fn a_writer_is_refused_rather_than_made_to_wait() {
    let root = tempdir().unwrap();
    let options = RocksOptions { compaction_rate: 1024 * 1024, ..small() };
    let engine = RocksEngine::open(&root.path().join("state"), options).unwrap();
    let mut refused = 0;
    for number in 0..300_u32 {
        let mut batch = Batch::new();
        batch.put(Family::Data, number.to_be_bytes(), noise(number, 10_000));
        let since = Instant::now();
        while let Err(error) = engine.write(&batch) {
            assert_eq!(error.kind(), Kind::Overloaded, "{error:?}");
            assert!(error.message().contains("behind on earlier writes"), "{error}");
            let absent = engine.get(Family::Data, &number.to_be_bytes()).unwrap();
            assert_eq!(absent, None, "refused and written all the same");
            assert!(engine.failure().is_none());
            assert!(since.elapsed() < PATIENCE, "still refused: {error}");
            refused += 1;
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    assert!(refused > 0, "the disk was not outrun");
    assert_eq!(numbers(&engine, Family::Data), (0..300).collect::<Vec<_>>());
}

#[test]
fn large_batches_are_slowed_down_while_many_tables_wait_to_be_merged() {
    let root = tempdir().unwrap();
    let engine = open(&root.path().join("state"));
    for family in [Family::Data, Family::Meta] {
        let handle = handle(&engine.database, family).unwrap();
        engine.database.set_options_cf(handle, &[("disable_auto_compactions", "true")]).unwrap();
    }
    let mut large = Batch::new();
    large.put(Family::Data, "large", noise(1, 2 * 1024 * 1024));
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
    assert!(since.elapsed() > Duration::from_millis(50), "it came after {:?}", since.elapsed());
}

#[test]
fn damage_that_a_compaction_finds_is_remembered() {
    let (_root, dir) = closed();
    for path in files(&dir, |name| name.ends_with(".sst")) {
        let mut bytes = fs::read(&path).unwrap();
        bytes[10] ^= 0xFF;
        fs::write(&path, bytes).unwrap();
    }
    let engine = open(&dir);
    assert!(engine.failure().is_none(), "nothing has read it yet");
    // The fourth file of level 0 is what makes RocksDB compact.
    let since = Instant::now();
    let failure = loop {
        if let Some(failure) = engine.failure() {
            break failure;
        }
        assert!(since.elapsed() < PATIENCE, "no compaction has read the damaged file");
        let mut batch = Batch::new();
        batch.put(Family::Data, 1_u32.to_be_bytes(), "new");
        batch.put(Family::Meta, 1_u32.to_be_bytes(), "new");
        // Fails as soon as the compaction has.
        if engine.write(&batch).is_ok() && engine.flush().is_err() {
            assert!(engine.failure().is_some());
        }
    };
    assert_eq!(failure.kind(), Kind::Corruption, "{failure:?}");
    assert!(failure.to_string().contains(".sst"), "names no file: {failure}");
    let mut batch = Batch::new();
    batch.put(Family::Data, "after", "");
    assert_eq!(engine.write(&batch).unwrap_err().kind(), Kind::Corruption);
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::Corruption);
    assert_eq!(engine.get(Family::Data, b"after").unwrap(), None);
    assert_eq!(engine.get(Family::Data, &1_u32.to_be_bytes()).unwrap().unwrap(), "new");
    assert_eq!(engine.failure().unwrap().to_string(), failure.to_string());
}

#[test]
fn a_cached_read_misses_or_agrees_with_the_disk() {
    let dir = tempdir().unwrap();
    let engine = open(dir.path());
    // Overlapping files, of which an older one may be cached while a newer one is not.
    for step in 1..5u8 {
        let mut batch = Batch::default();
        for key in (0..20_000u32).step_by(step.into()).map(u32::to_be_bytes) {
            if step == 3 {
                batch.delete(Family::Data, key);
            } else {
                batch.put(Family::Data, key, [step; 200]);
            }
        }
        engine.write_waiting(&batch, PATIENCE).unwrap();
        engine.flush().unwrap();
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
        let mut batch = Batch::default();
        for number in (0..20_000u32).step_by(step.into()) {
            if step == 3 {
                batch.delete(Family::Data, number.to_be_bytes());
            } else {
                batch.put(Family::Data, number.to_be_bytes(), [step; 200]);
            }
        }
        engine.write_waiting(&batch, PATIENCE).unwrap();
        engine.flush().unwrap();
        let (view, measure, mut hits) = (engine.view().unwrap(), Measure::of(25, 8192), 0);
        // Each range twice: partly cached at first, then wholly.
        for nth in (0..2_000u32).map(|nth| nth / 2) {
            let (start, reverse) = (nth * 7919 % 21_000, nth % 2 == 0);
            let range = start.to_be_bytes().to_vec()..(start + 40).to_be_bytes().to_vec();
            let cached = view.page_cached(Family::Data, range.clone(), reverse, measure).unwrap();
            let stored = view.page(Family::Data, range, reverse, measure).unwrap();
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
    let (view, all, measure) = (engine.view().unwrap(), vec![0]..vec![1], Measure::of(5, 8192));
    for reverse in [false, true] {
        assert!(view.page_cached(Family::Data, all.clone(), reverse, measure).unwrap().is_none());
        assert_eq!(view.page(Family::Data, all.clone(), reverse, measure).unwrap().items.len(), 1);
    }
}

#[test]
fn a_scan_over_many_deleted_keys_leads_to_their_compaction() {
    let dir = tempdir().unwrap();
    let engine = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
    let deleted = 2 * options::TOMBSTONES as u32;
    let (mut puts, mut deletes) = (Batch::new(), Batch::new());
    (0..=deleted).for_each(|key| puts.put(Family::Data, key.to_be_bytes(), "value"));
    (0..deleted).for_each(|key| deletes.delete(Family::Data, key.to_be_bytes()));
    write(&engine, &puts);
    engine.flush().unwrap();
    write(&engine, &deletes);
    let from = |start: u32| start.to_be_bytes().to_vec()..vec![0xFF];
    let first = |start| {
        let page =
            engine.view().unwrap().page(Family::Data, from(start), false, Measure::of(1, 99));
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
            engine.view().unwrap().page_cached(Family::Data, from(0), false, Measure::of(1, 99));
        if page.unwrap().is_some() {
            break;
        }
        assert!(since.elapsed() < PATIENCE, "the tombstones are still there");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(!engine.wants_flush());
}
