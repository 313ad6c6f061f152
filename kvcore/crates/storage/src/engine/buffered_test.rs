use std::sync::atomic::AtomicU32;
use std::time::Instant;

use super::*;
use crate::engine::faults::FaultyEngine;
use crate::engine::testing::{TIMEOUT, conformance, put};
use crate::engine::{Item, MemoryEngine, Page, PageLimits};

fn memory(table_bytes: usize) -> BufferedEngine<MemoryEngine> {
    BufferedEngine::new(MemoryEngine::new(usize::MAX), table_bytes).unwrap()
}

/// A read is not cached if it finds the tables locked, which the flush thread may do at any time.
fn without_flush_thread() -> BufferedEngine<MemoryEngine> {
    let mut engine = memory(1000);
    engine.shared.stop.store(true, Ordering::Release);
    engine.wake_flusher();
    engine.thread.take().unwrap().join().unwrap();
    engine
}

/// An engine whose flushes fail with this error while the returned flag is set.
fn faulty(kind: Kind, message: &'static str) -> (Arc<AtomicBool>, BufferedEngine<FaultyEngine>) {
    let failing = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&failing);
    let hook = move || match flag.load(Ordering::Acquire) {
        true => Err(Error::new(kind, message)),
        false => Ok(()),
    };
    (failing, BufferedEngine::new(FaultyEngine::new(hook), 1000).unwrap())
}

fn wait(what: &str, done: impl Fn() -> bool) {
    let since = Instant::now();
    while !done() {
        assert!(since.elapsed() < TIMEOUT, "timed out waiting until {what}");
        thread::yield_now();
    }
}

#[test]
fn conformance_with_tables_that_never_fill() {
    conformance::suite(|| Arc::new(memory(usize::MAX / 4)));
}

/// Each write fills a table, so reads race with flushes.
#[test]
fn conformance_with_tables_that_are_always_full() {
    conformance::suite(|| Arc::new(memory(1)));
}

#[test]
fn a_full_table_is_flushed_as_one_batch() {
    let engine = memory(1000);
    engine.write(&put("a", [1; 100])).unwrap();
    engine.write(&put("a", [2; 100])).unwrap();
    assert_eq!(engine.get_persisted(Family::Data, b"a").unwrap(), None, "still buffered");
    engine.write(&put("b", [3; 1000])).unwrap();
    let below = |key| engine.get_persisted(Family::Data, key).unwrap();
    wait("the table is flushed", || below(b"b").is_some());
    assert_eq!(below(b"a").unwrap(), [2; 100].as_slice());
    wait("the table is dropped", || engine.shared.tables.read().full.is_empty());
}

/// Writes are accepted up to the memory limit, stay readable, and are flushed later.
#[test]
fn writes_stay_buffered_while_the_engine_stalls() {
    let (stalled, engine) = faulty(Kind::Overloaded, "behind");
    stalled.store(true, Ordering::Release);
    let mut accepted = 0_u32;
    let refused = loop {
        match engine.write(&put(accepted.to_be_bytes(), [7; 100])) {
            Ok(()) => accepted += 1,
            Err(error) => break error,
        }
        assert!(accepted < 1000, "nothing is ever refused");
    };
    assert_eq!(refused.kind(), Kind::Overloaded, "{refused}");
    assert!(accepted > 2 * 1000 / 200, "only {accepted}");
    let numbers = || {
        let all = vec![]..vec![0xFF; 5];
        let found =
            engine.view().unwrap().page(Family::Data, all, false, PageLimits::of(9999, 1 << 20));
        let number = |item: Item| u32::from_be_bytes(item.key.as_ref().try_into().unwrap());
        found.unwrap().items.into_iter().map(number).collect::<Vec<_>>()
    };
    assert_eq!(numbers(), (0..accepted).collect::<Vec<_>>());
    assert_eq!(engine.get_persisted(Family::Data, &[0; 4]).unwrap(), None);
    stalled.store(false, Ordering::Release);
    engine.write_waiting(&put(accepted.to_be_bytes(), []), TIMEOUT).unwrap();
    engine.flush().unwrap();
    assert_eq!(numbers(), (0..=accepted).collect::<Vec<_>>());
    assert!(engine.get_persisted(Family::Data, &accepted.to_be_bytes()).unwrap().is_some());
}

