//! Implements openraft's log storage for one group.
//!
//! Nothing is acknowledged to openraft before the WAL has synced it. Purges do not wait: they use
//! the same queue, so any later append is also synced after them.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use kvcore_runtime::blocking_in_place;
use kvcore_storage::wal::{Log, Position, Record, State};
use kvcore_types::{Bug, Error, Kind, Result, injected};
use openraft::entry::RaftEntry;
use openraft::impls::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use super::fault::Fault;
use super::memory_log::MemoryLog;
pub use super::memory_log::Weight;
use crate::election_backoff::ElectionBackoff;
use crate::group_lock::GroupLock;
use crate::listener::Listener;
use crate::membership;
use crate::types::{Consensus, LeaderId, LogEntry, LogId, Payload, Vote, log_id, position};

/// The most one read of the log returns, so that a lagging follower does not cost a gigabyte.
const READ_BYTES: usize = 4 * 1024 * 1024;
/// The approximate bytes of entries read and applied at a time, at least one entry. Each group's backlog may be
/// as large as its log.
pub(crate) const APPLY_BYTES: usize = 1024 * 1024;

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// A group's log. Cheap to clone; all clones are the same log.
#[derive(Clone)]
pub struct LogStore {
    backend: Backend,
    fault: Fault,
    /// The highest term of a vote that is stored or being stored.
    term: Arc<AtomicU64>,
    backoff: ElectionBackoff,
    listener: Option<Arc<dyn Listener>>,
    /// Held by the writer, so that no other replica writes a vote or an entry concurrently.
    _lock: Option<GroupLock>,
}

#[derive(Clone)]
enum Backend {
    /// The node's shared WAL.
    Disk(Log),
    Memory(MemoryLog),
}

impl LogStore {
    /// A log in the node's shared WAL.
    pub fn disk(log: Log) -> LogStore {
        LogStore::new(Backend::Disk(log))
    }

    /// A volatile log.
    pub fn memory(log: MemoryLog) -> LogStore {
        LogStore::new(Backend::Memory(log))
    }

    fn new(backend: Backend) -> LogStore {
        let fault = Fault::default();
        let backoff = ElectionBackoff::default();
        LogStore { backend, fault, term: Arc::default(), backoff, listener: None, _lock: None }
    }

    /// Sets the listener of the replica that will use this log.
    #[must_use]
    pub fn with_listener(self, listener: Option<Arc<dyn Listener>>) -> LogStore {
        LogStore { listener, ..self }
    }

    pub(crate) fn listener(&self) -> Option<&Arc<dyn Listener>> {
        self.listener.as_ref()
    }

    /// The index of the last entry, or 0.
    pub fn last_index(&self) -> u64 {
        self.state().last.map_or(0, |last| last.index)
    }

    /// Raises [`highest_term`](LogStore::highest_term).
    pub(crate) fn record_vote(&self, vote: &Vote) {
        self.term.fetch_max(vote.leader_id.term, Ordering::SeqCst);
        if let Some(listener) = &self.listener {
            listener.entering(self.highest_term());
        }
    }

    /// No vote or acknowledgement of a higher term has left the replica, because each waits for its vote to be stored.
    pub(crate) fn highest_term(&self) -> u64 {
        self.term.load(Ordering::SeqCst)
    }

    /// The election backoff that follows the syncs of this log's votes.
    pub(crate) fn backoff(&self) -> &ElectionBackoff {
        &self.backoff
    }

    pub(crate) fn with_lock(self, lock: GroupLock) -> LogStore {
        LogStore { _lock: Some(lock), ..self }
    }

    pub(crate) fn fault(&self) -> Fault {
        self.fault.clone()
    }

    pub(crate) fn state(&self) -> State {
        match &self.backend {
            Backend::Disk(log) => log.state(),
            Backend::Memory(log) => log.state(),
        }
    }

    /// The size of the log.
    pub fn weight(&self) -> Weight {
        match &self.backend {
            Backend::Disk(log) => Weight { bytes: log.live_bytes(), entries: log.entries() },
            Backend::Memory(log) => log.weight(),
        }
    }

    /// The highest index, if any, that can be purged while keeping `keep_bytes` of entries.
    pub(crate) fn purgeable(&self, keep_bytes: u64) -> Option<u64> {
        match &self.backend {
            Backend::Disk(log) => log.purgeable(keep_bytes),
            Backend::Memory(log) => log.purgeable(keep_bytes),
        }
    }

    /// The index to purge up to in order to drop the unreadable entries.
    pub(crate) fn unreadable(&self) -> Option<u64> {
        match &self.backend {
            Backend::Disk(log) => log.unreadable(),
            Backend::Memory(_) => None,
        }
    }

    /// Whether nothing was ever written to it.
    pub(crate) fn is_empty(&self) -> bool {
        let state = self.state();
        state.last.is_none() && state.vote.is_none()
    }

