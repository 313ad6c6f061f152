use std::sync::Arc;

use kvcore_raft::Apply;
use kvcore_storage::engine::{Engine, MemoryEngine};
use kvcore_types::coordination::RestoreStep;
use kvcore_types::level;

use super::*;
use crate::partition::entry::Entry;
use crate::partition::fixtures;

const FIRST: u64 = 101;
const SECOND: u64 = 102;
const APPLICATION: u64 = 103;

/// Opens the partition again for each command, so all state must be stored.
struct Store {
    engine: Arc<dyn Engine>,
    index: u64,
}

impl Store {
    fn new() -> Store {
        Store { engine: Arc::new(MemoryEngine::new(1 << 20)), index: 0 }
    }

    fn run(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let stamp = command.mutation.is_timed().then(|| fixtures::stamp(1, self.index));
        let entry = Entry { stamp, level: level::SUPPORTED, time_ms: 1, commands: vec![command] };
        let mut partition = fixtures::open(&self.engine);
        let mut batch = Batch::new();
        let outcome = fixtures::apply(&mut partition, self.index, &entry, &mut batch).remove(0);
        self.engine.write(&batch).unwrap();
        partition.written();
        outcome
    }

    fn step(&mut self, restore: u64, step: RestoreStep) -> Outcome {
        self.run(Command::without_session(Mutation::Coordinate(Coordination::Restore(
            restore, step,
        ))))
    }

    fn freeze(&mut self, restore: u64, prefix: &'static str) -> Outcome {
        self.step(restore, RestoreStep::Freeze(prefix.into()))
    }

    fn put(&mut self, session: u64, key: &str) -> Outcome {
        let command = fixtures::command(self.index + 1, fixtures::put(key, "value"));
        self.run(Command { session: SessionId(session), ..command })
    }

    fn accepts(&mut self, session: u64, key: &str) -> bool {
        matches!(self.put(session, key), Outcome::Put { .. })
    }
}

#[test]
fn only_the_restore_writes_until_it_has_finished() {
    let mut store = Store::new();
    store.freeze(FIRST, "a/");
    assert_eq!(store.put(APPLICATION, "a/1"), Outcome::Frozen(b"a/".to_vec()));
    assert!(store.accepts(APPLICATION, "b/1"));
    assert!(store.accepts(FIRST, "a/1"));
    store.step(FIRST, RestoreStep::Thaw);
    assert!(store.accepts(APPLICATION, "a/1"));
}

#[test]
fn a_late_copy_of_the_first_step_closes_nothing() {
    let mut store = Store::new();
    store.freeze(FIRST, "a/");
    store.step(FIRST, RestoreStep::Thaw);
    store.freeze(FIRST, "a/");
    assert!(store.accepts(APPLICATION, "a/1"));
}

#[test]
fn a_restore_that_was_taken_over_fails_for_good() {
    let mut store = Store::new();
    store.freeze(FIRST, "a/");
    assert_eq!(store.freeze(SECOND, "a/b/"), CONFLICT, "that would leave the rest of a/ mixed");
    assert_eq!(store.freeze(SECOND, "a/"), Outcome::Found(true));
    assert_eq!(store.freeze(FIRST, "a/"), CONFLICT);
    store.step(SECOND, RestoreStep::Thaw);
    assert_eq!(store.put(FIRST, "a/1"), CONFLICT);
    assert_eq!(store.step(FIRST, RestoreStep::Thaw), CONFLICT);
    assert!(store.accepts(APPLICATION, "a/1"));
}
