//! Looks up the TTLs of scanned pairs, for `dump`.
//!
//! Values and TTLs come from separate reads. A TTL belongs to a value if both have the same revision.

use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Fence, Kind, Pair, Result, Revision, limits};

use crate::args::endpoints::retry;

/// How often a changed key is read again. A key that is rewritten continuously must not stall the dump, so after
/// that its last value is paired with its last TTL.
const REREADS: usize = 8;

/// Keys per repeated read: as many as fit in a response, whatever the size of their values.
const REREAD_KEYS: usize = limits::ANSWER_BYTES / limits::VALUE_BYTES;

/// A pair, and its remaining time if it expires.
pub type PairWithTtl = (Pair, Option<Duration>);

/// The revision and remaining time of a key.
type Expires = (Revision, Option<Duration>);

/// The reads that a lookup needs. Both return one result per key, `None` for an absent one.
pub trait Reads {
    fn ttls(&self, keys: &[Bytes]) -> Result<Vec<Option<Expires>>>;
    fn pairs(&self, keys: &[Bytes]) -> Result<Vec<Option<Pair>>>;
}

/// Reads from a cluster, and retries after transient errors.
pub struct Reader {
    pub client: Client,
    pub options: CallOptions,
}

impl Reads for Reader {
    fn ttls(&self, keys: &[Bytes]) -> Result<Vec<Option<Expires>>> {
        let mut all = Vec::with_capacity(keys.len());
        for keys in keys.chunks(limits::READ_KEYS) {
            let ttls = retry(|| self.client.ttl_many(keys.to_vec(), self.options.clone()).wait())?;
            all.extend(ttls.into_iter().map(|ttl| ttl.map(|ttl| (ttl.revision, ttl.remaining))));
        }
        Ok(all)
    }

    fn pairs(&self, keys: &[Bytes]) -> Result<Vec<Option<Pair>>> {
        retry(|| {
            let entries =
                self.client.get_many_by_partition(keys.to_vec(), self.options.clone()).wait()?;
            let pairs = keys.iter().cloned().zip(entries).map(|(key, entry)| {
                Ok(entry?.map(|entry| Pair { key, value: entry.value, revision: entry.revision }))
            });
            pairs.collect()
        })
    }
}

/// Adds the TTLs to a page of pairs in key order, and removes the keys that were deleted since the scan. Held locks and
/// elections are removed too: loading one would take it from its holder, or bring it back without one.
///
/// # Errors
/// Those of the reads, except `Unsupported`: such a cluster has no TTLs.
pub fn attach(reads: &impl Reads, pairs: Vec<Pair>) -> Result<Vec<PairWithTtl>> {
    let ttls = match reads.ttls(&keys(&pairs)) {
        Err(error) if error.kind() == Kind::Unsupported => {
            return Ok(pairs.into_iter().map(|pair| (pair, None)).collect());
        }
        ttls => ttls?,
    };
    let mut page = Vec::with_capacity(pairs.len());
    let changed = match_revisions(pairs, ttls, &mut page);
    for changed in changed.chunks(REREAD_KEYS) {
        reread(reads, changed.to_vec(), &mut page)?;
    }
    if !changed.is_empty() {
        page.sort_by(|(a, _), (b, _)| a.key.cmp(&b.key));
    }
    page.retain(|(pair, ttl)| ttl.is_none() || !Fence::is_lock_key(&pair.key));
    Ok(page)
}

fn reread(
    reads: &impl Reads,
    mut changed: Vec<PairWithTtl>,
    page: &mut Vec<PairWithTtl>,
) -> Result<()> {
    for _ in 0..REREADS {
        let again: Vec<_> = changed.into_iter().map(|(pair, _)| pair.key).collect();
        let pairs: Vec<_> = reads.pairs(&again)?.into_iter().flatten().collect();
        let ttls = reads.ttls(&keys(&pairs))?;
        changed = match_revisions(pairs, ttls, page);
        if changed.is_empty() {
            break;
        }
    }
    page.extend(changed);
    Ok(())
}

