//! Ordered range scans across all partitions.
//!
//! Keys are hashed to partitions and sorted within each, so a scan merges pages from all of them.
//! Each page is a point-in-time view of its partition. The next page starts after its last key,
//! even if the leader has changed, so no key is repeated and none that existed throughout is
//! missed. Buffers are bounded, which gives backpressure.
//!
//! The merge needs one pair from every partition. To avoid holding one large value per partition, a
//! value larger than a page is omitted and fetched when the merge reaches its key. The scan returns
//! the value at that time, or skips the key if it was deleted.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::copier::Copier;
use super::operations::{Client, unexpected};
use super::retry::LONGEST;
use crate::rpc::message::{self, execute, executed};
pub use crate::types::transaction::behind;
use crate::types::{Consistency, Error, Freshness, Kind, PartitionId, Result, limits};

/// Bytes that wait to be merged, of all partitions together.
const WAITING: usize = 8 * 1024 * 1024;
/// Bytes of a partition's first page: it may be all that is ever wanted.
const FIRST_PAGE: usize = 8 * 1024;
/// So much larger is each page than the one before.
const GROWTH: usize = 4;
/// The smallest size that pages grow to.
const LEAST_PAGE: usize = 16 * 1024;
/// Pages that are fetched at once.
const AT_ONCE: usize = 64;
/// Pairs and bytes that are handed over at once.
const HANDED_PAIRS: usize = 1000;
const HANDED_BYTES: usize = 1024 * 1024;

/// What is looked for.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// From this key on.
    pub start: Bytes,
    /// Up to this key and without it; none for no end.
    pub end: Option<Bytes>,
    /// From the end to the start.
    pub reverse: bool,
    /// Without the values.
    pub keys_only: bool,
    /// Pairs at most.
    pub limit: Option<u64>,
    /// How fresh each page must be.
    pub freshness: Freshness,
    /// How long fetching a page may take.
    pub timeout: Duration,
}

/// A key with its value and revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// Its value; empty where only keys are wanted.
    pub value: Bytes,
    /// The revision of its partition when it was written.
    pub revision: u64,
}

/// A scan under way. Dropping it ends what it has under way.
pub struct Scan {
    client: Client,
    query: Query,
    /// None before it has begun.
    parts: Option<Vec<Part>>,
    left: u64,
    most: usize,
    places: Arc<Semaphore>,
    /// The number of the weakest consistency that was met.
    weakest: Option<u32>,
    forgotten: Vec<Pair>,
}

/// One partition of a scan.
struct Part {
    partition: PartitionId,
    /// How many parts there are.
    parts: u16,
    /// What is still to be fetched.
    start: Bytes,
    end: Option<Bytes>,
    done: bool,
    bytes: usize,
    /// Values of more bytes are left out.
    largest: usize,
    waiting: VecDeque<Waiting>,
    /// With fewer than that waiting, the next page is fetched.
    low: usize,
    fetching: Option<Fetching>,
}

/// A pair that waits to be merged.
struct Waiting {
    pair: Pair,
    /// Whether its value is still to be fetched.
    left_out: bool,
}

/// A page under way, which is given up when nobody wants it any more.
struct Fetching {
    page: JoinHandle<Result<message::Page>>,
    begun: Instant,
}

impl Drop for Fetching {
    fn drop(&mut self) {
        self.page.abort();
    }
}

impl Scan {
    /// A scan that has not begun.
    pub fn new(client: Client, query: Query) -> Scan {
        let left = query.limit.unwrap_or(u64::MAX);
        let places = Arc::new(Semaphore::new(AT_ONCE));
        let (parts, weakest, forgotten) = (None, None, Vec::new());
        Scan { client, query, parts, left, most: 0, places, weakest, forgotten }
    }

    /// How what was handed over so far was read: as was asked for, or better; the weakest, if not all of it in the
    /// same way. None if that is not known yet, or nodes of an older version do not say.
    pub fn consistency(&self) -> Option<Consistency> {
        Consistency::from_number(self.weakest?).ok()
    }

    /// What the last call of [`next`](Scan::next) has let go without handing it over: keys whose values came apart.
    pub fn forgotten(&self) -> &[Pair] {
        &self.forgotten
    }

    /// The next pairs, in order; none at the end. After an error it can be called again, and goes on where it
    /// was. Given up while it waits, it loses nothing.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Overloaded`, and what the leaders meet.
    pub async fn next(&mut self) -> Result<Vec<Pair>> {
        if self.left == 0 {
            return Ok(Vec::new());
        }
        let asked = Instant::now();
        self.forgotten.clear();
        self.begin().await?;
        let filled =
            tokio::time::timeout_at(asked + self.query.timeout.min(LONGEST), self.fill(asked))
                .await;
        filled.map_err(|_| {
            Error::new(Kind::Timeout, "timed out waiting for a page of the scan")
                .with("timeout_ms", self.query.timeout.as_millis())
        })??;
        Ok(self.merge())
    }

