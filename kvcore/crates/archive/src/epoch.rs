//! Appends records to the epoch that a cluster has claimed.
//!
//! After any error the writer reads the head again, because a write whose reply was lost may have succeeded.

use std::time::Duration;

use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::chain::{Link, MAX_INCREMENTS};
use super::compaction::Background;
use super::manifest::{Index, MAX_RUNS, Manifest, Recovery, Run, elapsed_of};
use super::objects::{Cut, HEARTBEATS, Heartbeat, Id, Point, Positions, encode, epoch_name};
use super::{Archive, HEARTBEAT, Head, Upload};
use crate::backup::Header;

/// Lets the heartbeat of a round that is due at the same time go first.
const HEARTBEAT_DELAY: Duration = Duration::from_secs(1);
/// Google Cloud Storage and R2 accept one write a second to an object.
const HEARTBEAT_GAP: Duration = Duration::from_secs(1);

/// One process's access to its cluster's epoch.
pub struct Epoch {
    pub(super) archive: Archive,
    number: u64,
    joins: bool,
    pub(super) state: Mutex<State>,
    /// When the last heartbeat was written. Locked during one, so that they arrive in order.
    beaten: tokio::sync::Mutex<Option<Instant>>,
    /// A heartbeat was left to [`keep_alive`](Epoch::keep_alive), because it came too soon after another.
    postponed: Notify,
}

pub(super) struct State {
    /// The last record, with its point brought up to date.
    pub(super) last: Option<Cut>,
    /// Its runs, if the next record may build on them.
    pub(super) manifest: Option<Manifest>,
    pub(super) background: Background,
    pub(super) has_merge_failed: bool,
}

/// What the next record says.
pub struct NextRecord {
    /// The state has every write before the time in this header, and none that began after `taken_ms`.
    pub header: Header,
    /// In Unix milliseconds.
    pub taken_ms: u64,
    /// The state of each partition.
    pub positions: Positions,
    /// As in [`Point`].
    pub is_final: bool,
    /// As in [`Point`].
    pub stop: u64,
    /// All keys of some partitions. It must have every partition unless there is a [`previous`](Epoch::previous) record.
    pub base: Option<Run>,
    /// The keys of the other partitions that have changed since that record.
    pub increment: Option<Run>,
}

impl NextRecord {
    /// A record that is not final and has no new run.
    pub fn new(header: Header, positions: Positions, taken_ms: u64) -> NextRecord {
        NextRecord {
            header,
            taken_ms,
            positions,
            is_final: false,
            stop: 0,
            base: None,
            increment: None,
        }
    }
}

impl Epoch {
    /// `joins` is whether the cluster has `join` addresses or several members. Without [`resume`](Epoch::resume), the next
    /// record must be a base.
    pub fn new(archive: Archive, head: Head, joins: bool) -> Epoch {
        let last =
            head.cut.clone().zip(head.point().cloned()).map(|(cut, point)| Cut { point, ..cut });
        Epoch {
            archive,
            number: head.epoch,
            joins,
            state: Mutex::new(State {
                last,
                manifest: None,
                background: Background::Idle,
                has_merge_failed: false,
            }),
            beaten: Default::default(),
            postponed: Notify::new(),
        }
    }

    /// Reads what the next record needs to build on the last. Returns the error that names a missing or corrupt object.
    pub async fn resume(&self) -> Result<Option<Error>> {
        let Some(last) = self.state.lock().last.clone() else { return Ok(None) };
        let read = self.archive.manifest(&last).await;
        self.note_damage(read.map(|manifest| self.state.lock().manifest = Some(manifest)))
    }

    /// Writes the epoch's first record with the runs of its predecessor's last state, from which the cluster has been
    /// recovered after `downtime_ms`. Returns false if that state cannot be built on.
    pub async fn inherit(&self, point: &Point, downtime_ms: u64, next: NextRecord) -> Result<bool> {
        let cut = self.archive.cut(point.record).await?;
        let has_same_roots = cut.header.settings.partitions == next.header.settings.partitions;
        if cut.link.is_some() || next.header.is_chained() || !has_same_roots {
            return Ok(false);
        }
        let mut manifest = self.archive.manifest(&cut).await?;
        let elapsed = elapsed_of(&point.positions);
        manifest.recoveries.push(Recovery { epoch: point.record.epoch, elapsed, downtime_ms });
        if manifest.recoveries.len() > MAX_RUNS {
            return Ok(false);
        }
        self.state.lock().manifest = Some(manifest);
        self.commit(next).await.map(|()| true)
    }

