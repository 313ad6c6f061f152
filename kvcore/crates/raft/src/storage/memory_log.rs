//! A volatile Raft log for in-memory nodes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::wal::{Position, Record, State};
use kvcore_types::{Error, Result};
use parking_lot::Mutex;

/// The size of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// Bytes of its records.
    pub bytes: u64,
    /// The number of entries.
    pub entries: u64,
}

/// One group's log in memory. Cheap to clone; all clones are the same log.
#[derive(Clone, Debug, Default)]
pub struct MemoryLog(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    records: BTreeMap<u64, Record>,
    /// Bytes of the records.
    bytes: u64,
    purged: Option<Position>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
}

/// The approximate size of an entry without its payload.
const ENTRY_OVERHEAD: u64 = 128;

fn record_size(record: &Record) -> u64 {
    ENTRY_OVERHEAD + record.payload.len() as u64
}

impl Inner {
    fn drop_records(&mut self, dropped: BTreeMap<u64, Record>) {
        self.bytes -= dropped.values().map(record_size).sum::<u64>();
    }
}

impl MemoryLog {
    pub(crate) fn state(&self) -> State {
        let inner = self.0.lock();
        let last = inner.records.last_key_value().map(|(_, record)| record.position);
        State {
            purged: inner.purged,
            last: last.or(inner.purged),
            vote: inner.vote.clone(),
            committed: inner.committed.clone(),
        }
    }

    pub(crate) fn append(&self, records: Vec<Record>) -> Result<()> {
        let mut inner = self.0.lock();
        for record in records {
            let last = inner.records.last_key_value().map(|(index, _)| *index);
            let last = last.or(inner.purged.map(|position| position.index));
            if last.is_some_and(|last| record.position.index != last + 1) {
                return Err(Error::internal("log entry indexes must be consecutive")
                    .with("last", last.unwrap_or(0))
                    .with("index", record.position.index));
            }
            inner.bytes += record_size(&record);
            inner.records.insert(record.position.index, record);
        }
        Ok(())
    }

    pub(crate) fn read(&self, range: Range<u64>, limit_bytes: usize) -> Vec<Record> {
        let inner = self.0.lock();
        let mut left = limit_bytes;
        let mut records = Vec::new();
        if range.start >= range.end {
            return records;
        }
        for record in inner.records.range(range).map(|(_, record)| record) {
            let weight = record.payload.len() + 64;
            if !records.is_empty() && weight > left {
                break;
            }
            left = left.saturating_sub(weight);
            records.push(record.clone());
        }
        records
    }

    pub(crate) fn truncate_after(&self, last: Option<Position>) {
        let from = last.map_or(0, |position| position.index + 1);
        let mut inner = self.0.lock();
        let dropped = inner.records.split_off(&from);
        inner.drop_records(dropped);
    }

    pub(crate) fn purge(&self, upto: Position) {
        let mut inner = self.0.lock();
        let kept = inner.records.split_off(&(upto.index + 1));
        let dropped = std::mem::replace(&mut inner.records, kept);
        inner.drop_records(dropped);
        inner.purged = inner.purged.max(Some(upto));
    }

    pub(crate) fn weight(&self) -> Weight {
        let inner = self.0.lock();
        Weight { bytes: inner.bytes, entries: inner.records.len() as u64 }
    }

    /// As [`LogStore::purgeable`](crate::LogStore::purgeable).
    pub(crate) fn purgeable(&self, keep_bytes: u64) -> Option<u64> {
        let inner = self.0.lock();
        let mut kept = 0;
        for (index, record) in inner.records.iter().rev() {
            if kept >= keep_bytes {
                return Some(*index);
            }
            kept += record_size(record);
        }
        None
    }

    pub(crate) fn save_vote(&self, vote: Bytes) {
        self.0.lock().vote = Some(vote);
    }

    pub(crate) fn save_committed(&self, committed: Bytes) {
        self.0.lock().committed = Some(committed);
    }
}
