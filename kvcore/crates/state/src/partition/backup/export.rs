//! Reads a view of a partition as the blocks of a backup. Blocks on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_archive::backup::{BLOCK_BYTES, Block, Record, Totals};
use kvcore_storage::engine::{
    BULK_BYTES, Batch, Family, Operation, PageLimits, View, keys, overlaid,
};
use kvcore_types::expiry::Fence;
use kvcore_types::key_groups::Rules;
use kvcore_types::transaction::AttemptId;
use kvcore_types::{
    Bug, Change, Error, GroupId, Kind, PartitionId, ReplicaId, Result, Revision, injected, limits,
};
use serde::{Deserialize, Serialize};

use super::apply::Restore;
use super::changes::Changes;
use crate::partition::elapsed::Elapsed;
use crate::partition::expiry::record::{self as expiry, Expires};
use crate::partition::records::{self, Header, split_stored, user_key};
use crate::partition::transactions::apply::{Record as Transaction, revisions};
use crate::partition::{key_groups, split};

/// Maximum keys per block, which bounds memory use for small keys.
const BLOCK_KEYS: usize = 32 * 1024;

// A backup must not displace the cache.
const _: () = assert!(BLOCK_BYTES >= BULK_BYTES);

/// One view of one partition. Cheap to clone.
#[derive(Clone)]
pub struct Export {
    partition: PartitionId,
    pub(super) view: Arc<dyn View>,
    /// The elapsed time from which remaining TTLs are counted.
    pub(super) now: u64,
    /// The part of that time which is downtime, and by which the view has not postponed its locks and claims.
    downtime: u64,
    with_locks: bool,
    /// The source replica, if it is running.
    pub(super) replica: Option<ReplicaId>,
    /// The tokens whose keys are exported.
    tokens: RangeInclusive<u64>,
    /// The rules of the cluster, if the view may be older than some.
    latest_rules: Rules,
    /// For the archive: the replica's changed keys, those of overlaid writes, and the sorted keys of an increment.
    pub(super) tracked: Changes,
    pub(super) overlaid: Arc<[Bytes]>,
    pub(super) selected: Option<Arc<[Bytes]>>,
}

/// The per-partition state needed to make a backup consistent across partitions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Its partition.
    pub partition: PartitionId,
    /// Its revision counter.
    pub revision: Revision,
    /// The transactions with staged writes here.
    pub prepared: Vec<AttemptId>,
    /// The commit records here, each for one participant.
    pub committed: Vec<(AttemptId, PartitionId)>,
}

/// The transactions that committed at their home (coordinating) partition and still have staged writes.
pub fn commits(summaries: &[Summary]) -> BTreeSet<AttemptId> {
    let mut prepared = BTreeSet::new();
    summaries.iter().for_each(|summary| prepared.extend(summary.prepared.iter().copied()));
    let mut commits = BTreeSet::new();
    for (attempt, _) in summaries.iter().flat_map(|summary| &summary.committed) {
        if prepared.contains(attempt) && !injected(Bug::UnresolvedCut) {
            commits.insert(*attempt);
        }
    }
    commits
}

pub(super) fn restoring() -> Error {
    let message = "a backup is being restored into this cluster; wait for that, or run the restore again if it was interrupted";
    Error::new(Kind::Unavailable, message).blocked()
}

impl Export {
    pub(super) fn new(partition: PartitionId, view: Arc<dyn View>, now: u64) -> Export {
        Export {
            partition,
            view,
            now,
            downtime: 0,
            with_locks: false,
            replica: None,
            tokens: 0..=u64::MAX,
            latest_rules: Rules::default(),
            tracked: Changes::default(),
            overlaid: Arc::default(),
            selected: None,
        }
    }

