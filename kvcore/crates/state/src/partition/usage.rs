//! Measures a partition's keys and bytes by sub-prefix, at a bounded cost.
//!
//! Half of the budget reads keys in order, which gives exact totals for a small range. The other half bisects what is left:
//! it reads a page of the range with the most stored bytes, and splits the rest in the middle of its key space. The ranges
//! that remain are estimated from their stored bytes, and from the ratio of keys and bytes to stored bytes in those pages.

use std::collections::{BTreeMap, BinaryHeap};
use std::iter::Sum;
use std::ops::{AddAssign, Range};
use std::sync::Once;

use bytes::Bytes;
use kvcore_storage::engine::{
    BULK_BYTES, BULK_ITEMS, Engine, Family, Item, PageLimits, View, keys,
};
use kvcore_types::transaction::prefix_end;
use kvcore_types::{GroupId, Result};
use serde::{Deserialize, Serialize};

use super::records::REVISION;
use super::replica::Replica;

/// The budget cost of a key and of a seek, in bytes read.
const KEY_COST: u64 = 256;
const SEEK_COST: u64 = 16 * 1024;
/// The size of a page that serves as a sample.
const SAMPLE_BYTES: usize = 128 * 1024;
/// A range with several sub-prefixes is split as if it were this many times larger.
const MIXED_WEIGHT: u64 = 64;
/// The longest sub-prefix, without the prefix.
const NAME_BYTES: usize = 256;
/// The sub-prefixes that are kept while measuring.
const NAMES: usize = 8192;

/// A number of keys, and the bytes of those keys and their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    /// The number of keys.
    pub keys: u64,
    /// The bytes of one uncompressed copy.
    pub bytes: u64,
}

impl AddAssign for Amount {
    fn add_assign(&mut self, more: Amount) {
        self.keys = self.keys.saturating_add(more.keys);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Amount>>(all: I) -> Amount {
        let mut sum = Amount::default();
        all.for_each(|amount| sum += amount);
        sum
    }
}

/// Amounts by sub-prefix.
#[derive(Debug, Default)]
pub struct Breakdown {
    /// Keyed by the bytes after the prefix, through the separator. Keys without one have the empty name.
    pub named: BTreeMap<Vec<u8>, Amount>,
    /// The amount not attributed to a name.
    pub other: Amount,
    /// Whether amounts were extrapolated, or a name may lack a part that is in `other`.
    pub estimated: bool,
}

impl Breakdown {
    /// Adds an amount, and keeps the number of names bounded.
    pub fn add(&mut self, name: &[u8], amount: Amount) {
        if let Some(known) = self.named.get_mut(name) {
            *known += amount;
            return;
        }
        if self.named.len() >= 2 * NAMES {
            self.estimated |= self.keep_largest(NAMES);
        }
        self.named.insert(name.to_vec(), amount);
    }

    /// Moves all but the largest names into `other`. Returns whether there were any.
    pub fn keep_largest(&mut self, count: usize) -> bool {
        let mut all = Vec::from_iter(std::mem::take(&mut self.named));
        all.sort_by_key(|(_, amount)| std::cmp::Reverse(amount.bytes));
        let rest = all.split_off(count.min(all.len()));
        self.other += rest.iter().map(|(_, amount)| *amount).sum();
        self.named = all.into_iter().collect();
        !rest.is_empty()
    }

    /// The amount of all keys.
    pub fn total(&self) -> Amount {
        self.named.values().copied().chain([self.other]).sum()
    }
}

/// The parameters of a measurement.
pub struct UsageQuery {
    /// The prefix.
    pub prefix: Bytes,
    /// The byte that ends a sub-prefix; `None` for only a total.
    pub separator: Option<u8>,
    /// The budget per partition, in bytes read.
    pub budget: u64,
    /// If set, the engine is flushed before the first estimate, which otherwise misses recent writes.
    pub flush: Option<Once>,
}

impl Replica {
    /// Adds this replica's keys to a breakdown. Blocks.
    ///
    /// # Errors
    /// As [`get`](Replica::get).
    pub fn measure_usage(&self, query: &UsageQuery, breakdown: &mut Breakdown) -> Result<()> {
        let view = self.engine_view()?;
        let group = self.group_id();
        self.check_read(measure(self.engine.as_ref(), view.as_ref(), group, query, breakdown))
    }
}

fn measure(
    engine: &dyn Engine,
    view: &dyn View,
    group: GroupId,
    query: &UsageQuery,
    breakdown: &mut Breakdown,
) -> Result<()> {
    let start = keys::data(group, &query.prefix);
    let end = prefix_end(&query.prefix)
        .map_or(keys::data_range(group).end, |end| keys::data(group, &end));
    let mut reader = Reader {
        engine,
        view,
        skipped: start.len(),
        separator: query.separator,
        cost: 0,
        breakdown,
    };
    let mut rest = start..end;
    while reader.cost < query.budget / 2 {
        let (items, more) = reader.read(&mut rest, BULK_BYTES)?;
        if items.is_empty() || !more {
            return Ok(());
        }
    }
    // On a full disk the flush fails, and the estimate is still useful.
    query.flush.iter().for_each(|once| once.call_once(|| drop(engine.flush())));
    reader.estimate(rest, query.budget)
}

/// A range that has not been read, with its first and last key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Unread {
    priority: u64,
    stored: u64,
    first: Bytes,
    last: Bytes,
}