    async fn begin(&mut self) -> Result<()> {
        if self.parts.is_some() {
            return Ok(());
        }
        let partitions = self.client.partitions(self.query.timeout).await?;
        self.most = (WAITING / usize::from(partitions)).clamp(LEAST_PAGE, limits::PAGE_BYTES);
        let part = |number| Part {
            partition: PartitionId(number),
            parts: partitions,
            start: self.query.start.clone(),
            end: self.query.end.clone(),
            done: false,
            bytes: FIRST_PAGE,
            largest: self.most,
            waiting: VecDeque::new(),
            low: 0,
            fetching: None,
        };
        self.parts = Some((0..partitions).map(part).collect());
        Ok(())
    }

    /// Sees to it that what comes next is here.
    async fn fill(&mut self, asked: Instant) -> Result<()> {
        loop {
            self.fill_parts(asked).await?;
            let reverse = self.query.reverse;
            let parts = self.parts.iter_mut().flatten();
            let heads = parts
                .enumerate()
                .filter_map(|(number, part)| Some((Head::of(number, part, reverse)?, part)));
            let first = heads.max_by(|(one, _), (other, _)| one.cmp(other));
            let Some((_, part)) = first.filter(|(_, part)| part.lacks_value()) else {
                return Ok(());
            };
            let page = part.fetch_value(&self.client, &self.query).await?;
            self.weakest = self.weakest.max(page.consistency);
            self.forgotten.extend(part.take_value(page));
        }
    }

    /// Sees to it that each part has something waiting, or nothing more at all. What went wrong with a page before
    /// it was asked for may be over: such a page is fetched once more.
    async fn fill_parts(&mut self, asked: Instant) -> Result<()> {
        let Some(parts) = &mut self.parts else { return Ok(()) };
        for part in parts.iter_mut() {
            part.fetch_if_low(&self.client, &self.query, self.left, &self.places);
        }
        for part in parts.iter_mut() {
            while part.waiting.is_empty() && !part.done {
                part.fetch_if_low(&self.client, &self.query, self.left, &self.places);
                let ahead = part.fetching.as_ref().is_some_and(|page| page.begun < asked);
                match part.take_page(&self.query, self.most).await {
                    Err(_) if ahead => {}
                    taken => self.weakest = self.weakest.max(taken?),
                }
            }
        }
        Ok(())
    }

    /// Takes the next pairs in order, as long as no part has to be waited for.
    fn merge(&mut self) -> Vec<Pair> {
        let Some(parts) = &mut self.parts else { return Vec::new() };
        let reverse = self.query.reverse;
        let heads = parts.iter().enumerate();
        let mut heads: BinaryHeap<Head> =
            heads.filter_map(|(number, part)| Head::of(number, part, reverse)).collect();
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        while self.left > 0 && pairs.len() < HANDED_PAIRS && bytes < HANDED_BYTES {
            let Some(Head { number, .. }) = heads.pop() else { break };
            let Some(part) = parts.get_mut(number).filter(|part| !part.lacks_value()) else {
                break;
            };
            let Some(Waiting { pair, .. }) = part.waiting.pop_front() else { break };
            bytes += pair.key.len() + pair.value.len();
            pairs.push(pair);
            self.left -= 1;
            match Head::of(number, part, reverse) {
                Some(head) => heads.push(head),
                None if part.done => {}
                // What comes next may lie in it.
                None => break,
            }
        }
        for part in parts.iter_mut() {
            part.fetch_if_low(&self.client, &self.query, self.left, &self.places);
        }
        pairs
    }
}

impl Part {
    /// Begins to fetch the next page, if it will soon be wanted and is not under way.
    fn fetch_if_low(&mut self, client: &Client, query: &Query, left: u64, places: &Arc<Semaphore>) {
        if self.done || self.fetching.is_some() || self.waiting.len() > self.low || left == 0 {
            return;
        }
        let pairs = usize::try_from(self.share(left)).unwrap_or(usize::MAX).min(limits::PAGE_PAIRS);
        let scan = message::Scan {
            partition: self.partition.0.into(),
            start: self.start.clone(),
            end: self.end.clone(),
            reverse: query.reverse,
            keys_only: query.keys_only,
            pairs: u32::try_from(pairs).unwrap_or(u32::MAX),
            bytes: u32::try_from(self.bytes).unwrap_or(u32::MAX),
            consistency: query.freshness.consistency.number(),
            nearest: query.freshness.nearest,
            largest: u32::try_from(self.largest).ok(),
            count_only: false,
        };
        let (places, page) = (Arc::clone(places), fetch(client.clone(), query, scan));
        let page = tokio::spawn(async move {
            // Never closed, so it is always had in the end.
            let _place = places.acquire_owned().await;
            page.await
        });
        self.fetching = Some(Fetching { page, begun: Instant::now() });
    }

