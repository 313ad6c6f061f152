//! Applies committed entries to the engine in atomic batches.
//!
//! One batch holds the effects of a sequence of entries, the position of the last one and the
//! current membership, so a crash keeps all or none of them. After a crash the engine may be behind
//! the log, and the missing entries are replayed. Each takes effect exactly once, because the
//! position was rolled back together with the effects.
//!
//! If the engine rejects a batch temporarily (full disk or write stall), the entries wait until
//! they can be applied. Any other engine error stops the replica.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use kvcore_runtime::{blocking, blocking_in_place};
use kvcore_storage::engine::{Batch, Engine, Family, View, keys, range_deletes};
use kvcore_storage::wal::{Position, Tag};
use kvcore_types::{Bug, Error, Kind, ReplicaId, Result, injected};
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::impls::EntryPayload;
use openraft::storage::{
    EntryResponder, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use tokio::sync::watch;
use tracing::{Instrument, trace_span};

use super::applied::{Applied, persisted};
use super::fault::{Fault, PanicGuard};
use super::generation::Generation;
use super::log_store::{APPLY_BYTES, LogStore};
use crate::group_lock::{GroupLock, LockReleased};
use crate::lease::Lease;
use crate::membership;
use crate::snapshot::marker::InstallMarker;
use crate::snapshot::staging::{Staged, Staging};
use crate::snapshot::{self, SnapshotData};
use crate::types::{
    Consensus, LogEntry, LogId, Membership, Payload, Reply, SnapshotMeta, StoredMembership, Term,
    log_id, position,
};

/// The maximum number of entries per engine batch.
const BATCH_ENTRIES: usize = 1024;
/// Bytes reserved in a batch in addition to its entries.
const BATCH_OVERHEAD: usize = 512;
/// How long opening a replica waits out a write stall.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The backoff range for retrying a rejected batch.
const MIN_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// The application's state machine. It must be deterministic: the same entries in the same order produce the
/// same bytes on every replica, regardless of the clock.
pub trait Apply: Send + Sync + 'static {
    /// Loads the in-memory state from the engine, at startup and after a snapshot install.
    ///
    /// # Errors
    /// `Corruption` for malformed records, or the engine's error.
    fn load(&mut self) -> Result<()>;

    /// Prefetches the data for these payloads, so that [`apply`](Apply::apply) does not block on disk.
    fn prefetch<'a>(&'a mut self, _payloads: &'a [Bytes]) -> BoxFuture<'a, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Applies one payload: its effects go into the batch, and must be visible to the payloads after
    /// it although the batch is not written yet.
    ///
    /// # Errors
    /// Only errors that are fatal to the replica. A failed command is reported in the reply.
    fn apply(&mut self, position: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply>;

    /// Called with a batch that has just been written, before [`written`](Apply::written).
    fn wrote(&mut self, _batch: &Batch) {}

    /// Called once everything applied so far has been written.
    fn written(&mut self);
}

/// The dependencies of a [`StateMachine`].
pub(crate) struct Parts {
    pub(crate) tag: Tag,
    pub(crate) engine: Arc<dyn Engine>,
    /// Supplies the payloads of the entries to apply.
    pub(crate) log: LogStore,
    pub(crate) staging: Staging,
    pub(crate) apply: Box<dyn Apply>,
    pub(crate) fault: Fault,
    /// Lets readers detect a snapshot install.
    pub(crate) generation: Generation,
    /// Receives the applied position.
    pub(crate) lease: Lease,
    /// Set to true to interrupt any wait and stop the replica.
    pub(crate) stop: watch::Receiver<bool>,
}

/// A handle to one replica's openraft core.
pub(crate) type Raft = openraft::Raft<Consensus, StateMachine>;

/// One replica's state: an [`Apply`] over its part of the engine.
pub(crate) struct StateMachine {
    _panic: PanicGuard,
    lock: GroupLock,
    parts: Parts,
    applied: Applied,
    /// The nanoseconds spent applying entries, without waits.
    pub(crate) busy: Arc<AtomicU64>,
    /// Changes with each batch of entries.
    pub(crate) batches: Generation,
}

impl StateMachine {
    /// Opens a replica's stored state. Deletes state left by an earlier replica of the group, whose id is never
    /// reused, and completes an interrupted snapshot install. Blocks.
    ///
    /// # Errors
    /// `Corruption` for malformed records; `Unavailable` while the group is locked; or the engine's error.
    pub(crate) fn open(parts: Parts) -> Result<(StateMachine, LockReleased)> {
        let Parts { tag, engine, staging, .. } = &parts;
        let lock = staging.lock_group(tag.group)?;
        let owner = engine.get(Family::Meta, &keys::replica(tag.group))?;
        let own = owner.as_deref() == Some(tag.replica.0.to_le_bytes().as_slice());
        if let Some((marker, staged)) = staging.interrupted_install(*tag)? {
            let applied = || Applied::stored(engine.get(Family::Meta, &keys::applied(tag.group))?);
            // The marker may have outlived the install, and the state may have advanced since.
            if !own || applied()?.position < marker.position {
                tracing::info!(group = %tag.group, "resuming an interrupted snapshot install");
                import(engine.as_ref(), *tag, &marker, &staged, &|| Ok(()))?;
            }
            // The installed state may be unflushed.
            engine.flush()?;
            staged.installed()?;
        } else if !own {
            let mut batch = range_deletes(engine.view()?.as_ref(), &keys::stored(tag.group));
            batch.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
            engine.write_waiting(&batch, OPEN_TIMEOUT)?;
            // The earlier replica's persisted position must not be mistaken for this one's.
            if persisted(engine.as_ref(), tag.group)?.position.is_some() {
                engine.flush()?;
            }
        }
        let released = lock.released();
        let applied = Applied::default();
        let mut machine = StateMachine {
            _panic: parts.fault.panic_guard(),
            lock,
            parts,
            applied,
            busy: Arc::default(),
            batches: Generation::default(),
        };
        machine.load()?;
        Ok((machine, released))
    }

    fn load(&mut self) -> Result<()> {
        let key = keys::applied(self.parts.tag.group);
        self.applied = Applied::stored(self.parts.engine.get(Family::Meta, &key)?)?;
        self.parts.lease.record_applied(self.applied.position);
        self.parts.apply.load()
    }

    pub(crate) fn lock(&self) -> GroupLock {
        self.lock.clone()
    }

    /// The last applied position.
    pub(crate) fn position(&self) -> Option<Position> {
        self.applied.position
    }

    /// Checks that the log continues from the state: all purged entries are applied, and a replica with state has
    /// a vote. Otherwise it has lost durable Raft state.
    pub(crate) fn check_continues(&self, log: &LogStore) -> Result<()> {
        let purged = log.state().purged;
        let applied = self.position();
        if applied.is_some() && log.is_empty() && purged.is_none() {
            return Err(Error::new(
                Kind::Corruption,
                "the replica has applied state but its log is missing",
            ));
        }
        if purged > applied {
            return Err(Error::new(
                Kind::Corruption,
                "applied index is behind the last purged log index",
            )
            .with("purged", purged.map_or(0, |position| position.index))
            .with("applied", applied.map_or(0, |position| position.index)));
        }
        Ok(())
    }

    /// Applies the log's committed entries. openraft would too, but reads 64 at a time regardless of their size.
    pub(crate) async fn replay(&mut self, log: &mut LogStore) -> io::Result<()> {
        let next = |position: Option<u64>| position.map_or(0, |index| index + 1);
        let from = next(self.position().map(|at| at.index));
        let to = next(log.read_committed().await?.map(|id| id.index)).max(from);
        let entries = log.entries(from..to);
        let entries = entries.map_ok(|entry| (entry, None));
        self.apply(std::pin::pin!(entries)).await
    }

    async fn apply_run(&mut self, run: &[LogEntry]) -> Result<Vec<Reply>> {
        let payloads = run.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(Payload(payload)) => Some(payload.clone()),
            _ => None,
        });
        let payloads: Vec<Bytes> = payloads.collect();
        self.parts.apply.prefetch(&payloads).await?;
        self.batches.begin_write();
        let mut started = Some(tokio::time::Instant::now());
        // Stored pairs are a little larger than their commands, and growing the batch would copy it.
        let bytes: usize = payloads.iter().map(Bytes::len).sum();
        let mut batch = Batch::with_capacity(bytes + bytes / 4 + BATCH_OVERHEAD);
        let mut replies = Vec::with_capacity(run.len());
        for entry in run {
            let at = position(&entry.log_id());
            replies.push(match &entry.payload {
                EntryPayload::Blank => Reply::Nothing,
                EntryPayload::Normal(Payload(payload)) => {
                    self.parts.apply.apply(at, payload, &mut batch)?
                }
                EntryPayload::Membership(membership) => {
                    self.applied.membership = membership::encode(membership)?;
                    self.applied.membership_position = Some(at);
                    Reply::Nothing
                }
            });
            self.applied.position = Some(at);
        }
        batch.put(Family::Meta, keys::applied(self.parts.tag.group), self.applied.encode()?);
        let engine = self.parts.engine.clone();
        let busy = self.busy.clone();
        let write = || {
            let written = engine.write(&batch);
            busy.fetch_add(
                started.take().map_or(0, |start| start.elapsed().as_nanos() as u64),
                Ordering::Relaxed,
            );
            std::future::ready(written)
        };
        let written = self.retry(write).await;
        written.map_err(|error| self.classify(error))?;
        self.parts.apply.wrote(&batch);
        self.parts.apply.written();
        self.batches.end_write();
        // Last, because a read also consults what `written` publishes.
        self.parts.lease.record_applied(self.applied.position);
        Ok(replies)
    }

    /// Retries transient engine errors with backoff, until the replica is stopped.
    async fn retry<F>(&mut self, mut attempt: impl FnMut() -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        let mut pauses = ExponentialBuilder::default()
            .with_min_delay(MIN_BACKOFF)
            .with_max_delay(MAX_BACKOFF)
            .without_max_times()
            .build();
        loop {
            let error = match attempt().await {
                Err(error) if is_transient(error.kind()) => error,
                done => return done,
            };
            let pause = pauses.next().unwrap_or(MAX_BACKOFF);
            let stopped = self.parts.stop.wait_for(|stop| *stop);
            if tokio::time::timeout(pause, stopped).await.is_ok() {
                return Err(error);
            }
        }
    }

    /// Keeps an engine-wide failure from counting as corruption of this replica.
    fn classify(&self, error: Error) -> Error {
        match error.kind() {
            Kind::Corruption if self.parts.engine.failure().is_some() => {
                error.into_kind(Kind::Internal)
            }
            _ => error,
        }
    }

    async fn replace(&mut self, meta: &SnapshotMeta, staged: Staged) -> Result<()> {
        let tag = self.parts.tag;
        if let Some(listener) = self.parts.log.listener() {
            listener.appending(meta.last_log_id.map_or(0, |id| id.index), None);
        }
        let applied = Applied::from_meta(meta)?.encode()?;
        let marker =
            InstallMarker::new(meta.last_log_id.as_ref().map(position), applied, staged.runs());
        let staged = Arc::new(staged);
        let engine = self.parts.engine.clone();
        let lock = self.lock.clone();
        let generation = self.parts.generation.clone();
        let imported = self.retry(|| {
            let engine = engine.clone();
            let marker = marker.clone();
            let staged = staged.clone();
            // The import continues after cancellation, so it holds the group lock.
            let lock = lock.clone();
            let generation = generation.clone();
            blocking(move || {
                let marked = || {
                    staged.write_marker(&marker)?;
                    // If the import fails permanently, reads are refused until the replica restarts.
                    generation.begin_write();
                    Ok(())
                };
                let imported = import(engine.as_ref(), tag, &marker, &staged, &marked);
                drop(lock);
                imported.map_err(|error| staged.map_install_error(error))
            })
        });
        let imported = imported.await;
        imported.map_err(|error| self.classify(error))?;
        match Arc::into_inner(staged) {
            Some(staged) => self.parts.staging.flush_later(staged),
            None => {
                return Err(Error::internal("a snapshot is in use although it is installed"));
            }
        }
        blocking_in_place(|| self.load())?;
        // Only now: readers also consult what was just loaded.
        generation.end_write();
        Ok(())
    }

    /// A consistent view of the whole group, and its position.
    fn view(&self) -> Result<(SnapshotMeta, Arc<dyn View>)> {
        let view = self.parts.engine.view()?;
        let stored =
            blocking_in_place(|| view.get(Family::Meta, &keys::applied(self.parts.tag.group)))?;
        Ok((Applied::stored(stored)?.meta()?, view))
    }
}

