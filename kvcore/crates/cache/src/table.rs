//! The cache's layout in memory, and the lock-free operations on it.
//!
//! Records are appended to a ring, and never change until the ring wraps around to them. A record's position counts all words
//! ever written, so it never recurs. A slot of the hash index holds that position, which therefore also serves as the sequence
//! number of a sequence lock: a copy is valid if the slot is unchanged afterwards, and the ring has not reached the record again.
//!
//! All loads are relaxed and ordered by fences, because only those are defined on memory that is mapped read-only.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_types::{Revision, key_hash, limits};

/// The deadline of a sole voter's section. It needs no lease, so it also serves linearizable reads.
pub const SOLE_VOTER: Duration = Duration::MAX;

/// A key's value and revision; `None` if it is absent.
pub type Stored = Option<(Bytes, Revision)>;

/// What guarantees that a cached value is the latest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Level {
    /// A lease, which relies on clock rates.
    Lease,
    /// The node is the only voter.
    SoleVoter,
}

/// The result of a lookup, with the weakest level among its keys.
#[derive(PartialEq, Eq, Debug)]
pub struct Hit<T> {
    /// The values.
    pub stored: T,
    /// Why they are the latest.
    pub level: Level,
}

/// A word of the table. The model check substitutes its own.
pub(crate) trait Word {
    fn get(&self) -> u64;
    fn set(&self, value: u64);
    fn fence(ordering: Ordering);
}

impl Word for AtomicU64 {
    fn get(&self) -> u64 {
        self.load(Ordering::Relaxed)
    }

    fn set(&self, value: u64) {
        self.store(value, Ordering::Relaxed);
    }

    fn fence(ordering: Ordering) {
        std::sync::atomic::fence(ordering);
    }
}

/// The words of the header.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    /// The version of this layout.
    Format,
    /// Random, because the kernel reuses the numbers of segments.
    Id,
    /// The origin of the boot times in the table.
    Boot,
    RingWords,
    /// The boot time until which readers may use the table.
    AliveUntil,
    /// The position after the last record. It changes often, so it has its own cache line.
    Head = 8,
}

const HEADER_WORDS: usize = 16;
const WORD_BYTES: usize = 8;
/// The slots in which a key may be. They fill one cache line.
const WAYS: usize = 8;
/// A slot has this many bits of the key's hash, below the position.
const TAG_BITS: u32 = 8;
const EMPTY: u64 = 0;
/// A record starts with the key's hash, its [`Shape`], the revision (0 if it is absent) and the deadline of its TTL.
const RECORD_HEADER_WORDS: usize = 4;
/// A larger record would evict too many others.
const LARGEST_RECORD_DIVISOR: usize = 32;

/// The most that a lookup of many keys copies.
const MANY_BYTES: usize = 4 << 20;

/// The sizes of the table's parts. `slots` and `ring_words` are powers of two.
#[derive(Clone, Copy)]
pub(crate) struct Geometry {
    pub(crate) sections: usize,
    pub(crate) witnesses: usize,
    pub(crate) slots: usize,
    pub(crate) ring_words: usize,
    pub(crate) largest_record_words: usize,
}

impl Geometry {
    pub(crate) fn new(ring_words: usize) -> Geometry {
        Geometry {
            sections: limits::PARTITIONS.into(),
            witnesses: limits::PARTITION_IDS.into(),
            slots: ring_words / 16,
            ring_words,
            largest_record_words: ring_words / LARGEST_RECORD_DIVISOR,
        }
    }

    pub(crate) fn words(self) -> usize {
        HEADER_WORDS + 2 * self.sections + self.witnesses + self.slots + self.ring_words
    }
}

/// A record's section and lengths, which share a word.
#[derive(Clone, Copy)]
struct Shape {
    section: u16,
    key_bytes: u16,
    value_bytes: u32,
}

impl Shape {
    fn encode(self) -> u64 {
        u64::from(self.section) << 48
            | u64::from(self.key_bytes) << 32
            | u64::from(self.value_bytes)
    }

    fn decode(word: u64) -> Shape {
        Shape {
            section: (word >> 48) as u16,
            key_bytes: (word >> 32) as u16,
            value_bytes: word as u32,
        }
    }

    fn key_words(self) -> usize {
        usize::from(self.key_bytes).div_ceil(WORD_BYTES)
    }

    fn value_words(self) -> usize {
        (self.value_bytes as usize).div_ceil(WORD_BYTES)
    }
}

/// A record as it was found. None of it can be trusted before [`Table::level_of`] has checked it.
struct Record<'a, W> {
    slot: &'a W,
    slot_contents: u64,
    shape: Shape,
    revision: Revision,
    until: u64,
    key: &'a [W],
    value: &'a [W],
}

