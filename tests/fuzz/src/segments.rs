//! Builds WAL segments (see `docs/internals/format.md`) from fuzz input, with valid checksums and arbitrary content.

use std::path::{Path, PathBuf};

use crate::Input;

const SECTOR: usize = 512;
const BATCH_HEADER: usize = 40;

struct SegmentBuilder<'a> {
    dir: &'a Path,
    files: Vec<(PathBuf, Vec<u8>)>,
    number: u64,
    bytes: Vec<u8>,
    /// The number of the next batch.
    sequence: u64,
    oldest: u64,
    records: Vec<u8>,
    count: u32,
    /// The index of the last record.
    index: u64,
}

/// The files of a log.
pub fn segments(dir: &Path, mut input: Input<'_>) -> Vec<(PathBuf, Vec<u8>)> {
    let number = 1;
    let mut builder = SegmentBuilder {
        dir,
        files: Vec::new(),
        number,
        bytes: header(number, 1),
        sequence: 1,
        oldest: 1,
        records: Vec::new(),
        count: 0,
        index: 0,
    };
    while !input.is_empty() {
        builder.step(&mut input);
    }
    builder.end_batch();
    builder.end_segment();
    builder.files
}

impl SegmentBuilder<'_> {
    fn step(&mut self, input: &mut Input<'_>) {
        match input.byte() % 16 {
            action @ 1..=7 => self.record(action, input),
            8 => self.end_batch(),
            9 => self.next_segment(self.number.saturating_add(1)),
            10 => self.next_segment(input.number()),
            11 => self.sequence = input.number(),
            12 => self.oldest = input.number(),
            // Makes the record count wrong.
            13 => self.count = self.count.wrapping_add(input.byte().into()),
            14 => self.records.extend_from_slice(input.bytes()),
            _ => self.corrupt(input),
        }
    }

    fn record(&mut self, action: u8, input: &mut Input<'_>) {
        let kind = input.byte();
        let group = input.byte();
        let group = if group == u8::MAX { u32::MAX } else { u32::from(group) };
        let term = input.number();
        // Indexes must mostly be consecutive for the log to be valid.
        self.index = match input.byte() {
            0 => self.index.wrapping_add(1),
            _ => input.number(),
        };
        let payload = input.bytes();
        let mut record = vec![0; 4];
        record.extend_from_slice(&(payload.len() as u32).to_le_bytes());
        record.extend_from_slice(&[action, kind, 0, 0]);
        record.extend_from_slice(&group.to_le_bytes());
        record.extend_from_slice(&1_u64.to_le_bytes());
        record.extend_from_slice(&term.to_le_bytes());
        record.extend_from_slice(&self.index.to_le_bytes());
        record.extend_from_slice(payload);
        let checksum = crc32c::crc32c(record.get(4..).unwrap_or_default());
        put(&mut record, 0, &checksum.to_le_bytes());
        self.records.append(&mut record);
        self.count = self.count.wrapping_add(1);
    }

    /// Writes the batch, even if it has no records.
    fn end_batch(&mut self) {
        let records = std::mem::take(&mut self.records);
        let mut batch = b"dkvbatch".to_vec();
        batch.extend_from_slice(&self.sequence.to_le_bytes());
        batch.extend_from_slice(&self.oldest.to_le_bytes());
        batch.extend_from_slice(&(records.len() as u32).to_le_bytes());
        batch.extend_from_slice(&std::mem::take(&mut self.count).to_le_bytes());
        let location = [self.number, self.bytes.len() as u64].map(u64::to_le_bytes).concat();
        let checksum = crc32c::crc32c(&[&location[..], &batch, &records].concat());
        batch.extend_from_slice(&checksum.to_le_bytes());
        batch.resize(BATCH_HEADER, 0);
        batch.extend_from_slice(&records);
        self.bytes.append(&mut batch);
        self.bytes.resize(self.bytes.len().next_multiple_of(SECTOR), 0);
        self.sequence = self.sequence.wrapping_add(1);
    }

    fn next_segment(&mut self, number: u64) {
        self.end_batch();
        self.end_segment();
        self.number = number;
        self.bytes = header(number, self.sequence);
    }

    fn end_segment(&mut self) {
        let path = self.dir.join(format!("{:016x}.log", self.number));
        self.files.push((path, std::mem::take(&mut self.bytes)));
    }

    /// Flips bits of one byte, or truncates the segment.
    fn corrupt(&mut self, input: &mut Input<'_>) {
        let bits = input.byte();
        let at = usize::from(input.byte()) * 256 + usize::from(input.byte());
        match bits {
            0 => self.bytes.truncate(at),
            _ => self.bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= bits),
        }
    }
}

fn header(number: u64, first_sequence: u64) -> Vec<u8> {
    let mut sector = vec![0; SECTOR];
    put(&mut sector, 0, b"DISTKVWL");
    put(&mut sector, 8, &1_u32.to_le_bytes());
    put(&mut sector, 16, &number.to_le_bytes());
    put(&mut sector, 24, &first_sequence.to_le_bytes());
    let checksum = crc32c::crc32c(sector.get(..60).unwrap_or_default());
    put(&mut sector, 60, &checksum.to_le_bytes());
    sector
}

fn put(bytes: &mut [u8], at: usize, field: &[u8]) {
    if let Some(location) = bytes.get_mut(at..at + field.len()) {
        location.copy_from_slice(field);
    }
}
