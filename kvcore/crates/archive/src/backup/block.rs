//! The records of a backup, and their compression in blocks.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::command::integer;
use kvcore_types::expiry::Fence;
use kvcore_types::queue::{JobId, JobState};
use kvcore_types::{Error, Kind, Result, Revision, limits};

use super::FRAME_BYTES;
use super::header::Totals;

/// The usual size of a block before compression. A larger value has a block of its own.
pub const BLOCK_BYTES: usize = 2 * 1024 * 1024;

/// One key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Its value.
    pub value: &'a [u8],
    /// Its revision.
    pub revision: Revision,
    /// Its remaining TTL in milliseconds; 0 if it has none.
    pub ttl_ms: u64,
}

impl<'a> Record<'a> {
    /// Appends the encoded record.
    ///
    /// # Errors
    /// `Internal`.
    pub fn encode(&self, to: &mut Vec<u8>) -> Result<()> {
        let numbers = (self.revision, self.ttl_ms, self.key.len(), self.value.len());
        *to = postcard::to_extend(&numbers, std::mem::take(to))
            .map_err(|error| Error::internal("a record cannot be encoded").because(error))?;
        to.extend_from_slice(self.key);
        to.extend_from_slice(self.value);
        Ok(())
    }

    /// Decodes a sequence of records.
    ///
    /// # Errors
    /// `Corruption`, also for a record that exceeds the limits.
    pub fn decode_all(encoded: &'a [u8]) -> Result<Vec<Record<'a>>> {
        Record::decode(encoded, false)
    }

    /// The record when its backup is this old; `None` if the key has expired.
    pub fn aged(self, age_ms: u64) -> Option<Record<'a>> {
        // A lock or claim never ends early, and the age is only as right as two wall clocks.
        if self.ttl_ms == 0 || self.has_holder() {
            return Some(self);
        }
        let left_ms = self.ttl_ms.saturating_sub(age_ms);
        let ttl_ms = match self.job() {
            // The end of a delay makes the job ready.
            Some(_) => left_ms.max(1),
            None => left_ms,
        };
        (ttl_ms > 0).then_some(Record { ttl_ms, ..self })
    }

    /// Whether it is a lock or an election. Only the archive has those.
    pub(super) fn is_lock(&self) -> bool {
        self.ttl_ms > 0 && Fence::is_lock_key(self.key)
    }

    /// Whether a program relies on it until its TTL ends: a lock, an election or a claimed job.
    pub fn has_holder(&self) -> bool {
        self.is_lock() || self.job().is_some_and(JobState::is_claimed)
    }

    fn job(&self) -> Option<JobState> {
        JobId::of_state_key(self.key).and_then(|_| JobState::decode(integer(self.value)?))
    }

    /// In an increment of the archive, the record of a key that a backup would not have.
    pub fn tombstone(key: &'a [u8]) -> Record<'a> {
        Record { key, value: &[], revision: 0, ttl_ms: 0 }
    }

    /// Whether the record stands for a deleted key, as in an increment of the archive.
    pub fn is_tombstone(&self) -> bool {
        self.revision == 0
    }

    /// As [`decode_all`](Record::decode_all), which refuses `tombstones`.
    pub fn decode(mut encoded: &'a [u8], tombstones: bool) -> Result<Vec<Record<'a>>> {
        let mut records = Vec::new();
        while !encoded.is_empty() {
            let (record, rest) = Record::take(encoded)
                .filter(|(record, _)| tombstones || !record.is_tombstone())
                .ok_or_else(|| Error::new(Kind::Corruption, "a record of the backup is invalid"))?;
            records.push(record);
            encoded = rest;
        }
        Ok(records)
    }

    fn take(encoded: &'a [u8]) -> Option<(Record<'a>, &'a [u8])> {
        let ((revision, ttl_ms, key, value), rest) = postcard::take_from_bytes(encoded).ok()?;
        let (key, rest) = rest.split_at_checked(key)?;
        let (value, rest) = rest.split_at_checked(value)?;
        let valid = (1..=limits::KEY_BYTES).contains(&key.len())
            && value.len() <= limits::VALUE_BYTES
            && Duration::from_millis(ttl_ms) <= limits::LONGEST_TTL;
        valid.then_some((Record { key, value, revision, ttl_ms }, rest))
    }
}

/// Compressed records.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// The payload of a frame.
    pub compressed: Bytes,
    /// The counts of its records.
    pub totals: Totals,
}

impl Block {
    /// Compresses encoded records.
    pub fn compress(records: &[u8], totals: Totals) -> Block {
        Block { compressed: lz4_flex::block::compress_prepend_size(records).into(), totals }
    }
}

/// The encoded records in the payload of a frame.
pub fn decompress(payload: &[u8]) -> Result<Vec<u8>> {
    let corrupt = || Error::new(Kind::Corruption, "a block does not decompress");
    let (size, compressed) = lz4_flex::block::uncompressed_size(payload).map_err(|_| corrupt())?;
    // The size comes from the input, and is allocated at once.
    let records = (size <= FRAME_BYTES).then(|| lz4_flex::block::decompress(compressed, size));
    records.and_then(Result::ok).filter(|records| records.len() == size).ok_or_else(corrupt)
}
