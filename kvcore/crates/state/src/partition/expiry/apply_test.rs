use kvcore_raft::Apply;
use kvcore_storage::engine::{Engine, MemoryEngine};
use kvcore_types::coordination::LeaseStep;
use kvcore_types::level::{COORDINATION, DOWNTIME, FeatureLevel, OLDEST};
use kvcore_types::transaction::{AttemptId, Step};
use kvcore_types::watch::Filter;
use kvcore_types::{Command, Mutation, PartitionId};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRng, TestRunner};

use super::*;
use crate::partition::elapsed::Dates;
use crate::partition::entry::Entry;
use crate::partition::fixtures::{self, HERE, delete};
use crate::partition::watch::format::changes;

const GROUP: GroupId = GroupId::Partition(HERE);
const LEASE: LeaseId = LeaseId(9);

struct Fixture {
    engine: Arc<dyn Engine>,
    partition: Partition,
    batch: Batch,
    index: u64,
    seconds: u64,
    /// The term in which stamps are made. Entries are logged in term 1.
    stamped_in: u64,
    /// How often the machine has rebooted, after an hour of downtime each.
    boots: u8,
    level: FeatureLevel,
}

impl Fixture {
    fn new() -> Fixture {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1 << 30));
        let partition = fixtures::open(&engine);
        Fixture {
            engine,
            partition,
            batch: Batch::default(),
            index: 0,
            seconds: 0,
            stamped_in: 1,
            boots: 0,
            level: COORDINATION,
        }
    }

    /// Applies an entry without writing its batch.
    fn stage(&mut self, mutation: Mutation) -> Outcome {
        self.index += 1;
        let mut stamp = fixtures::stamp(self.stamped_in, self.seconds * 1_000_000);
        let started_ms = u64::from(self.boots) * 3_600_000;
        stamp.reading.clock = [self.boots; 8];
        stamp.dates = Some(Dates { started_ms, created_ms: started_ms + self.seconds * 1000 });
        let stamp = mutation.is_timed().then_some(stamp);
        let command =
            Command { lowest_unanswered: self.index, ..fixtures::command(self.index, mutation) };
        let entry = Entry { stamp, level: self.level, time_ms: 1, commands: vec![command] };
        fixtures::apply(&mut self.partition, self.index, &entry, &mut self.batch).pop().unwrap()
    }

    fn write(&mut self) {
        self.engine.write(&std::mem::take(&mut self.batch)).unwrap();
        self.partition.written();
    }

    fn run(&mut self, mutation: Mutation) -> Outcome {
        let outcome = self.stage(mutation);
        self.write();
        outcome
    }

    fn scan(&self, family: Family, range: std::ops::Range<Vec<u8>>) -> Vec<(Bytes, Bytes)> {
        self.engine.view().unwrap().scan(family, range, false, usize::MAX, usize::MAX).unwrap()
    }

    fn has(&self, key: &str) -> bool {
        fixtures::get(&self.engine, key).is_some()
    }

    /// Whether the key survives an expiry at that time.
    fn survives(&mut self, key: &'static str, seconds: u64) -> bool {
        self.seconds = seconds;
        self.run(expire(key, None));
        self.has(key)
    }

    /// The expiry records and their index records.
    fn records(&self) -> usize {
        self.scan(Family::Meta, keys::expiry_range(GROUP).start..keys::lease_range(GROUP).start)
            .len()
    }

    fn journal(&self) -> Vec<(String, bool)> {
        let chunks = self.scan(Family::Meta, keys::journal_from(GROUP, 0));
        let all = chunks.iter().flat_map(|(_, chunk)| changes(chunk).unwrap());
        all.map(|change| (change.key.escape_ascii().to_string(), change.value.is_some())).collect()
    }
}

fn after(seconds: u64) -> Expiry {
    Expiry::After(Duration::from_secs(seconds))
}

fn part(key: &'static str, expiry: Expiry) -> Part {
    let mut part = Part::new([], vec![Change::Put { key: key.into(), value: "v".into() }]);
    part.expiries.set(0, expiry);
    part.expiries.term = 1;
    part
}

fn commit(part: Part) -> Mutation {
    Mutation::Commit { part, votes: None, priority: None }
}

fn put(key: &'static str) -> Mutation {
    fixtures::put(key, "v")
}

fn expire(key: &'static str, ended: Option<LeaseId>) -> Mutation {
    Mutation::Coordinate(Coordination::Expire { keys: vec![key.into()], ended })
}

fn attempt(nonce: u64) -> AttemptId {
    AttemptId { home: PartitionId(2), index: 0, nonce }
}

fn resolve(nonce: u64, commit: bool) -> Mutation {
    Mutation::Complete { steps: vec![Step::Resolve { attempt: attempt(nonce), commit }] }
}

fn filter(prefix: &'static str) -> Filter {
    Filter { exact: false, key: prefix.into() }
}

