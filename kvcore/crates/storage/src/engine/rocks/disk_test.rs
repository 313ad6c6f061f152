//! Tests reopening after a failure and salvaging after corruption.

use super::*;
use crate::engine::rocks::tests::{flip_bits, small, state_dir, tables};
use crate::engine::testing::{TIMEOUT, conformance};

/// All keys that begin with that letter.
fn letter(letter: char) -> Ranges {
    let range = |family| (family, vec![letter as u8]..vec![letter as u8 + 1]);
    vec![range(Family::Data), range(Family::Meta)]
}

fn write(engine: &dyn Engine, letter: char, pairs: u32) {
    let mut batch = Batch::new();
    for number in 0..pairs {
        let key = format!("{letter}{number:06}");
        // Incompressible enough to take up blocks of their own.
        let value: Vec<u8> = (0..100_u32).map(|at| (at * number) as u8).collect();
        batch.put(Family::Data, key.clone(), value);
        batch.put(Family::Meta, key, "record");
    }
    engine.write_waiting(&batch, TIMEOUT).unwrap();
}

fn count(engine: &dyn Engine, prefix: char) -> usize {
    let view = engine.view().unwrap();
    let pairs = |(family, range)| view.scan(family, range, false, usize::MAX, usize::MAX);
    letter(prefix).into_iter().map(|part| pairs(part).unwrap().len()).sum()
}

#[test]
fn passes_the_conformance_suite_after_reopen() {
    conformance::suite_on_disk(|dir| {
        let engine = DiskEngine::open(dir, small()).unwrap();
        engine.reopen().unwrap();
        Arc::new(engine)
    });
}

#[test]
fn reopening_keeps_flushed_data() {
    let (_root, dir) = state_dir();
    let engine = DiskEngine::open(&dir, small()).unwrap();
    write(&engine, 'a', 10);
    engine.flush().unwrap();
    engine.reopen().unwrap();
    assert_eq!(count(&engine, 'a'), 20);
    write(&engine, 'b', 10);
    assert_eq!(count(&engine, 'b'), 20);
    assert!(engine.failure().is_none());
    assert!(DiskEngine::open(&dir, small()).is_err(), "the directory is locked");
}

#[test]
fn a_failed_reopen_is_reported_and_can_be_retried() {
    let (root, dir) = state_dir();
    let engine = DiskEngine::open(&dir, small()).unwrap();
    write(&engine, 'a', 10);
    engine.flush().unwrap();
    let current = dir.join("CURRENT");
    let aside = root.path().join("CURRENT");
    fs::rename(&current, &aside).unwrap();
    assert_eq!(engine.reopen().unwrap_err().kind(), Kind::Corruption);
    assert!(engine.failure().is_some());
    assert_eq!(engine.get(Family::Data, b"a000000").unwrap_err().kind(), Kind::Unavailable);
    fs::rename(&aside, &current).unwrap();
    engine.reopen().unwrap();
    assert!(engine.failure().is_none());
    assert_eq!(count(&engine, 'a'), 20);
}

#[test]
fn salvage_keeps_readable_groups_and_reports_corrupt_ones_first() {
    let (_root, dir) = state_dir();
    let engine = DiskEngine::open(&dir, small()).unwrap();
    for letter in ['a', 'b', 'c'] {
        write(&engine, letter, 2000);
    }
    write(&engine, 'x', 1);
    engine.flush().unwrap();
    drop(engine);
    // One block in the middle of the data: it belongs to one of the letters.
    let table = tables(&dir).into_iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    flip_bits(&table, table.metadata().unwrap().len() as usize / 2, 1);

    let engine = DiskEngine::open(&dir, small()).unwrap();
    let groups = [letter('a'), letter('b'), letter('c')];
    let refused = engine.salvage(&groups, &mut |_, _| Err(Error::internal("not now")));
    assert_eq!(refused.unwrap_err().kind(), Kind::Internal);
    assert_eq!(count(&engine, 'x'), 2, "nothing is dropped then");
    let mut corrupt = Vec::new();
    engine
        .salvage(&groups, &mut |number, error| {
            assert_eq!(error.kind(), Kind::Corruption);
            corrupt.push(number);
            Ok(())
        })
        .unwrap();
    assert_eq!(corrupt.len(), 1, "{corrupt:?}");
    for (number, letter) in ['a', 'b', 'c'].into_iter().enumerate() {
        let expected = if corrupt.contains(&number) { 0 } else { 4000 };
        assert_eq!(count(&engine, letter), expected, "{letter}");
    }
    assert_eq!(count(&engine, 'x'), 0, "keys outside all groups are dropped");
    write(&engine, 'd', 10);
    drop(engine);
    assert!(!salvage_path(&dir).exists());
    let engine = DiskEngine::open(&dir, small()).unwrap();
    assert_eq!(count(&engine, 'd'), 20);
    drop(engine);
    // The old database may hold the last copy, so it stays readable until explicitly removed.
    let kept = DiskEngine::open(&quarantine_path(&dir), small()).unwrap();
    assert_eq!(count(&kept, 'x'), 2);
    drop(kept);
    remove_corrupt_database(&dir).unwrap();
    assert!(!quarantine_path(&dir).exists());
    let stopped = RocksEngine::open_read_only(&dir).unwrap();
    for family in [Family::Data, Family::Meta] {
        stopped.check(family).unwrap();
    }
}

#[test]
fn a_copy_that_was_not_finished_is_removed() {
    let (_root, dir) = state_dir();
    fs::create_dir(salvage_path(&dir)).unwrap();
    fs::write(salvage_path(&dir).join("x"), "x").unwrap();
    DiskEngine::open(&dir, small()).unwrap();
    assert!(!salvage_path(&dir).exists());
}
