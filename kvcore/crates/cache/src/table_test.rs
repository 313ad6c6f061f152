//! The model check: loom runs a writer and a reader in every interleaving that the memory model allows.

use loom::sync::Arc;
use loom::sync::atomic::{AtomicBool, AtomicU64 as ModelWord, fence};

use super::*;

impl Word for ModelWord {
    fn get(&self) -> u64 {
        self.load(Ordering::Relaxed)
    }

    fn set(&self, value: u64) {
        self.store(value, Ordering::Relaxed);
    }

    fn fence(ordering: Ordering) {
        fence(ordering);
    }
}

/// The ring has room for two records.
const GEOMETRY: Geometry =
    Geometry { sections: 1, witnesses: 0, slots: WAYS, ring_words: 16, largest_record_words: 8 };
const NOW: u64 = 5;
const LEASE: u64 = 10;

type Model<'a> = Table<'a, ModelWord>;

/// Each word of a value, and its revision, tell which write it is from.
fn insert(table: &Model<'_>, key: &str, version: u8) {
    let stored = Some((&[version; 16][..], version.into()));
    table.insert(0, key.as_bytes(), stored, (NOW, u64::MAX)).unwrap();
}

fn version(stored: Stored) -> u8 {
    let (value, revision) = stored.unwrap();
    assert_eq!(value[..], [revision as u8; 16], "the value is torn");
    revision as u8
}

fn get(table: &Model<'_>, wanted: Level) -> Option<u8> {
    table.get(b"a", wanted, || Some(NOW)).map(|hit| version(hit.stored))
}

/// The key `a` has version 1 at first. The reader learns whether the writer had finished when it began.
fn check(prepare: fn(&Model<'_>), write: fn(&Model<'_>), read: fn(&Model<'_>, bool)) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(2);
    model.max_branches = 10_000;
    model.check(move || {
        let words = Vec::from_iter((0..GEOMETRY.words()).map(|_| ModelWord::new(0)));
        let shared = Arc::new((words, AtomicBool::new(false)));
        let table = Table::new(&shared.0, GEOMETRY);
        table.initialize();
        insert(&table, "a", 1);
        prepare(&table);
        let for_reader = shared.clone();
        let reader = loom::thread::spawn(move || {
            let (words, is_written) = &*for_reader;
            read(&Table::new(words, GEOMETRY), is_written.load(Ordering::Acquire));
        });
        write(&table);
        shared.1.store(true, Ordering::Release);
        reader.join().unwrap();
    });
}

fn lease(table: &Model<'_>) {
    table.set_deadline(0, LEASE);
}

#[test]
fn a_replaced_value_is_whole_and_never_stale() {
    check(
        lease,
        |table| {
            table.remove(key_hash(b"a"));
            insert(table, "a", 2);
        },
        |table, is_written| {
            let found = get(table, Level::Lease);
            assert!(!is_written || found == Some(2), "{found:?}");
        },
    );
}

#[test]
fn a_record_that_the_ring_overwrites_is_not_returned() {
    check(
        |table| {
            lease(table);
            insert(table, "b", 7);
        },
        |table| insert(table, "c", 9),
        |table, is_written| {
            let found = get(table, Level::Lease);
            assert!(found.is_none() || found == Some(1) && !is_written, "{found:?}");
        },
    );
}

#[test]
fn a_renewal_does_not_revive_a_value_that_was_removed_during_the_lapse() {
    check(
        |_| {},
        |table| {
            table.remove(key_hash(b"a"));
            lease(table);
        },
        |table, _| assert_eq!(get(table, Level::Lease), None),
    );
}

#[test]
fn a_renewal_does_not_revive_a_cleared_section() {
    check(
        |_| {},
        |table| {
            table.clear(0);
            lease(table);
        },
        |table, _| assert_eq!(get(table, Level::Lease), None),
    );
}

#[test]
fn a_value_stored_under_a_lease_serves_no_linearizable_read() {
    check(
        |table| table.set_deadline(0, u64::MAX),
        |table| {
            table.set_deadline(0, 0);
            table.clear(0);
            lease(table);
            insert(table, "a", 2);
        },
        |table, is_written| {
            let found = get(table, Level::SoleVoter);
            assert!(found.is_none() || found == Some(1) && !is_written, "{found:?}");
        },
    );
}

#[test]
fn many_keys_are_of_one_instant() {
    // After the change, only `b` is read again.
    check(
        lease,
        |table| {
            table.remove(key_hash(b"a"));
            insert(table, "b", 2);
        },
        |table, _| {
            let found = table.get_many(&["a".into(), "b".into()], Level::Lease, || Some(NOW));
            assert_eq!(found, None);
        },
    );
}
