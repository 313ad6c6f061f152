//! Options for calls and scans.

use std::time::Duration;

use bytes::Bytes;
use kvcore_client::{Query, key_after, key_range};
use kvcore_types::{Consistency, Error, Freshness, Result, Revision};

/// Which replica serves a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Prefer {
    /// The leader.
    #[default]
    Leader,
    /// The in-process replica, or any replica that a thin client is connected to. It gets the read index from
    /// the leader (ReadIndex) and serves the read locally.
    Nearest,
}

/// Options of one call.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// Timeout of the call, capped at a day. Default: the client's timeout.
    pub timeout: Option<Duration>,
    /// Consistency level of a read. Default: linearizable.
    pub consistency: Consistency,
    /// Which replica serves a read. Any replica may serve a stale read. Default: the leader.
    pub prefer: Prefer,
    /// Put or delete only if the key has this revision; an absent key has revision 0. Default: unconditional.
    pub if_revision: Option<Revision>,
    /// Put only if the key is absent. Default: false.
    pub if_absent: bool,
}

impl CallOptions {
    pub(in crate::api) fn freshness(&self) -> Freshness {
        Freshness {
            consistency: self.consistency,
            nearest: self.prefer == Prefer::Nearest,
            tentative: false,
        }
    }

    /// Rejects write conditions, which multi-key calls do not support.
    pub(in crate::api) fn unconditional(&self) -> Result<()> {
        match self.condition()? {
            None => Ok(()),
            Some(_) => Err(Error::invalid_argument(
                "multi-key calls do not support conditions (if_revision, if_absent)",
            )),
        }
    }

    /// The required revision, if any. Fails if `if_absent` contradicts `if_revision`.
    pub(in crate::api) fn condition(&self) -> Result<Option<Revision>> {
        match (self.if_absent, self.if_revision) {
            (true, Some(revision)) if revision != 0 => {
                Err(Error::invalid_argument("if_absent conflicts with a nonzero if_revision")
                    .with("if_revision", revision)
                    .with("if_absent", true))
            }
            (true, _) => Ok(Some(0)),
            (false, condition) => Ok(condition),
        }
    }
}

/// Options of a scan.
#[derive(Clone, Debug, Default)]
pub struct ScanOptions {
    /// Only keys with this prefix. `start` and `end` narrow the range further.
    pub prefix: Option<Bytes>,
    /// Start of the range, inclusive. Default: unbounded.
    pub start: Option<Bytes>,
    /// End of the range, exclusive. Default: unbounded.
    pub end: Option<Bytes>,
    /// Continue after this key, in the direction of the scan. Pass the last key of one page to get the next.
    pub after: Option<Bytes>,
    /// Scan in descending key order.
    pub reverse: bool,
    /// Omit the values.
    pub keys_only: bool,
    /// Maximum number of pairs. Default: all.
    pub limit: Option<u64>,
    /// Timeout for each page. Default: the client's timeout.
    pub timeout: Option<Duration>,
    /// Consistency level of each page. Default: linearizable.
    pub consistency: Consistency,
    /// Which replicas serve the scan. Default: the leaders.
    pub prefer: Prefer,
}

impl ScanOptions {
    /// Builds the query, with `timeout` as the default.
    pub(in crate::api) fn query(self, timeout: Duration) -> Query {
        let (mut start, mut end) =
            key_range(self.prefix.unwrap_or_default(), self.start.unwrap_or_default(), self.end);
        // No key is empty, so an empty cursor stands for the first page.
        match self.after.filter(|after| !after.is_empty()) {
            Some(after) if self.reverse => end = end.into_iter().chain([after]).min(),
            Some(after) => start = start.max(key_after(&after)),
            None => {}
        }
        Query {
            start,
            end,
            reverse: self.reverse,
            keys_only: self.keys_only,
            limit: self.limit,
            freshness: Freshness {
                consistency: self.consistency,
                nearest: self.prefer == Prefer::Nearest,
                tentative: false,
            },
            timeout: self.timeout.unwrap_or(timeout),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_a_range() {
        let query = |prefix: &'static [u8]| {
            let options =
                ScanOptions { prefix: Some(Bytes::from_static(prefix)), ..ScanOptions::default() };
            let query = options.query(Duration::ZERO);
            (query.start.to_vec(), query.end.map(|end| end.to_vec()))
        };
        assert_eq!(query(b"ab"), (b"ab".to_vec(), Some(b"ac".to_vec())));
        assert_eq!(query(b"a\xFF\xFF"), (b"a\xFF\xFF".to_vec(), Some(b"b".to_vec())));
        assert_eq!(query(b"\xFF\xFF"), (b"\xFF\xFF".to_vec(), None));
        assert_eq!(query(b""), (b"".to_vec(), None));
    }

    #[test]
    fn a_start_and_an_end_narrow_a_prefix() {
        let range = |start: &'static str, end: &'static str| {
            let options = ScanOptions {
                prefix: Some("b".into()),
                start: Some(start.into()),
                end: Some(end.into()),
                ..ScanOptions::default()
            };
            let query = options.query(Duration::ZERO);
            (query.start, query.end.unwrap())
        };
        assert_eq!(range("b1", "b2"), ("b1".into(), "b2".into()));
        assert_eq!(range("a", "z"), ("b".into(), "c".into()));
        assert_eq!(range("d", "z"), ("d".into(), "c".into()));
    }
}
