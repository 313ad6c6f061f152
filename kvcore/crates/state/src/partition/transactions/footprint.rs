//! The keys and ranges that an operation reads and writes.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use kvcore_types::transaction::{Access, within};

/// An operation's read and write set in one partition. It owns copies of the keys.
#[derive(Default, Debug)]
pub struct Footprint {
    /// Each key, and whether it is written.
    pub(super) keys: BTreeMap<Bytes, bool>,
    pub(super) ranges: Vec<(Bytes, Option<Bytes>)>,
}

impl<'a> FromIterator<Access<'a>> for Footprint {
    fn from_iter<I: IntoIterator<Item = Access<'a>>>(accesses: I) -> Footprint {
        let mut footprint = Footprint::default();
        let copy = Bytes::copy_from_slice;
        for access in accesses {
            match access {
                Access::Read(key) => drop(footprint.keys.entry(copy(key)).or_insert(false)),
                Access::Write(key) => drop(footprint.keys.insert(copy(key), true)),
                Access::Range(start, end) => footprint.ranges.push((copy(start), end.map(copy))),
            }
        }
        footprint
    }
}

impl Footprint {
    /// Whether it covers nothing.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }

    pub(in crate::partition) fn accesses(&self) -> impl Iterator<Item = Access<'_>> {
        let keys = self.keys.iter().map(|(key, written)| match written {
            true => Access::Write(key),
            false => Access::Read(key),
        });
        keys.chain(self.ranges.iter().map(|(start, end)| Access::Range(start, end.as_deref())))
    }

    /// Whether one of the two writes what the other reads or writes.
    pub(super) fn conflicts_with(&self, other: &Footprint) -> bool {
        let (small, large) =
            if self.keys.len() <= other.keys.len() { (self, other) } else { (other, self) };
        small.accesses().any(|access| match access {
            Access::Read(key) => large.keys.get(key) == Some(&true),
            Access::Write(key) => large.keys.contains_key(key) || large.has_range_over(key),
            Access::Range(start, end) => range(&large.keys, start, end).any(|written| *written),
        })
    }

    pub(super) fn has_range_over(&self, key: &[u8]) -> bool {
        self.ranges.iter().any(|(start, end)| within(key, start, end.as_deref()))
    }
}

/// The values of the keys in a range, which may be empty or reversed.
pub(super) fn range<'a, V>(
    map: &'a BTreeMap<Bytes, V>,
    start: &'a [u8],
    end: Option<&'a [u8]>,
) -> impl Iterator<Item = &'a V> {
    let from = map.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
    from.take_while(move |(key, _)| within(key, start, end)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_conflicts() {
        let conflict = |a: Access, b: Access| {
            let a = Footprint::from_iter([a]);
            let b = Footprint::from_iter([b]);
            assert_eq!(a.conflicts_with(&b), b.conflicts_with(&a));
            a.conflicts_with(&b)
        };
        let read = Access::Read(b"b");
        let write = Access::Write(b"b");
        assert!(conflict(write, write) && conflict(write, read));
        assert!(conflict(write, Access::Range(b"b", None)));
        assert!(!conflict(read, read) && !conflict(read, Access::Range(b"", None)));
        assert!(!conflict(write, Access::Write(b"c")));
        assert!(!conflict(write, Access::Range(b"a", Some(b"b"))));
        assert!(!conflict(write, Access::Range(b"c", Some(b"a"))));
    }
}
