//! The position of a watch, and its text form: URL-safe base64 of a version, the fields, and a checksum.
//!
//! Version 1 has a position for each root, or one for a single key. Version 2 names the partitions, and is used only after a
//! split. The children of a partition continue from its position.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Layout, PartitionId, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Makes the text begin with a letter, so that a cursor is never parsed as a command-line option.
const VERSION: u8 = 1;
const WITH_PARTITIONS: u8 = 2;

/// A number for each partition of a watch, ordered by partition. That of a single key is listed under partition 0.
pub(super) type ByPartition = Vec<(PartitionId, u64)>;

/// The number of a partition, or else of its nearest ancestor that has one.
pub(super) fn inherited(
    numbers: &[(PartitionId, u64)],
    layout: &Layout,
    partition: PartitionId,
) -> Option<u64> {
    let at = layout
        .ancestry(partition)
        .find_map(|id| numbers.binary_search_by_key(&id, |entry| entry.0).ok())?;
    numbers.get(at).map(|entry| entry.1)
}

/// The immutable part of a watch's cursor.
#[derive(Debug)]
pub(super) struct Origin {
    cluster: Vec<u8>,
    /// A hash of the key or prefix.
    filter: [u8; 8],
    /// Per partition, the revision up to which the initial listing covers the changes. Empty without a listing.
    pub(super) listed: ByPartition,
}

/// Differs within a key group, because a position from before the rule belongs to another partition.
fn hash(filter: &Filter, grouped: bool) -> [u8; 8] {
    xxh3_64_with_seed(&filter.key, u64::from(filter.exact) + 2 * u64::from(grouped)).to_le_bytes()
}

impl Origin {
    pub(super) fn new(cluster: &[u8], filter: &Filter, listed: ByPartition) -> Origin {
        Origin { cluster: cluster.to_vec(), filter: hash(filter, false), listed }
    }

    /// Rehashes the filter, which may be within a key group.
    pub(super) fn with_layout(self, layout: &Layout, filter: &Filter) -> Origin {
        Origin { filter: hash(filter, layout.rules.is_grouped(&filter.key)), ..self }
    }

    /// Whether the cursor is from this cluster, but from before the filter became part of a key group.
    pub(super) fn predates_key_group(
        &self,
        cluster: &[u8],
        layout: &Layout,
        filter: &Filter,
    ) -> bool {
        self.cluster == cluster && self.filter != hash(filter, layout.rules.is_grouped(&filter.key))
    }
}

/// A position of a watch. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub(super) origin: Arc<Origin>,
    /// The journal position for each partition of the watch.
    pub(super) positions: Arc<[(PartitionId, u64)]>,
    /// During the initial listing, the last key that was listed; empty before the first.
    pub(super) listing: Option<Bytes>,
}

impl Cursor {
    pub(super) fn to_text(&self) -> String {
        let Origin { cluster, filter, listed } = &*self.origin;
        let dense =
            |all: &[(PartitionId, u64)]| (0..).zip(all).all(|(nth, entry)| entry.0.0 == nth);
        let numbers = |all: &[(PartitionId, u64)]| Vec::from_iter(all.iter().map(|entry| entry.1));
        let positions = &*self.positions;
        let listing = &self.listing;
        let same_partitions = listed.is_empty() || listed.len() == positions.len();
        let encoded = match dense(positions) && dense(listed) && same_partitions {
            true => {
                let fields = (cluster, filter, numbers(listed), numbers(positions), listing);
                postcard::to_extend(&fields, vec![VERSION])
            }
            false => {
                let fields = (cluster, filter, listed, positions, listing);
                postcard::to_extend(&fields, vec![WITH_PARTITIONS])
            }
        };
        // Encoding these types into a vector cannot fail.
        let mut bytes = encoded.unwrap_or_default();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn decode(text: &str) -> Result<Cursor> {
        let malformed =
            || Error::invalid_argument("the cursor is malformed; pass an event's cursor unchanged");
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).map_err(|_| malformed())?;
        match bytes.split_last_chunk() {
            Some((body, sum)) if crc32c::crc32c(body).to_le_bytes() == *sum => match body {
                [VERSION, fields @ ..] => Cursor::of_fields(fields).ok_or_else(malformed),
                [WITH_PARTITIONS, fields @ ..] => Cursor::of_named(fields).ok_or_else(malformed),
                [] => Err(malformed()),
                _ => Err(Error::invalid_argument(
                    "the cursor is from a newer version of distkv; upgrade this one",
                )),
            },
            _ => Err(malformed()),
        }
    }

    fn of_fields(fields: &[u8]) -> Option<Cursor> {
        let (cluster, filter, listed, positions, listing): (_, _, Vec<u64>, Vec<u64>, _) =
            postcard::from_bytes(fields).ok()?;
        let named = |all: Vec<u64>| Vec::from_iter((0..=u16::MAX).map(PartitionId).zip(all));
        (listed.is_empty() || listed.len() == positions.len()).then_some(())?;
        Cursor::of(Origin { cluster, filter, listed: named(listed) }, named(positions), listing)
    }

    fn of_named(fields: &[u8]) -> Option<Cursor> {
        let (cluster, filter, listed, positions, listing) = postcard::from_bytes(fields).ok()?;
        Cursor::of(Origin { cluster, filter, listed }, positions, listing)
    }

