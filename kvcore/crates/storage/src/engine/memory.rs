//! The volatile in-memory engine.
//!
//! Each family is a persistent (copy-on-write) B+ tree: a write copies only the shared nodes on its
//! path. A view is a constant-time clone, and its readers never block writers.

use std::fmt;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use kvcore_types::{Error, Kind, Result};
use parking_lot::{Mutex, RwLock};

use super::page::PageBuilder;
use super::run::{Chunks, RunValidator, check_disjoint};
use super::{
    Batch, Content, Engine, Family, FamilyRange, Item, Operation, Page, PageLimits, Ranges, Run,
    Runs, View, packed,
};

/// The estimated overhead per pair: two handles in a tree node that is two thirds full, plus allocator and
/// reference count overhead for two buffers.
const PAIR_OVERHEAD: usize = 176;

/// About how many bytes of keys and values one run carries.
const RUN_BYTES: usize = 1024 * 1024;

/// An in-memory engine that tracks its size. Reads and views run concurrently; writes and imports are serialized.
pub struct MemoryEngine {
    families: RwLock<Families>,
    /// Serializes writers, so that a long change can be made on a copy.
    writer: Mutex<()>,
    limit_bytes: usize,
}

impl MemoryEngine {
    /// An empty engine. Its size counts keys, values and an estimated overhead per pair, but not data held only by a
    /// [`View`]. Actual memory use is within 20% of that for pairs written once. Repeated overwrites with different
    /// lengths may add 50% of fragmentation.
    ///
    /// An [`import`](Engine::import) that grows [`Family::Data`] and takes the total above `limit_bytes` fails with
    /// `Overloaded`. A write never does: it is already committed, and rejecting it would block all later entries,
    /// including deletes. Admission control must check [`bytes`](MemoryEngine::bytes) first.
    pub fn new(limit_bytes: usize) -> MemoryEngine {
        let families = RwLock::new(Families::default());
        MemoryEngine { families, writer: Mutex::new(()), limit_bytes }
    }

    /// The bytes held, as counted against the limit.
    pub fn bytes(&self) -> usize {
        self.families.read().bytes()
    }

    /// Checks the new state against the memory limit.
    fn admit(&self, families: &Families, next: &Families) -> Result<()> {
        if next.bytes() > self.limit_bytes && next.data.bytes > families.data.bytes {
            return Err(Error::new(
                Kind::Overloaded,
                "memory limit for data reached; delete keys or raise the limit",
            )
            .with("bytes", next.bytes())
            .with("limit", self.limit_bytes));
        }
        Ok(())
    }
}

impl fmt::Debug for MemoryEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryEngine")
            .field("bytes", &self.bytes())
            .field("limit_bytes", &self.limit_bytes)
            .finish()
    }
}

impl Engine for MemoryEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.families.read().family(family).pairs.get(key).cloned())
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.get(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        let _guard = self.writer.lock();
        self.families.write().apply(batch);
        Ok(())
    }

    fn failure(&self) -> Option<Error> {
        None
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        Ok(Arc::new(self.families.read().clone()))
    }

    fn flush(&self) -> Result<()> {
        Ok(())
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, _dir: &Path) -> Runs {
        Box::new(Chunks::new(view, ranges, RUN_BYTES).map(|chunk| {
            let chunk = chunk?;
            let content = Content::Memory(packed::pack(&chunk.pairs)?);
            Ok(Run { family: chunk.family, content })
        }))
    }

    /// Atomic for readers. Blocks writers while the pairs are inserted.
    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        let new = unpack(ranges, runs)?;
        on_validated()?;
        let _guard = self.writer.lock();
        let families = self.families.read().clone();
        let mut next = families.clone();
        for (family, range) in ranges {
            next.family_mut(*family).delete_range(range);
        }
        for (family, pairs) in new {
            let table = next.family_mut(family);
            pairs.into_iter().for_each(|(key, value)| table.insert(key, value));
        }
        next.apply(last);
        self.admit(&families, &next)?;
        *self.families.write() = next;
        Ok(())
    }

    /// Visits every pair of the range: O(log n + pairs in the range).
    fn approximate_bytes(&self, family: Family, range: Range<Vec<u8>>) -> Result<u64> {
        let families = self.families.read().clone();
        let pairs = families.family(family).range(&range);
        Ok(pairs.map(|(key, value)| pair_bytes(key, value) as u64).sum())
    }
}

