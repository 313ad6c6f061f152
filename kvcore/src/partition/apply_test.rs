use super::*;
use crate::engine::MemoryEngine;
use crate::partition::entry::{FORMAT, WITH_BATCHES, WITH_LEVEL};
use crate::types::{SessionId, limits};

struct Bench {
    engine: Arc<dyn Engine>,
    partition: Partition,
    sequence: u64,
    index: u64,
}

impl Bench {
    fn new() -> Bench {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1 << 30));
        let mut partition = Partition::new(
            PartitionId(1),
            engine.clone(),
            10,
            crate::partition::ReadPools::default().apply,
        );
        partition.load().unwrap();
        Bench { engine, partition, sequence: 0, index: 0 }
    }

    fn command(&mut self, mutation: Mutation) -> Command {
        self.sequence += 1;
        Command {
            owner: Default::default(),
            session: SessionId(1),
            sequence: self.sequence,
            lowest_unanswered: 1,
            not_after_ms: 1_000,
            mutation,
        }
    }

    fn entry(&mut self, time_ms: u64, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let payload = Entry { stamp: None, level: 0, time_ms, commands }.encode().unwrap();
        let mut batch = Batch::default();
        let at = Position { term: 1, index: self.index };
        let reply = self.partition.apply(at, &payload, &mut batch).unwrap();
        self.engine.write(&batch).unwrap();
        self.partition.written();
        match reply {
            Reply::Outcomes(outcomes) => outcomes,
            other => panic!("{other:?}"),
        }
    }

    fn get(&self, key: &str) -> Option<(Bytes, Revision)> {
        let key = keys::data(GroupId::Partition(PartitionId(1)), key.as_bytes());
        self.engine.get(Family::Data, &key).unwrap().map(|bytes| parse_stored(bytes).unwrap())
    }
}

fn put(key: &str, value: &str) -> Mutation {
    Mutation::Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        if_revision: None,
    }
}

/// The same, only if the key has that revision.
fn only_if(revision: Revision, mut mutation: Mutation) -> Mutation {
    match &mut mutation {
        Mutation::Put { if_revision, .. } | Mutation::Delete { if_revision, .. } => {
            *if_revision = Some(revision);
        }
        _ => panic!("only puts and deletes have a condition"),
    }
    mutation
}

fn delete(key: &str) -> Mutation {
    Mutation::Delete { key: Bytes::copy_from_slice(key.as_bytes()), if_revision: None }
}

#[test]
fn revisions_count_mutations_and_deletes_say_what_was_there() {
    let mut bench = Bench::new();
    let commands = [put("a", "1"), put("a", "2"), delete("a"), delete("a"), put("a", "3")]
        .map(|mutation| bench.command(mutation))
        .to_vec();
    let outcomes = bench.entry(0, commands);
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
    assert_eq!(bench.get("a"), Some((Bytes::from_static(b"3"), 4)));
}

#[test]
fn a_condition_that_does_not_hold_changes_nothing_and_says_what_holds() {
    let conflict =
        |revision| Outcome::Refused { code: Kind::Conflict.code(), revision: Some(revision) };
    let mut bench = Bench::new();
    // Whether or not what they are about has been written yet: the first five are one batch.
    let commands = [
        only_if(3, put("a", "never")),
        only_if(0, put("a", "1")),
        only_if(0, put("a", "never")),
        only_if(1, put("a", "2")),
        only_if(1, delete("a")),
    ];
    let commands = commands.map(|mutation| bench.command(mutation)).to_vec();
    let outcomes = bench.entry(0, commands.clone());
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
    assert_eq!(bench.get("a"), Some((Bytes::from_static(b"2"), 2)));
    // A retry is told the same, whatever holds by now.
    assert_eq!(bench.entry(0, commands), outcomes);
    let commands = [
        only_if(1, put("a", "never")),
        only_if(2, delete("a")),
        only_if(2, delete("a")),
        only_if(0, delete("a")),
        put("b", "4"),
    ];
    let commands = commands.map(|mutation| bench.command(mutation)).to_vec();
    assert_eq!(
        bench.entry(0, commands),
        [
            conflict(2),
            Outcome::Deleted { existed: true },
            conflict(0),
            Outcome::Deleted { existed: false },
            // What was refused has not been counted.
            Outcome::Put { revision: 4 },
        ]
    );
    assert_eq!(bench.get("a"), None);
}

