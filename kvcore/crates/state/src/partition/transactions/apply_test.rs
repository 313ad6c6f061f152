use std::sync::Arc;

use kvcore_raft::Apply;
use kvcore_storage::engine::{Engine, MemoryEngine};
use kvcore_types::Mutation;
use kvcore_types::level;
use kvcore_types::transaction::Check;

use super::*;
use crate::partition::entry::Entry;
use crate::partition::fixtures::{self, HERE, delete, put};

const OTHER: PartitionId = PartitionId(2);

struct Fixture {
    engine: Arc<dyn Engine>,
    partition: Partition,
    index: u64,
    sequence: u64,
}

impl Fixture {
    fn new() -> Fixture {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1 << 30));
        Fixture { partition: fixtures::open(&engine), engine, index: 0, sequence: 0 }
    }

    fn restart(&mut self) {
        self.partition = fixtures::open(&self.engine);
    }

    /// Applies one entry without writing its batch.
    fn stage(&mut self, mutations: Vec<Mutation>, batch: &mut Batch) -> Vec<Outcome> {
        let commands = mutations.into_iter().map(|mutation| {
            self.sequence += 1;
            fixtures::command(self.sequence, mutation)
        });
        let entry = Entry {
            stamp: None,
            level: level::SUPPORTED,
            time_ms: 1,
            commands: commands.collect(),
        };
        self.index += 1;
        fixtures::apply(&mut self.partition, self.index, &entry, batch)
    }

    fn write(&mut self, batch: &Batch) {
        self.engine.write(batch).unwrap();
        self.partition.written();
    }

    /// Applies and writes one entry, and returns its last outcome.
    fn all(&mut self, mutations: Vec<Mutation>) -> Outcome {
        let mut batch = Batch::default();
        let mut outcomes = self.stage(mutations, &mut batch);
        self.write(&batch);
        outcomes.pop().unwrap()
    }

    fn run(&mut self, mutation: Mutation) -> Outcome {
        self.all(vec![mutation])
    }

    /// Runs a mutation under the sequence number of the previous one.
    fn retry(&mut self, mutation: Mutation) -> Outcome {
        self.sequence -= 1;
        self.run(mutation)
    }

    fn get(&self, key: &str) -> Option<(Bytes, Revision)> {
        fixtures::get(&self.engine, key)
    }

    fn inquire(&mut self, attempt: AttemptId) -> bool {
        match self.run(step(Step::Inquire(attempt, OTHER))) {
            Outcome::Decisions { decisions } => decisions[0].2,
            other => panic!("{other:?}"),
        }
    }

    fn records(&self) -> usize {
        let range = keys::transaction_range(GroupId::Partition(HERE));
        self.engine.view().unwrap().scan(Family::Meta, range, false, 99, 1 << 30).unwrap().len()
    }
}

fn attempt(index: u64, nonce: u64) -> AttemptId {
    AttemptId { home: HERE, index, nonce }
}

fn set(key: &'static str) -> Change {
    Change::Put { key: key.into(), value: "staged".into() }
}

fn prepare(nonce: u64, checks: Vec<Check>, writes: Vec<Change>) -> Mutation {
    Mutation::Prepare { attempt: attempt(0, nonce), part: Part::new(checks, writes) }
}

fn step(step: Step) -> Mutation {
    Mutation::Complete { steps: vec![step] }
}

fn resolve(nonce: u64, commit: bool) -> Mutation {
    step(Step::Resolve { attempt: attempt(0, nonce), commit })
}

fn check(checks: Vec<Check>) -> Mutation {
    Mutation::Commit { part: Part::new(checks, Vec::new()), votes: None, priority: None }
}

/// The decision on a transaction that writes one key elsewhere and then `h` here.
fn decide(attempt: AttemptId) -> Mutation {
    let results = vec![Some(Written::Put { revision: 70 }), None];
    let votes = Some(Box::new(Votes::Prepared { attempt, writers: vec![OTHER], results }));
    Mutation::Commit { part: Part::new([], vec![set("h")]), votes, priority: None }
}