    /// Whether it has ever had an entry or a snapshot.
    pub fn has_history(&self) -> bool {
        self.state().last.is_some()
    }

    /// Deletes the log of a removed replica.
    ///
    /// # Errors
    /// As the log's writer: `StorageFull`, `Closed`, `Internal`.
    pub async fn remove(&self) -> Result<()> {
        let Backend::Disk(log) = &self.backend else { return Ok(()) };
        let (done, synced) = synced();
        log.remove(done);
        wait(synced).await
    }

    fn read(&self, from: u64, to: u64, limit_bytes: usize) -> Result<Vec<LogEntry>> {
        let records = match &self.backend {
            Backend::Disk(log) => match log.read_cached(from..to, limit_bytes) {
                Some(records) => records,
                None => blocking_in_place(|| log.read(from..to, limit_bytes))?,
            },
            Backend::Memory(log) => log.read(from..to, limit_bytes),
        };
        records.into_iter().map(entry).collect()
    }

    /// The next entries to apply. If `contiguous`, they must start at `from`, so that none is skipped.
    fn read_batch(&self, from: u64, to: u64, contiguous: bool) -> Result<Vec<LogEntry>> {
        let entries = self.read(from, to, APPLY_BYTES)?;
        match entries.first().map(|entry| entry.log_id.index) {
            Some(found) if contiguous && found != from => Err(purged(from).with("found", found)),
            _ => Ok(entries),
        }
    }

    /// Reads entries lazily, [`APPLY_BYTES`] at a time.
    pub(super) fn entries(
        &self,
        range: impl RangeBounds<u64>,
    ) -> impl Stream<Item = io::Result<LogEntry>> {
        let (first, to) = bounds(&range);
        let batches = stream::try_unfold((self.clone(), first), move |(log, from)| async move {
            let entries = log.read_batch(from, to, from != first);
            let entries = entries.map_err(|error| log.fault.record_io(error))?;
            let Some(last) = entries.last() else { return Ok::<_, io::Error>(None) };
            let next = last.log_id.index + 1;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), (log, next))))
        });
        batches.try_flatten()
    }

    /// Restores the payloads that `entries_stream` left out, reading [`APPLY_BYTES`] at a time.
    pub(super) fn with_payloads<T>(
        self,
        entries: impl Stream<Item = io::Result<(LogEntry, T)>>,
    ) -> impl Stream<Item = io::Result<(LogEntry, T)>> {
        let count = entries.size_hint().1.map_or(u64::MAX, |count| count as u64);
        let mut loaded = Vec::<LogEntry>::new().into_iter();
        entries.map(move |item| {
            let (entry, extra) = item?;
            if !matches!(&entry.payload, EntryPayload::Normal(Payload(bytes)) if bytes.is_empty()) {
                return Ok((entry, extra));
            }
            let index = entry.log_id.index;
            let same = |read: &LogEntry| read.log_id == entry.log_id;
            if let Some(read) = loaded.find(same) {
                return Ok((read, extra));
            }
            let batch = self.read(index, index.saturating_add(count), APPLY_BYTES);
            loaded = batch.map_err(|error| self.fault.record_io(error))?.into_iter();
            Ok((loaded.find(same).ok_or_else(|| self.fault.record_io(purged(index)))?, extra))
        })
    }

    pub(crate) fn vote(&self) -> Result<Option<Vote>> {
        self.state().vote.as_deref().map(decode_vote).transpose()
    }
}

type Synced = tokio::sync::oneshot::Receiver<Result<()>>;

fn synced() -> (kvcore_storage::wal::Done, Synced) {
    let (tx, synced) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result| {
        // The receiver is gone during shutdown.
        drop(tx.send(result));
    });
    (done, synced)
}

async fn wait(synced: Synced) -> Result<()> {
    match synced.await {
        Ok(result) => result,
        Err(_) => Err(Error::new(Kind::Closed, "the log was closed")),
    }
}

/// The callback for writes that are not awaited. A failure poisons the log, so the next append reports it.
fn log_failure(result: Result<()>) {
    if let Err(error) = result {
        tracing::error!(%error, "the log failed");
    }
}

impl RaftLogReader<Consensus> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<LogEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        self.read(from, to, usize::MAX).map_err(|error| self.fault.record_io(error))
    }

    /// The entries to apply, without their payloads. openraft collects this stream, and the backlog may be as large as
    /// the log. The state machine reads the payloads as it needs them: see [`with_payloads`](LogStore::with_payloads).
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<LogEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries(range).map_ok(|mut entry| {
            if let EntryPayload::Normal(Payload(payload)) = &mut entry.payload {
                *payload = Bytes::new();
            }
            entry
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.vote().map_err(|error| self.fault.record_io(error))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        self.read(start, end, READ_BYTES).map_err(|error| self.fault.record_io(error))
    }
}

