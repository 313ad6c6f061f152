//! The read set and write set of one transaction attempt.
//!
//! The first read of a key or range fixes what the attempt sees there. The commit checks exactly that.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::command::integer;
use kvcore_types::expiry::Expiry;
use kvcore_types::transaction::{Check, Part, within};
use kvcore_types::{Change, Error, Outcome, Result, Revision, limits};

use crate::operations::unexpected;

/// A key's value and revision; `None` if it is absent.
pub(super) type Read = Option<(Bytes, Revision)>;

/// An inclusive start and an exclusive end.
pub(super) type Range = (Bytes, Option<Bytes>);

#[derive(Clone, Default)]
pub(super) struct Buffer {
    pub(super) reads: BTreeMap<Bytes, Read>,
    /// Scanned ranges, disjoint. Each key that was present in them is in `reads`.
    pub(super) ranges: Vec<Range>,
    /// Whether a key was read from a replica that did not prove to be up to date.
    pub(super) has_tentative_reads: bool,
    /// `None` deletes.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The amounts to add to keys whose value the attempt has not seen.
    adds: BTreeMap<Bytes, i64>,
    /// Why an add could not be applied to a value that was read later. The commit must fail with it.
    pub(super) failed_add: Option<Arc<Error>>,
    /// Only for writes that have an expiry.
    expiries: BTreeMap<Bytes, Expiry>,
    /// Bytes of the keys and values in `reads`, and the weight of `writes`.
    pub(super) read_bytes: usize,
    write_bytes: usize,
}

fn in_range<'a, V>(
    map: &'a BTreeMap<Bytes, V>,
    (start, end): &'a Range,
) -> impl Iterator<Item = (&'a Bytes, &'a V)> {
    let from = map.range::<Bytes, _>((Bound::Included(start), Bound::Unbounded));
    from.take_while(|(key, _)| within(key, start, end.as_deref()))
}

impl Buffer {
    /// The value that the attempt sees, if that is known without a read.
    pub(super) fn lookup(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.writes.get(key).cloned().or_else(|| self.already_read(key))
    }

    /// The number of its reads and writes.
    pub(super) fn keys(&self) -> usize {
        self.reads.len() + self.writes.len() + self.adds.len()
    }

    fn already_read(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.reads.get(key) {
            Some(read) => Some(read.as_ref().map(|(value, _)| value.clone())),
            None => {
                let scanned = |(start, end): &Range| within(key, start, end.as_deref());
                self.ranges.iter().any(scanned).then_some(None)
            }
        }
    }

    /// Records reads, except of keys that were read or scanned before. Over a limit it records nothing.
    pub(super) fn record(&mut self, mut reads: Vec<(Bytes, Read)>) -> Result<()> {
        reads.retain(|(key, _)| self.already_read(key).is_none());
        let size = |(key, read): &(Bytes, Read)| {
            key.len() + read.as_ref().map_or(0, |stored| stored.0.len())
        };
        let bytes = self.read_bytes + reads.iter().map(size).sum::<usize>();
        limits::check_transaction_reads(self.reads.len() + reads.len(), bytes)?;
        self.read_bytes = bytes;
        let added = reads.iter().map(|(key, _)| key).filter(|key| self.adds.contains_key(*key));
        let added = Vec::from_iter(added.cloned());
        self.reads.extend(reads);
        self.write_sums(added)
    }