fn passed(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Committed { .. })
}

#[test]
fn locks_hold_across_a_restart_until_resolved() {
    let mut fixture = Fixture::new();
    let checks = vec![Check::absent("read"), Check::prefix("range/")];
    assert!(passed(fixture.run(prepare(1, checks.clone(), vec![set("written")]))));
    fixture.restart();
    for blocked in [
        put("read", ""),
        put("range/new", ""),
        delete("written"),
        Mutation::Batch { changes: vec![set("free"), set("written")] },
        Mutation::Increment { key: "read".into(), by: 1 },
        check(vec![Check::absent("written")]),
        check(vec![Check::prefix("w")]),
        prepare(2, vec![], vec![set("range/")]),
    ] {
        assert_eq!(fixture.run(blocked.clone()), Outcome::Contended, "{blocked:?}");
    }
    assert_eq!((fixture.get("written"), fixture.get("free")), (None, None));
    assert!(passed(fixture.run(prepare(3, checks, vec![set("range0")]))), "reads share locks");
    fixture.all(vec![resolve(1, true), resolve(3, false)]);
    assert_eq!(fixture.get("written"), Some(("staged".into(), 1)));
    assert_eq!((fixture.get("range0"), fixture.records()), (None, 0));
    assert_eq!(fixture.run(put("written", "")), Outcome::Put { revision: 3 });
    fixture.run(resolve(1, true));
    assert_eq!(fixture.get("written"), Some((Bytes::new(), 3)), "a repeated step does nothing");
}

#[test]
fn lock_rejection_is_not_cached() {
    let mut fixture = Fixture::new();
    fixture.run(prepare(1, vec![], vec![set("k")]));
    assert_eq!(fixture.run(put("k", "")), Outcome::Contended);
    let sequence = fixture.sequence;
    fixture.run(resolve(1, false));
    fixture.sequence = sequence;
    assert_eq!(fixture.retry(put("k", "")), Outcome::Put { revision: 2 });
}

#[test]
fn readers_see_a_lock_until_its_write_is_in_the_engine() {
    let mut fixture = Fixture::new();
    fixture.run(prepare(1, vec![], vec![set("k")]));
    let locks = fixture.partition.locks.clone();
    let mut batch = Batch::default();
    let outcomes =
        fixture.stage(vec![resolve(1, true), check(vec![Check::revision("k", 1)])], &mut batch);
    assert!(passed(outcomes[1].clone()), "apply sees the release at once");
    assert_eq!(locks.writers(Access::Read(b"k")).len(), 1);
    assert_eq!(locks.if_unlocked(&["k".into()], || ()), None);
    fixture.write(&batch);
    assert!(locks.writers(Access::Read(b"k")).is_empty());
}

#[test]
fn an_attempt_that_was_reported_as_aborted_never_commits() {
    let mut fixture = Fixture::new();
    assert!(!fixture.inquire(attempt(0, 1)));
    fixture.restart();
    assert_eq!(fixture.run(decide(attempt(0, 1))), Outcome::Contended);
    assert_eq!(fixture.get("h"), None);
    fixture.restart();
    let next = fixture.partition.locks.coordinate(HERE, 2).attempt;
    assert!(passed(fixture.retry(decide(next))));
}

#[test]
fn decision_is_per_attempt_and_lasts_until_purged() {
    let mut fixture = Fixture::new();
    let results = vec![Written::Put { revision: 70 }, Written::Put { revision: 1 }];
    let committed = Outcome::Committed { nonce: 1, results };
    assert_eq!(fixture.run(decide(attempt(5, 1))), committed);
    fixture.restart();
    assert_eq!(fixture.retry(decide(attempt(5, 2))), committed);
    let votes = Some(Box::new(Votes::CheckFailed { check: 0, revision: Some(70) }));
    let failed = Mutation::Commit { part: Part::default(), votes, priority: None };
    assert_eq!(fixture.retry(failed), committed, "its own write is no conflict");
    assert!(!fixture.inquire(attempt(5, 2)));
    assert!(fixture.inquire(attempt(5, 1)));
    assert_eq!(fixture.partition.locks.sweep().committed, [(attempt(5, 1), OTHER)]);
    fixture.run(step(Step::Forget(attempt(5, 1), OTHER)));
    fixture.restart();
    assert!(fixture.partition.locks.sweep().committed.is_empty());
}

