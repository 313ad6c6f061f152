//! The runs of keys that make up a state of the archive.
//!
//! A *base* has all keys of some partitions, and an *increment* keys that have changed. A key's *owner* is the latest base that
//! covers its token. Its value is that of the latest increment after the owner, and otherwise the owner's. Partition ids stand
//! for fixed ranges of tokens, so runs stay valid when partitions split, and when a recovery joins them again.

use std::collections::BTreeMap;
use std::ops::Range;

use kvcore_types::{Layout, PartitionId};
use serde::{Deserialize, Serialize};

use super::objects::{Id, Part, Positions};
use crate::backup::{Header, Record};

/// This many increments that have been merged equally often are merged into one.
const MERGED_RUNS: usize = 16;
/// The most runs and recoveries of a valid manifest. A base is due long before.
pub(super) const MAX_RUNS: usize = 4096;
const BASE_AFTER_RECOVERIES: usize = 64;
/// Increments of up to this size never cause a base.
const SMALL_BYTES: u64 = 4096;

/// The elapsed time of each partition, in microseconds.
pub(super) type Elapsed = BTreeMap<u16, u64>;

/// All that a state needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The oldest first, in each list.
    pub(super) bases: Vec<Run>,
    pub(super) increments: Vec<Run>,
    pub(super) recoveries: Vec<Recovery>,
    /// The parts from this id on may belong to a run that a later record adds.
    pub(super) uploading: Option<Id>,
}

/// Keys that are sorted by partition and key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    /// The record whose state it shows.
    pub(super) record: Id,
    /// Its partitions, and the times from which its TTLs count, on the clocks of the cluster of `epoch`.
    pub(super) elapsed: Elapsed,
    pub(super) epoch: u64,
    /// How often its keys have been merged.
    pub(super) merges: u8,
    /// The leased keys that a base has left out.
    pub(super) omitted: u64,
    /// A record lists them only if there is no `index`.
    pub(super) parts: Vec<Part>,
    pub(super) index: Option<Index>,
}

/// The object that lists a run's parts, so that the size of a record does not follow that of the store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) name: String,
    pub(super) bytes: u64,
}

/// The end of a cluster whose runs its successor has kept. The successor's clocks begin at 0.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub(super) epoch: u64,
    pub(super) elapsed: Elapsed,
    pub(super) downtime_ms: u64,
}

impl Run {
    /// The increment of a record that changes no key.
    pub(super) fn empty(record: Id) -> Run {
        Run {
            record,
            elapsed: Elapsed::new(),
            epoch: record.epoch,
            merges: 0,
            omitted: 0,
            parts: Vec::new(),
            index: None,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }
}

impl Manifest {
    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.bases.iter().chain(&self.increments)
    }

    pub(super) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.bases.iter_mut().chain(&mut self.increments)
    }

    pub(super) fn base_bytes(&self) -> u64 {
        self.bases.iter().map(Run::bytes).sum()
    }

    pub(super) fn increment_bytes(&self) -> u64 {
        self.increments.iter().map(Run::bytes).sum()
    }

    pub(super) fn omitted(&self) -> u64 {
        self.bases.iter().map(|base| base.omitted).sum()
    }

    /// Whether a new base of all partitions is due, so that a recovery reads at most about twice the data.
    pub(super) fn needs_base(&self, header: &Header) -> bool {
        let current = self.current_base_bytes(header);
        let others = self.base_bytes().saturating_sub(current) + self.increment_bytes();
        others > current.max(SMALL_BYTES)
            || self.recoveries.len() >= BASE_AFTER_RECOVERIES
            || self.runs().count() >= MAX_RUNS / 4
    }

    /// Estimates the bytes of the bases that no later base has replaced, from the shares of the tokens.
    fn current_base_bytes(&self, header: &Header) -> u64 {
        let Owners(owners) = Owners::of(self, header);
        let share = |partition| 1.0 / f64::from(owners.layout.divisor(partition));
        let density = |base: &Run| {
            let covered: f64 = base.elapsed.keys().map(|id| share(PartitionId(*id))).sum();
            base.bytes() as f64 / covered
        };
        let densities = Vec::from_iter(self.bases.iter().map(density));
        let bytes_of = |leaf| {
            let owner = owners.ancestry(leaf).max()?;
            Some(densities.get(usize::from(owner.base))? * share(leaf))
        };
        owners.layout.leaves().filter_map(bytes_of).sum::<f64>().round() as u64
    }

    /// The positions of the increments that are due to be merged.
    pub(super) fn mergeable(&self) -> Option<Range<usize>> {
        let is_uniform = |runs: &[Run]| runs.array_windows().all(|[a, b]| a.merges == b.merges);
        let first = self.increments.windows(MERGED_RUNS).position(is_uniform)?;
        Some(first..first + MERGED_RUNS)
    }

    /// Puts a run in the place of the increments from `first` to its own record, if they are all still needed.
    pub(super) fn add_merged(&mut self, first: Id, merged: Run) {
        let position = |record| self.increments.iter().position(|run| run.record == record);
        if let Some((first, last)) = position(first).zip(position(merged.record)) {
            self.increments.splice(first..=last, [merged]);
        }
    }

    /// Adds a base, and drops what it makes unnecessary.
    pub(super) fn add_base(&mut self, base: Run, header: &Header) {
        let place = self.bases.partition_point(|other| other.record <= base.record);
        self.bases.insert(place, base);
        let owners = Owners::of(self, header);
        let used = Vec::from_iter(owners.0.leaves().filter_map(|all| all.max().copied()));
        let mut places = 0..;
        self.bases.retain(|_| {
            let place = places.next();
            used.iter().any(|owner| Some(owner.base) == place)
        });
        let oldest = self.bases.first().map(|base| base.record);
        self.increments.retain(|run| Some(run.record) > oldest);
        let first_epoch = self.runs().map(|run| run.epoch).min();
        self.recoveries.retain(|recovery| Some(recovery.epoch) >= first_epoch);
    }
}

