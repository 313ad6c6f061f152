use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_archive::backup::{Header, Record, decompress};
use kvcore_archive::fixtures::{claim, header, read};
use kvcore_archive::{Archive, Epoch, NextRecord, Position};
use kvcore_raft::Apply;
use kvcore_storage::engine::{Batch, Engine, MemoryEngine};
use kvcore_types::coordination::{Coordination, RestoreStep};
use kvcore_types::expiry::{Expiry, LeaseId};
use kvcore_types::transaction::{AttemptId, Part, Step};
use kvcore_types::{Change, Command, Mutation, Outcome, PartitionId, level};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::partition::apply::Partition;
use crate::partition::entry::Entry as LogEntry;
use crate::partition::fixtures::{self, HERE};
use crate::partition::{Export, Importer};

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
        partition.changes.archived(1, 0);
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
        let commits =
            Vec::from_iter(self.staged.iter().filter(|staged| *staged.1).map(|staged| *staged.0));
        let mut export = Export::new(HERE, self.engine.view().unwrap(), self.micros);
        export.tracked = self.partition.changes.clone();
        export.resolved(&commits).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_base_with_its_increments_equals_a_full_backup_at_the_same_cut() {
    for seed in 0..24 {
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("archive")).unwrap();
        let archive = Archive::open(&dir.path().join("archive")).await.unwrap();
        let head = archive.claim(None, claim(1, None), 0).await.unwrap().unwrap();
        let epoch = Epoch::new(archive.clone(), head, false);
        let mut fixture = Fixture::new(&ChangeBudget::new(1 << 20));
        let mut archived = None;
        for _ in 0..8 {
            (0..random.random_range(0..40)).for_each(|_| fixture.random_step(&mut random));
            let mut cut = fixture.cut();
            let position = Position { index: fixture.index, elapsed: fixture.micros };
            // The partition goes on while the cut is exported.
            (0..random.random_range(0..4)).for_each(|_| fixture.random_step(&mut random));
            let (full, _) = cut.block(&[]).unwrap();
            let mut upload = epoch.upload();
            let changed = archived.replace(position.index).map(|since| {
                cut.select_changes(|_| Some(since)).unwrap();
                cut.changed_block(&[]).unwrap().0
            });
            upload.add(HERE.0, changed.as_ref().unwrap_or(&full)).await.unwrap();
            let header = Header { with_locks: seed % 2 == 0, ..header(1, 0) };
            let mut next = NextRecord::new(header, [(HERE.0, position)].into(), 0);
            let run = Some(upload.finish(&next.header, &next.positions).await.unwrap());
            *(if changed.is_some() { &mut next.increment } else { &mut next.base }) = run;
            epoch.commit(next).await.unwrap();
            fixture.partition.changes.archived(1, position.index);

            let encoded = if full.totals.keys == 0 {
                Vec::new()
            } else {
                decompress(&full.compressed).unwrap()
            };
            let owned = |record: Record<'_>| {
                (record.key.to_vec(), record.value.to_vec(), record.revision, record.ttl_ms)
            };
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
        let mut fixture = Fixture::new(&ChangeBudget::new(1 << 20));
        let name = |n| format!("{n:04}");
        (0..1500).for_each(|n| drop(fixture.run(fixtures::put(&name(n), &"old".repeat(1000)))));
        let since = fixture.index;
        let mut expected = Vec::new();
        for n in (0..1500).filter(|n| is_changed(*n)) {
            let key = name(n);
            let value = name(n).repeat(if n % 7 == 0 { 0 } else { 750 });
            fixture.run(if value.is_empty() {
                fixtures::delete(&key)
            } else {
                fixtures::put(&key, &value)
            });
            expected.push((key.into_bytes(), value.is_empty(), value.into_bytes()));
        }
        let mut cut = fixture.cut();
        let mut next = Some(Bytes::new());
        let mut found = Vec::new();
        assert_eq!(cut.select_changes(|_| Some(since)), Some(expected.len()));
        while let Some(start) = next {
            let (block, rest) = cut.changed_block(&start).unwrap();
            let encoded = decompress(&block.compressed).unwrap();
            let records = Record::decode(&encoded, true).unwrap();
            found.extend(
                records.iter().map(|record| {
                    (record.key.to_vec(), record.is_tombstone(), record.value.to_vec())
                }),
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
    changes.archived(1, 2);
    assert_eq!((changes.after(1), changes.after(2).unwrap().len()), (None, 1));
    changes.loaded(9);
    // The archive's index may be of another history.
    assert!(changes.after(12).is_none() && !changes.is_unchanged(12));
    changes.archived(1, 8);
    assert!(changes.after(8).is_none() && !changes.is_unchanged(8) && changes.is_unchanged(9));
    assert!(Changes::default().after(0).is_none() && !Changes::default().is_unchanged(0));
}

#[test]
fn saved_changes_count_only_without_a_gap_and_for_the_same_record() {
    let budget = ChangeBudget::new(1 << 20);
    let mut fixture = Fixture::new(&budget);
    for key in ["a", "b"] {
        fixture.run(fixtures::put(key, "v"));
    }
    fixture.partition.changes.archived(7, 1);
    for (loaded, record, is_known) in [(3, 7, true), (0, 7, true), (4, 7, false), (3, 8, false)] {
        let next_run = Changes::default();
        next_run.loaded(loaded);
        next_run.enable(budget.clone());
        next_run.restore(fixture.partition.changes.save(3).unwrap());
        assert_eq!(next_run.after(1), None);
        next_run.confirm(record);
        assert_eq!(next_run.after(1), is_known.then(|| vec!["b".into()]));
        assert_eq!(next_run.unrecorded_since().is_none(), is_known);
        assert!(!next_run.is_unchanged(1) && next_run.is_unchanged(2) == is_known);
    }
}

#[test]
fn a_child_knows_its_share_of_the_changes_of_its_parent() {
    let budget = ChangeBudget::new(1 << 20);
    let mut parent = Fixture::new(&budget);
    for key in ["archived", "lower", "upper"] {
        parent.run(fixtures::put(key, "v"));
    }
    parent.partition.changes.archived(7, 1);
    let child = Changes::default();
    child.loaded(1);
    child.enable(budget);
    child.inherit(1, (HERE, &parent.partition.changes), |key| key != b"upper");
    let after = |index| child.after_parent(|partition| (partition == HERE).then_some(index));
    assert_eq!([after(0), after(1)], [None, Some(vec!["lower".into()])]);
    let grandchild = Changes::default();
    grandchild.loaded(1);
    grandchild.inherit(1, (PartitionId(9), &child), |_| true);
    assert_eq!(grandchild.after_parent(|partition| (partition == HERE).then_some(1)), after(1));
    child.archived(8, 2);
    assert_eq!([after(1), child.after(2)], [None, Some(Vec::new())]);
}

#[test]
fn a_child_awaits_a_record_if_its_parent_does() {
    for (archived, awaits) in [(4, true), (5, false)] {
        let [parent, child] = [5, 1].map(|index| {
            let changes = Changes::default();
            changes.loaded(index);
            changes.enable(ChangeBudget::new(1 << 20));
            changes
        });
        parent.archived(7, archived);
        child.inherit(1, (HERE, &parent), |_| true);
        assert_eq!(child.unrecorded_since().is_some(), awaits);
    }
}

#[test]
fn a_stop_reaches_the_node_also_from_a_loaded_state() {
    let budget = ChangeBudget::new(1 << 20);
    let mut fixture = Fixture::new(&budget);
    let signal = fixture.partition.signal.clone();
    let before = signal.changes();
    for number in [3, 2] {
        fixture.run(Mutation::Coordinate(Coordination::Stop(number)));
    }
    assert_eq!((signal.number(), signal.changes()), (3, before));
    fixture.run(fixtures::put("key", "v"));
    assert_eq!(signal.changes(), before + 1);
    assert_eq!(Fixture::on(fixture.engine, &budget).partition.signal.number(), 3);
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
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1 << 30));
        let mut batch = Batch::new();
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