impl<W: Word> Record<'_, W> {
    fn has_key(&self, key: &[u8]) -> bool {
        usize::from(self.shape.key_bytes) == key.len()
            && self.key.iter().map(W::get).eq(key.chunks(WORD_BYTES).map(word_of))
    }

    fn copy(&self) -> Stored {
        (self.revision != 0).then(|| {
            let words = Vec::from_iter(self.value.iter().map(|word| word.get().to_le_bytes()));
            let mut value = Bytes::from(words.into_flattened());
            value.truncate(self.shape.value_bytes as usize);
            (value, self.revision)
        })
    }
}

/// Up to eight bytes as a word, padded with zeroes.
fn word_of(chunk: &[u8]) -> u64 {
    match chunk.try_into() {
        Ok(whole) => u64::from_le_bytes(whole),
        Err(_) => chunk.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros().try_into().unwrap_or(u64::MAX)
}

fn tag(hash: u64) -> u64 {
    hash >> (u64::BITS - TAG_BITS)
}

/// The parts of the table.
pub(crate) struct Table<'a, W> {
    header: &'a [W],
    /// The boot time until which each section is valid.
    deadlines: &'a [W],
    /// The position before which each section's records are void.
    floors: &'a [W],
    /// For each partition, the id and the latest term of the node's replica.
    pub(crate) witnesses: &'a [W],
    slots: &'a [W],
    ring: &'a [W],
    largest_record_words: usize,
}

impl<'a, W: Word> Table<'a, W> {
    /// With too few words, every lookup misses.
    pub(crate) fn new(mut words: &'a [W], geometry: Geometry) -> Table<'a, W> {
        let mut take = |count: usize| words.split_off(..count).unwrap_or_default();
        Table {
            header: take(HEADER_WORDS),
            deadlines: take(geometry.sections),
            floors: take(geometry.sections),
            witnesses: take(geometry.witnesses),
            slots: take(geometry.slots),
            ring: take(geometry.ring_words),
            largest_record_words: geometry.largest_record_words,
        }
    }

    pub(crate) fn field(&self, field: Field) -> u64 {
        self.header.get(field as usize).map_or(0, W::get)
    }

    pub(crate) fn deadline(&self, section: u16) -> u64 {
        self.deadlines.get(usize::from(section)).map_or(0, W::get)
    }

    /// The latest value of a key, if the table has it at that level. `now` reads the boot time.
    pub(crate) fn get(
        &self,
        key: &[u8],
        wanted: Level,
        now: impl FnOnce() -> Option<u64>,
    ) -> Option<Hit<Stored>> {
        let record = self.find_key(key, wanted)?;
        let stored = record.copy();
        let level = self.level_of(&record, now()?)?;
        (level >= wanted).then_some(Hit { stored, level })
    }

    /// As [`get`](Table::get), for values of one instant: each is the latest from before `now` is read until its check.
    pub(crate) fn get_many(
        &self,
        keys: &[Bytes],
        wanted: Level,
        now: impl FnOnce() -> Option<u64>,
    ) -> Option<Hit<Vec<Stored>>> {
        let records = keys.iter().map(|key| self.find_key(key, wanted));
        let records = records.collect::<Option<Vec<_>>>()?;
        // A key may be named many times, and the caller's thread may be an event loop.
        if records.iter().map(|record| record.value.len() * WORD_BYTES).sum::<usize>() > MANY_BYTES
        {
            return None;
        }
        let stored = records.iter().map(Record::copy).collect();
        let now = now()?;
        let mut level = Level::SoleVoter;
        for record in &records {
            level = level.min(self.level_of(record, now)?);
        }
        (level >= wanted).then_some(Hit { stored, level })
    }

    fn find_key(&self, key: &[u8], wanted: Level) -> Option<Record<'a, W>> {
        let record = self.find(key_hash(key)).filter(|record| record.has_key(key))?;
        // This only saves the copy of a value that would be refused.
        (wanted == Level::Lease || self.deadline(record.shape.section) == u64::MAX)
            .then_some(record)
    }

