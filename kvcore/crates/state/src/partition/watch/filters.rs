//! The filters of one poll, indexed for matching.

use kvcore_types::watch::Filter;

/// Filters in the order of their request.
pub(super) struct Filters {
    pub(super) all: Vec<Filter>,
    /// Indexes into `all`, in the order of the filters.
    sorted: Vec<u16>,
    /// The lengths of the prefixes, ascending and without repetitions.
    lengths: Vec<usize>,
}

impl Filters {
    pub(super) fn new(all: Vec<Filter>) -> Filters {
        let mut filters =
            Filters { sorted: Vec::with_capacity(all.len()), all, lengths: Vec::new() };
        for (index, filter) in (0..=u16::MAX).zip(&filters.all) {
            if let Err(at) = filters.search(filter.borrowed()) {
                filters.sorted.insert(at, index);
            }
            if !filter.exact
                && let Err(at) = filters.lengths.binary_search(&filter.key.len())
            {
                filters.lengths.insert(at, filter.key.len());
            }
        }
        filters
    }

    fn search(&self, filter: Filter<&[u8]>) -> Result<usize, usize> {
        let at = |index: &u16| self.all.get(usize::from(*index)).map(Filter::borrowed);
        self.sorted.binary_search_by_key(&Some(filter), at)
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        let has = |exact, key| self.search(Filter { exact, key }).is_ok();
        let mut heads = self.lengths.iter().map_while(|length| key.get(..*length));
        heads.any(|head| has(false, head)) || has(true, key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_matches_what_its_filters_match() {
        let all =
            [(false, ""), (false, "cd"), (true, "c"), (false, "ab"), (false, "cd"), (true, "a")];
        let all = all.map(|(exact, key)| Filter { exact, key }.copied());
        for first in 0..all.len() {
            let set = Filters::new(all[first..].to_vec());
            for key in ["a", "ab", "abc", "ac", "c", "cde"].map(str::as_bytes) {
                assert_eq!(set.matches(key), set.all.iter().any(|filter| filter.matches(key)));
            }
        }
    }
}
