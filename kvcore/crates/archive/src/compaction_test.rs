//! A model of a cluster writes an archive, and each state must read back as the model had it.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_types::expiry::LOCKS;
use kvcore_types::{Layout, PartitionId};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::backup::{Block, Record, Totals};
use crate::fixtures::{Contents, claim, header, read};
use crate::{Archive, NextRecord, Position, Positions};

const ROOTS: u16 = 2;

struct Value {
    bytes: Vec<u8>,
    revision: u64,
    /// On the clock of its partition, in milliseconds.
    deadline: Option<u64>,
}

struct Cluster {
    archive: Archive,
    epoch: Epoch,
    id: u128,
    layout: Layout,
    /// The leaves' clocks, in milliseconds. They run at different speeds.
    clocks: BTreeMap<PartitionId, u64>,
    keys: BTreeMap<Vec<u8>, Value>,
    changed: BTreeSet<Vec<u8>>,
    revision: u64,
    /// The time of the last record.
    time_ms: u64,
    /// A base that has been uploaded, and that the epoch is yet to be told of.
    base: Option<Run>,
}

impl Cluster {
    async fn new(archive: Archive) -> Cluster {
        let head = archive.claim(None, claim(1, None), 0).await.unwrap().unwrap();
        Cluster {
            epoch: Epoch::new(archive.clone(), head, false),
            archive,
            id: 1,
            layout: Layout::new(ROOTS),
            clocks: (0..ROOTS).map(|root| (PartitionId(root), 0)).collect(),
            keys: BTreeMap::new(),
            changed: BTreeSet::new(),
            revision: 0,
            time_ms: 0,
            base: None,
        }
    }

    fn next_record(&mut self) -> NextRecord {
        self.time_ms += 1;
        let mut header = Header { with_locks: true, ..header(self.id, self.time_ms) };
        header.settings.partitions = ROOTS;
        let position = |(leaf, ms): (&PartitionId, &u64)| {
            (leaf.0, Position { index: self.time_ms, elapsed: ms * 1000 })
        };
        let positions: Positions = self.clocks.iter().map(position).collect();
        NextRecord::new(header, positions, self.time_ms)
    }

    fn put(&mut self, key: Vec<u8>, bytes: Vec<u8>, ttl_ms: Option<u64>) {
        self.revision += 1;
        let deadline = ttl_ms.map(|ttl_ms| self.clocks[&self.layout.leaf_of(&key)] + ttl_ms);
        self.keys.insert(key.clone(), Value { bytes, revision: self.revision, deadline });
        self.changed.insert(key);
    }

    fn work(&mut self, random: &mut StdRng) {
        self.clocks.values_mut().for_each(|clock| *clock += random.random_range(0..1000));
        for _ in 0..random.random_range(0..4) {
            let number = random.random_range(0..60u8);
            let key = [if number < 10 { LOCKS } else { b"key" }, &[number]].concat();
            let value = (0..random.random_range(0..100)).map(|_| random.random()).collect();
            match random.random_range(0..4) {
                0 => {
                    self.keys.remove(&key);
                    self.changed.insert(key);
                }
                1 => self.put(key, value, None),
                _ => self.put(key, value, Some(random.random_range(1..60_000))),
            }
        }
    }

    fn record<'a>(&'a self, key: &'a [u8]) -> Record<'a> {
        let Some(value) = self.keys.get(key) else { return Record::tombstone(key) };
        let now = self.clocks[&self.layout.leaf_of(key)];
        let ttl_ms = value.deadline.map_or(0, |deadline| deadline.saturating_sub(now).max(1));
        Record { key, value: &value.bytes, revision: value.revision, ttl_ms }
    }

    async fn upload(
        &self,
        mut upload: Upload,
        next: &NextRecord,
        partitions: &BTreeSet<PartitionId>,
        keys: Vec<&Vec<u8>>,
    ) -> Run {
        for leaf in partitions {
            upload.add(leaf.0, &Block::default()).await.unwrap();
            let held = Vec::from_iter(keys.iter().filter(|key| self.layout.holds(*leaf, key)));
            for chunk in held.chunks(3) {
                let mut encoded = Vec::new();
                chunk.iter().for_each(|key| self.record(key).encode(&mut encoded).unwrap());
                let totals = Totals { keys: chunk.len() as u64, ..Totals::default() };
                upload.add(leaf.0, &Block::compress(&encoded, totals)).await.unwrap();
            }
        }
        upload.finish(&next.header, &next.positions).await.unwrap()
    }

