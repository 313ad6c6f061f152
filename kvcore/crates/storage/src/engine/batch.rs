//! A batch of changes that is applied atomically.

use std::ops::Range;

use super::Family;

/// One change to an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation<'a> {
    /// Sets the value of a key.
    Put {
        /// The key's family.
        family: Family,
        /// The key.
        key: &'a [u8],
        /// The value; may be empty.
        value: &'a [u8],
    },
    /// Removes a key if it exists.
    Delete {
        /// The key's family.
        family: Family,
        /// The key.
        key: &'a [u8],
    },
    /// Removes every key in `start..end`. Meant for whole groups: range tombstones slow down nearby reads until
    /// they are compacted away. Delete small numbers of keys individually.
    DeleteRange {
        /// The family of the keys.
        family: Family,
        /// The first key.
        start: &'a [u8],
        /// The exclusive end; greater than `start`.
        end: &'a [u8],
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Put,
    Delete,
    DeleteRange,
}

/// An operation, as offsets of its one or two adjacent byte strings in the buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Step {
    kind: Kind,
    family: Family,
    start: usize,
    middle: usize,
    end: usize,
}

/// Operations that are applied atomically and in order. Keys and values are copied into one buffer.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    steps: Vec<Step>,
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Batch {
        Batch::default()
    }

    /// An empty batch with capacity for `bytes` of keys and values.
    pub fn with_capacity(bytes: usize) -> Batch {
        Batch { bytes: Vec::with_capacity(bytes), steps: Vec::new() }
    }

    /// Sets the value of a key.
    pub fn put(&mut self, family: Family, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.push(Kind::Put, family, &[key.as_ref()], &[value.as_ref()]);
    }

    /// As [`put`](Batch::put), concatenating the key and the value from slices.
    pub fn put_pieces(&mut self, family: Family, key: &[&[u8]], value: &[&[u8]]) {
        self.push(Kind::Put, family, key, value);
    }

    /// Removes a key if it exists.
    pub fn delete(&mut self, family: Family, key: impl AsRef<[u8]>) {
        self.push(Kind::Delete, family, &[key.as_ref()], &[]);
    }

    /// Removes every key in `range`; see [`Operation::DeleteRange`] for the cost. Ignores an empty or inverted range.
    pub(crate) fn delete_range(&mut self, family: Family, range: Range<Vec<u8>>) {
        if range.start < range.end {
            self.push(Kind::DeleteRange, family, &[&range.start], &[&range.end]);
        }
    }

    /// Appends an operation unchanged.
    pub fn add(&mut self, operation: Operation<'_>) {
        match operation {
            Operation::Put { family, key, value } => self.put(family, key, value),
            Operation::Delete { family, key } => self.delete(family, key),
            Operation::DeleteRange { family, start, end } => {
                self.push(Kind::DeleteRange, family, &[start], &[end]);
            }
        }
    }

    fn push(&mut self, kind: Kind, family: Family, first: &[&[u8]], second: &[&[u8]]) {
        let start = self.bytes.len();
        first.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
        let middle = self.bytes.len();
        second.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
        self.steps.push(Step { kind, family, start, middle, end: self.bytes.len() });
    }

    /// The operations, in the order in which they are applied.
    pub fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        self.operations_from(0)
    }

    /// The operations from index `nth` on.
    pub fn operations_from(&self, nth: usize) -> impl Iterator<Item = Operation<'_>> {
        self.steps.get(nth..).unwrap_or_default().iter().map(|step| {
            let Step { kind, family, start, middle, end } = *step;
            let first = self.bytes.get(start..middle).unwrap_or_default();
            let second = self.bytes.get(middle..end).unwrap_or_default();
            match kind {
                Kind::Put => Operation::Put { family, key: first, value: second },
                Kind::Delete => Operation::Delete { family, key: first },
                Kind::DeleteRange => Operation::DeleteRange { family, start: first, end: second },
            }
        })
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether it deletes ranges.
    pub(crate) fn has_ranges(&self) -> bool {
        self.steps.iter().any(|step| step.kind == Kind::DeleteRange)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_operations_and_bytes() {
        let mut batch = Batch::new();
        assert!(batch.is_empty());
        batch.put(Family::Data, "key", "value");
        batch.delete(Family::Meta, vec![1, 2]);
        batch.delete_range(Family::Data, vec![1]..vec![2, 3]);
        assert_eq!((batch.len(), batch.bytes()), (3, 8 + 2 + 3));
        let operations: Vec<Operation<'_>> = batch.operations().collect();
        let [put, delete, range] = operations.as_slice() else { panic!("{operations:?}") };
        assert_eq!(*put, Operation::Put { family: Family::Data, key: b"key", value: b"value" });
        assert_eq!(*delete, Operation::Delete { family: Family::Meta, key: &[1, 2] });
        let start = &[1][..];
        let end = &[2, 3][..];
        assert_eq!(*range, Operation::DeleteRange { family: Family::Data, start, end });
        assert_eq!(batch.operations_from(2).count(), 1);
        assert!(batch.has_ranges());
    }

    #[test]
    fn a_range_without_keys_adds_nothing() {
        let mut batch = Batch::new();
        batch.delete_range(Family::Data, vec![1]..vec![1]);
        batch.delete_range(Family::Data, vec![2]..vec![1]);
        assert!(batch.is_empty());
        assert_eq!(batch.bytes(), 0);
    }
}