#[test]
fn a_range_check_sees_stored_keys_and_the_unwritten_batch() {
    let mut fixture = Fixture::new();
    let failed = |check| Outcome::CheckFailed { check, revision: None };
    let empty = || check(vec![Check::prefix("p")]);
    assert_eq!(fixture.all(vec![put("o", ""), put("q", ""), put("p1", ""), empty()]), failed(0));
    assert_eq!(fixture.run(empty()), failed(0));
    assert!(passed(fixture.run(check(vec![Check::prefix("p"), Check::revision("p1", 3)]))));
    assert!(passed(fixture.run(check(vec![Check::range("z", Some("a".into()))]))));
    let range = |start, end: &'static str| Check::range(start, Some(end.into()));
    let overlapping = vec![range("a", "b"), range("c", "p"), range("d", "e"), range("o1", "p2")];
    assert_eq!(fixture.run(check(overlapping.clone())), failed(1));
    assert_eq!(
        fixture.run(check([overlapping, vec![Check::revision("o", 1)]].concat())),
        failed(3)
    );
    // The remaining key comes after more than a page of deleted keys.
    let keys = || (0..100).map(|n| Bytes::from(format!("p0{n}")));
    let puts = keys().map(|key| Change::Put { key, value: Bytes::new() });
    fixture.run(Mutation::Batch { changes: puts.collect() });
    let deletes = Mutation::Batch { changes: keys().map(|key| Change::Delete { key }).collect() };
    assert_eq!(fixture.all(vec![deletes, empty()]), failed(0));
    assert!(passed(fixture.all(vec![delete("p1"), empty()])));
}

#[test]
fn a_full_lock_table_refuses_until_something_resolves() {
    let mut fixture = Fixture::new();
    let large = |key: &'static str| Change::Put {
        key: key.into(),
        value: vec![0; limits::VALUE_BYTES].into(),
    };
    assert!(passed(fixture.run(prepare(1, vec![], vec![large("a"), large("b")]))));
    assert_eq!(fixture.run(prepare(2, vec![], vec![set("c")])), Outcome::Contended);
    assert!(passed(fixture.all(vec![resolve(1, false), prepare(3, vec![], vec![set("c")])])));
}

#[test]
fn increment_accepts_only_decimal_integers_that_fit() {
    let mut fixture = Fixture::new();
    let add = |by| Mutation::Increment { key: "n".into(), by };
    assert_eq!(fixture.all(vec![add(5), add(-7)]), Outcome::Incremented { value: -2, revision: 2 });
    assert_eq!(fixture.retry(add(-7)), Outcome::Incremented { value: -2, revision: 2 });
    for (text, by, expected) in [
        ("", 1, Outcome::NotAnInteger),
        ("+1", 1, Outcome::NotAnInteger),
        ("1.0", 1, Outcome::NotAnInteger),
        ("1\n", 1, Outcome::NotAnInteger),
        ("9223372036854775808", -1, Outcome::NotAnInteger),
        ("9223372036854775807", 1, Outcome::Overflow),
        ("-9223372036854775808", -1, Outcome::Overflow),
    ] {
        assert_eq!(fixture.all(vec![put("n", text), add(by)]), expected, "{text:?}");
        assert_eq!(fixture.run(add(by)), expected, "{text:?}");
        assert_eq!(fixture.get("n").unwrap().0, text);
    }
    fixture.run(add(i64::MAX));
    assert_eq!(fixture.get("n").unwrap().0, "-1");
}
