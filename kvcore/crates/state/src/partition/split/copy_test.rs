use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kvcore_raft::Apply;
use kvcore_storage::engine::MemoryEngine;
use kvcore_types::coordination::{Coordination, LeaseStep, RestoreStep};
use kvcore_types::expiry::LeaseId;
use kvcore_types::transaction::{AttemptId, Part, Step};
use kvcore_types::watch::Filter;
use kvcore_types::{Change, Mutation, Outcome, ReplicaId, Token, level};

use super::*;
use crate::partition::apply::Partition;
use crate::partition::entry::Entry;
use crate::partition::{audit, fixtures};

const CHILDREN: [PartitionId; 2] = [PartitionId(1), PartitionId(2)];
/// How long a write waits for a disk engine that is behind.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// One partition of a cluster with one root.
struct Fixture {
    id: PartitionId,
    engine: Arc<dyn Engine>,
    partition: Partition,
    index: u64,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::open(Arc::new(MemoryEngine::new(1 << 30)), PartitionId(0), 0)
    }

    fn open(engine: Arc<dyn Engine>, id: PartitionId, index: u64) -> Fixture {
        let mut partition = Partition::offline(id, engine.clone());
        partition.load().unwrap();
        Fixture { id, engine, partition, index }
    }

    fn run_as(&mut self, sequence: u64, mutation: Mutation) -> Outcome {
        self.index += 1;
        let commands = vec![fixtures::command(sequence, mutation)];
        let stamp = Some(fixtures::stamp(1, self.index));
        let entry = Entry { stamp, level: level::SCALING, time_ms: 0, commands };
        let mut batch = Batch::new();
        let mut outcomes = fixtures::apply(&mut self.partition, self.index, &entry, &mut batch);
        self.engine.write_waiting(&batch, WRITE_TIMEOUT).unwrap();
        self.partition.wrote(&batch);
        self.partition.written();
        outcomes.remove(0)
    }

    fn run(&mut self, mutation: Mutation) -> Outcome {
        self.run_as(self.index + 1, mutation)
    }

    fn coordinate(&mut self, command: Coordination) -> Outcome {
        self.run(Mutation::Coordinate(command))
    }

    fn copier(&self) -> Copier {
        Copier::new(self.engine.clone(), &self.partition.tracker, Layout::new(1), self.id)
    }

    fn step(&self, copier: &mut Copier, limit: usize) -> bool {
        let mut copied = copier.step(limit).unwrap();
        copier.load(&mut copied).unwrap();
        self.engine.write_waiting(&copied.batch, WRITE_TIMEOUT).unwrap();
        copied.complete
    }

    fn split(mut self, mut copier: Copier) -> [Fixture; 2] {
        assert_eq!(self.coordinate(Coordination::Seal(ReplicaId(9))), Outcome::Found(true));
        while !self.step(&mut copier, 32 * 1024) {}
        Layout::new(1)
            .children(self.id)
            .map(|child| Fixture::open(self.engine.clone(), child, self.index))
    }

    fn split_now(self) -> [Fixture; 2] {
        let copier = self.copier();
        self.split(copier)
    }

    /// A partition's stored records, without the group prefix.
    fn stored(&self, id: PartitionId) -> BTreeMap<(Family, Bytes), Bytes> {
        let view = self.engine.view().unwrap();
        let mut all = BTreeMap::new();
        for (family, range) in keys::stored(GroupId::Partition(id)) {
            let pairs = view.scan(family, range, false, usize::MAX, usize::MAX).unwrap();
            all.extend(pairs.into_iter().map(|(key, value)| ((family, key.slice(2..)), value)));
        }
        all
    }

    /// One seeded command of any kind.
    fn change(&mut self, seed: u64) {
        let random = Token::of(&seed.to_le_bytes()).0;
        let key = key(random % 200);
        let lease = LeaseId(random % 16);
        let ttl = Duration::from_secs(1 + random % 7);
        match (random >> 32) % 8 {
            0 => self.run(Mutation::Delete { key, if_revision: None }),
            1 => self.coordinate(Coordination::SetTtl { key, ttl: Some(ttl), if_revision: None }),
            2 => self.coordinate(Coordination::Lease(lease, LeaseStep::Grant(ttl))),
            3 => self.coordinate(Coordination::Lease(lease, LeaseStep::Revoke)),
            _ => self.run(Mutation::Put {
                key,
                value: vec![seed as u8; 40_000].into(),
                if_revision: None,
            }),
        };
    }
}

fn key(number: u64) -> Bytes {
    format!("key {number}").into()
}

