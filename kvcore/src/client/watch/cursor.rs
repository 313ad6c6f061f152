//! The position of a watch, and its text form: URL-safe base64 of a version, the fields, and a checksum.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::types::watch::Filter;
use crate::types::{Error, Kind, Result, Revision};

/// It makes the text begin with a letter, so that no command line takes a cursor for an option.
const VERSION: u8 = 1;

/// What stays the same throughout a watch.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    cluster: Vec<u8>,
    /// A hash of the key or prefix.
    filter: [u8; 8],
    /// For each partition of the watch, the revision up to which the initial listing stands for the changes. Empty without one.
    pub(super) listed: Vec<Revision>,
}

fn hash(filter: &Filter) -> [u8; 8] {
    xxh3_64_with_seed(&filter.key, filter.exact.into()).to_le_bytes()
}

impl Origin {
    pub(super) fn new(cluster: &[u8], filter: &Filter, listed: Vec<Revision>) -> Origin {
        Origin { cluster: cluster.to_vec(), filter: hash(filter), listed }
    }
}

/// A position of a watch. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub(super) origin: Arc<Origin>,
    /// The journal position for each partition of the watch.
    pub(super) positions: Arc<[u64]>,
    /// During the initial listing, the last key that was listed; empty before the first.
    pub(super) listing: Option<Bytes>,
}

fn invalid(message: &str) -> Error {
    Error::new(Kind::InvalidArgument, message)
}

impl Cursor {
    pub(super) fn to_text(&self) -> String {
        let fields = (&*self.origin, &*self.positions, &self.listing);
        // Encoding these types into a vector cannot fail.
        let mut bytes = postcard::to_extend(&fields, vec![VERSION]).unwrap_or_default();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn decode(text: &str) -> Result<Cursor> {
        let malformed = || invalid("the cursor is malformed; pass an event's cursor unchanged");
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).map_err(|_| malformed())?;
        match bytes.split_last_chunk() {
            Some((body, sum)) if crc32c::crc32c(body).to_le_bytes() == *sum => match body {
                [VERSION, fields @ ..] => Cursor::of_fields(fields).ok_or_else(malformed),
                [] => Err(malformed()),
                _ => Err(invalid("the cursor is from a newer version of distkv; upgrade this one")),
            },
            _ => Err(malformed()),
        }
    }

    fn of_fields(fields: &[u8]) -> Option<Cursor> {
        let (origin, positions, listing): (Origin, Vec<u64>, Option<Bytes>) =
            postcard::from_bytes(fields).ok()?;
        let whole =
            origin.listed.len() == positions.len() || origin.listed.is_empty() && listing.is_none();
        whole.then(|| Cursor { origin: Arc::new(origin), positions: positions.into(), listing })
    }

    /// Parses a cursor that is meant to resume a watch of that filter.
    pub(super) fn parse(text: &str, filter: &Filter) -> Result<Cursor> {
        let cursor = Cursor::decode(text)?;
        if cursor.origin.filter != hash(filter) {
            return Err(invalid("the cursor belongs to a watch of another key or prefix"));
        }
        Ok(cursor)
    }

    /// Checks that it belongs to the cluster whose journals have reached these positions.
    pub(super) fn check(&self, cluster: &[u8], now: &[u64]) -> Result<()> {
        let reached = self.positions.len() == now.len()
            && self.positions.iter().zip(now).all(|(at, now)| at <= now);
        match self.origin.cluster == cluster {
            true if reached => Ok(()),
            true => Err(invalid(
                "the cursor is ahead of this cluster's history; watch again without it",
            )),
            false => Err(invalid("the cursor belongs to another cluster; watch again without it")),
        }
    }
}

/// For `tests/fuzz`: parses the bytes as a cursor's text or else as its fields, and returns the text.
///
/// # Errors
/// `InvalidArgument` if they are neither.
pub fn rewrite_cursor(bytes: &[u8]) -> Result<Bytes> {
    let cursor = Cursor::decode(&String::from_utf8_lossy(bytes));
    Ok(cursor.or_else(|error| Cursor::of_fields(bytes).ok_or(error))?.to_text().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(key: &'static str) -> Filter {
        Filter { exact: false, key: key.into() }
    }

    fn text() -> String {
        let origin = Arc::new(Origin::new(b"cluster", &prefix("a/"), vec![4, 5]));
        Cursor { origin, positions: [7, 300].into(), listing: Some("a/x".into()) }.to_text()
    }

    #[test]
    fn a_cursor_resumes_only_its_own_watch() {
        let cursor = Cursor::parse(&format!("{}\n", text()), &prefix("a/")).unwrap();
        assert_eq!(cursor.to_text(), text());
        cursor.check(b"cluster", &[7, 301]).unwrap();
        assert!(cursor.check(b"other", &[7, 301]).is_err());
        assert!(cursor.check(b"cluster", &[6, 301]).is_err());
        assert!(Cursor::parse(&text(), &prefix("b/")).is_err());
        assert!(Cursor::parse(&text(), &Filter { exact: true, ..prefix("a/") }).is_err());
    }

    #[test]
    fn a_truncated_or_altered_cursor_is_malformed() {
        let text = text();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "B" { "C" } else { "B" };
            for damaged in [text[..at].to_owned(), [&text[..at], other, &text[at + 1..]].concat()] {
                let error = Cursor::decode(&damaged).unwrap_err();
                assert!(error.message().contains("malformed"), "{error}");
            }
        }
    }
}
