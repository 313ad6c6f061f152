//! Stores the keys of a backup: through the log of a running partition, or directly in a new data directory.
//!
//! Invariant: a running partition accepts a backup only if it has never been written to, and serves no client until the
//! restore is finished. So restored revisions never replace higher ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvcore_archive::backup::Record;
use kvcore_raft::Apply;
use kvcore_storage::engine::{Batch, Engine, Family, View, keys};
use kvcore_types::coordination::RestoreStep;
use kvcore_types::key_groups::Rules;
use kvcore_types::{
    GroupId, Kind, Outcome, PartitionId, Result, Revision, SessionId, level, limits,
};

use crate::partition::apply::Partition;
use crate::partition::elapsed::Elapsed;
use crate::partition::{key_groups, records};

/// The state of a restore into a running partition.
#[derive(Default)]
pub(in crate::partition) struct Restore {
    /// The stored record: the backup's id, and whether the restore is finished. From feature level 16, a partition that is
    /// created above the revisions of earlier backups has its first revision counter as the id.
    record: Option<(u64, bool)>,
    flag: Arc<AtomicBool>,
}

impl Restore {
    pub(in crate::partition) fn load(&mut self, view: &dyn View, group: GroupId) -> Result<()> {
        let stored = view.get(Family::Meta, &keys::restore(group))?;
        self.set(stored.map(|bytes| records::decode(&bytes)).transpose()?);
        Ok(())
    }

    pub(in crate::partition) fn in_progress(&self) -> bool {
        matches!(self.record, Some((_, false)))
    }

    /// Whether the partition was created with this revision counter, and so has not been written to.
    pub(in crate::partition) fn is_floor(&self, revision: Revision) -> bool {
        self.record == Some((revision, true))
    }

    /// Follows [`in_progress`](Restore::in_progress), for other threads.
    pub(in crate::partition) fn flag(&self) -> Arc<AtomicBool> {
        self.flag.clone()
    }

    fn set(&mut self, record: Option<(u64, bool)>) {
        self.record = record;
        self.flag.store(self.in_progress(), Ordering::Release);
    }
}

impl Partition {
    /// Applies a restore step. The outcome is whether the partition still accepts the backup's keys.
    pub(in crate::partition) fn restore(
        &mut self,
        backup: u64,
        step: &RestoreStep<&[u8]>,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let refused = |kind: Kind| Ok(Outcome::Refused { code: kind.code(), revision: None });
        let record = self.restore.record.filter(|_| !self.restore.is_floor(self.header.revision));
        match (record, step) {
            (_, RestoreStep::Freeze(_) | RestoreStep::Thaw) => {}
            (Some((id, true)), _) if id == backup => return Ok(Outcome::Found(false)),
            (Some((id, false)), _) if id == backup => {}
            (None, RestoreStep::Check | RestoreStep::Begin(_)) if !self.was_written() => {}
            _ => return refused(Kind::Conflict),
        }
        let finished = match *step {
            RestoreStep::Check => return Ok(Outcome::Found(true)),
            RestoreStep::Records(encoded) => {
                let valid = |all: &Vec<Record<'_>>| {
                    all.iter().all(|record| {
                        record.revision <= self.header.revision
                            && self.key_groups.accepts(record.key)
                    })
                };
                let Some(all) = Record::decode_all(encoded).ok().filter(valid) else {
                    return refused(Kind::InvalidArgument);
                };
                all.iter().try_for_each(|record| self.import(record, batch))?;
                return Ok(Outcome::Found(true));
            }
            RestoreStep::Begin(_) if self.key_groups.fence.is_some() => {
                return Ok(Outcome::Contended);
            }
            RestoreStep::Begin(revision) => {
                self.raise_revision(revision);
                false
            }
            RestoreStep::Finish => true,
            RestoreStep::Freeze(prefix) => return self.freeze(prefix, SessionId(backup), batch),
            RestoreStep::Thaw => return self.thaw(SessionId(backup), batch),
        };
        self.restore.set(Some((backup, finished)));
        batch.put(Family::Meta, keys::restore(self.group), records::encode(&(backup, finished))?);
        Ok(Outcome::Found(!finished))
    }

    fn import(&mut self, record: &Record<'_>, batch: &mut Batch) -> Result<()> {
        self.store(record.key, record.value, record.revision, batch)?;
        if record.ttl_ms == 0 {
            return Ok(());
        }
        let ttl = Duration::from_millis(record.ttl_ms);
        self.set_distinct_ttl(record.key, record.revision, ttl, limits::PARTITIONS, batch)
    }
}

/// Writes the keys of a backup into an empty engine. Blocks.
pub struct Importer {
    engine: Arc<dyn Engine>,
    partitions: Vec<Partition>,
    rules: Rules,
}

impl Importer {
    /// The longest that a write waits for the engine's compaction.
    pub const STALL: Duration = Duration::from_secs(120);

    /// Creates the partitions, with their revision counters at `revision`.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub fn new(
        engine: Arc<dyn Engine>,
        partitions: u16,
        revision: Revision,
        rules: Rules,
    ) -> Result<Importer> {
        let mut importer = Importer { engine, partitions: Vec::new(), rules };
        let mut batch = Batch::new();
        for number in 0..partitions {
            let mut partition = Partition::offline(PartitionId(number), importer.engine.clone());
            partition.header.revision = revision;
            partition.expiry.level = level::SUPPORTED;
            let record = key_groups::apply::Record::restored(partitions, importer.rules.clone());
            partition.store_key_groups(record, &mut batch)?;
            partition.store_header(&mut batch)?;
            importer.partitions.push(partition);
        }
        importer.write(&batch).map(|()| importer)
    }

    /// Lets the partitions, which must get no keys, accept an online restore despite their revision counters.
    pub fn keep_unwritten(self, batch: &mut Batch) -> Result<()> {
        for partition in &self.partitions {
            let record = records::encode(&(partition.header.revision, true))?;
            batch.put(Family::Meta, keys::restore(partition.group), record);
        }
        Ok(())
    }

    /// Records the date from which the TTLs of the keys count, so that the time until the first start is downtime.
    pub fn set_date(&self, date_ms: u64, batch: &mut Batch) -> Result<()> {
        let elapsed = Elapsed::dated(date_ms).encode()?;
        for partition in &self.partitions {
            batch.put(Family::Meta, keys::elapsed_time(partition.group), &elapsed);
        }
        Ok(())
    }

    /// Stores keys.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub fn import(&mut self, records: &[Record<'_>]) -> Result<()> {
        let bytes = records.iter().map(|record| record.key.len() + record.value.len() + 16).sum();
        let count = self.partitions.len() as u16;
        let mut batch = Batch::with_capacity(bytes);
        for record in records {
            let number = self.rules.token(record.key).partition(count).0;
            if let Some(partition) = self.partitions.get_mut(usize::from(number)) {
                partition.import(record, &mut batch)?;
            }
        }
        self.write(&batch)?;
        self.partitions.iter_mut().for_each(Partition::written);
        Ok(())
    }

    /// Writes a batch, and waits for the engine if it has to catch up.
    ///
    /// # Errors
    /// As [`Engine::write`].
    pub(crate) fn write(&self, batch: &Batch) -> Result<()> {
        self.engine.write_waiting(batch, Importer::STALL)
    }
}
