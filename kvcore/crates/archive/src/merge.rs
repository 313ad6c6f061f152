//! Applies increments to their base, and writes the result as a backup. Blocks.
//!
//! Each record's keys are sorted by partition and key. The increments are copied to a file, from which a merge reads all of
//! them at once with one key of each in memory. The base passes through part by part.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use kvcore_types::{Error, Kind, Result};

use super::objects::Positions;
use super::parts::each_record;
use crate::backup::{BLOCK_BYTES, Block, Record, Totals, Writer};

/// The read buffer of each increment.
const BUFFER_BYTES: usize = 8 * 1024;

/// A partition and a key.
type Key = (u16, Vec<u8>);

/// Checks the order of a record's keys, and counts their TTLs from the final state.
struct Input {
    last: Option<Key>,
    /// The elapsed times of the record.
    positions: Positions,
}

impl Input {
    fn accept<'a>(
        &mut self,
        partition: u16,
        record: Record<'a>,
        end: &Positions,
    ) -> Result<Record<'a>> {
        let invalid = || {
            Error::new(Kind::Corruption, "its keys are out of order, or of an unknown partition")
        };
        match &mut self.last {
            Some(last) if (last.0, &last.1[..]) >= (partition, record.key) => return Err(invalid()),
            Some(last) => {
                last.0 = partition;
                record.key.clone_into(&mut last.1);
            }
            None => self.last = Some((partition, record.key.to_vec())),
        }
        if record.ttl_ms == 0 {
            return Ok(record);
        }
        let (then, now) =
            self.positions.get(&partition).zip(end.get(&partition)).ok_or_else(invalid)?;
        // An overdue key expires at once, as in a backup.
        let passed_ms = now.elapsed.saturating_sub(then.elapsed) / 1000;
        Ok(Record { ttl_ms: record.ttl_ms.saturating_sub(passed_ms).max(1), ..record })
    }
}

/// The increments so far, the oldest first.
pub(super) struct Spool {
    file: BufWriter<File>,
    end: Positions,
    input: Option<Input>,
    runs: Vec<Range<u64>>,
}

impl Spool {
    /// `end` has the elapsed times of the final state.
    pub(super) fn new(file: File, end: Positions) -> Spool {
        Spool { file: BufWriter::new(file), end, input: None, runs: Vec::new() }
    }

    /// Begins an increment.
    pub(super) fn begin(&mut self, positions: Positions) {
        let offset = self.runs.last().map_or(0, |run| run.end);
        self.runs.push(offset..offset);
        self.input = Some(Input { last: None, positions });
    }

    /// Adds its next part.
    pub(super) fn add(&mut self, part: &[u8]) -> Result<()> {
        let Spool { file, end, input, runs } = self;
        let (input, run) = input
            .as_mut()
            .zip(runs.last_mut())
            .ok_or_else(|| Error::internal("no increment has begun"))?;
        each_record(part, true, &mut |partition, record| {
            let Record { key, value, revision, ttl_ms } = input.accept(partition, record, end)?;
            let lengths =
                u64::from(partition) << 48 | (key.len() as u64) << 32 | value.len() as u64;
            let head = [lengths, revision, ttl_ms].map(u64::to_le_bytes);
            for bytes in [head.as_flattened(), key, value] {
                file.write_all(bytes)?;
                run.end += bytes.len() as u64;
            }
            Ok(())
        })
    }

    /// Begins the merge with a base. `writer` must have its header.
    pub(super) fn merge(self, positions: Positions, writer: Writer, omitted: u64) -> Result<Merge> {
        let file = Arc::new(self.file.into_inner().map_err(io::IntoInnerError::into_error)?);
        let open =
            |range| BufReader::with_capacity(BUFFER_BYTES, Run { file: file.clone(), range });
        let mut merge = Merge {
            runs: self.runs.into_iter().map(open).collect(),
            heads: BinaryHeap::new(),
            base: Input { last: None, positions },
            end: self.end,
            output: Output {
                writer,
                encoded: Vec::new(),
                totals: Totals { omitted, ..Totals::default() },
            },
            value: Vec::new(),
        };
        (0..merge.runs.len()).try_for_each(|run| merge.advance(run))?;
        Ok(merge)
    }
}