#[test]
fn reopening_discards_buffered_writes() {
    let (failing, engine) = faulty(Kind::Internal, "the disk is gone");
    engine.write(&put("before", "flushed")).unwrap();
    engine.flush().unwrap();
    failing.store(true, Ordering::Release);
    engine.write(&put("after", "not flushed")).unwrap();
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::Internal);
    assert_eq!(engine.write(&put("later", "")).unwrap_err().kind(), Kind::Internal);
    assert!(engine.failure().is_some());
    failing.store(false, Ordering::Release);
    engine.reopen().unwrap();
    assert_eq!(engine.get(Family::Data, b"after").unwrap(), None);
    assert!(engine.get(Family::Data, b"before").unwrap().is_some());
    engine.write(&put("later", "")).unwrap();
    engine.flush().unwrap();
}

/// Each change reaches the underlying engine by a different path.
#[test]
fn the_read_cache_serves_no_outdated_value() {
    let engine = without_flush_thread();
    let get = || engine.get(Family::Data, b"key").unwrap();
    let cached = || engine.shared.tables.read().cache.get(Family::Data, b"key").is_ok();
    let check = |expected: Option<&'static str>| {
        for _ in 0..2 {
            assert_eq!(get(), expected.map(Bytes::from));
        }
    };
    let all = || vec![(Family::Data, vec![]..vec![0xFF])];
    check(None);
    assert!(cached());
    engine.write(&put("key", "buffered")).unwrap();
    check(Some("buffered"));
    engine.flush().unwrap();
    check(Some("buffered"));
    assert!(cached());
    engine.import(&all(), &[], &put("key", "imported")).unwrap();
    check(Some("imported"));
    let mut delete_all = Batch::new();
    delete_all.delete_range(Family::Data, vec![]..vec![0xFF]);
    engine.write(&delete_all).unwrap();
    check(None);
}

#[test]
fn a_read_that_races_with_a_flush_is_not_cached() {
    let engine = memory(1000);
    let raced = engine.read(Family::Data, b"key", |below| {
        let found = below.get_cached(Family::Data, b"key");
        engine.write(&put("key", "new")).unwrap();
        engine.flush().unwrap();
        found
    });
    assert_eq!(raced.unwrap(), Some(None));
    assert_eq!(engine.get(Family::Data, b"key").unwrap().unwrap(), "new");
}

#[test]
fn the_read_cache_stays_within_one_table() {
    let engine = without_flush_thread();
    let cached =
        |key: u32| engine.shared.tables.read().cache.get(Family::Data, &key.to_be_bytes()).is_ok();
    for key in 0..1000_u32 {
        engine.get(Family::Data, &key.to_be_bytes()).unwrap();
        assert!(cached(key));
    }
    assert!((0..1000).filter(|key| cached(*key)).count() < 1000 / 40);
}

#[test]
fn the_read_cache_does_not_grow_while_large_tables_wait() {
    let is_cached = [1, FEW_BYTES].map(|bytes| {
        let stalled = FaultyEngine::new(|| Err(Error::new(Kind::Overloaded, "behind")));
        let engine = BufferedEngine::new(stalled, 4 * FEW_BYTES).unwrap();
        engine.write(&put("key", "v".repeat(bytes))).unwrap();
        engine.view().unwrap();
        assert_eq!(engine.get(Family::Data, b"other").unwrap(), None);
        engine.shared.tables.read().cache.get(Family::Data, b"other").is_ok()
    });
    assert_eq!(is_cached, [true, false]);
}

