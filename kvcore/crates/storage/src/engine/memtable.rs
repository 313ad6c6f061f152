//! A write-optimized in-memory table of recent writes.
//!
//! Keys and values are appended in arrival order and indexed by a hash table. So a write touches
//! little memory regardless of its key, and needs no deallocation of its own. A complete table is
//! [frozen](Frozen); its entries are then sorted once for all readers.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::OnceLock;

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Batch, Family, Operation};

/// Up to this many entries are sorted by comparing their keys.
const FEW_ENTRIES: usize = 8;
/// Keys with a common prefix of this length are also compared directly.
const SORTED_PREFIX: usize = 48;

/// The last change to a key.
#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    /// The offset of the key; the value follows it.
    at: usize,
    key: u32,
    /// The value's length, or [`TOMBSTONE`].
    value: u32,
    /// The bytes available for the value.
    capacity: u32,
}

const TOMBSTONE: u32 = u32::MAX;

/// The memory of an entry: on average, its place in the hash table and half a free one, and then its sorted copy.
const ENTRY_BYTES: usize = 5 * size_of::<Entry>() / 2;

/// The length of a key or a value, which the limits keep far below 4 GiB.
fn length(bytes: &[u8]) -> u32 {
    bytes.len() as u32
}

impl Entry {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        bytes.get(self.at..self.at + self.key as usize).unwrap_or_default()
    }

    fn value<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let start = self.at + self.key as usize;
        (self.value != TOMBSTONE)
            .then(|| bytes.get(start..start + self.value as usize).unwrap_or_default())
    }
}

/// Sorts entries whose keys agree in their first `depth` bytes. It compares copies of eight key bytes at a time, kept in
/// place of the hash, because each key access is a cache miss.
fn sort(entries: &mut [Entry], bytes: &[u8], depth: usize) {
    if entries.len() <= FEW_ENTRIES || depth >= SORTED_PREFIX {
        return entries.sort_unstable_by(|one, other| one.key(bytes).cmp(other.key(bytes)));
    }
    for entry in entries.iter_mut() {
        let mut word = [0; 8];
        word.iter_mut().zip(entry.key(bytes).iter().skip(depth)).for_each(|(to, byte)| *to = *byte);
        entry.hash = u64::from_be_bytes(word);
    }
    entries.sort_unstable_by_key(|entry| entry.hash);
    for equal in entries.chunk_by_mut(|one, other| one.hash == other.hash) {
        sort(equal, bytes, depth + 8);
    }
}

/// The hash index of both families.
struct Index {
    /// Makes the hashes unpredictable to clients.
    seed: u64,
    data: HashTable<Entry>,
    meta: HashTable<Entry>,
}

impl Index {
    fn of(&self, family: Family) -> &HashTable<Entry> {
        match family {
            Family::Data => &self.data,
            Family::Meta => &self.meta,
        }
    }

    fn find(&self, bytes: &[u8], family: Family, key: &[u8]) -> Option<&Entry> {
        let entries = self.of(family);
        if entries.is_empty() {
            return None;
        }
        let hash = xxh3_64_with_seed(key, self.seed);
        entries.find(hash, |entry| entry.hash == hash && entry.key(bytes) == key)
    }
}

/// A mutable table.
pub(super) struct Memtable {
    bytes: Vec<u8>,
    index: Index,
}

impl Default for Memtable {
    fn default() -> Memtable {
        let seed = RandomState::new().hash_one(0);
        let index = Index { seed, data: HashTable::new(), meta: HashTable::new() };
        Memtable { bytes: Vec::new(), index }
    }
}

impl Memtable {
    /// Applies a batch in order. Ignores range deletes, because their keys cannot be enumerated here.
    pub(super) fn apply(&mut self, batch: &Batch) {
        for operation in batch.operations() {
            match operation {
                Operation::Put { family, key, value } => self.set(family, key, Some(value)),
                Operation::Delete { family, key } => self.set(family, key, None),
                Operation::DeleteRange { .. } => {}
            }
        }
    }

