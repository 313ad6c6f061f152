use kvcore_storage::engine::MemoryEngine;
use kvcore_types::{SessionId, limits};

use super::*;
use crate::partition::entry::{LEVEL_0, LEVEL_0_WITH_BATCHES, WITH_LEVEL};
use crate::partition::fixtures::{self, delete, put};

struct Fixture {
    engine: Arc<dyn Engine>,
    partition: Partition,
    sequence: u64,
    index: u64,
}

impl Fixture {
    fn new() -> Fixture {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1 << 30));
        Fixture { partition: fixtures::open(&engine), engine, sequence: 0, index: 0 }
    }

    fn command(&mut self, mutation: Mutation) -> Command {
        self.sequence += 1;
        fixtures::command(self.sequence, mutation)
    }

    fn entry(&mut self, time_ms: u64, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry { stamp: None, level: 0, time_ms, commands };
        let mut batch = Batch::default();
        let outcomes = fixtures::apply(&mut self.partition, self.index, &entry, &mut batch);
        self.engine.write(&batch).unwrap();
        self.partition.written();
        outcomes
    }

    fn get(&self, key: &str) -> Option<(Bytes, Revision)> {
        fixtures::get(&self.engine, key)
    }
}

/// Makes a mutation conditional on the key's revision.
fn only_if(revision: Revision, mut mutation: Mutation) -> Mutation {
    match &mut mutation {
        Mutation::Put { if_revision, .. } | Mutation::Delete { if_revision, .. } => {
            *if_revision = Some(revision);
        }
        _ => panic!("only puts and deletes have a condition"),
    }
    mutation
}

#[test]
fn revisions_count_mutations_and_deletes_report_existence() {
    let mut fixture = Fixture::new();
    let commands = [put("a", "1"), put("a", "2"), delete("a"), delete("a"), put("a", "3")]
        .map(|mutation| fixture.command(mutation))
        .to_vec();
    let outcomes = fixture.entry(0, commands);
    assert_eq!(
        outcomes,
        [
            Outcome::Put { revision: 1 },
            Outcome::Put { revision: 2 },
            Outcome::Deleted { existed: true },
            Outcome::Deleted { existed: false },
            Outcome::Put { revision: 4 },
        ]
    );
    assert_eq!(fixture.get("a"), Some((Bytes::from_static(b"3"), 4)));
}

#[test]
fn failed_condition_changes_nothing_and_returns_current_revision() {
    let conflict =
        |revision| Outcome::Refused { code: Kind::Conflict.code(), revision: Some(revision) };
    let mut fixture = Fixture::new();
    // These five share a batch, so conditions must see unwritten changes.
    let commands = [
        only_if(3, put("a", "never")),
        only_if(0, put("a", "1")),
        only_if(0, put("a", "never")),
        only_if(1, put("a", "2")),
        only_if(1, delete("a")),
    ];
    let commands = commands.map(|mutation| fixture.command(mutation)).to_vec();
    let outcomes = fixture.entry(0, commands.clone());
    assert_eq!(
        outcomes,
        [
            conflict(0),
            Outcome::Put { revision: 1 },
            conflict(1),
            Outcome::Put { revision: 2 },
            conflict(2),
        ]
    );
    assert_eq!(fixture.get("a"), Some((Bytes::from_static(b"2"), 2)));
    // Retries get the cached responses, regardless of the current state.
    assert_eq!(fixture.entry(0, commands), outcomes);
    let commands = [
        only_if(1, put("a", "never")),
        only_if(2, delete("a")),
        only_if(2, delete("a")),
        only_if(0, delete("a")),
        put("b", "4"),
    ];
    let commands = commands.map(|mutation| fixture.command(mutation)).to_vec();
    assert_eq!(
        fixture.entry(0, commands),
        [
            conflict(2),
            Outcome::Deleted { existed: true },
            conflict(0),
            Outcome::Deleted { existed: false },
            // Rejected commands use no revision.
            Outcome::Put { revision: 4 },
        ]
    );
    assert_eq!(fixture.get("a"), None);
}

