//! Options for clients, calls and scans.

use std::time::Duration;

use bytes::Bytes;

use crate::client::{Query, behind};
use crate::types::{Consistency, Error, Freshness, Kind, Limits, Result, Revision};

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
    /// How fresh a read must be, and who may answer it.
    pub(super) fn freshness(&self) -> Freshness {
        Freshness { consistency: self.consistency, nearest: self.prefer == Prefer::Nearest }
    }

    /// Checks that nothing is asked of the revision of a key, where there are many keys.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub(super) fn unconditional(&self) -> Result<()> {
        match self.condition()? {
            None => Ok(()),
            Some(_) => Err(Error::new(
                Kind::InvalidArgument,
                "multi-key calls do not support conditions (if_revision, if_absent)",
            )),
        }
    }

    /// The revision that the key must have, if any must.
    ///
    /// # Errors
    /// `InvalidArgument` if it must be absent and have a revision.
    pub(super) fn condition(&self) -> Result<Option<Revision>> {
        match (self.if_absent, self.if_revision) {
            (true, Some(revision)) if revision != 0 => Err(Error::new(
                Kind::InvalidArgument,
                "if_absent conflicts with a nonzero if_revision",
            )
            .with("if_revision", revision)
            .with("if_absent", true)),
            (true, _) => Ok(Some(0)),
            (false, condition) => Ok(condition),
        }
    }
}

/// Options of a scan.
#[derive(Clone, Debug, Default)]
pub struct ScanOptions {
    /// Only keys with this prefix. Cannot be combined with `start` or `end`.
    pub prefix: Option<Bytes>,
    /// Start of the range, inclusive. Default: unbounded.
    pub start: Option<Bytes>,
    /// End of the range, exclusive. Default: unbounded.
    pub end: Option<Bytes>,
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
    /// What is to be looked for.
    ///
    /// # Errors
    /// `InvalidArgument` for a prefix together with a start or an end.
    pub(super) fn query(self, timeout: Duration) -> Result<Query> {
        let (start, end) = match (self.prefix, self.start, self.end) {
            (None, start, end) => (start.unwrap_or_default(), end),
            (Some(prefix), None, None) => {
                let end = behind(&prefix);
                (prefix, end)
            }
            (Some(_), _, _) => {
                return Err(Error::new(
                    Kind::InvalidArgument,
                    "a scan has a prefix, or a start and an end",
                ));
            }
        };
        Ok(Query {
            start,
            end,
            reverse: self.reverse,
            keys_only: self.keys_only,
            limit: self.limit,
            freshness: Freshness {
                consistency: self.consistency,
                nearest: self.prefer == Prefer::Nearest,
            },
            timeout: self.timeout.unwrap_or(timeout),
        })
    }
}

/// Options of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Default timeout of calls, capped at a day. Default: 5 s.
    pub timeout: Duration,
    /// Total timeout for connecting. Default: 5 s.
    pub connect_timeout: Duration,
    /// Limits. Default: the highest allowed.
    pub limits: Limits,
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(5),
            limits: Limits::default(),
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
            let query = options.query(Duration::ZERO).unwrap();
            (query.start.to_vec(), query.end.map(|end| end.to_vec()))
        };
        assert_eq!(query(b"ab"), (b"ab".to_vec(), Some(b"ac".to_vec())));
        assert_eq!(query(b"a\xFF\xFF"), (b"a\xFF\xFF".to_vec(), Some(b"b".to_vec())));
        assert_eq!(query(b"\xFF\xFF"), (b"\xFF\xFF".to_vec(), None));
        assert_eq!(query(b""), (b"".to_vec(), None));
        let both = ScanOptions {
            prefix: Some("a".into()),
            end: Some("b".into()),
            ..ScanOptions::default()
        };
        assert_eq!(both.query(Duration::ZERO).unwrap_err().kind(), Kind::InvalidArgument);
    }
}