#[test]
fn a_cached_page_includes_a_small_table_and_gives_up_on_a_large_one() {
    struct Cached(Arc<dyn View>);
    impl View for Cached {
        fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
            self.0.get(family, key)
        }

        fn page(&self, _: Family, _: Range<Vec<u8>>, _: bool, _: PageLimits) -> Result<Page> {
            panic!("a cached read must not block")
        }

        fn page_cached(
            &self,
            family: Family,
            range: Range<Vec<u8>>,
            reverse: bool,
            limits: PageLimits,
        ) -> Result<Option<Page>> {
            self.0.page(family, range, reverse, limits).map(Some)
        }
    }
    let below = MemoryEngine::new(usize::MAX);
    below.write(&put("a", "below")).unwrap();
    below.write(&put("b", "below")).unwrap();
    let keys = |unrelated: u32| {
        let mut changes = Memtable::default();
        changes.set(Family::Data, b"a", None);
        changes.set(Family::Data, b"c", Some(b"above"));
        (0..unrelated).for_each(|key| changes.set(Family::Data, &key.to_be_bytes(), None));
        let view = OverlayView {
            tables: vec![Arc::new(changes.freeze())],
            below: Arc::new(Cached(below.view().unwrap())),
        };
        let range = b"a".to_vec()..b"z".to_vec();
        let page = view.page_cached(Family::Data, range, false, PageLimits::of(9, 999));
        Some(page.unwrap()?.items.into_iter().map(|item| item.key).collect::<Vec<_>>())
    };
    assert_eq!(keys(0).unwrap(), ["b", "c"]);
    assert_eq!(keys(10_000), None);
}

/// The flush thread is stopped, so every view leaves a table waiting.
#[test]
fn views_between_writes_stay_correct_and_leave_few_tables() {
    let mut engine = without_flush_thread();
    Arc::get_mut(&mut engine.shared).unwrap().table_bytes = 1 << 20;
    let model = MemoryEngine::new(usize::MAX);
    let mut views = Vec::new();
    for step in 0..500_u32 {
        let mut batch = put((step * 7 % 97).to_be_bytes(), step.to_be_bytes());
        batch.delete(Family::Data, (step * 11 % 89).to_be_bytes());
        batch.put(Family::Meta, b"step", step.to_be_bytes());
        engine.write(&batch).unwrap();
        model.write(&batch).unwrap();
        if step == 100 || step == 499 {
            engine.flush().unwrap();
        }
        views.push([engine.view().unwrap(), model.view().unwrap()]);
        assert!(engine.shared.tables.read().full.len() < 12);
    }
    for views in views {
        let [seen, expected] = views.map(|view| {
            let pages = [(false, 5), (true, 5), (false, 99), (true, 99)].map(|(reverse, items)| {
                let page =
                    view.page(Family::Data, vec![]..vec![1], reverse, PageLimits::of(items, 9999));
                page.map(|page| (page.items, page.more)).unwrap()
            });
            (pages, view.get(Family::Meta, b"step").unwrap())
        });
        assert_eq!(seen, expected);
    }
}

#[test]
fn a_page_reads_the_engine_twice_at_most_however_many_tables_wait() {
    struct Counted(Arc<dyn View>, AtomicU32);
    impl View for Counted {
        fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
            self.0.get(family, key)
        }

        fn page(
            &self,
            family: Family,
            range: Range<Vec<u8>>,
            reverse: bool,
            limits: PageLimits,
        ) -> Result<Page> {
            assert!(self.1.fetch_add(1, Ordering::Relaxed) < 2);
            self.0.page(family, range, reverse, limits)
        }
    }
    let engine = MemoryEngine::new(usize::MAX);
    (0..100).for_each(|key| engine.write(&put([key], "")).unwrap());
    let tables = (100..200).map(|key| {
        let mut table = Memtable::default();
        table.apply(&put([key], ""));
        Arc::new(table.freeze())
    });
    let below = Arc::new(Counted(engine.view().unwrap(), AtomicU32::new(0)));
    let view = OverlayView { tables: tables.collect(), below };
    assert_eq!(view.scan(Family::Data, vec![]..vec![255], false, 3, 999).unwrap().len(), 3);
}