fn subscribe(prefix: &'static str, journal_bytes: u64) -> Mutation {
    Mutation::Coordinate(Coordination::Subscribe { filter: filter(prefix), journal_bytes })
}

fn lease(step: LeaseStep) -> Mutation {
    Mutation::Coordinate(Coordination::Lease(LEASE, step))
}

#[test]
fn a_key_expires_after_its_ttl_and_leaves_no_record() {
    let mut fixture = Fixture::new();
    fixture.run(commit(part("k", after(10))));
    assert!(fixture.survives("k", 10));
    assert!(!fixture.survives("k", 11));
    assert_eq!(fixture.records(), 0);
}

#[test]
fn a_plain_put_clears_the_ttl() {
    let mut fixture = Fixture::new();
    fixture.run(commit(part("k", after(10))));
    fixture.run(put("k"));
    assert!(fixture.survives("k", 100));
    assert_eq!(fixture.records(), 0);
}

#[test]
fn a_renewal_outlasts_an_expiry_that_was_already_proposed() {
    let mut fixture = Fixture::new();
    fixture.run(commit(part("k", after(10))));
    fixture.seconds = 11;
    let key = "k".into();
    let ttl = Some(Duration::from_secs(10));
    fixture.stage(Mutation::Coordinate(Coordination::SetTtl { key, ttl, if_revision: Some(1) }));
    assert!(fixture.survives("k", 11));
    assert!(!fixture.survives("k", 22));
}

#[test]
fn overwrites_and_deletes_do_not_accumulate_records() {
    let mut fixture = Fixture::new();
    for nonce in 0..20 {
        fixture.run(commit(part("k", Expiry::Lease(LEASE))));
        fixture.run(Mutation::Prepare { attempt: attempt(nonce), part: part("k", after(1000)) });
        fixture.run(resolve(nonce, nonce % 2 == 0));
        assert_eq!(fixture.records(), 3);
    }
    fixture.run(delete("k"));
    assert_eq!(fixture.records(), 0);
}

#[test]
fn a_staged_ttl_counts_only_if_its_transaction_commits() {
    for committed in [false, true] {
        let mut fixture = Fixture::new();
        fixture.run(commit(part("k", after(10))));
        fixture.run(Mutation::Prepare { attempt: attempt(1), part: part("k", after(100)) });
        assert!(fixture.survives("k", 50), "a locked key does not expire");
        fixture.run(resolve(1, committed));
        assert_eq!(fixture.survives("k", 50), committed);
        assert!(!fixture.survives("k", 101));
    }
}

#[test]
fn a_stamp_or_a_lease_check_of_another_term_is_refused() {
    let mut fixture = Fixture::new();
    fixture.run(commit(part("k", after(10))));
    fixture.stamped_in = 0;
    assert!(fixture.survives("k", 100));
    assert_eq!(fixture.run(commit(part("other", after(10)))), Outcome::Contended);
    fixture.stamped_in = 1;
    let mut checked_earlier = part("other", Expiry::Lease(LEASE));
    checked_earlier.expiries.term = 0;
    assert_eq!(fixture.run(commit(checked_earlier)), Outcome::Contended);
}

#[test]
fn ended_lease_cannot_be_renewed_and_stays_until_purged() {
    let mut fixture = Fixture::new();
    let ttl = Duration::from_secs(10);
    fixture.run(lease(LeaseStep::Grant(ttl)));
    fixture.run(lease(LeaseStep::Attach(HERE)));
    fixture.seconds = 11;
    assert_eq!(fixture.run(lease(LeaseStep::Renew)), Outcome::Leased { ttl });
    for step in [LeaseStep::Expire, LeaseStep::Forget] {
        assert_eq!(fixture.run(lease(step)), Outcome::Leased { ttl });
    }
    fixture.seconds = 22;
    for step in [LeaseStep::Expire, LeaseStep::Renew, LeaseStep::Attach(PartitionId(5))] {
        assert_eq!(fixture.run(lease(step)).into_result().unwrap_err().kind(), Kind::NotFound);
    }
    assert_eq!(fixture.partition.expiry.leases.get(LEASE).unwrap().partitions, [HERE].into());
    fixture.run(lease(LeaseStep::Forget));
    assert_eq!(fixture.scan(Family::Meta, keys::lease_range(GROUP)), []);
}

#[test]
fn the_journal_has_only_visible_changes_of_watched_keys() {
    let mut fixture = Fixture::new();
    fixture.run(subscribe("a", 1 << 20));
    fixture.run(put("b"));
    let set = |key: &'static str| Change::Put { key: key.into(), value: "v".into() };
    fixture.run(Mutation::Batch { changes: vec![set("a1"), set("a2"), set("a1")] });
    fixture.run(commit(Part::new([], vec![Change::Delete { key: "absent".into() }])));
    fixture.run(Mutation::Prepare { attempt: attempt(1), part: part("aborted", after(1)) });
    fixture.run(resolve(1, false));
    fixture.run(commit(part("a3", after(1))));
    fixture.survives("a3", 2);
    let expected = [("a2", true), ("a1", true), ("a3", true), ("a3", false)];
    assert_eq!(fixture.journal(), expected.map(|(key, put)| (key.to_owned(), put)));
}