    fn ways(&self, hash: u64) -> &'a [W] {
        let first = (hash as usize).wrapping_mul(WAYS) & self.slots.len().wrapping_sub(1);
        self.slots.get(first..).and_then(|rest| rest.get(..WAYS)).unwrap_or_default()
    }

    /// The words from a position to the end of the ring.
    fn ring_from(&self, position: u64) -> &'a [W] {
        self.ring.get(position as usize & self.ring.len().wrapping_sub(1)..).unwrap_or_default()
    }

    /// Whether the ring has not wrapped around to a record.
    fn is_intact(&self, position: u64) -> bool {
        self.field(Field::Head) <= position + self.ring.len() as u64
    }

    fn find(&self, hash: u64) -> Option<Record<'a, W>> {
        self.ways(hash).iter().find_map(|slot| {
            let slot_contents = slot.get();
            if slot_contents == EMPTY || slot_contents % (1 << TAG_BITS) != tag(hash) {
                return None;
            }
            W::fence(Ordering::Acquire);
            // A newer record of the same key may be in the place of an overwritten one.
            let position = Some(slot_contents >> TAG_BITS).filter(|at| self.is_intact(*at))?;
            let words = self.ring_from(position);
            let ([own_hash, shape, revision, until], rest) = words.split_first_chunk()?;
            let shape = (own_hash.get() == hash).then(|| Shape::decode(shape.get()))?;
            let (key, rest) = rest.split_at_checked(shape.key_words())?;
            let value = rest.get(..shape.value_words())?;
            let revision = revision.get();
            Some(Record { slot, slot_contents, shape, revision, until: until.get(), key, value })
        })
    }

    /// `None` unless what was read of the record is intact, and was the latest value at `now` or later.
    fn level_of(&self, record: &Record<'a, W>, now: u64) -> Option<Level> {
        let deadline = self.deadline(record.shape.section);
        // After this, the loads see every invalidation that preceded the deadline, and every write that has damaged the copy.
        W::fence(Ordering::Acquire);
        let position = record.slot_contents >> TAG_BITS;
        let is_valid = now < deadline.min(record.until)
            && record.slot.get() == record.slot_contents
            && position >= self.floors.get(usize::from(record.shape.section))?.get()
            && self.is_intact(position);
        is_valid.then_some(if deadline == u64::MAX { Level::SoleVoter } else { Level::Lease })
    }
}

/// The changes. The caller makes one at a time.
impl<W: Word> Table<'_, W> {
    /// Prepares zeroed memory.
    pub(crate) fn initialize(&self) {
        // No position is 0, so no slot in use looks empty.
        self.set_field(Field::Head, self.ring.len() as u64);
    }

    pub(crate) fn set_field(&self, field: Field, value: u64) {
        publish(self.header.get(field as usize), value);
    }

    pub(crate) fn set_deadline(&self, section: u16, deadline: u64) {
        publish(self.deadlines.get(usize::from(section)), deadline);
    }

    /// Voids all records of a section.
    pub(crate) fn clear(&self, section: u16) {
        publish(self.floors.get(usize::from(section)), self.field(Field::Head));
    }

    pub(crate) fn remove(&self, hash: u64) {
        if let Some(record) = self.find(hash) {
            publish(Some(record.slot), EMPTY);
        }
    }

    /// Adds a key, unless it is too large or is there already. It is served until the boot time `until`.
    pub(crate) fn insert(
        &self,
        section: u16,
        key: &[u8],
        stored: Option<(&[u8], Revision)>,
        (now, until): (u64, u64),
    ) -> Option<()> {
        let (value, revision) = stored.unwrap_or_default();
        let key_bytes = key.len().try_into().ok()?;
        let shape = Shape { section, key_bytes, value_bytes: value.len().try_into().ok()? };
        let words = RECORD_HEADER_WORDS + shape.key_words() + shape.value_words();
        let hash = key_hash(key);
        let existing = self.find(hash);
        let is_there =
            |record: &Record<'_, W>| record.has_key(key) && self.level_of(record, now).is_some();
        if words > self.largest_record_words || existing.as_ref().is_some_and(is_there) {
            return None;
        }
        // A key never has two slots, because `remove` empties only one. Otherwise the oldest is replaced.
        let oldest = || self.ways(hash).iter().min_by_key(|slot| slot.get());
        let slot = existing.map(|record| record.slot).or_else(oldest)?;

        let mut position = self.field(Field::Head);
        if self.ring_from(position).len() < words {
            position = position.next_multiple_of(self.ring.len() as u64);
        }
        self.header.get(Field::Head as usize)?.set(position + words as u64);
        // A reader that sees any of the following words also sees the new head.
        W::fence(Ordering::Release);
        let (header, rest) = self.ring_from(position).split_at_checked(RECORD_HEADER_WORDS)?;
        let (key_words, value_words) = rest.split_at_checked(shape.key_words())?;
        fill(header, [hash, shape.encode(), revision, until].into_iter());
        fill(key_words, key.chunks(WORD_BYTES).map(word_of));
        fill(value_words, value.chunks(WORD_BYTES).map(word_of));
        W::fence(Ordering::Release);
        slot.set(position << TAG_BITS | tag(hash));
        Some(())
    }
}

fn fill<W: Word>(words: &[W], values: impl Iterator<Item = u64>) {
    words.iter().zip(values).for_each(|(word, value)| word.set(value));
}

/// Stores a word after all earlier changes, and before anything that the caller does next.
pub(crate) fn publish<W: Word>(word: Option<&W>, value: u64) {
    W::fence(Ordering::Release);
    word.into_iter().for_each(|word| word.set(value));
    W::fence(Ordering::SeqCst);
}

#[cfg(all(test, feature = "model-check"))]
#[path = "table_test.rs"]
mod tests;