    /// Records a value or a tombstone.
    pub(super) fn set(&mut self, family: Family, key: &[u8], value: Option<&[u8]>) {
        let Memtable { bytes, index } = self;
        let hash = xxh3_64_with_seed(key, index.seed);
        let entries = match family {
            Family::Data => &mut index.data,
            Family::Meta => &mut index.meta,
        };
        let new = value.unwrap_or_default();
        let value = value.map_or(TOMBSTONE, length);
        let existing =
            entries.find_mut(hash, |entry| entry.hash == hash && entry.key(bytes) == key);
        match existing {
            Some(entry) if length(new) <= entry.capacity => {
                entry.value = value;
                let start = entry.at + entry.key as usize;
                if let Some(slot) = bytes.get_mut(start..start + new.len()) {
                    slot.copy_from_slice(new);
                }
            }
            existing => {
                let at = bytes.len();
                bytes.extend_from_slice(key);
                bytes.extend_from_slice(new);
                let entry = Entry { hash, at, key: length(key), value, capacity: length(new) };
                match existing {
                    Some(existing) => *existing = entry,
                    None => drop(entries.insert_unique(hash, entry, |entry| entry.hash)),
                }
            }
        }
    }

    /// Adds the changes of an older table, except to keys that this one has.
    pub(super) fn add_older(&mut self, older: &Frozen) {
        for family in [Family::Data, Family::Meta] {
            for entry in older.index.of(family) {
                let key = entry.key(&older.bytes);
                if self.get(family, key).is_none() {
                    self.set(family, key, entry.value(&older.bytes));
                }
            }
        }
    }

    /// The key's value, `Some(None)` for a tombstone, or `None` if the table lacks the key.
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Option<Option<&[u8]>> {
        self.index.find(&self.bytes, family, key).map(|entry| entry.value(&self.bytes))
    }

    /// The approximate memory use in bytes.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + (self.index.data.len() + self.index.meta.len()) * ENTRY_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.index.data.is_empty() && self.index.meta.is_empty()
    }

    /// Removes all entries and keeps the memory.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.index.data.clear();
        self.index.meta.clear();
    }

    pub(super) fn freeze(self) -> Frozen {
        let data = OnceLock::new();
        let meta = OnceLock::new();
        Frozen { size: self.size(), bytes: self.bytes, index: self.index, data, meta }
    }
}

/// An immutable table.
pub(super) struct Frozen {
    bytes: Vec<u8>,
    index: Index,
    size: usize,
    /// The entries in the order of their keys.
    data: OnceLock<Vec<Entry>>,
    meta: OnceLock<Vec<Entry>>,
}

impl Frozen {
    /// As [`Memtable::get`].
    pub(super) fn get(&self, family: Family, key: &[u8]) -> Option<Option<&[u8]>> {
        self.index.find(&self.bytes, family, key).map(|entry| entry.value(&self.bytes))
    }

    /// As [`Memtable::size`].
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// The number of changed keys.
    pub(super) fn len(&self) -> usize {
        self.index.data.len() + self.index.meta.len()
    }

    fn sorted(&self, family: Family) -> &[Entry] {
        let sorted = match family {
            Family::Data => &self.data,
            Family::Meta => &self.meta,
        };
        sorted.get_or_init(|| {
            let mut entries: Vec<Entry> = self.index.of(family).iter().copied().collect();
            sort(&mut entries, &self.bytes, 0);
            entries
        })
    }

    /// The changes to keys in a range, in their order.
    pub(super) fn range(
        &self,
        family: Family,
        range: &Range<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = (&[u8], Option<&[u8]>)> {
        let sorted = self.sorted(family);
        let before = |end: &[u8]| sorted.partition_point(|entry| entry.key(&self.bytes) < end);
        let entries = sorted.get(before(&range.start)..before(&range.end)).unwrap_or_default();
        entries.iter().map(|entry| (entry.key(&self.bytes), entry.value(&self.bytes)))
    }

    /// All changes, in the order of their keys.
    pub(super) fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        [Family::Data, Family::Meta].into_iter().flat_map(move |family| {
            self.sorted(family).iter().map(move |entry| {
                let key = entry.key(&self.bytes);
                match entry.value(&self.bytes) {
                    Some(value) => Operation::Put { family, key, value },
                    None => Operation::Delete { family, key },
                }
            })
        })
    }

