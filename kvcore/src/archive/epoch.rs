//! Appends records to the epoch that a cluster has claimed.
//!
//! Keys are uploaded under unique names, and count only once a record lists them. After any error the writer reads the head
//! again, because a write whose reply was lost may have succeeded.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::objects::{
    Cut, HEARTBEATS, Heartbeat, Id, MAX_INCREMENTS, PARTS, Part, Point, Positions, Record, encode,
    epoch_name,
};
use super::{Archive, HEARTBEAT, Head, parts};
use crate::backup::{Block, Header};
use crate::types::{Error, Kind, Result};

/// A part is uploaded once it has this size.
const PART_BYTES: usize = 4 * 1024 * 1024;
/// Lets the heartbeat of a round that is due at the same time go first.
const HEARTBEAT_DELAY: Duration = Duration::from_secs(1);

/// One process's access to its cluster's epoch.
pub(crate) struct Epoch {
    archive: Archive,
    number: u64,
    joins: bool,
    state: Mutex<State>,
    /// When the last heartbeat was sent. Locked during one, so that they arrive in order.
    beaten: tokio::sync::Mutex<Option<Instant>>,
}

struct State {
    /// The last record, with its point brought up to date.
    last: Option<Cut>,
    /// Whether one of the objects that it needs is missing.
    is_damaged: bool,
}

/// The keys of the next record.
pub(crate) struct Upload<'a> {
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
    pub(crate) fn new(archive: Archive, head: Head, joins: bool) -> Epoch {
        let last =
            head.cut.clone().zip(head.point().cloned()).map(|(cut, point)| Cut { point, ..cut });
        let state = Mutex::new(State { last, is_damaged: false });
        Epoch { archive, number: head.epoch, joins, state, beaten: Default::default() }
    }

    /// The latest state that this epoch has.
    pub(crate) fn point(&self) -> Option<Point> {
        self.state.lock().last.as_ref().map(|cut| cut.point.clone())
    }

    /// The header and positions of the last record, unless the next must be a base.
    pub(crate) fn previous(&self) -> Option<(Header, Positions)> {
        let state = self.state.lock();
        let last = state.last.as_ref().filter(|_| !state.is_damaged)?;
        let has_room = last.point.record.sequence - last.base < MAX_INCREMENTS;
        has_room.then(|| (last.header.clone(), last.point.positions.clone()))
    }

    /// Whether the increments have become larger than their base.
    pub(crate) fn is_outweighed(&self) -> bool {
        self.state.lock().last.as_ref().is_some_and(|it| it.increment_bytes > it.base_bytes)
    }

    /// Begins the next record. An increment needs a [`previous`](Epoch::previous) one.
    pub(crate) fn upload(&self, is_base: bool) -> Upload<'_> {
        let last = self.state.lock().last.as_ref().map_or(0, |cut| cut.point.record.sequence);
        let id = Id { epoch: self.number, sequence: last + 1 };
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
    pub(crate) async fn confirm(&self, time_ms: u64, positions: Positions) -> Result<()> {
        if let Some(last) = &mut self.state.lock().last {
            (last.point.time_ms, last.point.positions) = (time_ms, positions);
        }
        self.beat().await
    }

    /// Writes a heartbeat, and then looks for a successor.
    ///
    /// # Errors
    /// `Conflict` if the epoch is no longer the latest.
    pub(crate) async fn beat(&self) -> Result<()> {
        let mut beaten = self.beaten.lock().await;
        let (sent, archive) = (Instant::now(), &self.archive);
        let heartbeat =
            Heartbeat { nonce: rand::random(), joins: self.joins, latest: self.point() };
        archive
            .put(&format!("{HEARTBEATS}/{}", epoch_name(self.number)), encode(&heartbeat)?)
            .await?;
        *beaten = Some(sent);
        match archive.epochs_after(self.number - 1).await? == [self.number] {
            true => Ok(()),
            false => Err(self.overtaken()),
        }
    }

    /// Writes heartbeats while nothing else does. Returns once the epoch is no longer the latest.
    pub(crate) async fn keep_alive(&self) -> Error {
        loop {
            let due = self.beaten.lock().await.map(|at| at + HEARTBEAT + HEARTBEAT_DELAY);
            if let Some(due) = due.filter(|due| *due > Instant::now()) {
                tokio::time::sleep_until(due).await;
                continue;
            }
            match self.beat().await {
                Err(error) if error.kind() == Kind::Conflict => return error,
                Err(_) => tokio::time::sleep(HEARTBEAT_DELAY).await,
                Ok(()) => {}
            }
        }
    }

    /// Makes the next record a base if an object of the latest state is missing, as after a bucket's lifecycle rule has
    /// deleted it. Returns the error that names the object.
    pub(crate) async fn audit(&self) -> Result<Option<Error>> {
        let Some(point) = self.point() else { return Ok(None) };
        match self.archive.check_complete(point.record).await {
            Err(error) if error.kind() == Kind::Corruption => {
                self.set_damaged();
                Ok(Some(error))
            }
            checked => checked.map(|()| None),
        }
    }

    /// Makes the next record a base.
    pub(crate) fn set_damaged(&self) {
        self.state.lock().is_damaged = true;
    }

    /// Whether that base is outstanding.
    pub(crate) fn is_damaged(&self) -> bool {
        self.state.lock().is_damaged
    }

    fn overtaken(&self) -> Error {
        self.archive.named(Error::new(Kind::Conflict, "another node has written to the archive"))
    }
}

impl Upload<'_> {
    /// Adds a block. They must be in the order of their partitions and keys.
    pub(crate) async fn add(&mut self, partition: u16, block: &Block) -> Result<()> {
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
    pub(crate) async fn abandon(self) {
        let names = Vec::from_iter(self.parts.into_iter().map(|part| part.name));
        drop(tokio::time::timeout(HEARTBEAT, self.epoch.archive.delete(PARTS, &names)).await);
    }

    /// Writes the record of a state between the header's time and `taken_ms`.
    ///
    /// # Errors
    /// `Conflict` if another node has written that record, or the epoch is no longer the latest.
    pub(crate) async fn commit(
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
            Ok(()) if is_first => epoch.beat().await,
            flushed => flushed,
        };
        if let Err(error) = prepared {
            self.abandon().await;
            return Err(error);
        }
        let point = Point { record: self.id, time_ms: header.created_ms, positions, is_final };
        let (bytes, parts) = (self.parts.iter().map(|part| part.bytes).sum(), self.parts.clone());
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
                let (base, omitted) = (self.id.sequence, self.omitted);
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
        if !epoch.archive.create(&self.id.object(), record).await? {
            self.abandon().await;
            return Err(epoch.overtaken());
        }
        {
            let mut state = epoch.state.lock();
            state.is_damaged &= !self.is_base;
            state.last = Some(cut);
        }
        epoch.beat().await
    }
}
