//! Reads a view of a partition as the blocks of a backup. Blocks on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::apply::Restore;
use super::changes::Changes;
use crate::backup::{BLOCK_BYTES, Block, Record, Totals};
use crate::engine::{BULK_BYTES, Batch, Family, Operation, PageLimits, View, keys, overlaid};
use crate::partition::elapsed::Elapsed;
use crate::partition::expiry::record::{self as expiry, Expires};
use crate::partition::records::{self, Header, split_stored, user_key};
use crate::partition::transactions::apply::{Record as Transaction, revisions};
use crate::partition::{key_groups, split};
use crate::types::expiry::{ELECTIONS, LOCKS};
use crate::types::key_groups::Rules;
use crate::types::transaction::AttemptId;
use crate::types::{
    Bug, Change, Error, GroupId, Kind, PartitionId, ReplicaId, Result, Revision, injected, limits,
};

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
            replica: None,
            tokens: 0..=u64::MAX,
            latest_rules: Rules::default(),
            tracked: Changes::default(),
            overlaid: Arc::default(),
            selected: None,
        }
    }

    /// Exports the state of a stopped replica.
    ///
    /// # Errors
    /// `Corruption`, `Internal`.
    pub fn stopped(partition: PartitionId, view: Arc<dyn View>) -> Result<Export> {
        let stored = view.get(Family::Meta, &keys::elapsed_time(GroupId::Partition(partition)))?;
        Ok(Export::new(partition, view, records::decode_or_default::<Elapsed>(stored)?.micros))
    }

    /// Restricts the export to keys in a token range.
    #[must_use]
    pub fn restricted(self, tokens: RangeInclusive<u64>) -> Export {
        Export { tokens, ..self }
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
        let (view, group, mut restore) = (self.view.as_ref(), self.group(), Restore::default());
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
        let (group, mut batch) = (self.group(), Batch::new());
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
        let (expiries, rules) = (self.expiries(start, &next)?, self.rules()?);
        let (mut encoded, mut totals) = (Vec::with_capacity(BLOCK_BYTES), Totals::default());
        for item in &page.items {
            let (key, (revision, value)) = (user_key(&item.key)?, split_stored(&item.value)?);
            let deleted = self.latest_rules.find(&key).is_some() && rules.find(&key).is_none();
            if deleted
                || self.tokens != (0..=u64::MAX) && !self.tokens.contains(&rules.token(&key).0)
            {
                continue;
            }
            let expires = expiries.get(&key).and_then(|record| expiry::find(record, revision));
            let Some(ttl_ms) = self.remaining_ms(&key, expires) else {
                totals.omitted += 1;
                continue;
            };
            Record { key: &key, value, revision, ttl_ms }.encode(&mut encoded)?;
            totals.keys += 1;
            totals.bytes += (key.len() + value.len()) as u64;
        }
        Ok((Block::compress(&encoded, totals), page.more.then(|| next.into())))
    }

    /// A key's TTL in a backup, which is 0 without one; `None` if a backup leaves it out.
    pub(super) fn remaining_ms(&self, key: &[u8], expires: Option<Expires>) -> Option<u64> {
        match expires {
            None => Some(0),
            Some(Expires::At(deadline))
                if !key.starts_with(LOCKS) && !key.starts_with(ELECTIONS) =>
            {
                let left = deadline.saturating_sub(self.now).div_ceil(1000);
                Some(left.clamp(1, limits::LONGEST_TTL.as_secs() * 1000))
            }
            // Lock and lease holders do not carry over to a restored cluster.
            Some(_) => None,
        }
    }

    /// The expiry records of the user keys in a range.
    fn expiries(&self, start: &[u8], end: &[u8]) -> Result<BTreeMap<Bytes, expiry::Record>> {
        let (group, mut found) = (self.group(), BTreeMap::new());
        let prefix = keys::expiry(group, &[]).len();
        let range = keys::expiry(group, start)..keys::expiry(group, end);
        records::each(self.view.as_ref(), range, usize::MAX, &mut |item| {
            found.insert(item.key.slice(prefix..), records::decode(&item.value)?);
            Ok(())
        })?;
        Ok(found)
    }
}
