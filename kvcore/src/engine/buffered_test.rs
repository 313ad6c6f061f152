use std::sync::atomic::AtomicU32;
use std::time::Instant;

use super::*;
use crate::engine::testing::conformance::{self, PATIENCE};
use crate::engine::{Guarded, Item, Measure, MemoryEngine};

fn memory(table_bytes: usize) -> BufferedEngine<MemoryEngine> {
    BufferedEngine::new(MemoryEngine::new(usize::MAX), table_bytes).unwrap()
}

/// A read is not cached if it finds the tables locked, which the flush thread may do at any time.
fn without_flush_thread() -> BufferedEngine<MemoryEngine> {
    let mut engine = memory(1000);
    engine.shared.stop.store(true, Ordering::Release);
    engine.call();
    engine.thread.take().unwrap().join().unwrap();
    engine
}

fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Batch {
    let mut batch = Batch::new();
    batch.put(Family::Data, key, value);
    batch
}

fn wait(what: &str, done: impl Fn() -> bool) {
    let since = Instant::now();
    while !done() {
        assert!(since.elapsed() < PATIENCE, "still not: {what}");
        thread::yield_now();
    }
}

#[test]
fn it_is_an_engine_whose_tables_never_get_full() {
    conformance::suite(|| Arc::new(memory(usize::MAX / 4)));
}

/// Each write fills a table, so what is read lies above, below, or on its way.
#[test]
fn it_is_an_engine_whose_tables_are_always_full() {
    conformance::suite(|| Arc::new(memory(1)));
}

#[test]
fn a_full_table_is_handed_down_in_one_piece() {
    let engine = memory(1000);
    engine.write(&put("a", [1; 100])).unwrap();
    engine.write(&put("a", [2; 100])).unwrap();
    assert_eq!(engine.get_persisted(Family::Data, b"a").unwrap(), None, "it waits for company");
    engine.write(&put("b", [3; 1000])).unwrap();
    let below = |key| engine.get_persisted(Family::Data, key).unwrap();
    wait("the table is below", || below(b"b").is_some());
    assert_eq!(below(b"a").unwrap(), [2; 100].as_slice());
    wait("it is given up", || engine.shared.tables.read().full.is_empty());
}

/// As long as the engine below is behind, as much is taken as there is memory for; all of it can be read, and arrives.
#[test]
fn what_cannot_be_handed_down_stays() {
    let behind = Arc::new(AtomicBool::new(true));
    let guard = {
        let behind = Arc::clone(&behind);
        move || match behind.load(Ordering::Acquire) {
            true => Err(Error::new(Kind::Overloaded, "behind")),
            false => Ok(()),
        }
    };
    let engine = BufferedEngine::new(Guarded::by(guard), 1000).unwrap();
    let mut taken = 0_u32;
    let refused = loop {
        match engine.write(&put(taken.to_be_bytes(), [7; 100])) {
            Ok(()) => taken += 1,
            Err(error) => break error,
        }
        assert!(taken < 1000, "nothing is ever refused");
    };
    assert_eq!(refused.kind(), Kind::Overloaded, "{refused}");
    assert!(taken > 2 * 1000 / 200, "only {taken}");
    let numbers = || {
        let all = vec![]..vec![0xFF; 5];
        let found =
            engine.view().unwrap().page(Family::Data, all, false, Measure::of(9999, 1 << 20));
        let number = |item: Item| u32::from_be_bytes(item.key.as_ref().try_into().unwrap());
        found.unwrap().items.into_iter().map(number).collect::<Vec<_>>()
    };
    assert_eq!(numbers(), (0..taken).collect::<Vec<_>>());
    assert_eq!(engine.get_persisted(Family::Data, &[0; 4]).unwrap(), None);
    behind.store(false, Ordering::Release);
    engine.write_waiting(&put(taken.to_be_bytes(), []), PATIENCE).unwrap();
    engine.flush().unwrap();
    assert_eq!(numbers(), (0..=taken).collect::<Vec<_>>());
    assert!(engine.get_persisted(Family::Data, &taken.to_be_bytes()).unwrap().is_some());
}