#[test]
fn the_journal_keeps_its_budget_and_is_removed_with_the_last_subscription() {
    let mut fixture = Fixture::new();
    fixture.run(subscribe("", 1000));
    (0..100).for_each(|_| drop(fixture.run(put("k"))));
    assert!((7..=9).contains(&fixture.journal().len()), "{}", fixture.journal().len());
    fixture.run(Mutation::Coordinate(Coordination::Unsubscribe(vec![filter("")])));
    fixture.run(put("k"));
    assert_eq!(fixture.journal(), []);
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let key = prop::sample::select(&["a", "ab", "b"][..]);
    let expiry =
        prop::sample::select(vec![Expiry::Never, after(1), after(5), Expiry::Lease(LEASE)]);
    (0..10, key, expiry, 0..3u64).prop_map(|(kind, key, expiry, number)| match kind {
        0 => put(key),
        1 => delete(key),
        2 => commit(part(key, expiry)),
        3 => Mutation::Prepare { attempt: attempt(number), part: part(key, expiry) },
        4 => resolve(number, expiry != after(1)),
        5 => expire(key, (number == 0).then_some(LEASE)),
        6 => subscribe(key, 500),
        7 => Mutation::Coordinate(Coordination::Unsubscribe(vec![filter(key)])),
        8 => commit(Part::new([], vec![Change::Delete { key: key.into() }])),
        _ => Mutation::Coordinate(Coordination::Acquire {
            key: key.into(),
            value: Bytes::new(),
            ttl: Duration::from_secs(2),
            wait: None,
        }),
    })
}

#[test]
fn replicas_agree_however_they_batch_and_restart() {
    let config = Config { cases: 200, failure_persistence: None, ..Config::default() };
    let mut runner =
        TestRunner::new_with_rng(config.clone(), TestRng::deterministic_rng(config.rng_algorithm));
    let check = |mutations: Vec<Mutation>| {
        let mut batching = Fixture::new();
        let mut restarting = Fixture::new();
        for (seconds, mut mutation) in (0..).zip(mutations) {
            batching.seconds = seconds;
            restarting.seconds = seconds;
            // An attempt prepares at most once.
            if let Mutation::Prepare { attempt, .. } = &mut mutation {
                attempt.nonce += 3 * (seconds / 3);
            }
            if let Mutation::Complete { steps } = &mut mutation
                && let Some(&Step::Resolve { commit, .. }) = steps.first()
            {
                *steps = (0..3 * (seconds / 3))
                    .map(|nonce| Step::Resolve { attempt: attempt(nonce), commit })
                    .collect();
            }
            prop_assert_eq!(batching.stage(mutation.clone()), restarting.run(mutation));
            restarting.partition = fixtures::open(&restarting.engine);
        }
        batching.write();
        for (family, range) in keys::stored(GROUP) {
            prop_assert_eq!(batching.scan(family, range.clone()), restarting.scan(family, range));
        }
        Ok(())
    };
    runner.run(&prop::collection::vec(mutation(), 0..40), check).unwrap();
}

#[test]
fn downtime_ends_ttls_but_neither_locks_nor_leases() {
    for level in [OLDEST, DOWNTIME] {
        let mut fixture = Fixture { level, ..Fixture::new() };
        let lease = |step| Mutation::Coordinate(Coordination::Lease(LEASE, step));
        fixture.run(lease(LeaseStep::Grant(Duration::from_secs(10))));
        fixture.run(commit(part("session", after(10))));
        fixture.run(commit(part("_locks/written", after(10))));
        fixture.stage(commit(part("_elections/pending", after(10))));

        fixture.boots = 1;
        assert_eq!(fixture.survives("session", 0), level == OLDEST);
        for (seconds, is_held) in [(9, true), (11, false)] {
            assert_eq!(fixture.survives("_locks/written", seconds), is_held);
            assert_eq!(fixture.survives("_elections/pending", seconds), is_held);
            let alive = fixture.run(lease(LeaseStep::Expire));
            assert_eq!(matches!(alive, Outcome::Leased { .. }), is_held);
        }
    }
}

#[test]
fn keys_with_one_revision_and_ttl_each_have_an_index_record() {
    let mut fixture = Fixture { level: DOWNTIME, ..Fixture::new() };
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        fixture.partition.store(key.as_bytes(), b"restored", 7, &mut fixture.batch).unwrap();
    }
    for key in keys {
        let ttl = Some(Duration::from_secs(1));
        let set_ttl = Coordination::SetTtl { key: key.into(), ttl, if_revision: None };
        assert_eq!(fixture.run(Mutation::Coordinate(set_ttl)), Outcome::Found(true));
    }
    assert_eq!(fixture.records(), 2 * keys.len());
}
