//! Combines the runs of a state: its increments into one, or all of them into a backup. Blocks.
//!
//! The increments are sorted first. The bases are sorted already, and pass through part by part.

use std::fs::File;

use kvcore_types::{Error, Kind, Result};

use super::manifest::{Clocks, Manifest, Owner, Owners, Run};
use super::objects::Positions;
use super::parts::each_record;
use super::sorter::{Place, Sorted, Sorter};
use crate::backup::{BLOCK_BYTES, Block, Header, Record, Totals, Writer};

/// The order in which changed keys are needed.
#[derive(Clone, Copy)]
pub(super) enum Order {
    /// That of the bases' keys, for a backup.
    ByOwner,
    /// By the partitions of the state, for an increment.
    ByPartition,
}

/// The keys of some increments of a state.
pub(super) struct Changes {
    sorter: Sorter,
    order: Order,
    owners: Owners,
    clocks: Clocks,
}

fn invalid() -> Error {
    Error::new(Kind::Corruption, "its keys are out of order, or of an unknown partition")
}

fn group_of(base: u16, partition: u16) -> u32 {
    u32::from(base) << 16 | u32::from(partition)
}

impl Changes {
    /// For the state with this manifest, header and positions. `file` is for temporary data.
    pub(super) fn new(
        manifest: &Manifest,
        header: &Header,
        positions: &Positions,
        order: Order,
        file: File,
    ) -> Changes {
        Changes {
            sorter: Sorter::new(file),
            order,
            owners: Owners::of(manifest, header),
            clocks: Clocks::of(manifest, header, positions),
        }
    }

    /// Adds a part of an increment. The oldest must come first.
    pub(super) fn add(&mut self, run: &Run, part: &[u8]) -> Result<()> {
        each_record(part, true, &mut |partition, record| {
            let owner = self.owners.find(partition, record.key).ok_or_else(invalid)?;
            if owner.record >= run.record {
                return Ok(());
            }
            let group = match self.order {
                Order::ByOwner => Some(group_of(owner.base, owner.partition)),
                Order::ByPartition => {
                    self.clocks.last_partition(partition, record.key).map(u32::from)
                }
            };
            let aged = self.clocks.age(run, partition, record);
            let (group, record) = group.zip(aged).ok_or_else(invalid)?;
            self.sorter.add(group, record)
        })
    }

    /// Ends a sort [by partition](Order::ByPartition).
    pub(super) fn into_increment(self) -> Result<Increment> {
        self.sorter.finish().map(Increment)
    }

    /// Ends a sort [by owner](Order::ByOwner). `writer` must have its header.
    pub(super) fn into_backup(self, writer: Writer, omitted: u64) -> Result<Backup> {
        let totals = Totals { omitted, ..Totals::default() };
        Ok(Backup {
            owners: self.owners,
            clocks: self.clocks,
            last: (0, Vec::new()),
            output: Output {
                changes: self.sorter.finish()?,
                block: OpenBlock { encoded: Vec::new(), totals },
                writer,
            },
        })
    }
}

#[derive(Default)]
struct OpenBlock {
    encoded: Vec<u8>,
    totals: Totals,
}

impl OpenBlock {
    fn add(&mut self, record: Record<'_>) -> Result<()> {
        self.totals.keys += 1;
        self.totals.bytes += (record.key.len() + record.value.len()) as u64;
        record.encode(&mut self.encoded)
    }

    fn is_full(&self) -> bool {
        self.encoded.len() >= BLOCK_BYTES
    }

    fn take(&mut self) -> Block {
        let block = Block::compress(&self.encoded, std::mem::take(&mut self.totals));
        self.encoded.clear();
        block
    }
}

/// The blocks of merged increments.
pub(super) struct Increment(Sorted);

impl Increment {
    /// The next block, with its partition.
    pub(super) fn next_block(&mut self) -> Result<Option<(u16, Block)>> {
        let Some((partition, _)) = self.0.peek() else { return Ok(None) };
        let mut block = OpenBlock::default();
        while !block.is_full() && self.0.peek().is_some_and(|(next, _)| next == partition) {
            self.0.pop(|record| block.add(record))?;
        }
        Ok(Some((partition as u16, block.take())))
    }
}

/// A backup that awaits the parts of the bases.
pub(super) struct Backup {
    owners: Owners,
    clocks: Clocks,
    /// The place of the last key.
    last: (u32, Vec<u8>),
    output: Output,
}

impl Backup {
    /// Adds the next part of the base at this position in the manifest.
    pub(super) fn add(&mut self, base: u16, run: &Run, part: &[u8]) -> Result<()> {
        each_record(part, false, &mut |partition, record| {
            let place = (group_of(base, partition), record.key);
            if place <= (self.last.0, self.last.1.as_slice()) {
                return Err(invalid());
            }
            self.last.0 = place.0;
            record.key.clone_into(&mut self.last.1);
            let owner = self.owners.find(partition, record.key).ok_or_else(invalid)?;
            if owner != (Owner { base, partition, record: run.record })
                || self.output.add_changes(Some(place))?
            {
                return Ok(());
            }
            let aged = self.clocks.age(run, partition, record).ok_or_else(invalid)?;
            write(&mut self.output.block, &mut self.output.writer, aged)
        })
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.output.add_changes(None)?;
        let Output { mut block, mut writer, .. } = self.output;
        writer.block(&block.take())?;
        writer.finish().map(drop)
    }
}

struct Output {
    changes: Sorted,
    block: OpenBlock,
    writer: Writer,
}

impl Output {
    /// Writes the changed keys up to and including `until`. Returns whether that is one of them.
    fn add_changes(&mut self, until: Option<Place<'_>>) -> Result<bool> {
        let Output { changes, block, writer } = self;
        let mut is_changed = false;
        while let Some(next) = changes.peek()
            && until.is_none_or(|until| next <= until)
        {
            is_changed = until == Some(next);
            changes.pop(|record| write(block, writer, record))?;
        }
        Ok(is_changed)
    }
}

fn write(block: &mut OpenBlock, writer: &mut Writer, record: Record<'_>) -> Result<()> {
    if !record.is_tombstone() {
        block.add(record)?;
    }
    if block.is_full() { writer.block(&block.take()) } else { Ok(()) }
}