    /// Exports the state of a stopped replica, with the TTLs that remain at a date.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn stopped(partition: PartitionId, view: Arc<dyn View>, now_ms: u64) -> Result<Export> {
        let stored = view.get(Family::Meta, &keys::elapsed_time(GroupId::Partition(partition)))?;
        let elapsed = Elapsed::decode(stored.as_deref())?;
        let downtime = elapsed.downtime_until(now_ms);
        let now = elapsed.micros.saturating_add(downtime);
        Ok(Export { downtime, ..Export::new(partition, view, now) })
    }

    /// Includes locks and elections, whose holders may outlive the cluster.
    #[must_use]
    pub fn with_locks(self) -> Export {
        Export { with_locks: true, ..self }
    }

    /// Restricts the export to keys in a token range.
    #[must_use]
    pub fn restricted(self, tokens: RangeInclusive<u64>) -> Export {
        Export { tokens, ..self }
    }

    /// The highest timestamp of any entry in the view, in Unix milliseconds.
    pub fn log_time_ms(&self) -> Result<u64> {
        Ok(Header::read(self.view.as_ref(), self.group())?.time_ms)
    }

    /// The key group rules in the view.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn rules(&self) -> Result<Rules> {
        Ok(key_groups::apply::Record::read(self.view.as_ref(), self.group())?.rules)
    }

    /// Excludes keys covered by rules newer than the view. Those keys were deleted before the rule was declared.
    #[must_use]
    pub fn with_rules(self, latest_rules: Rules) -> Export {
        Export { latest_rules, ..self }
    }

    /// Its partition.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Whether the view was taken from `replica`.
    pub fn is_of(&self, replica: ReplicaId) -> bool {
        self.replica == Some(replica)
    }

    pub(super) fn group(&self) -> GroupId {
        GroupId::Partition(self.partition)
    }

    /// Reads the revision counter and the unfinished transactions.
    ///
    /// # Errors
    /// `Unavailable` during a restore; `Corruption`, `Internal`.
    pub fn summary(&self) -> Result<Summary> {
        let view = self.view.as_ref();
        let group = self.group();
        let mut restore = Restore::default();
        restore.load(view, group)?;
        if restore.in_progress() {
            return Err(restoring());
        }
        let revision = Header::read(view, group)?.revision;
        let mut summary = Summary { partition: self.partition, revision, ..Summary::default() };
        records::each(view, keys::transaction_range(group), usize::MAX, &mut |item| {
            match Transaction::decode(&item.value)? {
                Transaction::Prepared { attempt, part, .. } if !part.writes.is_empty() => {
                    summary.prepared.push(attempt)
                }
                Transaction::Committed(attempt, participant) => {
                    summary.committed.push((attempt, participant))
                }
                Transaction::Prepared { .. } | Transaction::Floor(_) => {}
            }
            Ok(())
        })?;
        Ok(summary)
    }

    /// Visits the staged writes of a transaction, with their revisions.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn staged(
        &self,
        attempt: AttemptId,
        visit: &mut dyn FnMut(&Change<&[u8]>, Revision),
    ) -> Result<()> {
        if let Some(stored) = self.view.get(Family::Meta, &keys::prepared(self.group(), attempt))?
            && let Transaction::Prepared { first_revision, part, .. } =
                Transaction::decode(&stored)?
        {
            let step = split::apply::Record::read(self.view.as_ref(), self.group())?.step();
            part.writes
                .iter()
                .zip(revisions(first_revision, step))
                .for_each(|(write, revision)| visit(write, revision));
        }
        Ok(())
    }

    /// Overlays the staged writes of these transactions. Their expiries are stored already.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn resolved(self, commits: &[AttemptId]) -> Result<Export> {
        let group = self.group();
        let mut batch = Batch::new();
        for attempt in commits {
            self.staged(*attempt, &mut |write, revision| match write {
                Change::Put { key, value } => {
                    batch.put_pieces(
                        Family::Data,
                        &[&keys::data(group, key)],
                        &[&revision.to_le_bytes(), value],
                    );
                }
                Change::Delete { key } => batch.delete(Family::Data, keys::data(group, key)),
                // A participant stages the sum.
                Change::Add { .. } => {}
            })?;
        }
        if batch.is_empty() {
            return Ok(self);
        }
        let written = batch.operations().filter_map(|operation| match operation {
            Operation::Put { family, key, .. } | Operation::Delete { family, key } => {
                keys::value_or_expiry_of(family, key).map(Bytes::copy_from_slice)
            }
            Operation::DeleteRange { .. } => None,
        });
        Ok(Export { overlaid: written.collect(), view: overlaid(self.view, &batch), ..self })
    }

    /// The block that begins at a key, and where the next one begins if there is one.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn block(&self, start: &[u8]) -> Result<(Block, Option<Bytes>)> {
        let group = self.group();
        let range = keys::data(group, start)..keys::data_range(group).end;
        let page =
            self.view.page(Family::Data, range, false, PageLimits::of(BLOCK_KEYS, BLOCK_BYTES))?;
        let Some(last) = page.items.last() else { return Ok((Block::default(), None)) };
        let next = [&user_key(&last.key)?[..], &[0]].concat();
        let expiries = self.expiries(start, &next)?;
        let rules = self.rules()?;
        let mut encoded = Vec::with_capacity(BLOCK_BYTES);
        let mut totals = Totals::default();
        for item in &page.items {
            let key = user_key(&item.key)?;
            let (revision, value) = split_stored(&item.value)?;
            let deleted = self.latest_rules.find(&key).is_some() && rules.find(&key).is_none();
            if deleted
                || self.tokens != (0..=u64::MAX) && !self.tokens.contains(&rules.token(&key).0)
            {
                continue;
            }
            let expires = expiries.get(&key).and_then(|record| expiry::find(record, revision));
            let Some(record) = self.record(&key, value, revision, expires) else {
                totals.omitted += 1;
                continue;
            };
            record.encode(&mut encoded)?;
            totals.keys += 1;
            totals.bytes += (key.len() + value.len()) as u64;
        }
        Ok((Block::compress(&encoded, totals), page.more.then(|| next.into())))
    }

    /// A key with its remaining TTL; `None` if it is left out.
    pub(super) fn record<'a>(
        &self,
        key: &'a [u8],
        value: &'a [u8],
        revision: Revision,
        expires: Option<Expires>,
    ) -> Option<Record<'a>> {
        let until = |deadline: u64| {
            let left_ms = deadline.saturating_sub(self.now).div_ceil(1000);
            let ttl_ms = left_ms.clamp(1, limits::LONGEST_TTL.as_secs() * 1000);
            Record { key, value, revision, ttl_ms }
        };
        match expires {
            None => Some(Record { key, value, revision, ttl_ms: 0 }),
            // A restored cluster has no leases.
            Some(Expires::With(_)) => None,
            Some(Expires::At(_)) if Fence::is_lock_key(key) && !self.with_locks => None,
            Some(Expires::At(deadline)) if self.downtime > 0 && until(deadline).has_holder() => {
                Some(until(deadline.saturating_add(self.downtime)))
            }
            Some(Expires::At(deadline)) => Some(until(deadline)),
        }
    }

    /// The expiry records of the user keys in a range.
    fn expiries(&self, start: &[u8], end: &[u8]) -> Result<BTreeMap<Bytes, expiry::Record>> {
        let group = self.group();
        let mut found = BTreeMap::new();
        let prefix = keys::expiry(group, &[]).len();
        let range = keys::expiry(group, start)..keys::expiry(group, end);
        records::each(self.view.as_ref(), range, usize::MAX, &mut |item| {
            found.insert(item.key.slice(prefix..), records::decode(&item.value)?);
            Ok(())
        })?;
        Ok(found)
    }
}