#[test]
fn duplicate_command_is_applied_once() {
    let mut fixture = Fixture::new();
    let first = fixture.command(put("a", "old"));
    let second = fixture.command(put("a", "new"));
    let before = fixture.entry(0, vec![first.clone()]);
    fixture.entry(0, vec![second]);
    assert_eq!(fixture.entry(0, vec![first]), before);
    assert_eq!(fixture.get("a"), Some((Bytes::from_static(b"new"), 2)));
}

#[test]
fn state_survives_a_restart() {
    let mut fixture = Fixture::new();
    let first = fixture.command(put("a", "1"));
    fixture.entry(500, vec![first.clone()]);
    fixture.partition = fixtures::open(&fixture.engine);
    // The cached response, the counter and log time have all survived.
    assert_eq!(fixture.entry(0, vec![first.clone()]), [Outcome::Put { revision: 1 }]);
    let next = fixture.command(put("b", "2"));
    assert_eq!(fixture.entry(0, vec![next]), [Outcome::Put { revision: 2 }]);
    let late = Command { not_after_ms: 499, ..fixture.command(put("c", "3")) };
    let expired = Outcome::Refused { code: Kind::SessionExpired.code(), revision: Some(500) };
    assert_eq!(fixture.entry(0, vec![late]), [expired]);
    assert_eq!(fixture.get("c"), None);
}

#[test]
fn log_time_years_ahead_is_reported_and_writes_continue() {
    const YEARS: u64 = 1 << 40;
    let mut fixture = Fixture::new();
    let known = fixture.command(put("a", "1"));
    assert_eq!(fixture.entry(500, vec![known.clone()]), [Outcome::Put { revision: 1 }]);
    // The leader's wall clock jumps. Cached responses expire, but retries are not reapplied.
    let refused = fixture.entry(YEARS, vec![known.clone()]);
    let code = Kind::SessionExpired.code();
    assert_eq!(refused, [Outcome::Refused { code, revision: Some(YEARS) }]);
    assert_eq!(fixture.entry(600, vec![known]), refused);
    let new = Command { not_after_ms: YEARS + 1_000, ..fixture.command(put("a", "2")) };
    assert_eq!(fixture.entry(700, vec![new.clone()]), [Outcome::Put { revision: 2 }]);
    assert_eq!(fixture.entry(800, vec![new]), [Outcome::Put { revision: 2 }]);
    // A client whose clock is ahead also gets the log time.
    let early = Command { not_after_ms: 2 * YEARS, ..fixture.command(put("a", "3")) };
    let code = Kind::InvalidArgument.code();
    assert_eq!(fixture.entry(900, vec![early]), [Outcome::Refused { code, revision: Some(YEARS) }]);
}

#[test]
fn an_entry_of_a_newer_version_stops_the_replica() {
    let mut fixture = Fixture::new();
    let at = Position { term: 1, index: 1 };
    let newer = Bytes::from_static(&[WITH_LEVEL + 1, 0]);
    let error = fixture.partition.apply(at, &newer, &mut Batch::default()).unwrap_err();
    assert_eq!(error.kind(), Kind::Unsupported);
}

#[test]
fn batch_is_atomic_with_one_revision_per_change() {
    let mut fixture = Fixture::new();
    let before = fixture.command(put("gone", "soon"));
    fixture.entry(1, vec![before]);
    let change = |key: &'static str, value: Option<&'static str>| match value {
        Some(value) => Change::Put { key: key.into(), value: value.into() },
        None => Change::Delete { key: key.into() },
    };
    let changes = vec![
        change("a", Some("1")),
        change("gone", None),
        change("never", None),
        // Changes to the same key apply in order.
        change("b", Some("2")),
        change("b", None),
        change("b", Some("3")),
    ];
    let batch = fixture.command(Mutation::Batch { changes });
    let outcomes = fixture.entry(2, vec![batch.clone()]);
    let put = |revision| Outcome::Put { revision };
    let deleted = |existed| Outcome::Deleted { existed };
    let parts = vec![put(2), deleted(true), deleted(false), put(4), deleted(true), put(6)];
    assert_eq!(outcomes, vec![Outcome::Batch { outcomes: parts }]);
    assert_eq!(fixture.get("a"), Some(("1".into(), 2)));
    assert_eq!(fixture.get("gone"), None);
    assert_eq!(fixture.get("b"), Some(("3".into(), 6)));
    // A retry gets the cached response and changes nothing.
    assert_eq!(fixture.entry(3, vec![batch]), outcomes);
    assert_eq!(fixture.get("b"), Some(("3".into(), 6)));
}