    /// The latest state that this epoch has.
    pub fn point(&self) -> Option<Point> {
        self.state.lock().last.as_ref().map(|cut| cut.point.clone())
    }

    /// The header and positions of the last record, unless the next must be a base of all partitions.
    pub fn previous(&self) -> Option<(Header, Positions)> {
        let state = self.state.lock();
        let (last, manifest) = state.last.as_ref().zip(state.manifest.as_ref())?;
        let has_room = match &last.link {
            Some(link) => {
                last.header.is_chained() && last.point.sequence() - link.base < MAX_INCREMENTS
            }
            // A record adds at most one base and one increment, and the base of a compaction.
            None => manifest.runs().count() + 3 <= MAX_RUNS,
        };
        has_room.then(|| (last.header.clone(), last.point.positions.clone()))
    }

    pub(super) fn next_id(&self) -> Id {
        let last = self.state.lock().last.as_ref().map_or(0, |cut| cut.point.sequence());
        Id { epoch: self.number, sequence: last + 1 }
    }

    /// Begins a run of the next record.
    pub fn upload(&self) -> Upload {
        let next = self.next_id();
        Upload::new(self.archive.clone(), next, next)
    }

    /// Records that no key has changed until a later instant.
    pub async fn confirm(&self, time_ms: u64, positions: Positions) -> Result<()> {
        if let Some(last) = &mut self.state.lock().last {
            last.point.time_ms = time_ms;
            last.point.positions = positions;
        }
        self.beat_soon().await
    }

    /// As [`beat`](Epoch::beat), but it does not wait for its turn: the heartbeat then follows in the background.
    async fn beat_soon(&self) -> Result<()> {
        let is_free =
            |beaten: &Option<Instant>| beaten.is_none_or(|at| at.elapsed() >= HEARTBEAT_GAP);
        if self.beaten.try_lock().is_ok_and(|beaten| is_free(&beaten)) {
            return self.beat().await;
        }
        self.postponed.notify_one();
        self.check_latest().await
    }

    /// Makes sure that the epoch has a heartbeat.
    async fn beat_once(&self) -> Result<()> {
        let has_one = self.beaten.lock().await.is_some();
        if has_one { Ok(()) } else { self.beat().await }
    }

    /// Writes a heartbeat, and then looks for a successor.
    ///
    /// # Errors
    /// `Conflict` if the epoch is no longer the latest.
    pub(crate) async fn beat(&self) -> Result<()> {
        let mut beaten = self.beaten.lock().await;
        if let Some(earlier) = *beaten {
            tokio::time::sleep_until(earlier + HEARTBEAT_GAP).await;
        }
        let object = format!("{HEARTBEATS}/{}", epoch_name(self.number));
        let heartbeat = Heartbeat {
            nonce: rand::random(),
            joins: self.joins,
            latest: self.point(),
            abandoned_after: None,
        };
        self.archive.put(&object, encode(&heartbeat)?).await?;
        *beaten = Some(Instant::now());
        drop(beaten);
        self.check_latest().await
    }

    async fn check_latest(&self) -> Result<()> {
        // The listing includes this epoch, so the check also fails if its claim has been deleted.
        match self.archive.epochs_after(self.number - 1).await? == [self.number] {
            true => Ok(()),
            false => Err(self.overtaken()),
        }
    }

    /// Writes the heartbeats that nothing else does. Returns once the epoch is no longer the latest.
    pub async fn keep_alive(&self) -> Error {
        loop {
            let due = self.beaten.lock().await.map(|at| at + HEARTBEAT + HEARTBEAT_DELAY);
            if let Some(due) = due.filter(|due| *due > Instant::now())
                && tokio::time::timeout_at(due, self.postponed.notified()).await.is_err()
            {
                continue;
            }
            match self.beat().await {
                Err(error) if error.kind() == Kind::Conflict => return error,
                Err(_) => tokio::time::sleep(HEARTBEAT_DELAY).await,
                Ok(()) => {}
            }
        }
    }

    /// Makes the next record a base if an object of the latest state is missing or truncated, as after a bucket's lifecycle rule has
    /// deleted it. Returns the error that names the object.
    pub async fn audit(&self) -> Result<Option<Error>> {
        let Some(point) = self.point() else { return Ok(None) };
        self.note_damage(self.archive.check_intact(point.record).await)
    }