fn put(key: Bytes) -> Mutation {
    put_bytes(key, 0)
}

fn put_bytes(key: Bytes, length: usize) -> Mutation {
    Mutation::Put { key, value: vec![7; length].into(), if_revision: None }
}

fn revision(outcome: Outcome) -> u64 {
    let Outcome::Put { revision } = outcome else { panic!("{outcome:?}") };
    revision
}

#[test]
fn a_copy_during_writes_equals_a_copy_after_the_seal() {
    compare_with_a_copy_after_the_seal(Fixture::new(), false);
}

#[test]
#[cfg(feature = "rocksdb")]
fn copy_through_files_equals_a_copy_after_the_seal() {
    use kvcore_storage::engine::{BufferedEngine, DiskEngine, RocksOptions};
    let dir = tempfile::tempdir().unwrap();
    let disk = DiskEngine::open(&dir.path().join("state"), RocksOptions::default()).unwrap();
    let engine = Arc::new(BufferedEngine::new(disk, 4 << 20).unwrap());
    compare_with_a_copy_after_the_seal(Fixture::open(engine, PartitionId(0), 0), true);
    assert_eq!(std::fs::read_dir(dir.path().join("state/import")).unwrap().count(), 0);
}

fn compare_with_a_copy_after_the_seal(mut early: Fixture, through_files: bool) {
    let mut late = Fixture::new();
    for fixture in [&mut early, &mut late] {
        let filter = Filter { exact: false, key: Bytes::from("key 1") };
        fixture.coordinate(Coordination::Subscribe { filter, journal_bytes: 1 << 20 });
        (0..600).for_each(|seed| fixture.change(seed));
    }
    let mut copier = early.copier();
    early.step(&mut copier, 100_000);
    assert!(copier.files.is_none() && (1..=100_000).contains(&copier.bytes));
    early.step(&mut copier, usize::MAX);
    early.step(&mut copier, usize::MAX);
    assert_eq!(copier.files.is_some(), through_files);
    for seed in 600..1200 {
        early.change(seed);
        late.change(seed);
        assert!(seed % 10 != 0 || !early.step(&mut copier, 50_000));
    }
    let [early, _] = early.split(copier);
    let [late, _] = late.split_now();
    assert_eq!(CHILDREN.map(|id| early.stored(id)), CHILDREN.map(|id| late.stored(id)));

    let parent = early.stored(PartitionId(0));
    let halves = CHILDREN.map(|id| early.stored(id));
    let mut journaled = [0; 3];
    for (stored, count) in [&parent, &halves[0], &halves[1]].into_iter().zip(&mut journaled) {
        for ((family, key), value) in stored {
            let holders =
                halves.iter().filter(|half| half.get(&(*family, key.clone())) == Some(value));
            match keys::subject(*family, &[&[0, 0], &key[..]].concat()).unwrap() {
                Subject::Key(_) | Subject::Lease(_) | Subject::KeyInValue => {
                    assert_eq!(
                        (holders.count(), parent.get(&(*family, key.clone()))),
                        (1, Some(value))
                    );
                }
                Subject::Session | Subject::Partition => assert_eq!(holders.count(), 2),
                Subject::Journal => *count += changes(value).unwrap().len(),
                Subject::Decision | Subject::Group => {}
            }
        }
    }
    assert!(journaled[1] > 0 && journaled[2] > 0 && journaled[0] == journaled[1] + journaled[2]);
    let view = early.engine.view().unwrap();
    assert!(CHILDREN.iter().all(|id| audit(view.as_ref(), *id).unwrap().keys > 30));
}

#[test]
fn steps_share_a_read_and_keys_that_change_after_it_get_their_new_values() {
    let mut fixture = Fixture::new();
    (0..100).for_each(|number| _ = fixture.run(put_bytes(key(number), 5000)));
    let mut copier = fixture.copier();
    fixture.step(&mut copier, 10_000);
    let rest = copier.rest.clone();
    for number in (0..100).rev() {
        fixture.run(match number % 2 {
            0 => put_bytes(key(number), 10),
            _ => Mutation::Delete { key: key(number), if_revision: None },
        });
        fixture.step(&mut copier, 1);
        assert!(number < 10 || copier.rest == rest, "the partition was read again");
    }
    let [fixture, _] = fixture.split(copier);
    let data =
        |id| fixture.stored(id).into_iter().filter(|((family, _), _)| *family == Family::Data);
    let copied = BTreeMap::from_iter(CHILDREN.into_iter().flat_map(data));
    assert_eq!(copied.len(), 50);
    assert_eq!(copied, BTreeMap::from_iter(data(PartitionId(0))));
}

