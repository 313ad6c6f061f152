use std::sync::atomic::AtomicU32;
use std::time::Instant;

use super::*;
use crate::engine::testing::conformance::{self, PATIENCE};
use crate::engine::{Guarded, Item, Measure, MemoryEngine};

fn memory(table_bytes: usize) -> BufferedEngine<MemoryEngine> {
    BufferedEngine::new(MemoryEngine::new(usize::MAX), table_bytes).unwrap()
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