#[test]
fn a_command_that_comes_twice_is_applied_once() {
    let mut bench = Bench::new();
    let first = bench.command(put("a", "old"));
    let second = bench.command(put("a", "new"));
    let before = bench.entry(0, vec![first.clone()]);
    bench.entry(0, vec![second]);
    assert_eq!(bench.entry(0, vec![first]), before);
    assert_eq!(bench.get("a"), Some((Bytes::from_static(b"new"), 2)));
}

#[test]
fn a_restarted_replica_goes_on_with_the_same_state() {
    let mut bench = Bench::new();
    let first = bench.command(put("a", "1"));
    bench.entry(500, vec![first.clone()]);
    bench.partition = Partition::new(
        PartitionId(1),
        bench.engine.clone(),
        10,
        crate::partition::ReadPools::default().apply,
    );
    bench.partition.load().unwrap();
    // The answer, the counter and log time have all survived.
    assert_eq!(bench.entry(0, vec![first.clone()]), [Outcome::Put { revision: 1 }]);
    let next = bench.command(put("b", "2"));
    assert_eq!(bench.entry(0, vec![next]), [Outcome::Put { revision: 2 }]);
    let late = Command { not_after_ms: 499, ..bench.command(put("c", "3")) };
    let expired = Outcome::Refused { code: Kind::SessionExpired.code(), revision: Some(500) };
    assert_eq!(bench.entry(0, vec![late]), [expired]);
    assert_eq!(bench.get("c"), None);
}

#[test]
fn a_partition_whose_time_is_years_ahead_says_so_and_serves() {
    const YEARS: u64 = 1 << 40;
    let mut bench = Bench::new();
    let known = bench.command(put("a", "1"));
    assert_eq!(bench.entry(500, vec![known.clone()]), [Outcome::Put { revision: 1 }]);
    // A leader's calendar was wrong once. What was answered before is forgotten, and never taken for new.
    let refused = bench.entry(YEARS, vec![known.clone()]);
    let code = Kind::SessionExpired.code();
    assert_eq!(refused, [Outcome::Refused { code, revision: Some(YEARS) }]);
    assert_eq!(bench.entry(600, vec![known]), refused);
    let new = Command { not_after_ms: YEARS + 1_000, ..bench.command(put("a", "2")) };
    assert_eq!(bench.entry(700, vec![new.clone()]), [Outcome::Put { revision: 2 }]);
    assert_eq!(bench.entry(800, vec![new]), [Outcome::Put { revision: 2 }]);
    // And a client whose own calendar is ahead hears what time it is.
    let early = Command { not_after_ms: 2 * YEARS, ..bench.command(put("a", "3")) };
    let code = Kind::InvalidArgument.code();
    assert_eq!(bench.entry(900, vec![early]), [Outcome::Refused { code, revision: Some(YEARS) }]);
}

#[test]
fn an_entry_of_a_newer_version_stops_the_replica() {
    let mut bench = Bench::new();
    let at = Position { term: 1, index: 1 };
    let newer = Bytes::from_static(&[WITH_LEVEL + 1, 0]);
    let error = bench.partition.apply(at, &newer, &mut Batch::default()).unwrap_err();
    assert_eq!(error.kind(), Kind::Unsupported);
}

#[test]
fn a_batch_is_one_step_and_each_of_its_changes_counts() {
    let mut bench = Bench::new();
    let before = bench.command(put("gone", "soon"));
    bench.entry(1, vec![before]);
    let change = |key: &'static str, value: Option<&'static str>| match value {
        Some(value) => Change::Put { key: key.into(), value: value.into() },
        None => Change::Delete { key: key.into() },
    };
    let changes = vec![
        change("a", Some("1")),
        change("gone", None),
        change("never", None),
        // Of the same key: in their order, each sees what those before it did.
        change("b", Some("2")),
        change("b", None),
        change("b", Some("3")),
    ];
    let batch = bench.command(Mutation::Batch { changes });
    let outcomes = bench.entry(2, vec![batch.clone()]);
    let put = |revision| Outcome::Put { revision };
    let deleted = |existed| Outcome::Deleted { existed };
    let parts = vec![put(2), deleted(true), deleted(false), put(4), deleted(true), put(6)];
    assert_eq!(outcomes, vec![Outcome::Batch { outcomes: parts }]);
    assert_eq!(bench.get("a"), Some(("1".into(), 2)));
    assert_eq!(bench.get("gone"), None);
    assert_eq!(bench.get("b"), Some(("3".into(), 6)));
    // A retry gets the first answer and changes nothing.
    assert_eq!(bench.entry(3, vec![batch]), outcomes);
    assert_eq!(bench.get("b"), Some(("3".into(), 6)));
}

