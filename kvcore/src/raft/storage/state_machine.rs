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
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::impls::EntryPayload;
use openraft::storage::{
    EntryResponder, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use tokio::sync::watch;
use tracing::{Instrument, trace_span};

use super::applied::{Applied, persisted};
use super::fault::Fault;
use super::generation::Generation;
use super::log_store::{APPLY_BYTES, LogStore};
use crate::engine::{Batch, Engine, Family, View, erasure, keys};
use crate::raft::blocking::{blocking, blocking_in_place};
use crate::raft::group_lock::{Ended, Hold};
use crate::raft::lease::Lease;
use crate::raft::membership;
use crate::raft::snapshot::marker::Mark;
use crate::raft::snapshot::staging::{Staged, Staging};
use crate::raft::snapshot::{self, SnapshotData};
use crate::raft::types::{
    Consensus, LogEntry, LogId, Membership, Payload, Reply, SnapshotMeta, StoredMembership, Term,
    log_id, position,
};
use crate::types::{Bug, Error, Kind, ReplicaId, Result, planted};
use crate::wal::{Position, Tag};

/// How many entries become one engine batch at most.
const ENTRIES: usize = 1024;
/// Bytes that a batch has besides what its entries bring.
const BESIDES: usize = 512;
/// How long opening a replica waits for an engine that has to catch up.
const OPENING: Duration = Duration::from_secs(30);
/// How soon an engine that could not take a batch is asked again, at first and in the long run.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// What a group's entries do. Implementations are deterministic: the same entries in the same order
/// give the same bytes on every replica, whatever the time of day.
pub trait Apply: Send + Sync + 'static {
    /// Reads what it keeps in memory from the engine: at the start, and after a snapshot replaced
    /// everything.
    ///
    /// # Errors
    /// `Corruption` for what does not parse; the engine's own.
    fn load(&mut self) -> Result<()>;

    /// Reads ahead what applying these payloads needs, so that [`apply`](Apply::apply) waits for no disk.
    fn prefetch<'a>(&'a mut self, _payloads: &'a [Bytes]) -> BoxFuture<'a, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Applies one payload: its effects go into the batch, and must be visible to the payloads after
    /// it although the batch is not written yet.
    ///
    /// # Errors
    /// Only such as make this replica unfit to go on; a command that cannot be done is a reply.
    fn apply(&mut self, position: Position, payload: &Bytes, batch: &mut Batch) -> Result<Reply>;

    /// Shows a batch that has just been written, before [`written`](Apply::written).
    fn wrote(&mut self, _batch: &Batch) {}

    /// Everything applied so far has been written.
    fn written(&mut self);
}

/// What a state machine is made of.
pub(crate) struct Parts {
    pub(crate) tag: Tag,
    pub(crate) engine: Arc<dyn Engine>,
    /// Supplies the payloads of the entries to apply.
    pub(crate) log: LogStore,
    pub(crate) staging: Staging,
    pub(crate) apply: Box<dyn Apply>,
    pub(crate) fault: Fault,
    /// For those who read what is in the engine.
    pub(crate) generation: Generation,
    /// Is told how far the state is applied.
    pub(in crate::raft) lease: Lease,
    /// Turns true when the replica is to stop, whatever it waits for.
    pub(crate) stop: watch::Receiver<bool>,
}

/// A handle to one replica's openraft core.
pub(in crate::raft) type Raft = openraft::Raft<Consensus, StateMachine>;

/// One replica's state: an [`Apply`] over its part of the engine.
pub struct StateMachine {
    hold: Hold,
    parts: Parts,
    applied: Applied,
    /// The nanoseconds spent applying entries, without waits.
    pub(in crate::raft) busy: Arc<AtomicU64>,
    /// Changes with each batch of entries.
    pub(in crate::raft) batches: Generation,
}