/// What a failed engine was not given is gone with what it had not flushed.
#[test]
fn an_engine_that_is_opened_anew_has_nothing_in_memory() {
    let fails = Arc::new(AtomicU32::new(0));
    let guard = {
        let fails = Arc::clone(&fails);
        move || match fails.load(Ordering::Acquire) {
            0 => Ok(()),
            _ => Err(Error::new(Kind::Internal, "the disk is gone")),
        }
    };
    let engine = BufferedEngine::new(Guarded::by(guard), 1000).unwrap();
    engine.write(&put("before", "it is handed down")).unwrap();
    engine.flush().unwrap();
    fails.store(1, Ordering::Release);
    engine.write(&put("after", "it is not")).unwrap();
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::Internal);
    assert_eq!(engine.write(&put("later", "")).unwrap_err().kind(), Kind::Internal);
    assert!(engine.failure().is_some());
    fails.store(0, Ordering::Release);
    engine.reopen().unwrap();
    assert_eq!(engine.get(Family::Data, b"after").unwrap(), None);
    assert!(engine.get(Family::Data, b"before").unwrap().is_some());
    engine.write(&put("later", "")).unwrap();
    engine.flush().unwrap();
}

/// Each change reaches the engine below by another route.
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
    let mut erasure = Batch::new();
    erasure.delete_range(Family::Data, vec![]..vec![0xFF]);
    engine.write(&erasure).unwrap();
    check(None);
}

#[test]
fn a_read_that_a_flush_overtook_is_not_cached() {
    let engine = memory(1000);
    let overtaken = engine.read(Family::Data, b"key", |below| {
        let found = below.get_cached(Family::Data, b"key");
        engine.write(&put("key", "new")).unwrap();
        engine.flush().unwrap();
        found
    });
    assert_eq!(overtaken.unwrap(), Some(None));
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
fn the_read_cache_does_not_grow_while_tables_wait() {
    let stalled = Guarded::by(|| Err(Error::new(Kind::Overloaded, "behind")));
    let engine = BufferedEngine::new(stalled, 1000).unwrap();
    engine.write(&put("key", "value")).unwrap();
    engine.view().unwrap();
    assert_eq!(engine.get(Family::Data, b"other").unwrap(), None);
    assert!(engine.shared.tables.read().cache.get(Family::Data, b"other").is_err());
}

#[test]
fn a_cached_page_includes_a_small_table_and_gives_up_on_a_large_one() {
    use crate::engine::Page;

    struct Cached(Arc<dyn View>);
    impl View for Cached {
        fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
            self.0.get(family, key)
        }

        fn page(&self, _: Family, _: Range<Vec<u8>>, _: bool, _: Measure) -> Result<Page> {
            panic!("a cached read must not block")
        }

        fn page_cached(
            &self,
            family: Family,
            range: Range<Vec<u8>>,
            reverse: bool,
            measure: Measure,
        ) -> Result<Option<Page>> {
            self.0.page(family, range, reverse, measure).map(Some)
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
        let view = Covered {
            tables: vec![Arc::new(changes.freeze())],
            below: Arc::new(Cached(below.view().unwrap())),
        };
        let page = view.page_cached(
            Family::Data,
            b"a".to_vec()..b"z".to_vec(),
            false,
            Measure::of(9, 999),
        );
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
    let (model, mut views) = (MemoryEngine::new(usize::MAX), Vec::new());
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
                    view.page(Family::Data, vec![]..vec![1], reverse, Measure::of(items, 9999));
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
            measure: Measure,
        ) -> Result<crate::engine::Page> {
            assert!(self.1.fetch_add(1, Ordering::Relaxed) < 2);
            self.0.page(family, range, reverse, measure)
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
    let view = Covered { tables: tables.collect(), below };
    assert_eq!(view.scan(Family::Data, vec![]..vec![255], false, 3, 999).unwrap().len(), 3);
}
