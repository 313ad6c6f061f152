//! What a watch selects, and the changes that partitions journal for it.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ids::Revision;

/// One key, or all keys with a prefix. `B` is [`Bytes`], or `&[u8]` when borrowed from a log entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Filter<B = Bytes> {
    /// Whether only the key itself matches.
    pub exact: bool,
    /// The key or the prefix.
    pub key: B,
}

impl<B: AsRef<[u8]>> Filter<B> {
    /// Whether it selects a key.
    pub fn matches(&self, key: &[u8]) -> bool {
        if self.exact { key == self.key.as_ref() } else { key.starts_with(self.key.as_ref()) }
    }

    /// A copy that shares no memory.
    pub fn copied(&self) -> Filter {
        Filter { exact: self.exact, key: Bytes::copy_from_slice(self.key.as_ref()) }
    }
}

/// A change in a partition's journal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Journaled<B = Bytes> {
    /// Its number in the journal. Unlike revisions, positions grow in the order in which changes become visible.
    pub position: u64,
    /// The revision of the put or delete.
    pub revision: Revision,
    /// The key.
    pub key: B,
    /// The new value; `None` if the key was deleted.
    pub value: Option<B>,
}

/// A map from filters, which tells quickly whether any of them matches a key.
pub(crate) struct Filters<V> {
    keys: BTreeMap<Bytes, V>,
    prefixes: BTreeMap<Bytes, V>,
    /// The number of prefixes of each length.
    lengths: BTreeMap<usize, usize>,
}

impl<V> Default for Filters<V> {
    fn default() -> Self {
        Filters { keys: BTreeMap::new(), prefixes: BTreeMap::new(), lengths: BTreeMap::new() }
    }
}

impl<V> Filters<V> {
    fn map(&mut self, exact: bool) -> &mut BTreeMap<Bytes, V> {
        if exact { &mut self.keys } else { &mut self.prefixes }
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len() + self.prefixes.len()
    }

    pub(crate) fn get_mut<B: AsRef<[u8]>>(&mut self, filter: &Filter<B>) -> Option<&mut V> {
        self.map(filter.exact).get_mut(filter.key.as_ref())
    }

    pub(crate) fn insert(&mut self, Filter { exact, key }: Filter, value: V) {
        let length = key.len();
        if self.map(exact).insert(key, value).is_none() && !exact {
            *self.lengths.entry(length).or_default() += 1;
        }
    }

    pub(crate) fn remove<B: AsRef<[u8]>>(&mut self, filter: &Filter<B>) -> Option<V> {
        let key = filter.key.as_ref();
        let removed = self.map(filter.exact).remove(key)?;
        if !filter.exact
            && let Some(count) = self.lengths.remove(&key.len()).filter(|count| *count > 1)
        {
            self.lengths.insert(key.len(), count - 1);
        }
        Some(removed)
    }

    pub(crate) fn matches(&self, key: &[u8]) -> bool {
        let mut heads = self.lengths.keys().map_while(|length| key.get(..*length));
        self.keys.contains_key(key) || heads.any(|head| self.prefixes.contains_key(head))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Filter<&Bytes>, &mut V)> {
        let keys = self.keys.iter_mut().map(|(key, value)| (Filter { exact: true, key }, value));
        let prefixes = self.prefixes.iter_mut();
        keys.chain(prefixes.map(|(key, value)| (Filter { exact: false, key }, value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_matches_what_its_filters_match() {
        let filter = |exact, key: &'static str| Filter { exact, key: Bytes::from(key) };
        let mut all =
            vec![filter(false, ""), filter(false, "ab"), filter(false, "cd"), filter(true, "a")];
        let mut set = Filters::default();
        all.iter().for_each(|filter| set.insert(filter.clone(), ()));
        while !all.is_empty() {
            set.remove(&all.remove(0)).unwrap();
            for key in ["a", "ab", "abc", "ac", "c", "cde"].map(str::as_bytes) {
                assert_eq!(set.matches(key), all.iter().any(|filter| filter.matches(key)));
            }
        }
    }
}