#[test]
fn entries_without_a_level_byte_are_of_level_0() {
    let mut fixture = Fixture::new();
    let commands = vec![fixture.command(put("a", "1"))];
    let encoded = Entry { stamp: None, level: 0, time_ms: 7, commands }.encode().unwrap();
    for format in [LEVEL_0, LEVEL_0_WITH_BATCHES] {
        let stored = [&[format], &encoded[2..]].concat();
        let entry = Entry::decode(&stored).unwrap();
        assert_eq!((entry.level, entry.time_ms, entry.commands.len()), (0, 7, 1));
    }
    let unknown = Entry::decode(&[WITH_LEVEL + 1]).err().unwrap();
    assert_eq!(unknown.kind(), Kind::Unsupported);
}

#[test]
fn command_is_rejected_when_response_cache_is_full() {
    let mut fixture = Fixture::new();
    let many = limits::ANSWERS_PER_SESSION;
    for _ in 0..8 {
        let commands = (0..many / 8).map(|_| fixture.command(delete("absent"))).collect();
        fixture.entry(1, commands);
    }
    let refused = fixture.command(put("key", "value"));
    let full = Outcome::Refused { code: Kind::Overloaded.code(), revision: None };
    assert_eq!(fixture.entry(1, vec![refused.clone()]), [full]);
    assert_eq!(fixture.get("key"), None);
    // Once there is space, its retries are applied exactly once.
    let next = Command { lowest_unanswered: 9, ..fixture.command(delete("absent")) };
    let put = Outcome::Put { revision: 1 };
    let outcomes = fixture.entry(1, vec![next, refused.clone(), refused]);
    assert_eq!(outcomes, [Outcome::Deleted { existed: false }, put.clone(), put]);
}

#[test]
fn level_1_sustains_500_new_sessions_a_second_and_recognizes_their_retries() {
    let mut fixture = Fixture::new();
    let mut second = |level, now: u64, started: u64| {
        let command = |nth| Command {
            session: SessionId(started * 500 + nth),
            not_after_ms: (started + 305) * 1000,
            ..fixtures::command(1, put("k", ""))
        };
        let commands = (1..=500).map(command).collect();
        let entry = Entry { stamp: None, level, time_ms: now * 1000, commands };
        fixtures::apply(&mut fixture.partition, now, &entry, &mut Batch::default()).pop().unwrap()
    };
    for now in 0..310 {
        assert_eq!(second(1, now, now), Outcome::Put { revision: (now + 1) * 500 });
    }
    assert_eq!(second(1, 310, 9), Outcome::Put { revision: 5000 });
    assert_eq!(second(0, 310, 310).into_result().unwrap_err().kind(), Kind::Overloaded);
}

#[test]
fn doubled_limits_admit_more_sessions_than_the_children_of_a_split_could() {
    let mut fixture = Fixture::new();
    fixture.partition = fixture.partition.with_limit_doublings(3);
    for session in 1..=40 {
        let command =
            Command { session: SessionId(session), ..fixture.command(put("key", "value")) };
        assert!(matches!(fixture.entry(1, vec![command])[..], [Outcome::Put { .. }]));
    }
    let seal = |fixture: &mut Fixture| {
        fixture
            .partition
            .decide_split(kvcore_types::ReplicaId(9), true, &mut Batch::default())
            .unwrap()
    };
    assert!(matches!(seal(&mut fixture), Outcome::Refused { .. }));
    fixture.entry(2_000, Vec::new());
    assert_eq!(seal(&mut fixture), Outcome::Found(true));
}