type Pairs = Vec<(Bytes, Bytes)>;

/// Decodes and validates the runs.
fn unpack(ranges: &[FamilyRange], runs: &[Run]) -> Result<Vec<(Family, Pairs)>> {
    let mut spans = Vec::new();
    let mut unpacked = Vec::new();
    for (number, run) in runs.iter().enumerate() {
        let mut validator = RunValidator::new(run.family, ranges);
        let pairs = pairs(run, &mut validator).map_err(|error| error.with("run", number))?;
        spans.push(validator.finish().map_err(|error| error.with("run", number))?);
        unpacked.push((run.family, pairs));
    }
    check_disjoint(spans)?;
    Ok(unpacked)
}

fn pairs(run: &Run, validator: &mut RunValidator<'_>) -> Result<Pairs> {
    let Content::Memory(packed) = &run.content else {
        return Err(Error::new(
            Kind::Corruption,
            "the in-memory engine cannot import snapshot files",
        ));
    };
    let pairs = packed::unpack(packed)?.into_iter().map(|(key, value)| {
        validator.check_key(key)?;
        // Copied, so that each pair can be freed independently.
        Ok((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)))
    });
    pairs.collect()
}

/// Both families. A clone is cheap and immutable, and serves as a view.
#[derive(Clone, Default)]
struct Families {
    data: Table,
    meta: Table,
}

impl Families {
    fn family(&self, family: Family) -> &Table {
        match family {
            Family::Data => &self.data,
            Family::Meta => &self.meta,
        }
    }

    fn family_mut(&mut self, family: Family) -> &mut Table {
        match family {
            Family::Data => &mut self.data,
            Family::Meta => &mut self.meta,
        }
    }

    fn bytes(&self) -> usize {
        self.data.bytes + self.meta.bytes
    }

    fn apply(&mut self, batch: &Batch) {
        for operation in batch.operations() {
            match operation {
                Operation::Put { family, key, value } => self.family_mut(family).put(key, value),
                Operation::Delete { family, key } => self.family_mut(family).delete(key),
                Operation::DeleteRange { family, start, end } => {
                    self.family_mut(family).delete_range(&(start.to_vec()..end.to_vec()));
                }
            }
        }
    }
}

impl View for Families {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.family(family).pairs.get(key).cloned())
    }

    fn page(
        &self,
        family: Family,
        range: Range<Vec<u8>>,
        reverse: bool,
        limits: PageLimits,
    ) -> Result<Page> {
        let mut page = PageBuilder::new(limits);
        let mut pairs = self.family(family).range(&range);
        while let Some((key, value)) = if reverse { pairs.next_back() } else { pairs.next() } {
            let length = value.len();
            let Some(kept) = page.admit(key.len(), length) else { break };
            // A slice would keep the whole value allocated, even after an overwrite.
            let value = match kept == length {
                true => value.clone(),
                false => Bytes::copy_from_slice(value.get(..kept).unwrap_or(value)),
            };
            page.push(Item { key: key.clone(), value, length });
        }
        Ok(page.page())
    }
}

/// One family's pairs and their accounted size.
#[derive(Clone, Default)]
struct Table {
    pairs: OrdMap<Bytes, Bytes>,
    bytes: usize,
}

impl Table {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    }

    fn insert(&mut self, key: Bytes, value: Bytes) {
        self.delete(&key);
        self.bytes += pair_bytes(&key, &value);
        self.pairs.insert(key, value);
    }

    fn delete(&mut self, key: &[u8]) {
        if let Some((key, value)) = self.pairs.remove_with_key(key) {
            self.bytes -= pair_bytes(&key, &value);
        }
    }

    fn delete_range(&mut self, range: &Range<Vec<u8>>) {
        let keys: Vec<Bytes> = self.range(range).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.delete(&key);
        }
    }

    fn range<'a>(
        &'a self,
        range: &Range<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> {
        let start = range.start.as_slice();
        // The tree's behaviour for an inverted range is undocumented.
        let end = range.end.as_slice().max(start);
        self.pairs.range::<_, [u8]>((Bound::Included(start), Bound::Excluded(end)))
    }
}