/// Values that belong to partitions of any width.
struct ByPartition<T> {
    layout: Layout,
    values: BTreeMap<u16, T>,
}

impl<T> ByPartition<T> {
    fn new(values: BTreeMap<u16, T>, header: &Header) -> ByPartition<T> {
        let mut layout = Layout::new(header.settings.partitions);
        layout.rules = header.rules.clone();
        values.keys().for_each(|partition| layout.add(PartitionId(*partition)));
        ByPartition { layout, values }
    }

    /// The values of the partitions that contain a key of `partition`, the narrowest first.
    fn containing(&self, partition: u16, key: &[u8]) -> impl Iterator<Item = &T> {
        let partition = PartitionId(partition);
        self.ancestry(match self.layout.has_split(partition) {
            true => self.layout.descend(partition, self.layout.rules.token(key)),
            false => partition,
        })
    }

    /// The same for each leaf.
    fn leaves(&self) -> impl Iterator<Item = impl Iterator<Item = &T>> {
        self.layout.leaves().map(|leaf| self.ancestry(leaf))
    }

    fn ancestry(&self, partition: PartitionId) -> impl Iterator<Item = &T> {
        self.layout.ancestry(partition).filter_map(|wider| self.values.get(&wider.0))
    }
}

/// One partition of one base. A later base is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    /// The base's position in the manifest.
    pub(super) base: u16,
    pub(super) partition: u16,
    pub(super) record: Id,
}

/// Finds the owners of keys.
pub(super) struct Owners(ByPartition<Owner>);

impl Owners {
    pub(super) fn of(manifest: &Manifest, header: &Header) -> Owners {
        let mut owners = BTreeMap::new();
        for (base, run) in (0..=u16::MAX).zip(&manifest.bases) {
            for &partition in run.elapsed.keys() {
                owners.insert(partition, Owner { base, partition, record: run.record });
            }
        }
        Owners(ByPartition::new(owners, header))
    }

    /// The owner of a key that a run has in `partition`.
    pub(super) fn find(&self, partition: u16, key: &[u8]) -> Option<Owner> {
        self.0.containing(partition, key).max().copied()
    }
}

/// The partitions of one cluster, each with its elapsed time.
type Readings = ByPartition<(u16, u64)>;

/// Counts the TTLs of earlier runs from the time of a state.
pub(super) struct Clocks {
    /// Each with its epoch and its downtime.
    recoveries: Vec<(u64, Readings, u64)>,
    end: Readings,
}

impl Clocks {
    pub(super) fn of(manifest: &Manifest, header: &Header, end: &Positions) -> Clocks {
        let readings = |elapsed: &Elapsed| {
            let values = elapsed.iter().map(|(partition, at)| (*partition, (*partition, *at)));
            Readings::new(values.collect(), header)
        };
        let recoveries = (manifest.recoveries.iter())
            .map(|ended| (ended.epoch, readings(&ended.elapsed), ended.downtime_ms));
        Clocks { recoveries: recoveries.collect(), end: readings(&elapsed_of(end)) }
    }

    /// The partition that has a key of `partition` in the state.
    pub(super) fn last_partition(&self, partition: u16, key: &[u8]) -> Option<u16> {
        self.end.containing(partition, key).next().map(|(last, _)| *last)
    }

    /// A record of a run, with the TTL that it has in the state; a tombstone if a recovery has left it out as expired.
    /// `None` if the time of its partition is unknown.
    pub(super) fn age<'a>(
        &self,
        run: &Run,
        partition: u16,
        mut record: Record<'a>,
    ) -> Option<Record<'a>> {
        if record.ttl_ms == 0 {
            return Some(record);
        }
        let until = |readings: &Readings, then: u64, record: Record<'a>| {
            let (_, now) = readings.containing(partition, record.key).next()?;
            // An overdue key expires at once, as in a backup.
            let passed_ms = now.saturating_sub(then) / 1000;
            Some(Record { ttl_ms: record.ttl_ms.saturating_sub(passed_ms).max(1), ..record })
        };
        let mut then = *run.elapsed.get(&partition)?;
        let later = self.recoveries.iter().filter(|(epoch, ..)| *epoch >= run.epoch);
        for (_, readings, downtime_ms) in later {
            match until(readings, then, record)?.aged(*downtime_ms) {
                Some(recovered) => record = recovered,
                None => return Some(Record::tombstone(record.key)),
            }
            then = 0;
        }
        until(&self.end, then, record)
    }
}

pub(super) fn elapsed_of(positions: &Positions) -> Elapsed {
    positions.iter().map(|(partition, position)| (*partition, position.elapsed)).collect()
}