    /// Writes a record. The changes of the `unknown` partitions have been forgotten.
    async fn write(&mut self, unknown: BTreeSet<PartitionId>) {
        let mut next = self.next_record();
        let known = &BTreeSet::from_iter(self.layout.leaves()) - &unknown;
        if !unknown.is_empty() {
            let all = self.keys.keys().collect();
            next.base = Some(self.upload(self.epoch.upload(), &next, &unknown, all).await);
        }
        let changed = self.changed.iter().collect();
        next.increment = Some(self.upload(self.epoch.upload(), &next, &known, changed).await);
        self.changed.clear();
        self.epoch.commit(next).await.unwrap();
    }

    /// Call it right after a record.
    async fn begin_base(&mut self) {
        let next = self.next_record();
        let leaves = self.layout.leaves().collect();
        let all = self.keys.keys().collect();
        self.base = Some(self.upload(self.epoch.begin_base(), &next, &leaves, all).await);
    }

    fn split(&mut self, parent: PartitionId) {
        let clock = self.clocks.remove(&parent).unwrap();
        for child in self.layout.children(parent) {
            self.layout.add(child);
            self.clocks.insert(child, clock);
        }
    }

    /// Call it right after a record.
    async fn recover(&mut self, downtime_ms: u64) {
        let records = self.keys.keys().filter_map(|key| self.record(key).aged(downtime_ms));
        let kept = records.map(|Record { key, value, revision, ttl_ms }| {
            let deadline = (ttl_ms > 0).then_some(ttl_ms);
            (key.to_vec(), Value { bytes: value.to_vec(), revision, deadline })
        });
        let keys = kept.collect();
        let head = self.archive.head().await.unwrap().unwrap();
        self.id += 1;
        self.time_ms += 1;
        let claimed = self.archive.claim(Some(&head), claim(self.id, Some(&head)), self.time_ms);
        self.epoch = Epoch::new(self.archive.clone(), claimed.await.unwrap().unwrap(), false);
        self.layout = Layout::new(ROOTS);
        self.clocks = (0..ROOTS).map(|root| (PartitionId(root), 0)).collect();
        self.keys = keys;
        self.base = None;
        let first = self.next_record();
        assert!(self.epoch.inherit(head.point().unwrap(), downtime_ms, first).await.unwrap());
    }

    async fn change_writer(&mut self) {
        let head = self.archive.head().await.unwrap().unwrap();
        self.epoch = Epoch::new(self.archive.clone(), head, false);
        self.base = None;
        assert!(self.epoch.resume().await.unwrap().is_none());
    }

    fn contents(&self) -> Contents {
        let owned = |Record { key, value, revision, ttl_ms }| {
            (Vec::from(key), Vec::from(value), revision, ttl_ms)
        };
        self.keys.keys().map(|key| owned(self.record(key))).collect()
    }

    async fn archived(&self, time_ms: Option<u64>) -> Contents {
        let mut contents = read(&self.archive, time_ms).await.unwrap();
        contents.sort();
        contents
    }

    fn manifest(&self) -> Manifest {
        self.epoch.state.lock().manifest.clone().unwrap()
    }
}

