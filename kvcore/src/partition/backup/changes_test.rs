use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::archive::fixtures::{claim, header, read};
use crate::archive::{Archive, Epoch, Position};
use crate::backup::{Record, decompress};
use crate::engine::{Batch, Engine, MemoryEngine};
use crate::partition::apply::Partition;
use crate::partition::entry::Entry as LogEntry;
use crate::partition::fixtures::{self, HERE};
use crate::partition::{Export, Importer};
use crate::raft::Apply;
use crate::types::coordination::{Coordination, RestoreStep};
use crate::types::expiry::{Expiry, LeaseId};
use crate::types::transaction::{AttemptId, Part, Step};
use crate::types::{Change, Command, Mutation, Outcome, PartitionId, level};

struct Fixture {
    engine: Arc<dyn Engine>,
    partition: Partition,
    index: u64,
    micros: u64,
    /// The staged transactions, and whether their home has committed them.
    staged: BTreeMap<AttemptId, bool>,
}

impl Fixture {
    fn on(engine: Arc<dyn Engine>, budget: &ChangeBudget) -> Fixture {
        let partition = fixtures::open(&engine);
        partition.changes.enable(budget.clone());
        Fixture { engine, partition, index: 0, micros: 0, staged: BTreeMap::new() }
    }

    fn new(budget: &ChangeBudget) -> Fixture {
        Fixture::on(Arc::new(MemoryEngine::new(1 << 30)), budget)
    }

    fn run(&mut self, mutation: Mutation) -> Outcome {
        self.index += 1;
        let stamp = mutation.is_timed().then(|| fixtures::stamp(1, self.micros));
        let command =
            Command { lowest_unanswered: self.index, ..fixtures::command(self.index, mutation) };
        let entry =
            LogEntry { stamp, level: level::SUPPORTED, time_ms: 1, commands: vec![command] };
        let mut batch = Batch::new();
        let outcome =
            fixtures::apply(&mut self.partition, self.index, &entry, &mut batch).remove(0);
        self.engine.write(&batch).unwrap();
        self.partition.written();
        outcome
    }

    fn random_step(&mut self, random: &mut StdRng) {
        self.micros += random.random_range(0..3000) * 1000;
        let key = Bytes::from(format!("key {}", random.random_range(0..24)));
        let ttl = Duration::from_secs(random.random_range(1..60));
        let change = match random.random_range(0..4) {
            0 => Change::Delete { key: key.clone() },
            _ => Change::Put {
                key: key.clone(),
                value: vec![b'v'; random.random_range(0..300)].into(),
            },
        };
        let mut part = Part::new([], vec![change]);
        let expiries = [Expiry::Never, Expiry::After(ttl), Expiry::Lease(LeaseId(9)), Expiry::Keep];
        part.expiries.set(0, expiries[random.random_range(0..4)]);
        part.expiries.term = 1;
        match random.random_range(0..9) {
            0..3 => drop(self.run(Mutation::Commit { part, votes: None, priority: None })),
            3 => {
                let ttl = random.random_bool(0.7).then_some(ttl);
                self.run(Mutation::Coordinate(Coordination::SetTtl {
                    key,
                    ttl,
                    if_revision: None,
                }));
            }
            4 => {
                drop(self.run(Mutation::Coordinate(Coordination::Expire {
                    keys: vec![key],
                    ended: None,
                })))
            }
            5 | 6 => {
                let attempt = AttemptId { home: PartitionId(2), index: 0, nonce: self.index };
                if matches!(
                    self.run(Mutation::Prepare { attempt, part }),
                    Outcome::Committed { .. }
                ) {
                    self.staged.insert(attempt, false);
                }
            }
            7 => self.staged.values_mut().take(2).for_each(|committed| *committed = true),
            _ => {
                let steps = self
                    .staged
                    .pop_first()
                    .map(|(attempt, commit)| Step::Resolve { attempt, commit });
                self.run(Mutation::Complete { steps: Vec::from_iter(steps) });
            }
        }
    }