    fn of(origin: Origin, positions: ByPartition, listing: Option<Bytes>) -> Option<Cursor> {
        let ordered = |all: &ByPartition| all.is_sorted_by(|one, next| one.0 < next.0);
        let valid = ordered(&origin.listed)
            && ordered(&positions)
            && (listing.is_none() || !origin.listed.is_empty());
        valid.then(|| Cursor { origin: Arc::new(origin), positions: positions.into(), listing })
    }

    /// Parses a cursor that is meant to resume a watch of that filter.
    pub(super) fn parse(text: &str, filter: &Filter) -> Result<Cursor> {
        let cursor = Cursor::decode(text)?;
        if [false, true].into_iter().all(|grouped| cursor.origin.filter != hash(filter, grouped)) {
            return Err(Error::invalid_argument(
                "the cursor belongs to a watch of another key or prefix",
            ));
        }
        Ok(cursor)
    }

    /// Maps the cursor to the current leaves, whose journal positions are `now`.
    pub(super) fn resumed(
        self,
        cluster: &[u8],
        layout: &Layout,
        now: &ByPartition,
    ) -> Result<Cursor> {
        let positions = now.iter().map(|&(leaf, now)| {
            Some((leaf, inherited(&self.positions, layout, leaf).filter(|at| *at <= now)?))
        });
        match (self.origin.cluster == cluster, positions.collect()) {
            (true, Some(positions)) => Ok(Cursor { positions, ..self }),
            (true, None) => Err(Error::invalid_argument(
                "the cursor is ahead of this cluster's history; watch again without it",
            )),
            (false, _) => Err(Error::invalid_argument(
                "the cursor belongs to another cluster; watch again without it",
            )),
        }
    }
}

/// For `tests/fuzz`: parses the bytes as a cursor's text or else as its fields, and returns the text.
///
/// # Errors
/// `InvalidArgument` if they are neither.
pub fn rewrite_cursor(bytes: &[u8]) -> Result<Bytes> {
    let cursor = Cursor::decode(&String::from_utf8_lossy(bytes));
    Ok(cursor
        .or_else(|error| Cursor::of_fields(bytes).or_else(|| Cursor::of_named(bytes)).ok_or(error))?
        .to_text()
        .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(key: &'static str) -> Filter {
        Filter { exact: false, key: key.into() }
    }

    fn at(numbers: &[(u16, u64)]) -> ByPartition {
        numbers.iter().map(|&(id, number)| (PartitionId(id), number)).collect()
    }

    #[test]
    fn a_cursor_from_before_a_split_resumes_in_the_children() {
        let cursor = Cursor::decode(&text()).unwrap();
        let layout = Layout::new(2);
        assert!(text().starts_with("AQ"), "version 1");
        let leaves = at(&[(0, 9), (4, 300), (5, 400)]);
        let resumed = cursor.resumed(b"cluster", &layout, &leaves).unwrap();
        let again = Cursor::decode(&resumed.to_text()).unwrap();
        assert_eq!(*again.positions, at(&[(0, 7), (4, 300), (5, 300)]));
        assert_eq!(inherited(&again.origin.listed, &layout, PartitionId(5)), Some(5));
        assert!(again.resumed(b"cluster", &layout, &at(&[(0, 9), (1, 500)])).is_err());
    }

    #[test]
    fn a_cursor_with_fewer_positions_than_listed_partitions_reads_back() {
        let origin = Arc::new(Origin::new(b"cluster", &prefix("a/"), at(&[(0, 4), (1, 5)])));
        let cursor = Cursor { origin, positions: at(&[(0, 7)]).into(), listing: None };
        let again = Cursor::decode(&cursor.to_text()).unwrap();
        assert_eq!(*again.positions, at(&[(0, 7)]));
        assert_eq!(again.origin.listed, at(&[(0, 4), (1, 5)]));
    }

    fn text() -> String {
        let origin = Arc::new(Origin::new(b"cluster", &prefix("a/"), at(&[(0, 4), (1, 5)])));
        Cursor { origin, positions: at(&[(0, 7), (1, 300)]).into(), listing: Some("a/x".into()) }
            .to_text()
    }

    #[test]
    fn a_cursor_resumes_only_its_own_watch() {
        let cursor = Cursor::parse(&format!("{}\n", text()), &prefix("a/")).unwrap();
        assert_eq!(cursor.to_text(), text());
        let resume = |cluster, first| {
            cursor.clone().resumed(cluster, &Layout::new(2), &at(&[(0, first), (1, 301)]))
        };
        resume(&b"cluster"[..], 7).unwrap();
        assert!(resume(b"other", 7).is_err());
        assert!(resume(b"cluster", 6).is_err());
        assert!(Cursor::parse(&text(), &prefix("b/")).is_err());
        assert!(Cursor::parse(&text(), &Filter { exact: true, ..prefix("a/") }).is_err());
    }

    #[test]
    fn a_truncated_or_altered_cursor_is_malformed() {
        let text = text();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "B" { "C" } else { "B" };
            for corrupted in [text[..at].to_owned(), [&text[..at], other, &text[at + 1..]].concat()]
            {
                let error = Cursor::decode(&corrupted).unwrap_err();
                assert!(error.message().contains("malformed"), "{error}");
            }
        }
    }
}