#[tokio::test]
async fn every_state_reads_back_through_splits_gaps_compactions_recoveries_and_retention() {
    let mut merges = 0;
    for seed in 0..6 {
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(Archive::open(dir.path()).await.unwrap()).await;
        cluster.write(cluster.layout.leaves().collect()).await;
        let mut states = BTreeMap::new();
        for round in 0..90 {
            cluster.work(&mut random);
            let leaf = cluster.layout.leaves().choose(&mut random).unwrap();
            let mut unknown = BTreeSet::new();
            match random.random_range(0..16) {
                0 | 1 => cluster.split(leaf),
                2 => unknown.extend([leaf]),
                3 | 4 if cluster.base.is_some() => cluster.epoch.end_base(cluster.base.take()),
                _ => {}
            }
            cluster.write(unknown).await;
            let is_idle = matches!(cluster.epoch.state.lock().background, Background::Idle);
            match random.random_range(0..40) {
                0 if is_idle => cluster.begin_base().await,
                1 | 2 => cluster.recover(random.random_range(0..20_000)).await,
                3 => cluster.change_writer().await,
                _ => assert!(cluster.epoch.merge_increments(dir.path()).await.unwrap().is_none()),
            }
            merges += cluster.manifest().increments.iter().filter(|run| run.merges > 0).count();
            assert_eq!(cluster.archived(None).await, cluster.contents(), "{seed}, {round}");
            states.insert(cluster.time_ms, cluster.contents());

            let (&time_ms, earlier) = states.iter().nth_back(3.min(round)).unwrap();
            cluster.archive.prune(time_ms).await.unwrap();
            assert_eq!(cluster.archived(Some(time_ms)).await, *earlier, "{seed}, {round}");
        }
        assert!(cluster.epoch.audit().await.unwrap().is_none());
    }
    assert!(merges > 0);
}

#[tokio::test]
async fn increments_of_one_key_are_merged_and_cause_no_base() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Archive::open(dir.path()).await.unwrap()).await;
    cluster.write(cluster.layout.leaves().collect()).await;
    for count in 0..300 {
        cluster.put("visits".into(), format!("{count}").into(), None);
        cluster.write(BTreeSet::new()).await;
        if let Some(due) = cluster.epoch.due_compaction() {
            assert_eq!(due, Compaction::Merge);
            cluster.epoch.merge_increments(dir.path()).await.unwrap();
        }
    }
    // 300 is 256, twice 16, and 12.
    assert_eq!(cluster.manifest().increments.len(), 15);
    assert_eq!(cluster.archived(None).await, cluster.contents());
    cluster.archive.prune(u64::MAX).await.unwrap();
    assert_eq!(std::fs::read_dir(dir.path().join("parts")).unwrap().count(), 15);
}

#[tokio::test]
async fn the_replaced_partitions_of_bases_count_towards_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Archive::open(dir.path()).await.unwrap()).await;
    let mut random = StdRng::seed_from_u64(0);
    let mut fill = |cluster: &mut Cluster, keys: u16| {
        for key in 0..keys {
            let value = (0..100).map(|_| random.random()).collect();
            cluster.put(key.to_be_bytes().into(), value, None);
        }
    };
    fill(&mut cluster, 400);
    cluster.write(cluster.layout.leaves().collect()).await;
    cluster.write([PartitionId(0)].into()).await;
    assert_eq!(cluster.epoch.due_compaction(), None);
    // Half of the data is now there twice, and this increment has three quarters.
    fill(&mut cluster, 300);
    cluster.write(BTreeSet::new()).await;
    assert_eq!(cluster.epoch.due_compaction(), Some(Compaction::Base));
}

#[tokio::test]
async fn a_missing_index_or_part_of_a_manifest_makes_the_next_record_a_base() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Archive::open(dir.path()).await.unwrap()).await;
    let mut random = StdRng::seed_from_u64(0);
    (0..20).for_each(|_| cluster.work(&mut random));
    cluster.write(cluster.layout.leaves().collect()).await;
    assert!(cluster.manifest().bases[0].index.is_some());
    let objects = Vec::from_iter(std::fs::read_dir(dir.path().join("parts")).unwrap().flatten());
    for object in objects {
        let intact = std::fs::read(object.path()).unwrap();
        std::fs::remove_file(object.path()).unwrap();
        let found = cluster.epoch.audit_sizes().await.unwrap().unwrap();
        for error in [found, read(&cluster.archive, None).await.unwrap_err()] {
            assert!(error.message().contains(object.file_name().to_str().unwrap()), "{error}");
        }
        assert!(cluster.epoch.previous().is_none());
        std::fs::write(object.path(), intact).unwrap();
        cluster.change_writer().await;
    }
}