    /// As [`audit`](Epoch::audit), but only by names and sizes, which is quick enough for a stop.
    pub async fn audit_sizes(&self) -> Result<Option<Error>> {
        let (manifest, is_chained) = {
            let state = self.state.lock();
            (state.manifest.clone(), state.last.as_ref().is_some_and(|cut| cut.link.is_some()))
        };
        let Some(manifest) = manifest else { return Ok(None) };
        self.note_damage(self.archive.check_complete(&manifest, is_chained).await)
    }

    pub(super) fn note_damage(&self, checked: Result<()>) -> Result<Option<Error>> {
        match checked {
            Err(error) if error.kind() == Kind::Corruption => {
                self.set_damaged();
                Ok(Some(error))
            }
            checked => checked.map(|()| None),
        }
    }

    /// Makes the next record a base of all partitions.
    fn set_damaged(&self) {
        self.state.lock().manifest = None;
    }

    /// Whether that base is outstanding.
    pub fn is_damaged(&self) -> bool {
        let state = self.state.lock();
        state.last.is_some() && state.manifest.is_none()
    }

    fn overtaken(&self) -> Error {
        self.archive.named(Error::new(Kind::Conflict, "another node has written to the archive"))
    }

    /// Writes the next record.
    ///
    /// # Errors
    /// `Conflict` if another node has written that record, or the epoch is no longer the latest.
    pub async fn commit(&self, next: NextRecord) -> Result<()> {
        let id = self.next_id();
        let own = next.base.iter().chain(&next.increment);
        let own_parts = Vec::from_iter(own.flat_map(|run| run.parts.clone()));
        let prepared = async {
            // A reader takes a record without a heartbeat for damage.
            if id.sequence == 1 {
                self.beat_once().await?;
            }
            let is_whole = next.is_whole();
            let (cut, manifest) = self.prepare(id, next)?;
            Ok((cut.encode()?, cut, manifest, is_whole))
        };
        let (encoded, cut, mut manifest, is_whole) = match prepared.await {
            Ok(prepared) => prepared,
            Err(error) => {
                self.archive.discard(own_parts.into_iter()).await;
                return Err(error);
            }
        };
        let bytes = encoded.len() as u64;
        // After an error the parts stay, because the record that names them may have been written.
        if !self.archive.create(&id.object(), encoded).await? {
            self.archive.discard(own_parts.into_iter()).await;
            return Err(self.overtaken());
        }
        for own in manifest.runs_mut().filter(|run| cut.link.is_some() && run.record == id) {
            own.index = Some(Index { name: id.name(), bytes });
        }
        {
            let mut state = self.state.lock();
            // An audit may have found damage meanwhile.
            if is_whole || state.manifest.is_some() {
                state.manifest = Some(manifest);
            }
            state.last = Some(cut);
        }
        self.beat_soon().await
    }

    /// The next record, and its manifest with the parts of all runs.
    fn prepare(&self, id: Id, next: NextRecord) -> Result<(Cut, Manifest)> {
        let mut state = self.state.lock();
        let is_whole = next.is_whole();
        let NextRecord { header, taken_ms, positions, is_final, stop, base, increment } = next;
        let mut manifest = match &state.manifest {
            _ if is_whole => Manifest::default(),
            Some(manifest) => manifest.clone(),
            None => {
                let cause = "an object was lost while an increment was uploaded; a base follows";
                return Err(self.archive.named(Error::new(Kind::Unavailable, cause)));
            }
        };
        state.background.add_result(&mut manifest, &header, is_whole);
        if let Some(base) = base {
            manifest.add_base(base, &header);
        }
        manifest.increments.extend(increment.filter(|run| !run.parts.is_empty()));
        let mut cut = Cut {
            point: Point { record: id, time_ms: header.created_ms, positions, is_final, stop },
            taken_ms,
            header,
            link: None,
            manifest: None,
            bytes: 0,
        };
        if cut.header.is_chained() {
            cut.link = Some(Link::of(&manifest, id));
            if !manifest.runs().any(|run| run.record == id) {
                // The later records of the chain need this one too.
                manifest.increments.push(Run::empty(id));
            }
        } else {
            let listed = cut.manifest.insert(manifest.clone());
            listed.runs_mut().filter(|run| run.index.is_some()).for_each(|run| run.parts.clear());
        }
        Ok((cut, manifest))
    }
}

impl NextRecord {
    /// Whether it needs no earlier run.
    fn is_whole(&self) -> bool {
        self.base.as_ref().is_some_and(|base| base.elapsed.keys().eq(self.positions.keys()))
    }
}