#[test]
fn ascending_inserts_cannot_outpace_the_copy() {
    let mut fixture = Fixture::new();
    let mut keys = (0..).map(|n| Bytes::from(format!("log {n:06}")));
    fixture.run(put(Bytes::from("later")));
    fixture.run(put(Bytes::from("user")));
    keys.by_ref().take(200).for_each(|key| _ = fixture.run(put_bytes(key, 10_000)));
    let mut copier = fixture.copier();
    let caught_up = (0..400).any(|_| {
        keys.by_ref().take(5).for_each(|key| _ = fixture.run(put_bytes(key, 10_000)));
        let mut copied = copier.step(32 * 1024).unwrap();
        copier.load(&mut copied).unwrap();
        fixture.engine.write_waiting(&copied.batch, WRITE_TIMEOUT).unwrap();
        assert!(copied.paced_bytes <= 32 * 1024);
        copied.caught_up
    });
    assert!(caught_up);
}

#[test]
fn sealed_partition_is_immutable_and_children_deduplicate_its_retries() {
    let mut parent = Fixture::new();
    let first = parent.run_as(77, put(key(1)));
    let [mut lower, mut upper] = parent.split_now();
    let mut parent = Fixture::open(lower.engine.clone(), PartitionId(0), 100);
    let sealed = parent.stored(PartitionId(0));
    assert_eq!(parent.run(put(key(2))), Outcome::Sealed);
    assert_eq!(parent.coordinate(Coordination::CancelSplit(ReplicaId(9))), Outcome::Sealed);
    assert!(parent.partition.tracker.is_sealed() && parent.stored(PartitionId(0)) == sealed);
    assert_eq!(
        [lower.run_as(77, put(key(1))), upper.run_as(77, put(key(1)))],
        [first.clone(), first]
    );
}

#[test]
fn locks_and_a_cancellation_prevent_the_seal() {
    let mut fixture = Fixture::new();
    let attempt = AttemptId { home: PartitionId(5), index: 1, nonce: 1 };
    let part = Part::new([], vec![Change::Delete { key: key(1) }]);
    fixture.run(Mutation::Prepare { attempt, part });
    assert_eq!(fixture.coordinate(Coordination::Seal(ReplicaId(7))), Outcome::Contended);
    fixture.run(Mutation::Complete { steps: vec![Step::Resolve { attempt, commit: true }] });
    assert_eq!(fixture.coordinate(Coordination::CancelSplit(ReplicaId(8))), Outcome::Found(false));
    let mut fixture = Fixture::open(fixture.engine, fixture.id, fixture.index);
    for cancelled in [7, 8] {
        let refused = fixture.coordinate(Coordination::Seal(ReplicaId(cancelled))).into_result();
        assert_eq!(refused.unwrap_err().kind(), Kind::Conflict);
    }
    fixture.split_now();
}

#[test]
fn revisions_grow_through_splits_and_stay_unique_within_a_root() {
    let mut leaves = vec![(Fixture::new(), 0)];
    let mut seen = BTreeSet::new();
    for round in 0..8 {
        for (leaf, highest) in &mut leaves {
            for _ in 0..=round % 3 {
                let revision = revision(leaf.run(put(key(1))));
                assert!(revision > std::mem::replace(highest, revision) && seen.insert(revision));
            }
        }
        let (parent, highest) = leaves.remove(round % leaves.len());
        leaves.extend(parent.split_now().map(|child| (child, highest)));
    }
}

#[test]
fn children_accept_a_restore_only_if_the_parent_was_never_written() {
    let begin = || Coordination::Restore(1, RestoreStep::Begin(1001));
    let mut revisions = BTreeSet::new();
    for mut leaf in Fixture::new().split_now().into_iter().flat_map(Fixture::split_now) {
        assert_eq!(leaf.coordinate(begin()), Outcome::Found(true));
        leaf.coordinate(Coordination::Restore(1, RestoreStep::Finish));
        revisions.insert(revision(leaf.run(put(key(1)))));
    }
    assert!(revisions.len() == 4 && revisions.first() > Some(&1001));
    let mut written = Fixture::new();
    written.run(put(key(1)));
    for mut leaf in written.split_now() {
        assert!(leaf.coordinate(begin()).into_result().is_err());
    }
}

#[test]
fn a_snapshot_ends_the_copy() {
    let mut fixture = Fixture::new();
    let mut copier = fixture.copier();
    fixture.partition.load().unwrap();
    assert_eq!(copier.step(usize::MAX).err().map(|error| error.kind()), Some(Kind::Unavailable));
}