/// Adds the pairs whose TTL has their revision to `page`, and returns the other existing ones.
fn match_revisions(
    pairs: Vec<Pair>,
    ttls: Vec<Option<Expires>>,
    page: &mut Vec<PairWithTtl>,
) -> Vec<PairWithTtl> {
    let mut changed = Vec::new();
    for (pair, ttl) in pairs.into_iter().zip(ttls) {
        match ttl {
            Some((revision, remaining)) if revision == pair.revision => {
                page.push((pair, remaining))
            }
            Some((_, remaining)) => changed.push((pair, remaining)),
            None => {}
        }
    }
    changed
}

fn keys(pairs: &[Pair]) -> Vec<Bytes> {
    pairs.iter().map(|pair| pair.key.clone()).collect()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use kvcore::api::Error;

    use super::*;

    /// A store in which a key's name encodes what happened to it after a scan at revision 1. The TTL in seconds equals
    /// the revision.
    #[derive(Default)]
    struct Store {
        reads: Cell<u64>,
        error: Option<Kind>,
    }

    impl Store {
        fn revision(&self, key: &[u8]) -> Option<Revision> {
            self.reads.set(self.reads.get() + 1);
            match key {
                b"deleted" => None,
                b"changed" => Some(2),
                b"hot" => Some(1 + self.reads.get()),
                _ => Some(1),
            }
        }
    }

    impl Reads for Store {
        fn ttls(&self, keys: &[Bytes]) -> Result<Vec<Option<Expires>>> {
            let ttl = |revision| (revision, Some(Duration::from_secs(revision)));
            match self.error {
                Some(kind) => Err(Error::new(kind, "refused")),
                None => Ok(keys.iter().map(|key| self.revision(key).map(ttl)).collect()),
            }
        }

        fn pairs(&self, keys: &[Bytes]) -> Result<Vec<Option<Pair>>> {
            Ok(keys.iter().map(|key| Some(pair(key.clone(), self.revision(key)?))).collect())
        }
    }

    fn pair(key: Bytes, revision: Revision) -> Pair {
        Pair { key, value: revision.to_string().into(), revision }
    }

    fn page(store: &Store, keys: &[&'static str]) -> Result<Vec<PairWithTtl>> {
        attach(store, keys.iter().map(|key| pair((*key).into(), 1)).collect())
    }

    #[test]
    fn changed_keys_are_read_again_and_deleted_ones_are_omitted() {
        let timed = |key: &'static str, revision| {
            (pair(key.into(), revision), Some(Duration::from_secs(revision)))
        };
        let page = page(&Store::default(), &["a", "changed", "deleted", "z"]).unwrap();
        assert_eq!(page, [timed("a", 1), timed("changed", 2), timed("z", 1)]);
    }

    #[test]
    fn held_locks_and_elections_are_omitted() {
        let page = page(&Store::default(), &["_elections/a", "_locks/a", "a"]).unwrap();
        assert_eq!(page, [(pair("a".into(), 1), Some(Duration::from_secs(1)))]);
    }

    #[test]
    fn a_key_that_keeps_changing_is_dumped_with_its_last_ttl() {
        let store = Store::default();
        let page = page(&store, &["hot"]).unwrap();
        let last = store.reads.get();
        assert_eq!(page, [(pair("hot".into(), last), Some(Duration::from_secs(last + 1)))]);
    }

    #[test]
    fn only_an_unsupported_lookup_means_no_ttls() {
        let failing = |kind| page(&Store { error: Some(kind), ..Store::default() }, &["a"]);
        assert_eq!(failing(Kind::Unsupported).unwrap(), [(pair("a".into(), 1), None)]);
        assert_eq!(failing(Kind::Timeout).unwrap_err().kind(), Kind::Timeout);
    }
}