/// The entries that become the next engine batch; none at the end. At least one, whatever its size.
async fn next_run<Strm>(entries: &mut Strm) -> io::Result<Vec<EntryResponder<Consensus>>>
where
    Strm: futures::Stream<Item = io::Result<EntryResponder<Consensus>>> + Unpin,
{
    let mut run = Vec::new();
    let mut bytes = 0;
    while run.len() < BATCH_ENTRIES
        && bytes < APPLY_BYTES
        && let Some(item) = entries.next().await
    {
        let (entry, responder) = item?;
        if let EntryPayload::Normal(Payload(payload)) = &entry.payload {
            bytes += payload.len();
        }
        run.push((entry, responder));
    }
    Ok(run)
}

fn is_transient(kind: Kind) -> bool {
    matches!(kind, Kind::Overloaded | Kind::StorageFull)
}

/// Replaces a replica's state with a snapshot, durably once the engine is flushed. Calls `on_validated` after
/// validation and before any change. Can be repeated after an interruption. Blocks.
fn import(
    engine: &dyn Engine,
    tag: Tag,
    marker: &InstallMarker,
    staged: &Staged,
    on_validated: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let mut last = Batch::default();
    last.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
    last.put(Family::Meta, keys::applied(tag.group), marker.applied.clone());
    engine.import_after(&snapshot::snapshot_ranges(tag.group), staged.runs(), &last, on_validated)
}