    /// Turns the adds to keys that have been read into puts.
    fn write_sums(&mut self, keys: Vec<Bytes>) -> Result<()> {
        for key in keys {
            if let Some(&by) = self.adds.get(&key)
                && let Err(error) = self.increment(key, by, Expiry::Keep)
            {
                self.failed_add = Some(Arc::new(error.duplicate()));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Adds to a key whose value is known, and returns the sum.
    pub(super) fn increment(&mut self, key: Bytes, by: i64, expiry: Expiry) -> Result<i64> {
        let current = self.lookup(&key).flatten().map_or(Some(0), |value| integer(&value));
        let current = current.ok_or_else(|| refusal(Outcome::NotAnInteger))?;
        let sum = current.checked_add(by).ok_or_else(|| refusal(Outcome::Overflow))?;
        self.write(key, Some(sum.to_string().into()), expiry).map(|()| sum)
    }

    /// Adds to a key without reading it.
    pub(super) fn add(&mut self, key: Bytes, by: i64) -> Result<()> {
        if self.lookup(&key).is_some() {
            return self.increment(key, by, Expiry::Keep).map(drop);
        }
        let earlier = self.adds.get(&key).copied();
        let by = by.checked_add(earlier.unwrap_or(0)).ok_or_else(|| refusal(Outcome::Overflow))?;
        if earlier.is_none() {
            let bytes = self.write_bytes + change(&key, None).weight();
            limits::check_transaction_writes(self.writes.len() + self.adds.len() + 1, bytes)?;
            self.write_bytes = bytes;
        }
        self.adds.insert(key, by);
        Ok(())
    }

    /// Records a scan that returned all the pairs of a range.
    pub(super) fn record_range(&mut self, range: &Range, pairs: Vec<(Bytes, Read)>) -> Result<()> {
        let touches = |(start, end): &Range| {
            end.as_ref().is_none_or(|end| *end >= range.0)
                && range.1.as_ref().is_none_or(|end| end >= start)
        };
        limits::check_transaction_ranges(
            1 + self.ranges.iter().filter(|known| !touches(known)).count(),
        )?;
        self.record(pairs)?;
        let merged =
            self.ranges.extract_if(.., |known| touches(known)).fold(range.clone(), |a, b| {
                (a.0.min(b.0), a.1.zip(b.1).map(|(one, other)| one.max(other)))
            });
        self.ranges.push(merged);
        self.write_sums(in_range(&self.adds, range).map(|(key, _)| key.clone()).collect())
    }

    /// The pairs that the attempt sees in a scanned range.
    pub(super) fn visible(&self, range: &Range) -> Vec<(Bytes, Bytes)> {
        let read = in_range(&self.reads, range)
            .map(|(key, read)| (key, read.as_ref().map(|stored| &stored.0)));
        let mut values: BTreeMap<_, _> = read.collect();
        values.extend(in_range(&self.writes, range).map(|(key, value)| (key, value.as_ref())));
        values.into_iter().filter_map(|(key, value)| Some((key.clone(), value?.clone()))).collect()
    }

    /// The number of keys in a range that the attempt has deleted.
    pub(super) fn deleted_in(&self, range: &Range) -> usize {
        in_range(&self.writes, range).filter(|(_, value)| value.is_none()).count()
    }

    pub(super) fn write(&mut self, key: Bytes, value: Option<Bytes>, expiry: Expiry) -> Result<()> {
        let weight = |value: &Option<Bytes>| change(&key, value.as_ref()).weight();
        let replaced = self.writes.get(&key).map(weight);
        let dropped = replaced.or_else(|| self.adds.contains_key(&key).then(|| weight(&None)));
        let bytes = self.write_bytes - dropped.unwrap_or(0) + weight(&value);
        let count = self.writes.len() + self.adds.len() + usize::from(dropped.is_none());
        limits::check_transaction_writes(count, bytes)?;
        self.write_bytes = bytes;
        self.adds.remove(&key);
        let earlier = replaced.map(|_| self.expiries.get(&key).copied().unwrap_or_default());
        let expiry = earlier.map_or(expiry, |earlier| expiry.following(earlier));
        match expiry {
            Expiry::Never => self.expiries.remove(&key),
            _ => self.expiries.insert(key.clone(), expiry),
        };
        self.writes.insert(key, value);
        Ok(())
    }

    /// The checks for all reads, and the writes.
    pub(super) fn part(&self) -> Part {
        let revision = |read: &Read| read.as_ref().map_or(0, |(_, revision)| *revision);
        let keys =
            self.reads.iter().map(|(key, read)| Check::revision(key.clone(), revision(read)));
        let ranges =
            self.ranges.iter().map(|(start, end)| Check::range(start.clone(), end.clone()));
        let writes = self.writes.iter().map(|(key, value)| change(key, value.as_ref()));
        let adds = self.adds.iter().map(|(key, &by)| Change::Add { key: key.clone(), by });
        let writes = writes.chain(adds);
        let expiries =
            self.writes.keys().map(|key| self.expiries.get(key).copied().unwrap_or_default());
        Part { expiries: expiries.collect(), ..Part::new(keys.chain(ranges), writes.collect()) }
    }
}

fn refusal(outcome: Outcome) -> Error {
    outcome.into_result().err().unwrap_or_else(unexpected)
}

fn change(key: &Bytes, value: Option<&Bytes>) -> Change {
    match value {
        Some(value) => Change::Put { key: key.clone(), value: value.clone() },
        None => Change::Delete { key: key.clone() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &'static str, revision: Revision) -> (Bytes, Read) {
        (key.into(), Some((revision.to_string().into(), revision)))
    }

    #[test]
    fn an_add_is_no_read_until_its_key_is_read() {
        let mut buffer = Buffer::default();
        for key in ["blind", "blind", "got", "scanned", "replaced"] {
            buffer.add(key.into(), 2).unwrap();
        }
        buffer.record(vec![pair("got", 5)]).unwrap();
        buffer.record_range(&("s".into(), None), Vec::new()).unwrap();
        buffer.write("replaced".into(), None, Expiry::Never).unwrap();
        buffer.add("replaced".into(), 1).unwrap();
        let put = |key: &'static str, value: &'static str| change(&key.into(), Some(&value.into()));
        let add = Change::Add { key: "blind".into(), by: 4 };
        let part = buffer.part();
        assert_eq!(part.writes, [put("got", "7"), put("replaced", "1"), put("scanned", "2"), add]);
        assert_eq!(part.checks.len(), 2);
        assert_eq!(buffer.write_bytes, part.writes.iter().map(Change::weight).sum::<usize>());
    }

    #[test]
    fn a_second_scan_cannot_add_keys_to_a_range_that_was_scanned() {
        let mut buffer = Buffer::default();
        buffer.record_range(&("a".into(), Some("c".into())), vec![pair("a", 1)]).unwrap();
        let wider = ("a".into(), Some("e".into()));
        buffer.record_range(&wider, vec![pair("a", 5), pair("b", 6), pair("d", 7)]).unwrap();
        assert_eq!(buffer.visible(&wider), [("a".into(), "1".into()), ("d".into(), "7".into())]);
        assert_eq!(buffer.lookup(b"b"), Some(None));
        assert_eq!(buffer.lookup(b"e"), None);
        let checks =
            [Check::revision("a", 1), Check::revision("d", 7), Check::range("a", wider.1.clone())];
        assert_eq!(buffer.part(), Part::new(checks, Vec::new()));
    }
}