    fn cut(&self) -> Export {
        let commits = Vec::from_iter(self.staged.iter().filter(|it| *it.1).map(|it| *it.0));
        let mut export = Export::new(HERE, self.engine.view().unwrap(), self.micros);
        export.tracked = self.partition.changes.clone();
        export.resolved(&commits).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_base_with_its_increments_equals_a_full_backup_at_the_same_cut() {
    for seed in 0..24 {
        let (mut random, dir) = (StdRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
        let archive = Archive::open(&dir.path().join("archive")).await.unwrap();
        let head = archive.claim(None, claim(1, None), 0).await.unwrap().unwrap();
        let epoch = Epoch::new(archive.clone(), head, false);
        let (mut fixture, mut archived) = (Fixture::new(&ChangeBudget::new(1 << 20)), None);
        for _ in 0..8 {
            (0..random.random_range(0..40)).for_each(|_| fixture.random_step(&mut random));
            let (mut cut, position) =
                (fixture.cut(), Position { index: fixture.index, elapsed: fixture.micros });
            // The partition goes on while the cut is exported.
            (0..random.random_range(0..4)).for_each(|_| fixture.random_step(&mut random));
            let (full, _) = cut.block(&[]).unwrap();
            let mut upload = epoch.upload(archived.is_none());
            let changed = archived.replace(position.index).map(|since| {
                cut.select_changes(since).unwrap();
                cut.changed_block(&[]).unwrap().0
            });
            upload.add(HERE.0, changed.as_ref().unwrap_or(&full)).await.unwrap();
            upload.commit(header(1, 0), [(HERE.0, position)].into(), 0, false).await.unwrap();
            fixture.partition.changes.archived(position.index);

            let encoded = if full.totals.keys == 0 {
                Vec::new()
            } else {
                decompress(&full.compressed).unwrap()
            };
            let owned =
                |it: Record<'_>| (it.key.to_vec(), it.value.to_vec(), it.revision, it.ttl_ms);
            let expected =
                Vec::from_iter(Record::decode_all(&encoded).unwrap().into_iter().map(owned));
            assert_eq!(read(&archive, None).await.unwrap(), expected, "seed {seed}");
        }
    }
}

#[test]
fn an_increment_has_exactly_the_changed_keys_however_dense_they_are() {
    let dense_then_sparse = |n: usize| n < 20 || n.is_multiple_of(100);
    let patterns: [fn(usize) -> bool; 4] =
        [|_| true, |n| n % 3 == 1, |n| n % 50 == 7, dense_then_sparse];
    for is_changed in patterns {
        // The values fill several pages.
        let (mut fixture, name) =
            (Fixture::new(&ChangeBudget::new(1 << 20)), |n| format!("{n:04}"));
        (0..1500).for_each(|n| drop(fixture.run(fixtures::put(&name(n), &"old".repeat(1000)))));
        let (since, mut expected) = (fixture.index, Vec::new());
        for n in (0..1500).filter(|n| is_changed(*n)) {
            let (key, value) = (name(n), name(n).repeat(if n % 7 == 0 { 0 } else { 750 }));
            fixture.run(if value.is_empty() {
                fixtures::delete(&key)
            } else {
                fixtures::put(&key, &value)
            });
            expected.push((key.into_bytes(), value.is_empty(), value.into_bytes()));
        }
        let (mut cut, mut next, mut found) = (fixture.cut(), Some(Bytes::new()), Vec::new());
        assert_eq!(cut.select_changes(since), Some(expected.len()));
        while let Some(start) = next {
            let (block, rest) = cut.changed_block(&start).unwrap();
            let encoded = decompress(&block.compressed).unwrap();
            let records = Record::decode(&encoded, true).unwrap();
            found.extend(
                records.iter().map(|it| (it.key.to_vec(), it.is_tombstone(), it.value.to_vec())),
            );
            next = rest;
        }
        assert!(found == expected);
    }
}

#[test]
fn changes_are_known_only_from_the_index_at_which_tracking_began() {
    let mut fixture = Fixture::new(&ChangeBudget::new(1 << 20));
    let changes = fixture.partition.changes.clone();
    for key in ["a", "b", "a"] {
        fixture.run(fixtures::put(key, "v"));
    }
    fixture.run(fixtures::delete("absent"));
    assert_eq!((changes.after(0).unwrap().len(), changes.after(2).unwrap()), (2, vec!["a".into()]));
    assert!(changes.is_unchanged(3) && !changes.is_unchanged(2));
    changes.archived(2);
    assert_eq!((changes.after(1), changes.after(2).unwrap().len()), (None, 1));
    changes.loaded(9);
    assert!(changes.after(8).is_none() && !changes.is_unchanged(8) && changes.is_unchanged(9));
    assert!(Changes::default().after(0).is_none() && !Changes::default().is_unchanged(0));
}

#[test]
fn replicas_share_a_budget_and_forget_their_changes_beyond_it() {
    let budget = ChangeBudget::new(10 * (KEY_OVERHEAD + 1));
    let [mut one, mut other] = [(); 2].map(|()| Fixture::new(&budget));
    for key in ["0", "1", "2", "3", "4", "5"] {
        one.run(fixtures::put(key, "v"));
        other.run(fixtures::put(key, "v"));
    }
    assert_eq!(one.partition.changes.after(0), None);
    assert_eq!(other.partition.changes.after(0).unwrap().len(), 6);
    drop((one, other));
    assert_eq!(budget.used.load(Ordering::Relaxed), 0);
}

#[test]
fn a_partition_with_a_revision_floor_accepts_a_restore_until_it_is_written() {
    for writes in [false, true] {
        let (engine, mut batch): (Arc<dyn Engine>, _) =
            (Arc::new(MemoryEngine::new(1 << 30)), Batch::new());
        Importer::new(engine.clone(), 2, 500, Default::default())
            .unwrap()
            .keep_unwritten(&mut batch)
            .unwrap();
        engine.write(&batch).unwrap();
        let mut fixture = Fixture::on(engine, &ChangeBudget::new(0));
        if writes {
            assert_eq!(fixture.run(fixtures::put("key", "v")), Outcome::Put { revision: 501 });
        }
        let begun =
            fixture.run(Mutation::Coordinate(Coordination::Restore(7, RestoreStep::Begin(400))));
        assert_eq!(begun == Outcome::Found(true), !writes);
        assert!(fixture.partition.header.revision >= 500);
    }
}
