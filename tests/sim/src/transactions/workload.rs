//! The interface between a workload and the clients that run it.

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::history::{Key, Record, Values};
use crate::nodes::{PLAIN_PARTITION, partition};

/// A set of keys, the updates allowed on them, and the check of the resulting history.
///
/// `id` numbers the attempts of one workload from 0.
pub trait Workload: Sync {
    /// Also the first word of its keys.
    fn name(&self) -> &'static str;

    /// The keys that an attempt may use: a prefix, and all keys that can exist under it. Without such a list, the
    /// attempt must scan the prefix.
    fn keys(&self, id: u64) -> (String, Option<Vec<Key>>);

    /// The writes to apply atomically with the reads, which cover any nonempty subset of the keys.
    fn update(&self, reads: &Values, id: u64, random: &mut SmallRng) -> Values;

    /// The amount of an allowed increment, if the values are integers.
    fn increment(&self, _id: u64) -> Option<i64> {
        None
    }

    /// A key that may be deleted unconditionally, given reads that are not atomic.
    fn obsolete(&self, _reads: &Values) -> Option<Key> {
        None
    }

    /// Checks a history against `last`, the keys that exist after it.
    ///
    /// # Errors
    /// The first anomaly.
    fn check(&self, history: &[Record], last: &Values) -> Result<(), String>;
}

/// A key under a prefix. Consecutive numbers give keys in different partitions, never in [`PLAIN_PARTITION`].
pub fn key(prefix: &str, number: usize) -> Key {
    let mut candidates = (0..).map(|suffix| format!("{prefix}{number}.{suffix}"));
    candidates.find(|key| partition(key.as_bytes()) == number % PLAIN_PARTITION).unwrap()
}

/// A prefix and `count` keys under it.
pub fn numbered(prefix: String, count: usize) -> (String, Option<Vec<Key>>) {
    let keys = (0..count).map(|number| key(&prefix, number)).collect();
    (prefix, Some(keys))
}

/// At least one of the items, in random order.
pub fn subset<T>(items: impl IntoIterator<Item = T>, random: &mut SmallRng) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.shuffle(random);
    items.truncate(random.random_range(1..=items.len()));
    items
}