/// The unread bytes of one increment.
struct Run {
    file: Arc<File>,
    range: Range<u64>,
}

impl Read for Run {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length =
            buffer.len().min((self.range.end - self.range.start).try_into().unwrap_or(usize::MAX));
        let read = self.file.read_at(buffer.split_at_mut(length).0, self.range.start)?;
        self.range.start += read as u64;
        Ok(read)
    }
}

/// The next record of an increment, whose value is yet to be read. Of equal keys, the newest is the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Next {
    key: Key,
    run: Reverse<usize>,
    value_bytes: usize,
    revision: u64,
    ttl_ms: u64,
}

struct Output {
    writer: Writer,
    encoded: Vec<u8>,
    totals: Totals,
}

impl Output {
    fn add(&mut self, record: Record<'_>) -> Result<()> {
        record.encode(&mut self.encoded)?;
        self.totals.keys += 1;
        self.totals.bytes += (record.key.len() + record.value.len()) as u64;
        if self.encoded.len() >= BLOCK_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.writer.block(&Block::compress(&self.encoded, std::mem::take(&mut self.totals)))?;
        self.encoded.clear();
        Ok(())
    }
}

/// A merge that awaits the parts of the base.
pub(super) struct Merge {
    runs: Vec<BufReader<Run>>,
    heads: BinaryHeap<Reverse<Next>>,
    base: Input,
    end: Positions,
    output: Output,
    value: Vec<u8>,
}

impl Merge {
    /// Adds the next part of the base.
    pub(super) fn add(&mut self, part: &[u8]) -> Result<()> {
        each_record(part, false, &mut |partition, record| {
            let record = self.base.accept(partition, record, &self.end)?;
            let changed = self.write_changes(Some((partition, record.key)))?;
            if changed { Ok(()) } else { self.output.add(record) }
        })
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.write_changes(None)?;
        self.output.flush()?;
        self.output.writer.finish().map(drop)
    }

    /// Writes the changed keys up to and including `until`. Returns whether that is one of them.
    fn write_changes(&mut self, until: Option<(u16, &[u8])>) -> Result<bool> {
        let mut written: Option<Key> = None;
        let is_due = |next: &Next| until.is_none_or(|until| (next.key.0, &next.key.1[..]) <= until);
        while self.heads.peek().is_some_and(|head| is_due(&head.0))
            && let Some(Reverse(Next { key, run: Reverse(run), value_bytes, revision, ttl_ms })) =
                self.heads.pop()
        {
            // A superseded value is read too, because the increment's next record follows it.
            self.value.resize(value_bytes, 0);
            self.runs.get_mut(run).map_or(Ok(()), |reader| reader.read_exact(&mut self.value))?;
            let record = Record { key: &key.1, value: &self.value, revision, ttl_ms };
            if written.as_ref() != Some(&key) && !record.is_tombstone() {
                self.output.add(record)?;
            }
            written = Some(key);
            self.advance(run)?;
        }
        Ok(written.is_some_and(|key| Some((key.0, &key.1[..])) == until))
    }

    fn advance(&mut self, run: usize) -> Result<()> {
        let has_more = |reader: &&mut BufReader<Run>| {
            !reader.buffer().is_empty() || !reader.get_ref().range.is_empty()
        };
        let Some(reader) = self.runs.get_mut(run).filter(has_more) else { return Ok(()) };
        let mut head = [[0; 8]; 3];
        reader.read_exact(head.as_flattened_mut())?;
        let [lengths, revision, ttl_ms] = head.map(u64::from_le_bytes);
        let mut key = vec![0; usize::from((lengths >> 32) as u16)];
        reader.read_exact(&mut key)?;
        let key = ((lengths >> 48) as u16, key);
        let value_bytes = lengths as u32 as usize;
        self.heads.push(Reverse(Next { key, run: Reverse(run), value_bytes, revision, ttl_ms }));
        Ok(())
    }
}