impl StateMachine {
    /// Opens the stored state of a replica. State that belongs to another replica of the group is
    /// deleted first: an old identity never comes back. A snapshot whose installation was interrupted is
    /// installed. Blocks.
    ///
    /// # Errors
    /// `Corruption` for what does not parse; `Unavailable` while another replica of the group is at work
    /// on it; the engine's own.
    pub(in crate::raft) fn open(parts: Parts) -> Result<(StateMachine, Ended)> {
        let Parts { tag, engine, staging, .. } = &parts;
        let hold = staging.hold(tag.group)?;
        let owner = engine.get(Family::Meta, &keys::replica(tag.group))?;
        let own = owner.as_deref() == Some(tag.replica.0.to_le_bytes().as_slice());
        if let Some((mark, staged)) = staging.marked(*tag)? {
            let applied = || Applied::stored(engine.get(Family::Meta, &keys::applied(tag.group))?);
            // The mark may have outlived the installation, and the state gone on since.
            if !own || applied()?.position < mark.position {
                tracing::info!(group = %tag.group, "resuming an interrupted snapshot install");
                import(engine.as_ref(), *tag, &mark, &staged, &|| Ok(()))?;
            }
            // It may be in memory only.
            engine.flush()?;
            staged.installed()?;
        } else if !own {
            let mut batch = erasure(engine.view()?.as_ref(), &keys::stored(tag.group));
            batch.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
            engine.write_waiting(&batch, OPENING)?;
            // What the other one had applied must not be taken for this one's on disk.
            if persisted(engine.as_ref(), tag.group)?.position.is_some() {
                engine.flush()?;
            }
        }
        let ended = hold.ended();
        let applied = Applied::default();
        let mut machine = StateMachine {
            hold,
            parts,
            applied,
            busy: Arc::default(),
            batches: Generation::default(),
        };
        machine.load()?;
        Ok((machine, ended))
    }

    fn load(&mut self) -> Result<()> {
        let key = keys::applied(self.parts.tag.group);
        self.applied = Applied::stored(self.parts.engine.get(Family::Meta, &key)?)?;
        self.parts.lease.note_applied(self.applied.position);
        self.parts.apply.load()
    }

    /// The right to work on the group here, for who writes its log.
    pub(crate) fn hold(&self) -> Hold {
        self.hold.clone()
    }

    /// How far it is applied.
    pub(crate) fn position(&self) -> Option<Position> {
        self.applied.position
    }

    /// Checks that the log goes on from the state: what the one has forgotten must be in the other, and where
    /// there is a state there was a vote. A replica that lacks either has lost what it promised.
    pub(crate) fn check_continues(&self, log: &LogStore) -> Result<()> {
        let (purged, applied) = (log.state().purged, self.position());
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

    /// Applies what is in the log and known to be agreed on. openraft would do it as well, and read 64 entries
    /// at once, whatever their size.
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
        self.batches.replace();
        let mut begun = Some(tokio::time::Instant::now());
        // Stored pairs are a little larger than their commands, and growing the batch would copy it.
        let bytes: usize = payloads.iter().map(Bytes::len).sum();
        let mut batch = Batch::with_capacity(bytes + bytes / 4 + BESIDES);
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
        let (engine, busy) = (self.parts.engine.clone(), self.busy.clone());
        let write = || {
            let written = engine.write(&batch);
            busy.fetch_add(
                begun.take().map_or(0, |it| it.elapsed().as_nanos() as u64),
                Ordering::Relaxed,
            );
            std::future::ready(written)
        };
        let written = self.patiently(write).await;
        written.map_err(|error| self.blame(error))?;
        self.parts.apply.wrote(&batch);
        self.parts.apply.written();
        self.batches.replaced();
        // Last, because a read also consults what `written` publishes.
        self.parts.lease.note_applied(self.applied.position);
        Ok(replies)
    }

    /// Tries something until the engine can take it, or the replica is to stop.
    async fn patiently<F>(&mut self, mut attempt: impl FnMut() -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        let mut pauses = ExponentialBuilder::default()
            .with_min_delay(FIRST_PAUSE)
            .with_max_delay(LONGEST_PAUSE)
            .without_max_times()
            .build();
        loop {
            let error = match attempt().await {
                Err(error) if passing(error.kind()) => error,
                done => return done,
            };
            let pause = pauses.next().unwrap_or(LONGEST_PAUSE);
            let stopped = self.parts.stop.wait_for(|stop| *stop);
            if tokio::time::timeout(pause, stopped).await.is_ok() {
                return Err(error);
            }
        }
    }

    /// What the engine as a whole has failed with is no damage to this replica's part of it.
    fn blame(&self, error: Error) -> Error {
        match error.kind() {
            Kind::Corruption if self.parts.engine.failure().is_some() => {
                error.into_kind(Kind::Internal)
            }
            _ => error,
        }
    }

