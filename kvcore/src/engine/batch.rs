//! A batch of changes that is applied atomically.

use std::ops::Range;

use super::Family;

/// One change to an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation<'a> {
    /// Sets the value of a key.
    Put {
        /// The family that the key lies in.
        family: Family,
        /// The key.
        key: &'a [u8],
        /// The value; may be empty.
        value: &'a [u8],
    },
    /// Removes a key, if it is there.
    Delete {
        /// The family that the key lies in.
        family: Family,
        /// The key.
        key: &'a [u8],
    },
    /// Removes every key from `start` up to but without `end`. Meant for whole groups: a file-based
    /// engine remembers each removed range until it has been compacted away, and many of them slow
    /// down every read nearby. Remove a few keys one by one.
    DeleteRange {
        /// The family that the keys lie in.
        family: Family,
        /// The first key.
        start: &'a [u8],
        /// The first key behind them. Above `start`.
        end: &'a [u8],
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Put,
    Delete,
    DeleteRange,
}

/// An operation, whose one or two strings of bytes lie behind each other in the batch.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Step {
    kind: Kind,
    family: Family,
    start: usize,
    middle: usize,
    end: usize,
}

/// Operations to be applied in this order, whole or not at all. What they speak of is copied into the batch, which keeps
/// all of it in one piece.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    steps: Vec<Step>,
}

impl Batch {
    /// A batch of nothing.
    pub fn new() -> Batch {
        Batch::default()
    }

    /// The same with room for so many bytes of keys and values.
    pub fn with_capacity(bytes: usize) -> Batch {
        Batch { bytes: Vec::with_capacity(bytes), steps: Vec::new() }
    }

    /// Sets the value of a key.
    pub fn put(&mut self, family: Family, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.push(Kind::Put, family, &[key.as_ref()], &[value.as_ref()]);
    }

    /// The same for a key and a value that are in pieces.
    pub fn put_pieces(&mut self, family: Family, key: &[&[u8]], value: &[&[u8]]) {
        self.push(Kind::Put, family, key, value);
    }

    /// Removes a key, if it is there.
    pub fn delete(&mut self, family: Family, key: impl AsRef<[u8]>) {
        self.push(Kind::Delete, family, &[key.as_ref()], &[]);
    }

    /// Removes every key with `range.start <= key < range.end`: see [`Operation::DeleteRange`] for
    /// when not to. A range that is empty or runs backwards holds no keys, and adds no operation.
    pub fn delete_range(&mut self, family: Family, range: Range<Vec<u8>>) {
        if range.start < range.end {
            self.push(Kind::DeleteRange, family, &[&range.start], &[&range.end]);
        }
    }

    /// Adds an operation as it stands.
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

    /// The same without the first so many.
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

    /// How many operations there are.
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
    pub fn has_ranges(&self) -> bool {
        self.steps.iter().any(|step| step.kind == Kind::DeleteRange)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_what_it_carries() {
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
        let (start, end) = (&[1][..], &[2, 3][..]);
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
