//! Sorted runs: the exported state that makes up a snapshot.
//!
//! Holds the code that all engines share: iterating over a view for export, and validating runs
//! before import.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use super::{Family, View};

/// A half-open key range in one family.
pub type FamilyRange = (Family, Range<Vec<u8>>);

/// Disjoint key ranges.
pub type Ranges = Vec<FamilyRange>;

/// A sorted run of one family's pairs, outside an engine. Only an engine of the kind that made it can
/// read it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Run {
    /// The family that the pairs belong to.
    pub family: Family,
    /// The pairs, at least one.
    pub content: Content,
}

/// The storage of a run's pairs.
#[derive(Clone, PartialEq, Eq)]
pub enum Content {
    /// A file, from a file-based engine.
    File {
        /// The file. An import may hard-link it into the engine, so it may be removed but never overwritten.
        path: PathBuf,
        /// The size of the file.
        bytes: u64,
    },
    /// A buffer, from an in-memory engine.
    Memory(Bytes),
}

#[cfg(test)]
impl Run {
    /// The encoded size.
    pub(crate) fn bytes(&self) -> u64 {
        match &self.content {
            Content::File { bytes, .. } => *bytes,
            Content::Memory(bytes) => bytes.len() as u64,
        }
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Content::File { path, bytes } => write!(f, "{} of {bytes} bytes", path.display()),
            Content::Memory(bytes) => write!(f, "{} bytes in memory", bytes.len()),
        }
    }
}

/// Writes one run of [`Family::Data`] for [`Engine::ingest`](super::Engine::ingest). Dropping it deletes the file.
pub trait RunWriter: Send {
    /// Appends a pair, whose key must be above all earlier ones. Blocks.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Completes and syncs the run; `None` if it has no pair. Blocks.
    ///
    /// # Errors
    /// As [`put`](RunWriter::put).
    fn finish(&mut self) -> Result<Option<Run>>;
}

/// Consecutive pairs of one range, ascending.
pub(super) struct Chunk {
    /// The index of the range.
    #[cfg_attr(not(feature = "rocksdb"), expect(dead_code))]
    pub(super) range: usize,
    pub(super) family: Family,
    pub(super) pairs: Vec<(Bytes, Bytes)>,
}

/// Iterates over ranges of a view in chunks. Ends after an error.
pub(super) struct Chunks {
    view: Arc<dyn View>,
    ranges: std::iter::Enumerate<std::vec::IntoIter<FamilyRange>>,
    current: Option<(usize, FamilyRange)>,
    bytes: usize,
}

impl Chunks {
    /// Each chunk holds about `bytes` of keys and values.
    pub(super) fn new(view: Arc<dyn View>, ranges: Ranges, bytes: usize) -> Chunks {
        let mut ranges = ranges.into_iter().enumerate();
        let current = ranges.next();
        Chunks { view, ranges, current, bytes }
    }

    fn step(&mut self) -> Result<Option<Chunk>> {
        while let Some((number, (family, range))) = &mut self.current {
            // Limit the count too, because each pair has a memory overhead.
            let items = self.bytes / 64 + 1;
            let pairs = self.view.scan(*family, range.clone(), false, items, self.bytes)?;
            if let Some((last, _)) = pairs.last() {
                // The smallest key after `last` is `last` with a zero byte.
                range.start = [last.as_ref(), &[0]].concat();
                return Ok(Some(Chunk { range: *number, family: *family, pairs }));
            }
            self.current = self.ranges.next();
        }
        Ok(None)
    }
}

impl Iterator for Chunks {
    type Item = Result<Chunk>;

    fn next(&mut self) -> Option<Result<Chunk>> {
        let step = self.step();
        if step.is_err() {
            self.current = None;
        }
        step.transpose()
    }
}

/// The first and the last key of a run.
pub(super) struct Span {
    family: Family,
    first: Vec<u8>,
    last: Vec<u8>,
}

/// Checks that the keys of one run ascend and are inside the ranges.
pub(super) struct RunValidator<'a> {
    family: Family,
    ranges: &'a [FamilyRange],
    /// The range that contained the previous key.
    inside: Option<&'a Range<Vec<u8>>>,
    first: Option<Vec<u8>>,
    last: Vec<u8>,
}