#[test]
fn only_an_entry_with_a_batch_needs_replicas_that_know_batches() {
    let mut bench = Bench::new();
    let (single, batch) =
        (bench.command(put("a", "1")), bench.command(Mutation::Batch { changes: Vec::new() }));
    let first = |commands| {
        Entry { stamp: None, level: 0, time_ms: 1, commands }.encode().unwrap().first().copied()
    };
    assert_eq!(first(vec![single.clone()]), Some(FORMAT));
    assert_eq!(first(vec![single, batch]), Some(WITH_BATCHES));
    let unknown = Entry::decode(&[WITH_BATCHES + 1]).err().unwrap();
    assert_eq!(unknown.kind(), Kind::Unsupported);
}

#[test]
fn what_finds_no_room_for_its_answer_is_not_applied() {
    let mut bench = Bench::new();
    let many = limits::ANSWERS_PER_SESSION;
    for _ in 0..8 {
        let commands = (0..many / 8).map(|_| bench.command(delete("absent"))).collect();
        bench.entry(1, commands);
    }
    let refused = bench.command(put("key", "value"));
    let full = Outcome::Refused { code: Kind::Overloaded.code(), revision: None };
    assert_eq!(bench.entry(1, vec![refused.clone()]), [full]);
    assert_eq!(bench.get("key"), None);
    // It is tried again when there is room, and counts once.
    let next = Command { lowest_unanswered: 9, ..bench.command(delete("absent")) };
    let put = Outcome::Put { revision: 1 };
    let outcomes = bench.entry(1, vec![next, refused.clone(), refused]);
    assert_eq!(outcomes, [Outcome::Deleted { existed: false }, put.clone(), put]);
}

#[test]
fn level_1_sustains_500_new_sessions_a_second_and_recognizes_their_retries() {
    let mut bench = Bench::new();
    let mut second = |level, now: u64, of: u64| {
        let command = |nth| Command {
            owner: Default::default(),
            session: SessionId(of * 500 + nth),
            sequence: 1,
            lowest_unanswered: 1,
            not_after_ms: (of + 305) * 1000,
            mutation: Mutation::Put {
                key: Bytes::from("k"),
                value: Bytes::new(),
                if_revision: None,
            },
        };
        let entry = Entry {
            stamp: None,
            level,
            time_ms: now * 1000,
            commands: (1..=500).map(command).collect(),
        };
        let at = Position { term: 1, index: now };
        let reply = bench.partition.apply(at, &entry.encode().unwrap(), &mut Batch::default());
        let Ok(Reply::Outcomes(mut outcomes)) = reply else { panic!("{reply:?}") };
        outcomes.pop().unwrap()
    };
    for now in 0..310 {
        assert_eq!(second(1, now, now), Outcome::Put { revision: (now + 1) * 500 });
    }
    assert_eq!(second(1, 310, 9), Outcome::Put { revision: 5000 });
    assert_eq!(second(0, 310, 310).into_result().unwrap_err().kind(), Kind::Overloaded);
}

#[test]
fn doubled_limits_admit_more_sessions_than_the_children_of_a_split_could() {
    let mut bench = Bench::new();
    bench.partition = bench.partition.with_limit_doublings(3);
    for session in 1..=40 {
        let command = Command { session: SessionId(session), ..bench.command(put("key", "value")) };
        assert!(matches!(bench.entry(1, vec![command])[..], [Outcome::Put { .. }]));
    }
    let seal = |bench: &mut Bench| {
        bench
            .partition
            .decide_split(crate::types::ReplicaId(9), true, &mut Batch::default())
            .unwrap()
    };
    assert!(matches!(seal(&mut bench), Outcome::Refused { .. }));
    bench.entry(2_000, Vec::new());
    assert_eq!(seal(&mut bench), Outcome::Found(true));
}
