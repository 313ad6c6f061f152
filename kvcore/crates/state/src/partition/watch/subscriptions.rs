//! The subscriptions of one replica, and when each was last used.
//!
//! Every partition has a subscription for each watched prefix, so an entry is kept small.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_types::watch::Filter;
use kvcore_types::{Owner, Shares, limits};
use tokio::time::Instant;

use super::history::History;

/// A subscription that no poll has named for this long is unused.
pub(super) const UNUSED: Duration = Duration::from_secs(60);
/// The overhead counted per subscription.
const OVERHEAD: usize = 128;
/// The maximum total size of the subscriptions that one command ends.
const ENDED_BYTES: usize = 256 * 1024;

/// A key or prefix. Short ones need no allocation.
enum Key {
    Short(u8, [u8; 22]),
    Long(Box<[u8]>),
}

impl Key {
    fn new(key: &[u8]) -> Key {
        let mut short = [0; 22];
        let Some(head) = short.get_mut(..key.len()) else { return Key::Long(key.into()) };
        head.copy_from_slice(key);
        Key::Short(key.len() as u8, short)
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Key::Short(length, bytes) => bytes.get(..usize::from(*length)).unwrap_or_default(),
            Key::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.bytes()
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        self.bytes().cmp(other.bytes())
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Key {}

/// A subscription. Only `history` and `owner` are replicated.
pub(super) struct Subscription {
    pub(super) history: History,
    pub(super) owner: Owner,
    /// The journal's position at its last use on this replica, and the [second](Subscriptions::second); 0 before the first.
    used_position: u64,
    used_second: u32,
    /// Whether its end has been proposed.
    pub(super) ending: bool,
}

/// Subscriptions by filter, indexed for matching keys.
pub(super) struct Subscriptions {
    keys: BTreeMap<Key, Subscription>,
    prefixes: BTreeMap<Key, Subscription>,
    /// The number of prefixes of each length.
    lengths: BTreeMap<usize, usize>,
    weight: Shares,
    /// The limit on that weight.
    pub(super) limit: usize,
    /// The last second in which no subscription was found unused.
    all_used: u32,
    created: Instant,
}

impl Default for Subscriptions {
    fn default() -> Subscriptions {
        let (keys, prefixes, lengths, weight) = Default::default();
        Subscriptions {
            keys,
            prefixes,
            lengths,
            weight,
            limit: limits::SUBSCRIPTION_BYTES,
            all_used: 0,
            created: Instant::now(),
        }
    }
}

impl Subscriptions {
    fn map(&mut self, exact: bool) -> &mut BTreeMap<Key, Subscription> {
        if exact { &mut self.keys } else { &mut self.prefixes }
    }

    /// The time in seconds, from 1.
    fn second(&self) -> u32 {
        u32::try_from(self.created.elapsed().as_secs() + 1).unwrap_or(u32::MAX)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len() + self.prefixes.len()
    }

    /// Whether a subscription to `key` would exceed its owner's share.
    pub(super) fn exceeds_share(&self, owner: Owner, key: &[u8]) -> bool {
        self.weight.would_exceed(owner, OVERHEAD + key.len(), self.limit)
    }

    /// Whether the owner's share or the partition's limit is reached.
    pub(super) fn is_full_for(&self, owner: Owner, key: &[u8]) -> bool {
        self.weight.total() >= self.limit || self.exceeds_share(owner, key)
    }

    pub(super) fn filters(&self) -> impl Iterator<Item = Filter<&[u8]>> {
        let keys = self.keys.keys().map(|key| Filter { exact: true, key: key.bytes() });
        keys.chain(self.prefixes.keys().map(|key| Filter { exact: false, key: key.bytes() }))
    }

    pub(super) fn get_mut(&mut self, filter: Filter<&[u8]>) -> Option<&mut Subscription> {
        self.map(filter.exact).get_mut(filter.key)
    }

    /// Adds a subscription that does not exist.
    pub(super) fn insert(
        &mut self,
        Filter { exact, key }: Filter<&[u8]>,
        history: History,
        owner: Owner,
    ) {
        let subscription =
            Subscription { history, owner, used_position: 0, used_second: 0, ending: false };
        self.map(exact).insert(Key::new(key), subscription);
        self.weight.add(owner, OVERHEAD + key.len());
        if !exact {
            *self.lengths.entry(key.len()).or_default() += 1;
        }
    }

    /// False if there is no such subscription.
    pub(super) fn remove(&mut self, Filter { exact, key }: Filter<&[u8]>) -> bool {
        let Some(removed) = self.map(exact).remove(key) else { return false };
        self.weight.remove(removed.owner, OVERHEAD + key.len());
        if !exact && let Some(count) = self.lengths.remove(&key.len()).filter(|count| *count > 1) {
            self.lengths.insert(key.len(), count - 1);
        }
        true
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        let mut heads = self.lengths.keys().map_while(|length| key.get(..*length));
        self.keys.contains_key(key) || heads.any(|head| self.prefixes.contains_key(head))
    }

    /// Visits the subscriptions that match a key: the exact one, then the prefixes from the shortest.
    pub(super) fn each_matching<'a>(
        &mut self,
        key: &'a [u8],
        mut visit: impl FnMut(Filter<&'a [u8]>, &mut Subscription),
    ) {
        if let Some(subscription) = self.keys.get_mut(key) {
            visit(Filter { exact: true, key }, subscription);
        }
        for key in self.lengths.keys().map_while(|length| key.get(..*length)) {
            if let Some(subscription) = self.prefixes.get_mut(key) {
                visit(Filter { exact: false, key }, subscription);
            }
        }
    }

    /// Records that a subscription is used at a position of the journal, and returns it.
    pub(super) fn touch(&mut self, filter: Filter<&[u8]>, position: u64) -> Option<&Subscription> {
        let second = self.second();
        let subscription = self.get_mut(filter)?;
        subscription.used_second = second;
        subscription.used_position = position;
        Some(subscription)
    }

    /// Marks all subscriptions as used, or only those never used before.
    pub(super) fn touch_all(&mut self, position: u64, only_new: bool) {
        let second = self.second();
        let all = self.keys.values_mut().chain(self.prefixes.values_mut());
        for subscription in all.filter(|subscription| !only_new || subscription.used_second == 0) {
            subscription.used_second = second;
            subscription.used_position = position;
        }
    }

    /// Selects unused subscriptions to evict. The search blocks apply, so it is not repeated within a second of
    /// finding nothing.
    pub(super) fn select_for_eviction(&mut self, position: u64) -> Vec<Filter> {
        if self.all_used == self.second() {
            return Vec::new();
        }
        // New subscriptions may still have a response pending.
        self.touch_all(position, true);
        let unused = self.select_unused(None);
        if unused.is_empty() {
            self.all_used = self.second();
        }
        unused
    }

    /// Selects the unused subscriptions, least recently used first, and marks them as ending. Given the journal's floor,
    /// it leaves those whose last cursor can still resume. Cursors below the floor may use only half of the limit, because
    /// after a restart nothing counts as unused and can be evicted.
    pub(super) fn select_unused(&mut self, floor: Option<u64>) -> Vec<Filter> {
        let recent = self.second().saturating_sub(UNUSED.as_secs() as u32);
        let weight = &self.weight;
        let half = self.limit / 2;
        let keys = self.keys.iter_mut().map(|entry| (true, entry));
        let mut unused: Vec<_> = (keys.chain(self.prefixes.iter_mut().map(|entry| (false, entry))))
            .filter(|(_, (_, subscription))| {
                let crowded =
                    weight.total() > half || weight.would_exceed(subscription.owner, 0, half);
                let oldest =
                    |floor| if crowded { floor } else { subscription.history.oldest(floor) };
                let lost = floor.is_none_or(|floor| subscription.used_position < oldest(floor));
                subscription.used_second == 0 || subscription.used_second < recent && lost
            })
            .collect();
        unused.sort_by_key(|(_, (_, subscription))| {
            (subscription.used_second, subscription.history.start)
        });
        let mut bytes = 0;
        let selected = unused.into_iter().map_while(|(exact, (key, subscription))| {
            bytes += OVERHEAD + key.bytes().len();
            subscription.ending |= bytes <= ENDED_BYTES;
            (bytes <= ENDED_BYTES).then(|| Filter { exact, key: key.bytes() }.copied())
        });
        selected.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: &str = "a prefix that is too long to be stored inline";

    fn filter(exact: bool, key: &str) -> Filter<&[u8]> {
        Filter { exact, key: key.as_bytes() }
    }

    #[test]
    fn a_set_matches_what_its_filters_match() {
        let keys = ["", "ab", "cd", &LONG[..22], &LONG[..23], LONG];
        let mut all = Vec::from(keys.map(|key| filter(false, key)));
        all.push(filter(true, "a"));
        let mut set = Subscriptions::default();
        all.iter().for_each(|filter| set.insert(*filter, History::new(1, true), Owner(1)));
        while !all.is_empty() {
            let removed = all.remove(0);
            assert_eq!([set.remove(removed), set.remove(removed)], [true, false]);
            for key in ["a", "abc", "ac", "c", "cde", &LONG[..21]].iter().chain(&keys) {
                let key = key.as_bytes();
                assert_eq!(set.matches(key), all.iter().any(|filter| filter.matches(key)));
            }
        }
        assert_eq!((set.len(), set.weight.total()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_subscription_whose_last_use_is_old_and_trimmed_is_selected() {
        let mut set = Subscriptions::default();
        let [oldest, old, resumable, polled] = [LONG, "b", "c", "d"].map(|key| filter(false, key));
        for (start, filter) in (1..).zip([polled, resumable, old, oldest]) {
            set.insert(filter, History::new(start, false), Owner::NONE);
        }
        set.insert(filter(true, "unchanged"), History::new(5, true), Owner::NONE);
        set.touch_all(10, true);
        tokio::time::advance(Duration::from_secs(1)).await;
        set.touch(old, 10);
        set.touch(resumable, 20);
        tokio::time::advance(UNUSED - Duration::from_secs(1)).await;
        assert_eq!(set.select_unused(Some(20)), []);

        tokio::time::advance(Duration::from_secs(2)).await;
        set.touch(polled, 10);
        set.touch_all(30, true);
        assert_eq!(set.select_unused(Some(20)), [oldest.copied(), old.copied()]);
        let ending = [old, resumable, polled].map(|filter| set.get_mut(filter).unwrap().ending);
        assert_eq!(ending, [true, false, false]);

        set.touch_all(10, false);
        assert_eq!(set.select_unused(Some(20)), []);
    }

    #[tokio::test(start_paused = true)]
    async fn unused_subscriptions_without_changes_leave_half_of_the_limit() {
        let mut set = Subscriptions::default();
        while !set.is_full_for(Owner::NONE, b"") {
            let key = format!("{:01000}", set.len());
            set.insert(filter(true, &key), History::new(5, true), Owner::NONE);
        }
        let full = set.len();
        set.touch_all(10, true);
        tokio::time::advance(2 * UNUSED).await;
        while let unused @ [_, ..] = set.select_unused(Some(20)).as_slice() {
            for Filter { exact, key } in unused {
                set.remove(Filter { exact: *exact, key });
            }
        }
        assert!((full / 3..=full / 2).contains(&set.len()), "{} of {full}", set.len());
    }
}