    async fn replace(&mut self, meta: &SnapshotMeta, staged: Staged) -> Result<()> {
        let tag = self.parts.tag;
        let applied = Applied::from_meta(meta)?.encode()?;
        let mark = Mark::new(meta.last_log_id.as_ref().map(position), applied, staged.runs());
        let staged = Arc::new(staged);
        let (engine, hold) = (self.parts.engine.clone(), self.hold.clone());
        let generation = self.parts.generation.clone();
        let imported = self.patiently(|| {
            let (engine, mark, staged) = (engine.clone(), mark.clone(), staged.clone());
            // It goes on even if nobody waits for it any more.
            let (hold, generation) = (hold.clone(), generation.clone());
            blocking(move || {
                let marked = || {
                    staged.mark(&mark)?;
                    // Should it fail for good, nobody reads what is there until the replica begins anew.
                    generation.replace();
                    Ok(())
                };
                let imported = import(engine.as_ref(), tag, &mark, &staged, &marked);
                drop(hold);
                imported.map_err(|error| staged.refuse(error))
            })
        });
        let imported = imported.await;
        imported.map_err(|error| self.blame(error))?;
        match Arc::into_inner(staged) {
            Some(staged) => self.parts.staging.flush_later(staged),
            None => {
                return Err(Error::internal("a snapshot is in use although it is installed"));
            }
        }
        blocking_in_place(|| self.load())?;
        // Only now: readers also consult what was just loaded.
        generation.replaced();
        Ok(())
    }

    /// A consistent view of the whole group, with the position it is of.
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
    let (mut run, mut bytes) = (Vec::new(), 0);
    while run.len() < ENTRIES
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

/// Whether what failed so may be tried again.
fn passing(kind: Kind) -> bool {
    matches!(kind, Kind::Overloaded | Kind::StorageFull)
}

/// Makes what has arrived the state of a replica; durably, once the engine is flushed. Calls `sound` before anything
/// changes, if what has arrived is as it should be. Can be done again after it was broken off. Blocks.
fn import(
    engine: &dyn Engine,
    tag: Tag,
    mark: &Mark,
    staged: &Staged,
    sound: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let mut last = Batch::default();
    last.put(Family::Meta, keys::replica(tag.group), owner_record(tag.replica));
    last.put(Family::Meta, keys::applied(tag.group), mark.applied.clone());
    engine.import_after(&snapshot::travelling(tag.group), staged.runs(), &last, sound)
}

pub(super) fn owner_record(replica: ReplicaId) -> Bytes {
    let id = replica.0 ^ u64::from(planted(Bug::WrongIdentity));
    Bytes::copy_from_slice(&id.to_le_bytes())
}

impl RaftStateMachine<Consensus> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let membership = self.applied.membership().map_err(|error| self.parts.fault.pass(error))?;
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
                self.parts.fault.pass(error)
            })?;
            for (responder, reply) in responders.into_iter().zip(replies) {
                if let Some(responder) = responder {
                    responder.send(reply);
                }
            }
        }
    }

    /// For trimming the log, unless forced. Nothing is copied: a log may forget what the engine has on
    /// disk, so the "snapshot" is what is there already. An error here would end the replica, so there
    /// is none: what cannot be read now is not trimmed now.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        let (engine, group) = (self.parts.engine.clone(), self.parts.tag.group);
        let persisted = blocking(move || persisted(engine.as_ref(), group)).await;
        match persisted.and_then(|applied| applied.meta()) {
            Ok(meta) if meta.last_log_id.is_some() => {
                Some(Builder(Some(Ok((meta, SnapshotData::Here)))))
            }
            Ok(_) => None,
            Err(error) => {
                self.parts.fault.note(&error);
                tracing::warn!(group = %self.parts.tag.group, %error, "skipping log compaction: cannot read the persisted position");
                None
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let view = self.view().map(|(meta, view)| (meta, SnapshotData::View(view)));
        Builder(Some(view.map_err(|error| self.parts.fault.pass(error))))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let SnapshotData::Staged(staged) = data else {
            let error = Error::internal("a locally built snapshot cannot be installed");
            return Err(self.parts.fault.pass(error));
        };
        self.replace(meta, staged).await.map_err(|error| self.parts.fault.pass(error))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<Snapshot<Term, Membership, SnapshotData>>> {
        // There is nothing stored to look up: any view of now is a snapshot, and newer is better.
        let (meta, view) = self.view().map_err(|error| self.parts.fault.pass(error))?;
        if meta.last_log_id.is_none() {
            return Ok(None);
        }
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::View(view) }))
    }
}

/// What openraft asks for when a log is to be trimmed.
pub struct Builder(Option<io::Result<(SnapshotMeta, SnapshotData)>>);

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
