//! The objects that hold keys: blocks as in a backup, each after its partition and its length.

use kvcore_types::{Error, Kind, Result};

use crate::backup::{Block, Record, decompress};

/// Appends a block of a partition.
pub(super) fn append(part: &mut Vec<u8>, partition: u16, block: &Block) {
    part.extend_from_slice(&partition.to_le_bytes());
    part.extend_from_slice(&(block.compressed.len() as u32).to_le_bytes());
    part.extend_from_slice(&block.compressed);
}

/// Visits the records of a part, with their partitions. Only an increment has `tombstones`.
pub(super) fn each_record(
    mut part: &[u8],
    tombstones: bool,
    visit: &mut dyn FnMut(u16, Record<'_>) -> Result<()>,
) -> Result<()> {
    while !part.is_empty() {
        let (partition, block, rest) =
            next_block(part).ok_or_else(|| Error::new(Kind::Corruption, "a block is truncated"))?;
        let encoded = decompress(block)?;
        Record::decode(&encoded, tombstones)?
            .into_iter()
            .try_for_each(|record| visit(partition, record))?;
        part = rest;
    }
    Ok(())
}

fn next_block(part: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let (partition, rest) = part.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (block, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((u16::from_le_bytes(*partition), block, rest))
}