    /// About the most that this part may have of the next so many pairs. Keys are spread at random, so its share hardly
    /// ever lies above the mean by more than a few times the root of it.
    fn share(&self, left: u64) -> u64 {
        let mean = left.div_ceil(self.parts.into());
        mean.saturating_add(4 * mean.isqrt() + 4).min(left)
    }

    /// Waits for the page that is under way; the number of the consistency it was read with.
    async fn take_page(&mut self, query: &Query, most: usize) -> Result<Option<u32>> {
        let Some(Fetching { page, .. }) = &mut self.fetching else { return Ok(None) };
        let fetched = page.await;
        self.fetching = None;
        let page = fetched
            .map_err(|error| Error::internal("fetching a page was interrupted").because(error))??;
        let Some(last) = page.pairs.last() else {
            self.done = true;
            return Ok(page.consistency);
        };
        if query.reverse {
            self.end = Some(last.key.clone());
        } else {
            self.start = just_behind(&last.key);
        }
        self.done = !page.more;
        self.bytes = (self.bytes * GROWTH).min(most);
        self.low = page.pairs.len() / 2;
        self.waiting.extend(
            page.pairs.iter().zip(detached(&page)).map(|(sent, pair)| Waiting {
                left_out: sent.left_out > 0 && !query.keys_only,
                pair,
            }),
        );
        Ok(page.consistency)
    }

    /// Whether the value of its next pair is still to be fetched.
    fn lacks_value(&self) -> bool {
        self.waiting.front().is_some_and(|next| next.left_out)
    }

    /// Asks for the next pair alone, with its value.
    fn fetch_value(
        &self,
        client: &Client,
        query: &Query,
    ) -> impl Future<Output = Result<message::Page>> + use<> {
        let key = self.waiting.front().map(|next| next.pair.key.clone()).unwrap_or_default();
        let scan = message::Scan {
            partition: self.partition.0.into(),
            end: Some(just_behind(&key)),
            start: key,
            pairs: 1,
            consistency: query.freshness.consistency.number(),
            nearest: query.freshness.nearest,
            ..message::Scan::default()
        };
        fetch(client.clone(), query, scan)
    }

    /// Puts what was found in the place of the next pair, which is given back.
    fn take_value(&mut self, page: message::Page) -> Option<Pair> {
        let without = self.waiting.pop_front()?;
        if let Some(pair) = detached(&page).next() {
            self.waiting.push_front(Waiting { pair, left_out: false });
        }
        Some(without.pair)
    }
}

/// Asks for a page.
pub(super) fn fetch(
    client: Client,
    query: &Query,
    scan: message::Scan,
) -> impl Future<Output = Result<message::Page>> + use<> {
    let (freshness, timeout) = (query.freshness, query.timeout);
    let partition = u16::try_from(scan.partition).ok().map(PartitionId);
    let operation = Some(execute::Operation::Scan(scan));
    let execute = message::Execute { operation, ..message::Execute::default() };
    async move {
        match client.execute(partition, execute, freshness, timeout).await?.result {
            Some(executed::Result::Page(page)) => Ok(page),
            _ => Err(unexpected()),
        }
    }
}

/// The pairs, copied so that none keeps its packet in memory, and no key keeps values there.
fn detached(page: &message::Page) -> impl Iterator<Item = Pair> {
    let mut keys = Copier::new(page.pairs.iter().map(|pair| pair.key.len()).sum());
    let mut values = Copier::new(page.pairs.iter().map(|pair| pair.value.len()).sum());
    page.pairs.iter().map(move |pair| Pair {
        key: keys.copy(&pair.key),
        value: values.copy(&pair.value),
        revision: pair.revision,
    })
}

/// The start and end of the keys that have the prefix and lie in the range.
pub fn key_range(prefix: Bytes, start: Bytes, end: Option<Bytes>) -> (Bytes, Option<Bytes>) {
    let end = end.into_iter().chain(behind(&prefix)).min();
    (start.max(prefix), end)
}

/// The first key behind that one.
pub(super) fn just_behind(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The next key of a part; the largest is the one that comes first.
#[derive(PartialEq, Eq)]
struct Head {
    key: Bytes,
    reverse: bool,
    number: usize,
}

impl Head {
    fn of(number: usize, part: &Part, reverse: bool) -> Option<Head> {
        let key = part.waiting.front()?.pair.key.clone();
        Some(Head { key, reverse, number })
    }
}

impl Ord for Head {
    fn cmp(&self, other: &Head) -> Ordering {
        let forward = self.key.cmp(&other.key).then(self.number.cmp(&other.number));
        if self.reverse { forward } else { forward.reverse() }
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Head) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