/// The amount in sampled pages, and the bytes that they take in the engine.
#[derive(Clone, Copy, Default)]
struct Density {
    amount: Amount,
    stored: u64,
}

impl Density {
    fn add(&mut self, amount: Amount, stored: u64) {
        self.amount += amount;
        self.stored += stored;
    }

    fn scale(self, stored: u64) -> Amount {
        let scale = |value: u64| (value as f64 * stored as f64 / self.stored.max(1) as f64) as u64;
        Amount { keys: scale(self.amount.keys), bytes: scale(self.amount.bytes) }
    }
}

struct Reader<'a> {
    engine: &'a dyn Engine,
    view: &'a dyn View,
    /// The length of the prefix in an engine key.
    skipped: usize,
    separator: Option<u8>,
    cost: u64,
    breakdown: &'a mut Breakdown,
}

impl Reader<'_> {
    fn name<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let rest = key.get(self.skipped..).unwrap_or_default();
        let end = self
            .separator
            .and_then(|separator| rest.iter().take(NAME_BYTES).position(|byte| *byte == separator));
        end.and_then(|end| rest.get(..=end)).unwrap_or_default()
    }

    /// Counts a page, and moves the start of the range past it. Returns the page, and whether more follows.
    fn read(&mut self, range: &mut Range<Vec<u8>>, bytes: usize) -> Result<(Vec<Item>, bool)> {
        // With this many items, a page does not displace the cache.
        let page = self.view.page(
            Family::Data,
            range.clone(),
            false,
            PageLimits::of(BULK_ITEMS, bytes),
        )?;
        for item in &page.items {
            let amount = amount(item);
            self.cost += KEY_COST + amount.bytes;
            self.breakdown.add(self.name(&item.key), amount);
        }
        page.items.last().iter().for_each(|last| range.start = after(&last.key));
        Ok((page.items, page.more))
    }

    fn unread(&mut self, range: Range<Vec<u8>>) -> Result<Option<Unread>> {
        self.cost += 2 * SEEK_COST;
        let one = PageLimits { items: 1, bytes: 0, whole: 0, head: 0 };
        let edge = |reverse| {
            self.view
                .page(Family::Data, range.clone(), reverse, one)
                .map(|mut page| page.items.pop())
        };
        let Some((Item { key: first, .. }, Item { key: last, .. })) = edge(false)?.zip(edge(true)?)
        else {
            return Ok(None);
        };
        let stored = self.engine.approximate_bytes(Family::Data, first.to_vec()..after(&last))?;
        let weight = if self.name(&first) == self.name(&last) { 1 } else { MIXED_WEIGHT };
        Ok(Some(Unread { priority: (stored + 1).saturating_mul(weight), stored, first, last }))
    }

    fn estimate(&mut self, range: Range<Vec<u8>>, budget: u64) -> Result<()> {
        let mut unread = BinaryHeap::from_iter(self.unread(range)?);
        let mut overall = Density::default();
        let mut densities = BTreeMap::<Vec<u8>, Density>::new();
        // One large page may have used up the budget, but an estimate needs samples.
        let budget = budget.max(self.cost + budget / 2);
        while self.cost < budget
            && let Some(Unread { first, last, .. }) = unread.pop()
        {
            let mut rest = first.to_vec()..after(&last);
            let (items, more) = self.read(&mut rest, SAMPLE_BYTES)?;
            let stored =
                self.engine.approximate_bytes(Family::Data, first.to_vec()..rest.start.clone())?;
            let sampled = items.iter().map(amount).sum();
            overall.add(sampled, stored);
            if items.last().is_some_and(|item| self.name(&item.key) == self.name(&first)) {
                densities.entry(self.name(&first).to_vec()).or_default().add(sampled, stored);
            }
            if more {
                let middle = middle(&rest.start, &last).clamp(rest.start.clone(), rest.end.clone());
                unread.extend(self.unread(rest.start..middle.clone())?);
                unread.extend(self.unread(middle..rest.end)?);
            }
        }
        self.breakdown.estimated |= !unread.is_empty();
        for Unread { stored, first, last, .. } in unread.into_iter().filter(|_| overall.stored > 0)
        {
            let name = self.name(&first);
            if name == self.name(&last) {
                let density = densities.get(name).filter(|density| density.stored > 0);
                self.breakdown.add(name, density.unwrap_or(&overall).scale(stored));
            } else {
                self.breakdown.other += overall.scale(stored);
            }
        }
        Ok(())
    }
}

fn amount(item: &Item) -> Amount {
    let key = keys::user_key(&item.key).map_or(0, |key| key.len());
    Amount { keys: 1, bytes: (key + item.length.saturating_sub(REVISION)) as u64 }
}

/// The first key after this one.
fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// A key about halfway between two, taken as fractions.
fn middle(low: &[u8], high: &[u8]) -> Vec<u8> {
    let shared = low.iter().zip(high).take_while(|(low, high)| low == high).count();
    let number = |key: &[u8]| {
        let digits = key.iter().skip(shared).copied().chain(std::iter::repeat(0)).take(8);
        digits.fold(0, |number: u64, digit| number << 8 | u64::from(digit))
    };
    low.iter()
        .take(shared)
        .copied()
        .chain(number(low).midpoint(number(high)).to_be_bytes())
        .collect()
}

#[cfg(test)]
#[path = "usage_test.rs"]
mod tests;
