//! Appends records to the epoch that a cluster has claimed.
//!
//! Keys are uploaded under unique names, and count only once a record lists them. After any error the writer reads the head
//! again, because a write whose reply was lost may have succeeded.

use std::time::Duration;

use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::objects::{
    Cut, HEARTBEATS, Heartbeat, Id, MAX_INCREMENTS, PARTS, Part, Point, Positions, Record, encode,
    epoch_name,
};
use super::{Archive, HEARTBEAT, Head, parts};
use crate::backup::{Block, Header};

/// A part is uploaded once it has this size.
const PART_BYTES: usize = 4 * 1024 * 1024;
/// Lets the heartbeat of a round that is due at the same time go first.
const HEARTBEAT_DELAY: Duration = Duration::from_secs(1);
/// Google Cloud Storage and R2 accept one write a second to an object.
const HEARTBEAT_GAP: Duration = Duration::from_secs(1);

/// One process's access to its cluster's epoch.
pub struct Epoch {
    archive: Archive,
    number: u64,
    joins: bool,
    state: Mutex<State>,
    /// When the last heartbeat was written. Locked during one, so that they arrive in order.
    beaten: tokio::sync::Mutex<Option<Instant>>,
    /// A heartbeat was left to [`keep_alive`](Epoch::keep_alive), because it came too soon after another.
    postponed: Notify,
}

struct State {
    /// The last record, with its point brought up to date.
    last: Option<Cut>,
    /// Whether one of the objects that it needs is missing.
    is_damaged: bool,
}

/// The keys of the next record.
pub struct Upload<'a> {
    epoch: &'a Epoch,
    id: Id,
    is_base: bool,
    nonce: u64,
    pending: Vec<u8>,
    parts: Vec<Part>,
    omitted: u64,
}

impl Epoch {
    /// `joins` is whether the cluster has `join` addresses or several members.
    pub fn new(archive: Archive, head: Head, joins: bool) -> Epoch {
        let last =
            head.cut.clone().zip(head.point().cloned()).map(|(cut, point)| Cut { point, ..cut });
        let state = Mutex::new(State { last, is_damaged: false });
        Epoch {
            archive,
            number: head.epoch,
            joins,
            state,
            beaten: Default::default(),
            postponed: Notify::new(),
        }
    }

    /// The latest state that this epoch has.
    pub fn point(&self) -> Option<Point> {
        self.state.lock().last.as_ref().map(|cut| cut.point.clone())
    }

    /// The header and positions of the last record, unless the next must be a base.
    pub fn previous(&self) -> Option<(Header, Positions)> {
        let state = self.state.lock();
        let last = state.last.as_ref().filter(|_| !state.is_damaged)?;
        let has_room = last.point.record.sequence - last.base < MAX_INCREMENTS;
        has_room.then(|| (last.header.clone(), last.point.positions.clone()))
    }

    /// Whether the increments have become larger than their base.
    pub fn is_outweighed(&self) -> bool {
        self.state.lock().last.as_ref().is_some_and(|cut| cut.increment_bytes > cut.base_bytes)
    }

    /// Begins the next record. An increment needs a [`previous`](Epoch::previous) one.
    pub fn upload(&self, is_base: bool) -> Upload<'_> {
        let last = self.state.lock().last.as_ref().map_or(0, |cut| cut.point.record.sequence);
        let id = Id { epoch: self.number, sequence: last + 1 };
        // Another attempt or another node may upload for the same id, and must not replace these parts.
        let nonce = rand::random();
        Upload {
            epoch: self,
            id,
            is_base,
            nonce,
            pending: Vec::new(),
            parts: Vec::new(),
            omitted: 0,
        }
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
        let heartbeat =
            Heartbeat { nonce: rand::random(), joins: self.joins, latest: self.point() };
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
        let Some(point) = self.point() else { return Ok(None) };
        self.note_damage(self.archive.check_complete(point.record).await)
    }

    fn note_damage(&self, checked: Result<()>) -> Result<Option<Error>> {
        match checked {
            Err(error) if error.kind() == Kind::Corruption => {
                self.set_damaged();
                Ok(Some(error))
            }
            checked => checked.map(|()| None),
        }
    }

    /// Makes the next record a base.
    pub fn set_damaged(&self) {
        self.state.lock().is_damaged = true;
    }

    /// Whether that base is outstanding.
    pub fn is_damaged(&self) -> bool {
        self.state.lock().is_damaged
    }

    fn overtaken(&self) -> Error {
        self.archive.named(Error::new(Kind::Conflict, "another node has written to the archive"))
    }
}

impl Upload<'_> {
    /// Adds a block. They must be in the order of their partitions and keys.
    pub async fn add(&mut self, partition: u16, block: &Block) -> Result<()> {
        self.omitted += block.totals.omitted;
        if block.totals.keys > 0 {
            parts::append(&mut self.pending, partition, block);
        }
        if self.pending.len() >= PART_BYTES { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.pending);
        if bytes.is_empty() {
            return Ok(());
        }
        let name = format!("{}-{:016x}-{}", self.id.name(), self.nonce, self.parts.len());
        let object = format!("{PARTS}/{name}");
        self.parts.push(Part { name, bytes: bytes.len() as u64, checksum: crc32c::crc32c(&bytes) });
        self.epoch.archive.put(&object, bytes.into()).await
    }

    /// Deletes what has been uploaded, as far as the archive allows.
    pub async fn abandon(self) {
        let names = Vec::from_iter(self.parts.into_iter().map(|part| part.name));
        drop(tokio::time::timeout(HEARTBEAT, self.epoch.archive.delete(PARTS, &names)).await);
    }

    /// Writes the record of a state between the header's time and `taken_ms`.
    ///
    /// # Errors
    /// `Conflict` if another node has written that record, or the epoch is no longer the latest.
    pub async fn commit(
        mut self,
        header: Header,
        positions: Positions,
        taken_ms: u64,
        is_final: bool,
    ) -> Result<()> {
        let epoch = self.epoch;
        let is_first = epoch.point().is_none();
        // A reader takes a record without a heartbeat for damage.
        let prepared = match self.flush().await {
            Ok(()) if is_first => epoch.beat_once().await,
            flushed => flushed,
        };
        if let Err(error) = prepared {
            self.abandon().await;
            return Err(error);
        }
        let point = Point { record: self.id, time_ms: header.created_ms, positions, is_final };
        let bytes = self.parts.iter().map(|part| part.bytes).sum();
        let parts = self.parts.clone();
        let earlier = epoch.state.lock().last.clone().filter(|_| !self.is_base);
        let cut = match earlier {
            Some(last) => Cut {
                point,
                taken_ms,
                header,
                parts,
                increment_bytes: last.increment_bytes + bytes,
                ..last
            },
            None => {
                let base = self.id.sequence;
                let omitted = self.omitted;
                Cut {
                    point,
                    taken_ms,
                    header,
                    parts,
                    base,
                    base_bytes: bytes,
                    increment_bytes: 0,
                    omitted,
                }
            }
        };
        let record = encode(&Record::Cut(Box::new(cut.clone())))?;
        // After an error the parts stay, because the record that names them may have been written.
        if !epoch.archive.create(&self.id.object(), record).await? {
            self.abandon().await;
            return Err(epoch.overtaken());
        }
        {
            let mut state = epoch.state.lock();
            state.is_damaged &= !self.is_base;
            state.last = Some(cut);
        }
        epoch.beat_soon().await
    }
}