fn pair_bytes(key: &[u8], value: &[u8]) -> usize {
    key.len() + value.len() + PAIR_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::conformance;

    fn put(family: Family, key: &'static str, bytes: usize) -> Batch {
        let mut batch = Batch::new();
        batch.put(family, key, vec![7; bytes]);
        batch
    }

    #[test]
    fn passes_the_conformance_suite() {
        conformance::suite(|| Arc::new(MemoryEngine::new(usize::MAX)));
    }

    #[test]
    fn get_persisted_sees_unflushed_writes() {
        let engine = MemoryEngine::new(1000);
        engine.write(&put(Family::Data, "a", 1)).unwrap();
        assert_eq!(engine.get_persisted(Family::Data, b"a").unwrap().unwrap().len(), 1);
    }

    #[test]
    fn writes_are_accepted_above_the_limit() {
        let engine = MemoryEngine::new(10_000);
        engine.write(&put(Family::Data, "a", 9_000)).unwrap();
        engine.write(&put(Family::Data, "b", 9_000)).unwrap();
        assert!(engine.bytes() > 18_000);
        let mut batch = put(Family::Meta, "session", 100);
        batch.delete(Family::Data, "b");
        engine.write(&batch).unwrap();
        assert_eq!(engine.get(Family::Data, b"b").unwrap(), None);
        assert!(engine.bytes() < 10_000);
    }

    #[test]
    fn an_import_above_the_limit_changes_nothing() {
        let part = [(Family::Data, vec![]..vec![0xFF])];
        let runs = |bytes| {
            let source = MemoryEngine::new(usize::MAX);
            source.write(&put(Family::Data, "a", bytes)).unwrap();
            let runs = source.export(source.view().unwrap(), part.to_vec(), Path::new(""));
            runs.collect::<Result<Vec<_>>>().unwrap()
        };
        let engine = MemoryEngine::new(10_000);
        engine.write(&put(Family::Data, "b", 9_000)).unwrap();
        engine.write(&put(Family::Meta, "c", 500)).unwrap();
        let before = engine.bytes();
        let last = put(Family::Meta, "d", 1);
        let error = engine.import(&part, &runs(9_500), &last).unwrap_err();
        assert_eq!(error.kind(), Kind::Overloaded, "{error:?}");
        assert_eq!(engine.bytes(), before);
        assert!(engine.get(Family::Data, b"b").unwrap().is_some());
        assert!(engine.get(Family::Meta, b"d").unwrap().is_none());
        // Replaced data does not count against the limit.
        engine.import(&part, &runs(8_900), &last).unwrap();
        assert_eq!(engine.get(Family::Data, b"a").unwrap().unwrap().len(), 8_900);
        assert!(engine.get(Family::Data, b"b").unwrap().is_none());
    }

    #[test]
    fn bytes_return_to_zero() {
        let engine = MemoryEngine::new(1_000_000);
        for round in 0..3 {
            engine.write(&put(Family::Data, "a", 100 * round)).unwrap();
            engine.write(&put(Family::Meta, "a", 100 * round)).unwrap();
        }
        let mut batch = Batch::new();
        batch.delete(Family::Data, "a");
        batch.delete_range(Family::Meta, vec![]..vec![0xFF]);
        engine.write(&batch).unwrap();
        assert_eq!(engine.bytes(), 0);
    }

    #[test]
    fn a_stored_value_does_not_retain_its_source_buffer() {
        let engine = MemoryEngine::new(1_000_000);
        let message = Bytes::from(vec![7; 100_000]);
        let mut batch = Batch::new();
        batch.put(Family::Data, message.slice(..3), message.slice(3..6));
        engine.write(&batch).unwrap();
        drop(batch);
        assert!(message.is_unique(), "the engine still holds the message");
    }
}
