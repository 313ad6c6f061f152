//! Sorts the keys of increments in bounded memory, and keeps the latest record of each. Blocks.
//!
//! Records are sorted in batches, which go to a file. A merge then reads all batches at once, with one key of each in memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use kvcore_types::Result;

use crate::backup::Record;

/// The memory for a batch while it is sorted, and while it is read.
const BATCH_BYTES: usize = if cfg!(test) { 256 } else { 16 * 1024 * 1024 };
const BUFFER_BYTES: usize = 16 * 1024;

/// The position of a key in the order: a number that the caller chooses, and then its bytes.
pub(super) type Place<'a> = (u32, &'a [u8]);

/// Takes records, the oldest first.
pub(super) struct Sorter {
    file: BufWriter<File>,
    /// The sorted batches in the file.
    batches: Vec<Range<u64>>,
    /// The next batch. A record is four numbers, its key and its value.
    encoded: Vec<u8>,
    entries: Vec<Entry>,
}

struct Entry {
    group: u32,
    record: Range<usize>,
    key: Range<usize>,
}

impl Sorter {
    pub(super) fn new(file: File) -> Sorter {
        let file = BufWriter::with_capacity(BATCH_BYTES / 16, file);
        Sorter { file, batches: Vec::new(), encoded: Vec::new(), entries: Vec::new() }
    }

    pub(super) fn add(&mut self, group: u32, record: Record<'_>) -> Result<()> {
        let Record { key, value, revision, ttl_ms } = record;
        let lengths = (key.len() as u64) << 32 | value.len() as u64;
        let head = [group.into(), lengths, revision, ttl_ms].map(u64::to_le_bytes);
        let start = self.encoded.len();
        self.encoded.extend_from_slice(head.as_flattened());
        let key_at = self.encoded.len()..self.encoded.len() + key.len();
        self.encoded.extend_from_slice(key);
        self.encoded.extend_from_slice(value);
        self.entries.push(Entry { group, record: start..self.encoded.len(), key: key_at });
        let memory = self.encoded.len() + size_of_val(self.entries.as_slice());
        if memory >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let Sorter { file, batches, encoded, entries } = self;
        let place = |entry: &Entry| (entry.group, encoded.get(entry.key.clone()));
        // The sort is stable, so the last of equal keys is the latest.
        entries.sort_by(|one, other| place(one).cmp(&place(other)));
        let start = batches.last().map_or(0, |batch| batch.end);
        let mut end = start;
        for latest in entries.chunk_by(|a, b| place(a) == place(b)).filter_map(<[_]>::last) {
            file.write_all(encoded.get(latest.record.clone()).unwrap_or_default())?;
            end += latest.record.len() as u64;
        }
        batches.push(start..end);
        entries.clear();
        encoded.clear();
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Sorted> {
        self.flush()?;
        let file = Arc::new(self.file.into_inner().map_err(io::IntoInnerError::into_error)?);
        let open =
            |range| BufReader::with_capacity(BUFFER_BYTES, Batch { file: file.clone(), range });
        let batches = Vec::from_iter(self.batches.into_iter().map(open));
        let mut sorted = Sorted { batches, heads: BinaryHeap::new(), value: Vec::new() };
        (0..sorted.batches.len()).try_for_each(|batch| sorted.advance(batch))?;
        Ok(sorted)
    }
}

/// The unread bytes of one batch.
struct Batch {
    file: Arc<File>,
    range: Range<u64>,
}

impl Read for Batch {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length =
            buffer.len().min((self.range.end - self.range.start).try_into().unwrap_or(usize::MAX));
        let read = self.file.read_at(buffer.split_at_mut(length).0, self.range.start)?;
        self.range.start += read as u64;
        Ok(read)
    }
}

/// The next record of a batch, whose value is yet to be read. Of equal keys, the latest is the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Next {
    group: u32,
    key: Vec<u8>,
    batch: Reverse<usize>,
    value_bytes: usize,
    revision: u64,
    ttl_ms: u64,
}

/// Gives the latest record of each key, in order.
pub(super) struct Sorted {
    batches: Vec<BufReader<Batch>>,
    heads: BinaryHeap<Reverse<Next>>,
    value: Vec<u8>,
}

impl Sorted {
    /// The place of the next record.
    pub(super) fn peek(&self) -> Option<Place<'_>> {
        self.heads.peek().map(|Reverse(next)| (next.group, next.key.as_slice()))
    }

    /// Passes the next record to `visit`, if there is one.
    pub(super) fn pop(&mut self, visit: impl FnOnce(Record<'_>) -> Result<()>) -> Result<()> {
        let Some(Next { group, key, revision, ttl_ms, .. }) = self.read_next()? else {
            return Ok(());
        };
        visit(Record { key: &key, value: &self.value, revision, ttl_ms })?;
        while self.peek() == Some((group, key.as_slice())) {
            self.read_next()?;
        }
        Ok(())
    }

    /// Takes the least record, and leaves its value in `value`.
    fn read_next(&mut self) -> Result<Option<Next>> {
        let Some(Reverse(next)) = self.heads.pop() else { return Ok(None) };
        let Reverse(batch) = next.batch;
        self.value.resize(next.value_bytes, 0);
        self.batches.get_mut(batch).map_or(Ok(()), |reader| reader.read_exact(&mut self.value))?;
        self.advance(batch)?;
        Ok(Some(next))
    }

    fn advance(&mut self, batch: usize) -> Result<()> {
        let has_more = |reader: &&mut BufReader<Batch>| {
            !reader.buffer().is_empty() || !reader.get_ref().range.is_empty()
        };
        let Some(reader) = self.batches.get_mut(batch).filter(has_more) else { return Ok(()) };
        let mut head = [[0; 8]; 4];
        reader.read_exact(head.as_flattened_mut())?;
        let [group, lengths, revision, ttl_ms] = head.map(u64::from_le_bytes);
        let mut key = vec![0; (lengths >> 32) as usize];
        reader.read_exact(&mut key)?;
        self.heads.push(Reverse(Next {
            group: group as u32,
            key,
            batch: Reverse(batch),
            value_bytes: lengths as u32 as usize,
            revision,
            ttl_ms,
        }));
        Ok(())
    }
}
