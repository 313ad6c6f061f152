//! Uploads the keys of a run, several parts at once.
//!
//! Parts have unique names, and count only once a record lists them.

use std::collections::BTreeSet;

use kvcore_types::{Error, Result};
use tokio::task::JoinSet;

use super::manifest::{Index, Run, elapsed_of};
use super::objects::{Id, PARTS, Part, Positions, encode};
use super::{Archive, HEARTBEAT, parts};
use crate::backup::{Block, Header};

/// A part is uploaded once it has this size.
const PART_BYTES: usize = if cfg!(test) { 128 } else { 4 * 1024 * 1024 };
/// The parts that are in flight at once.
const CONCURRENCY: usize = 4;
/// A record lists this many parts of a run itself.
const LISTED_PARTS: usize = 2;

/// A run that is being uploaded.
pub struct Upload {
    archive: Archive,
    /// The beginning of its objects' names.
    name: String,
    /// The record whose state it shows.
    record: Id,
    /// That of the cluster which writes it.
    epoch: u64,
    partitions: BTreeSet<u16>,
    omitted: u64,
    pending: Vec<u8>,
    parts: Vec<Part>,
    in_flight: JoinSet<Result<()>>,
}

impl Upload {
    /// For a run with the state of `record`, before the record `next` is written.
    pub(super) fn new(archive: Archive, next: Id, record: Id) -> Upload {
        // Another attempt or another node may upload for the same id, and must not replace these parts.
        let nonce: u64 = rand::random();
        Upload {
            archive,
            name: format!("{}-{nonce:016x}", next.name()),
            record,
            epoch: next.epoch,
            partitions: BTreeSet::new(),
            omitted: 0,
            pending: Vec::new(),
            parts: Vec::new(),
            in_flight: JoinSet::new(),
        }
    }

    /// Adds a block. They must be in the order of their partitions and keys. A base needs one for each of its partitions,
    /// which may be empty.
    pub async fn add(&mut self, partition: u16, block: &Block) -> Result<()> {
        self.partitions.insert(partition);
        self.omitted += block.totals.omitted;
        if block.totals.keys > 0 {
            parts::append(&mut self.pending, partition, block);
        }
        if self.pending.len() >= PART_BYTES {
            self.wait_for_all_but(CONCURRENCY - 1).await?;
            self.send();
        }
        Ok(())
    }

    fn send(&mut self) {
        let bytes = std::mem::take(&mut self.pending);
        if bytes.is_empty() {
            return;
        }
        let name = format!("{}-{}", self.name, self.parts.len());
        let object = format!("{PARTS}/{name}");
        self.parts.push(Part { name, bytes: bytes.len() as u64, checksum: crc32c::crc32c(&bytes) });
        let archive = self.archive.clone();
        self.in_flight.spawn(async move { archive.put(&object, bytes.into()).await });
    }

    async fn wait_for_all_but(&mut self, count: usize) -> Result<()> {
        while self.in_flight.len() > count
            && let Some(sent) = self.in_flight.join_next().await
        {
            sent.map_err(|error| Error::internal("an upload was interrupted").because(error))??;
        }
        Ok(())
    }

    /// Waits until all parts are durable. The TTLs count from `positions`.
    pub async fn finish(&mut self, header: &Header, positions: &Positions) -> Result<Run> {
        self.send();
        self.wait_for_all_but(0).await?;
        let mut index = None;
        if self.parts.len() > LISTED_PARTS && !header.is_chained() {
            let listed = encode(&self.parts)?;
            index = Some(Index { name: self.name.clone(), bytes: listed.len() as u64 });
            self.archive.put(&format!("{PARTS}/{}", self.name), listed).await?;
        }
        let mut elapsed = elapsed_of(positions);
        elapsed.retain(|partition, _| self.partitions.contains(partition));
        Ok(Run {
            record: self.record,
            elapsed,
            epoch: self.epoch,
            merges: 0,
            omitted: self.omitted,
            parts: self.parts.clone(),
            index,
        })
    }

    /// Deletes what has been uploaded, as far as the archive allows. No record may list the run.
    pub async fn abandon(mut self) {
        self.in_flight.shutdown().await;
        self.archive.discard(self.parts.into_iter()).await;
    }
}

impl Archive {
    /// Tries to delete parts that no record lists. Retention deletes the rest.
    pub(super) async fn discard(&self, parts: impl Iterator<Item = Part>) {
        let names = Vec::from_iter(parts.map(|part| part.name));
        drop(tokio::time::timeout(HEARTBEAT, self.delete(PARTS, &names)).await);
    }
}