    /// An empty table that reuses this one's memory, because writing to untouched pages is slow.
    ///
    /// A `full` one keeps only what it has used. Otherwise a table would hold the bytes for large values as well as the
    /// index for small ones.
    pub(super) fn recycle(self, full: bool) -> Memtable {
        let bytes = self.bytes.len();
        let data = self.index.data.len();
        let meta = self.index.meta.len();
        let mut table = Memtable { bytes: self.bytes, index: self.index };
        table.clear();
        if full {
            table.bytes.shrink_to(bytes + bytes / 8);
            table.index.data.shrink_to(data, |entry| entry.hash);
            table.index.meta.shrink_to(meta, |entry| entry.hash);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Change = (bool, u8, Option<Vec<u8>>);

    fn any_changes() -> impl Strategy<Value = Vec<Change>> {
        let value = proptest::option::of(proptest::collection::vec(any::<u8>(), 0..9));
        proptest::collection::vec((any::<bool>(), 0..12_u8, value), 0..60)
    }

    #[test]
    fn a_recycled_table_keeps_only_the_memory_of_its_last_use() {
        let fill = |mut table: Memtable, value: &[u8]| {
            for key in 0_u32.. {
                table.set(Family::Data, &key.to_be_bytes(), Some(value));
                if table.size() >= 1 << 20 {
                    break;
                }
            }
            table.freeze().recycle(true)
        };
        let small = fill(fill(Memtable::default(), &[0; 4000]), b"");
        assert!(small.bytes.capacity() < 1 << 16 && small.index.data.capacity() > 10_000);
        let large = fill(small, &[0; 4000]);
        assert!(large.bytes.capacity() > 1 << 19 && large.index.data.capacity() < 1000);
    }

    proptest! {
        /// Covers deletes, and overwrites both in place and by appending.
        #[test]
        fn the_last_change_to_each_key_wins(changes in any_changes()) {
            let mut model = std::collections::BTreeMap::new();
            let mut table = Memtable::default();
            for (meta, key, value) in changes {
                let family = if meta { Family::Meta } else { Family::Data };
                let mut batch = Batch::new();
                match &value {
                    Some(value) => batch.put(family, [key], value),
                    None => batch.delete(family, [key]),
                }
                table.apply(&batch);
                model.insert((family, [key]), value);
                for ((family, key), value) in &model {
                    prop_assert_eq!(table.get(*family, key), Some(value.as_deref()));
                }
            }
            prop_assert_eq!(table.get(Family::Data, b"other"), None);
            prop_assert_eq!(table.is_empty(), model.is_empty());
            let table = table.freeze();
            let mut all = Batch::new();
            for ((family, key), value) in &model {
                prop_assert_eq!(table.get(*family, key), Some(value.as_deref()));
                match value {
                    Some(value) => all.put(*family, key, value),
                    None => all.delete(*family, key),
                }
            }
            prop_assert!(table.operations().eq(all.operations()));
            let part = vec![3]..vec![7];
            let some = table.range(Family::Data, &part).map(|(key, _)| key.to_vec());
            let range = (Family::Data, [3])..(Family::Data, [7]);
            let expected = model.range(range).map(|((_, key), _)| key.to_vec());
            prop_assert!(some.eq(expected));
            let table = table.recycle(false);
            prop_assert!(table.is_empty() && table.get(Family::Data, &[3]).is_none());
            prop_assert_eq!(table.size(), 0);
        }
    }

    proptest! {
        /// With long common prefixes, and keys that differ only in trailing zeroes.
        #[test]
        fn entries_are_sorted_by_key(
            keys in proptest::collection::vec((0..4_usize, proptest::collection::vec(0..2_u8, 0..12)), 0..200),
        ) {
            let mut table = Memtable::default();
            let keys = keys.into_iter().map(|(prefix, rest)| [vec![0; 20 * prefix], rest].concat());
            let keys: std::collections::BTreeSet<Vec<u8>> = keys.collect();
            keys.iter().for_each(|key| table.set(Family::Data, key, None));
            let table = table.freeze();
            let all = vec![]..vec![2];
            let sorted = table.range(Family::Data, &all).map(|(key, _)| key);
            prop_assert!(sorted.eq(&keys));
        }
    }

    #[test]
    fn a_value_that_is_written_again_takes_no_more_memory() {
        let mut table = Memtable::default();
        let mut batch = Batch::new();
        batch.put(Family::Meta, "key", "value");
        table.apply(&batch);
        let size = table.size();
        for _ in 0..10 {
            table.apply(&batch);
        }
        assert_eq!(table.size(), size);
    }
}