impl<'a> RunValidator<'a> {
    pub(super) fn new(family: Family, ranges: &'a [FamilyRange]) -> RunValidator<'a> {
        RunValidator { family, ranges, inside: None, first: None, last: Vec::new() }
    }

    pub(super) fn check_key(&mut self, key: &[u8]) -> Result<()> {
        if self.first.is_some() && key <= self.last.as_slice() {
            return Err(Error::new(Kind::Corruption, "sorted run has keys out of order"));
        }
        let contains_key = |range: &Range<Vec<u8>>| *range.start <= *key && *key < *range.end;
        if !self.inside.is_some_and(contains_key) {
            let mut ranges = self.ranges.iter().filter(|(family, _)| *family == self.family);
            self.inside = ranges.find(|(_, range)| contains_key(range)).map(|(_, range)| range);
            if self.inside.is_none() {
                return Err(Error::new(
                    Kind::Corruption,
                    "sorted run has a key outside the imported ranges",
                ));
            }
        }
        if self.first.is_none() {
            self.first = Some(key.to_vec());
        }
        self.last.clear();
        self.last.extend_from_slice(key);
        Ok(())
    }

    /// Returns the run's span. Fails if the run is empty.
    pub(super) fn finish(self) -> Result<Span> {
        let empty = || Error::new(Kind::Corruption, "sorted run is empty");
        Ok(Span { family: self.family, first: self.first.ok_or_else(empty)?, last: self.last })
    }
}

/// Checks that no two runs overlap.
pub(super) fn check_disjoint(mut spans: Vec<Span>) -> Result<()> {
    spans.sort_by(|one, other| (one.family, &one.first).cmp(&(other.family, &other.first)));
    let overlap = |pair: &[Span]| matches!(pair, [one, other] if one.family == other.family && one.last >= other.first);
    match spans.windows(2).any(overlap) {
        true => Err(Error::new(Kind::Corruption, "two sorted runs overlap")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inspect(family: Family, keys: &[&str]) -> Result<Span> {
        let ranges = [
            (Family::Data, b"b".to_vec()..b"d".to_vec()),
            (Family::Meta, b"x".to_vec()..b"y".to_vec()),
            (Family::Data, b"f".to_vec()..b"g".to_vec()),
        ];
        let mut validator = RunValidator::new(family, &ranges);
        keys.iter().try_for_each(|key| validator.check_key(key.as_bytes()))?;
        validator.finish()
    }

    #[test]
    fn keys_ascend_inside_the_ranges() {
        assert!(inspect(Family::Data, &["b", "c", "cc", "f", "fz"]).is_ok());
        assert!(inspect(Family::Meta, &["x", "x\0"]).is_ok());
        for wrong in [
            vec![],
            vec!["c", "b"],
            vec!["c", "c"],
            vec!["a"],
            vec!["b", "d"],
            vec!["e"],
            vec!["f", "g"],
            vec!["x"],
        ] {
            let error = inspect(Family::Data, &wrong).map(|_| ()).unwrap_err();
            assert_eq!(error.kind(), Kind::Corruption, "{wrong:?}");
        }
    }

    #[test]
    fn runs_do_not_overlap() {
        let spans = |keys: &[(Family, [&str; 2])]| {
            keys.iter().map(|(family, keys)| inspect(*family, keys).unwrap()).collect::<Vec<_>>()
        };
        let data = Family::Data;
        let meta = Family::Meta;
        let apart = [(data, ["f", "fa"]), (meta, ["x", "xa"]), (data, ["b", "f\0"])];
        assert!(check_disjoint(spans(&apart[..2])).is_ok());
        assert!(check_disjoint(spans(&apart)).is_err());
        assert!(check_disjoint(spans(&[(data, ["ca", "cb"]), (data, ["b", "ca"])])).is_err());
        assert!(check_disjoint(spans(&[(data, ["cb", "cc"]), (data, ["b", "ca"])])).is_ok());
    }
}