impl RaftLogStorage<Consensus> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<Consensus>> {
        let state = self.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        // Readers may long outlive the writer, so they do not hold the lock.
        LogStore { _lock: None, ..self.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        // Before the sync, so that this replica confirms no earlier leader once the vote can leave.
        self.record_vote(vote);
        let vote = encode_vote(vote);
        if injected(Bug::ForgottenVote) {
            return Ok(());
        }
        match &self.backend {
            Backend::Disk(log) => {
                let (done, synced) = synced();
                log.save_vote(vote, done);
                self.backoff.sync(wait(synced)).await.map_err(|error| self.fault.record_io(error))
            }
            Backend::Memory(log) => {
                log.save_vote(vote);
                Ok(())
            }
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        // No sync is awaited: a replica that loses this position learns it again from the leader.
        let committed = encode_position(position(&committed));
        match &self.backend {
            Backend::Disk(log) => log.save_committed(committed),
            Backend::Memory(log) => log.save_committed(committed),
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let committed = self.state().committed;
        committed
            .as_deref()
            .map(|bytes| decode_position(bytes).map(log_id))
            .transpose()
            .map_err(|error| self.fault.record_io(error))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Consensus>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Result<Vec<Record>> = entries.into_iter().map(record).collect();
        let records = records.map_err(|error| self.fault.record_io(error))?;
        if let Some(listener) = &self.listener {
            for Record { position, kind, payload } in &records {
                listener.appending(position.index, (*kind == NORMAL).then_some(payload));
            }
        }
        match &self.backend {
            Backend::Disk(log) => {
                let fault = self.fault.clone();
                let done = move |result: Result<()>| {
                    callback.io_completed(result.map_err(|error| fault.record_io(error)));
                };
                log.append(records, Box::new(done));
            }
            Backend::Memory(log) => {
                callback
                    .io_completed(log.append(records).map_err(|error| self.fault.record_io(error)));
            }
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = last.as_ref().map(position);
        match &self.backend {
            Backend::Disk(log) => {
                // A snapshot may be installed next, and its flush must not overtake this.
                let (done, synced) = synced();
                log.truncate_after(last, done);
                wait(synced).await.map_err(|error| self.fault.record_io(error))
            }
            Backend::Memory(log) => {
                log.truncate_after(last);
                Ok(())
            }
        }
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        match &self.backend {
            Backend::Disk(log) => log.purge(position(&upto), Box::new(log_failure)),
            Backend::Memory(log) => log.purge(position(&upto)),
        }
        Ok(())
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

/// Converts a log entry to a WAL record.
pub(crate) fn record(entry: LogEntry) -> Result<Record> {
    let position = position(&entry.log_id());
    let (kind, payload) = match entry.payload {
        EntryPayload::Blank => (BLANK, Bytes::new()),
        EntryPayload::Normal(Payload(bytes)) => (NORMAL, bytes),
        EntryPayload::Membership(membership) => (MEMBERSHIP, membership::encode(&membership)?),
    };
    Ok(Record { position, kind, payload })
}

/// Converts a WAL record to a log entry.
pub(crate) fn entry(record: Record) -> Result<LogEntry> {
    let payload = match record.kind {
        BLANK => EntryPayload::Blank,
        NORMAL => EntryPayload::Normal(Payload(record.payload)),
        MEMBERSHIP => EntryPayload::Membership(membership::decode(&record.payload)?),
        kind => {
            return Err(Error::new(Kind::Corruption, "log entry of an unknown kind")
                .with("kind", kind)
                .with("index", record.position.index));
        }
    };
    Ok(LogEntry { log_id: log_id(record.position), payload })
}

pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    let mut bytes = BytesMut::with_capacity(17);
    bytes.put_u64_le(vote.leader_id.term);
    bytes.put_u64_le(vote.leader_id.voted_for);
    bytes.put_u8(u8::from(vote.committed));
    bytes.freeze()
}

pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote> {
    let (term, rest) = split_u64(bytes)?;
    let (voted_for, rest) = split_u64(rest)?;
    match rest {
        [committed @ (0 | 1)] => {
            Ok(Vote { leader_id: LeaderId { term, voted_for }, committed: *committed == 1 })
        }
        _ => Err(corrupt()),
    }
}

pub(crate) fn encode_position(position: Position) -> Bytes {
    let mut bytes = BytesMut::with_capacity(16);
    bytes.put_u64_le(position.term);
    bytes.put_u64_le(position.index);
    bytes.freeze()
}

pub(crate) fn decode_position(bytes: &[u8]) -> Result<Position> {
    let (term, rest) = split_u64(bytes)?;
    let (index, _) = split_u64(rest)?;
    Ok(Position { term, index })
}

fn split_u64(bytes: &[u8]) -> Result<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<8>().ok_or_else(corrupt)?;
    Ok((u64::from_le_bytes(*number), rest))
}

fn purged(index: u64) -> Error {
    Error::internal("log entries were purged before being applied").with("index", index)
}

fn corrupt() -> Error {
    Error::new(Kind::Corruption, "stored vote or position does not parse")
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod tests;