pub(super) fn owner_record(replica: ReplicaId) -> Bytes {
    let id = replica.0 ^ u64::from(injected(Bug::WrongIdentity));
    Bytes::copy_from_slice(&id.to_le_bytes())
}

impl RaftStateMachine<Consensus> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let membership =
            self.applied.membership().map_err(|error| self.parts.fault.record_io(error))?;
        Ok((self.applied.position.map(log_id), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: futures::Stream<Item = io::Result<EntryResponder<Consensus>>> + Unpin + OptionalSend,
    {
        let mut entries = std::pin::pin!(self.parts.log.clone().with_payloads(entries));
        loop {
            let run = next_run(&mut entries).await?;
            if run.is_empty() {
                return Ok(());
            }
            let (entries, responders): (Vec<_>, Vec<_>) = run.into_iter().unzip();
            let stage = trace_span!(target: "stages", parent: None, "apply");
            let replies = self.apply_run(&entries).instrument(stage).await.map_err(|error| {
                if !*self.parts.stop.borrow() {
                    let group = self.parts.tag.group;
                    tracing::error!(%group, %error, "entries cannot be applied");
                }
                self.parts.fault.record_io(error)
            })?;
            for (responder, reply) in responders.into_iter().zip(replies) {
                if let Some(responder) = responder {
                    responder.send(reply);
                }
            }
        }
    }

    /// Unless forced, this is for log compaction: the "snapshot" is the engine's persisted state, and nothing is
    /// copied. A read error skips the compaction, because returning it would stop the replica.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        let engine = self.parts.engine.clone();
        let group = self.parts.tag.group;
        let persisted = blocking(move || persisted(engine.as_ref(), group)).await;
        match persisted.and_then(|applied| applied.meta()) {
            Ok(meta) if meta.last_log_id.is_some() => {
                Some(Builder(Some(Ok((meta, SnapshotData::Persisted)))))
            }
            Ok(_) => None,
            Err(error) => {
                self.parts.fault.record(&error);
                tracing::warn!(group = %self.parts.tag.group, %error, "skipping log compaction: cannot read the persisted position");
                None
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let view = self.view().map(|(meta, view)| (meta, SnapshotData::View(view)));
        Builder(Some(view.map_err(|error| self.parts.fault.record_io(error))))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let SnapshotData::Staged(staged) = data else {
            let error = Error::internal("a locally built snapshot cannot be installed");
            return Err(self.parts.fault.record_io(error));
        };
        self.replace(meta, staged).await.map_err(|error| self.parts.fault.record_io(error))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<Snapshot<Term, Membership, SnapshotData>>> {
        // Snapshots are not stored: a current view serves as one.
        let (meta, view) = self.view().map_err(|error| self.parts.fault.record_io(error))?;
        if meta.last_log_id.is_none() {
            return Ok(None);
        }
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::View(view) }))
    }
}

/// Hands a prepared snapshot to openraft for log compaction.
pub(crate) struct Builder(Option<io::Result<(SnapshotMeta, SnapshotData)>>);

impl RaftSnapshotBuilder<Consensus> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot<Term, Membership, SnapshotData>> {
        let built = self.0.take();
        let (meta, snapshot) =
            built.unwrap_or_else(|| Err(io::Error::other("snapshot already built")))?;
        Ok(Snapshot { meta, snapshot })
    }
}

#[cfg(test)]
#[path = "state_machine_test.rs"]
mod tests;
