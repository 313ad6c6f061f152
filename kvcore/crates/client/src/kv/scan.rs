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
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_rpc::convert;
use kvcore_rpc::message::{self, execute, executed};
use kvcore_types::{Consistency, Error, Freshness, Kind, PartitionId, Result, limits};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::pair::Pair;
use crate::batching::read_queue::{ReadResult, Request, Target};
use crate::operations::{AsyncClient, unexpected};
use crate::retry::MAX_TIMEOUT;
pub use kvcore_types::transaction::prefix_end;

/// Bytes buffered for the merge, across all partitions.
const READ_AHEAD_BYTES: usize = 8 * 1024 * 1024;
/// The smallest first page of a partition, in bytes.
const FIRST_PAGE: usize = 8 * 1024;
/// The growth factor of successive pages.
const GROWTH: usize = 4;
/// The smallest size that pages grow to.
const MIN_PAGE_LIMIT: usize = 16 * 1024;
/// Pages fetched concurrently.
const CONCURRENCY: usize = 64;
/// The pairs, and the fraction of the read-ahead bytes, that are returned at once.
const CHUNK_PAIRS: usize = 1000;
const CHUNK_DIVISOR: usize = 8;

/// The parameters of a scan.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// The inclusive start key.
    pub start: Bytes,
    /// The exclusive end key; `None` if unbounded.
    pub end: Option<Bytes>,
    /// Whether to scan in descending order.
    pub reverse: bool,
    /// Whether to omit values.
    pub keys_only: bool,
    /// The maximum number of pairs.
    pub limit: Option<u64>,
    /// The required freshness of each page.
    pub freshness: Freshness,
    /// The timeout of each page.
    pub timeout: Duration,
}

/// A range scan. Dropping it cancels its requests in flight.
pub struct Scan {
    client: AsyncClient,
    query: Query,
    /// `None` until the scan starts.
    parts: Option<Vec<Part>>,
    remaining: u64,
    /// The buffer limit in bytes. Read when the scan starts.
    pub(crate) read_ahead: usize,
    max_page_bytes: usize,
    permits: Arc<Semaphore>,
    /// The wire number of the weakest consistency seen.
    weakest: Option<u32>,
    discarded: Vec<Pair>,
}

/// One partition of a scan.
struct Part {
    partition: PartitionId,
    /// The number of parts in the scan.
    parts: u16,
    /// The partition holds `1 / divisor` of all keys.
    divisor: u16,
    /// The remaining range.
    start: Bytes,
    end: Option<Bytes>,
    done: bool,
    bytes: usize,
    /// Larger values are omitted from pages.
    max_value_bytes: usize,
    /// Pairs to be merged. `left_out` is 0 unless the value is still to be fetched.
    buffered: VecDeque<message::Pair>,
    /// The next page is fetched when at most this many pairs are buffered.
    low_watermark: usize,
    fetching: Option<PendingPage>,
}

/// A page request in flight. Dropping it cancels the request.
struct PendingPage {
    /// Only waits: a batch or the task does the work.
    page: BoxFuture<'static, Result<message::Page>>,
    task: Option<AbortHandle>,
    started: Instant,
}

impl Drop for PendingPage {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
    }
}

impl Scan {
    /// Creates a scan without starting it.
    pub fn new(client: AsyncClient, query: Query) -> Scan {
        let remaining = query.limit.unwrap_or(u64::MAX);
        let permits = Arc::new(Semaphore::new(CONCURRENCY));
        let parts = None;
        let weakest = None;
        let discarded = Vec::new();
        Scan {
            client,
            query,
            parts,
            remaining,
            read_ahead: READ_AHEAD_BYTES,
            max_page_bytes: 0,
            permits,
            weakest,
            discarded,
        }
    }

    /// The weakest consistency of the pairs returned so far, which is at least the requested one. `None` if it is not
    /// known yet.
    pub fn consistency(&self) -> Option<Consistency> {
        Consistency::from_number(self.weakest?).ok()
    }

    /// The placeholder pairs that the last [`next`](Scan::next) discarded, because their values were fetched separately.
    pub fn discarded(&self) -> &[Pair] {
        &self.discarded
    }

    /// Whether [`next`](Scan::next) has nothing more to return.
    pub fn is_finished(&self) -> bool {
        let drained = |part: &Part| part.done && part.buffered.is_empty();
        self.remaining == 0 || self.parts.as_ref().is_some_and(|parts| parts.iter().all(drained))
    }

    /// The next pairs, in order; empty at the end. Cancel-safe. After an error, another call resumes the scan.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Overloaded`, and errors from the leaders.
    pub async fn next(&mut self) -> Result<Vec<Pair>> {
        if self.remaining == 0 {
            return Ok(Vec::new());
        }
        let called_at = Instant::now();
        self.discarded.clear();
        self.begin().await?;
        loop {
            let filled = tokio::time::timeout_at(
                called_at + self.query.timeout.min(MAX_TIMEOUT),
                self.fill(called_at),
            )
            .await;
            filled.map_err(|_| {
                Error::new(Kind::Timeout, "timed out waiting for a page of the scan")
                    .with("timeout_ms", self.query.timeout.as_millis())
            })??;
            let pairs = self.merge();
            if !pairs.is_empty() || self.is_finished() {
                return Ok(pairs);
            }
        }
    }

    async fn begin(&mut self) -> Result<()> {
        if self.parts.is_some() {
            return Ok(());
        }
        // If one of these splits later, the nodes merge the pages of its leaves.
        let layout = self.client.layout(self.query.timeout).await?;
        let leaves = layout.leaves_for(&self.query.start, self.query.end.as_deref());
        let partitions = leaves.len() as u16;
        self.max_page_bytes =
            (self.read_ahead / usize::from(partitions)).clamp(MIN_PAGE_LIMIT, limits::PAGE_BYTES);
        let part = |partition| Part {
            partition,
            divisor: if partitions == 1 { 1 } else { layout.divisor(partition) },
            parts: partitions,
            start: self.query.start.clone(),
            end: self.query.end.clone(),
            done: false,
            bytes: (limits::FIRST_PAGES_BYTES / usize::from(partitions))
                .clamp(FIRST_PAGE, self.max_page_bytes),
            max_value_bytes: self.max_page_bytes,
            buffered: VecDeque::new(),
            low_watermark: 0,
            fetching: None,
        };
        self.parts = Some(leaves.into_iter().map(part).collect());
        Ok(())
    }

    /// Fetches until the next pair is buffered with its value.
    async fn fill(&mut self, called_at: Instant) -> Result<()> {
        loop {
            self.fill_parts(called_at).await?;
            let parts = self.parts.iter_mut().flatten().filter(|part| !part.buffered.is_empty());
            let by_key = |one: &&mut Part, other: &&mut Part| one.next_key().cmp(&other.next_key());
            let first =
                if self.query.reverse { parts.max_by(by_key) } else { parts.min_by(by_key) };
            let Some(part) = first.filter(|part| part.lacks_value()) else { return Ok(()) };
            let page = part.fetch_value(&self.client, &self.query).await?;
            self.weakest = self.weakest.max(page.consistency);
            self.discarded.extend(part.take_value(page));
        }
    }

    /// Fetches until each part has a buffered pair or is exhausted. A failed prefetch is retried once, because its
    /// error may be stale.
    async fn fill_parts(&mut self, called_at: Instant) -> Result<()> {
        let Some(parts) = &mut self.parts else { return Ok(()) };
        for part in parts.iter_mut() {
            part.fetch_if_low(&self.client, &self.query, self.remaining, &self.permits);
        }
        for part in parts.iter_mut() {
            while part.buffered.is_empty() && !part.done {
                part.fetch_if_low(&self.client, &self.query, self.remaining, &self.permits);
                let prefetched =
                    part.fetching.as_ref().is_some_and(|page| page.started < called_at);
                match part.take_page(&self.query, self.max_page_bytes).await {
                    Err(_) if prefetched => {}
                    taken => self.weakest = self.weakest.max(taken?),
                }
            }
        }
        Ok(())
    }

    /// Merges buffered pairs until a part needs another fetch.
    fn merge(&mut self) -> Vec<Pair> {
        let Some(parts) = &mut self.parts else { return Vec::new() };
        let reverse = self.query.reverse;
        let buffered: usize = parts.iter().map(|part| part.buffered.len()).sum();
        let mut pairs = Vec::with_capacity(buffered.min(CHUNK_PAIRS));
        let mut bytes = 0;
        let heads = parts.iter_mut().enumerate();
        let mut heads: BinaryHeap<Head> =
            heads.filter_map(|(number, part)| Head::take(number, part, reverse)).collect();
        while self.remaining > 0
            && pairs.len() < CHUNK_PAIRS
            && bytes < self.read_ahead / CHUNK_DIVISOR
        {
            let Some(first) = heads.peek_mut().filter(|head| head.pair.left_out == 0) else {
                break;
            };
            let Some(part) = parts.get_mut(first.number) else { break };
            let next = Head::take(first.number, part, reverse);
            // The next key may be in this part's next page.
            let must_wait = next.is_none() && !part.done;
            let Head { pair, .. } = match next {
                Some(next) => std::mem::replace(&mut *{ first }, next),
                None => PeekMut::pop(first),
            };
            // A key that was deleted and then returned in a new key group can be in the pages of two parts.
            if heads.peek().is_none_or(|next| next.pair.key != pair.key) {
                bytes += pair.key.len() + pair.value.len();
                pairs.push(Pair::of(pair));
                self.remaining -= 1;
            }
            if must_wait {
                break;
            }
        }
        for Head { pair, number, .. } in heads {
            if let Some(part) = parts.get_mut(number) {
                part.buffered.push_front(pair);
            }
        }
        for part in parts.iter_mut() {
            part.fetch_if_low(&self.client, &self.query, self.remaining, &self.permits);
        }
        pairs
    }
}

impl Part {
    /// Starts fetching the next page if the buffer is low and no request is in flight.
    fn fetch_if_low(
        &mut self,
        client: &AsyncClient,
        query: &Query,
        remaining: u64,
        permits: &Arc<Semaphore>,
    ) {
        if self.done
            || self.fetching.is_some()
            || self.buffered.len() > self.low_watermark
            || remaining == 0
        {
            return;
        }
        let pairs =
            usize::try_from(self.share(remaining)).unwrap_or(usize::MAX).min(limits::PAGE_PAIRS);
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
            largest: u32::try_from(self.max_value_bytes).ok(),
            count_only: false,
            deleting: client.deleting,
        };
        let started = Instant::now();
        // With more parts, the semaphore bounds the pages in flight.
        let has_few_parts = usize::from(self.parts) <= CONCURRENCY;
        if has_few_parts && let Some(page) = fetch_batched(client, query, &scan) {
            self.fetching = Some(PendingPage { page, task: None, started });
            return;
        }
        let permits = Arc::clone(permits);
        let mut page = fetch(client.clone(), query, scan).boxed();
        // A replica in this process may have the page in memory, which needs no task.
        if has_few_parts
            && client.is_local(self.partition, query.freshness)
            && let Some(fetched) = (&mut page).now_or_never()
        {
            let page = std::future::ready(fetched).boxed();
            self.fetching = Some(PendingPage { page, task: None, started });
            return;
        }
        let page = tokio::spawn(async move {
            // The semaphore is never closed, so this cannot fail.
            let _permit = permits.acquire_owned().await;
            page.await
        });
        let task = Some(page.abort_handle());
        let page = page.map(|fetched| {
            fetched.map_err(|error| {
                Error::internal("fetching a page was interrupted").because(error)
            })?
        });
        self.fetching = Some(PendingPage { page: page.boxed(), task, started });
    }

    /// A likely upper bound on this part's share of the next `remaining` pairs. Keys are distributed randomly, so the
    /// share rarely exceeds the mean by more than a few times its square root.
    fn share(&self, remaining: u64) -> u64 {
        let mean = remaining.div_ceil(self.divisor.into());
        mean.saturating_add(4 * mean.isqrt() + 4).min(remaining)
    }

    /// Buffers the page in flight, and returns the wire number of its consistency.
    async fn take_page(&mut self, query: &Query, max_page_bytes: usize) -> Result<Option<u32>> {
        let Some(PendingPage { page, .. }) = &mut self.fetching else { return Ok(None) };
        let fetched = page.await;
        self.fetching = None;
        let mut page = fetched?;
        let Some(last) = page.pairs.last() else {
            self.done = true;
            return Ok(page.consistency);
        };
        match (page.more, query.reverse) {
            (false, _) => {}
            (true, true) => self.end = Some(last.key.clone()),
            (true, false) => self.start = key_after(&last.key),
        }
        self.done = !page.more;
        self.bytes = (self.bytes * GROWTH).min(max_page_bytes);
        self.low_watermark = page.pairs.len() / 2;
        if query.keys_only {
            page.pairs.iter_mut().for_each(|pair| pair.left_out = 0);
        }
        match self.buffered.is_empty() {
            true => self.buffered = page.pairs.into(),
            false => self.buffered.extend(page.pairs),
        }
        Ok(page.consistency)
    }

    /// Whether the value of its next pair is still to be fetched.
    fn lacks_value(&self) -> bool {
        self.buffered.front().is_some_and(|next| next.left_out > 0)
    }

    fn next_key(&self) -> Option<&Bytes> {
        self.buffered.front().map(|next| &next.key)
    }

    /// Fetches only the next pair, with its value.
    fn fetch_value(
        &self,
        client: &AsyncClient,
        query: &Query,
    ) -> impl Future<Output = Result<message::Page>> + use<> {
        let key = self.next_key().cloned().unwrap_or_default();
        let scan = message::Scan {
            partition: self.partition.0.into(),
            end: Some(key_after(&key)),
            start: key,
            pairs: 1,
            consistency: query.freshness.consistency.number(),
            nearest: query.freshness.nearest,
            ..message::Scan::default()
        };
        fetch(client.clone(), query, scan)
    }

    /// Replaces the next pair with the fetched one, and returns the placeholder.
    fn take_value(&mut self, page: message::Page) -> Option<Pair> {
        let placeholder = self.buffered.pop_front()?;
        if let Some(pair) = page.pairs.into_iter().next() {
            self.buffered.push_front(message::Pair { left_out: 0, ..pair });
        }
        Some(Pair::of(placeholder))
    }
}

/// Fetches one page.
pub(crate) fn fetch(
    client: AsyncClient,
    query: &Query,
    scan: message::Scan,
) -> impl Future<Output = Result<message::Page>> + use<> {
    let Query { freshness, timeout, .. } = *query;
    let partition = u16::try_from(scan.partition).ok().map(PartitionId);
    async move {
        let query = Query { freshness, timeout, ..Query::default() };
        if let Some(page) = fetch_batched(&client, &query, &scan) {
            return page.await;
        }
        let execute = execute::Operation::Scan(scan).into();
        match client.execute(partition, execute, freshness, timeout).await?.result {
            Some(executed::Result::Page(page)) => Ok(convert::detach(page)),
            _ => Err(unexpected()),
        }
    }
}

/// Adds the request for a page to a batch, if it can join one.
fn fetch_batched(
    client: &AsyncClient,
    query: &Query,
    scan: &message::Scan,
) -> Option<BoxFuture<'static, Result<message::Page>>> {
    let partition = PartitionId(u16::try_from(scan.partition).ok()?);
    let target = Target::Page(Box::new(scan.clone()));
    let request = Request { partition, target, freshness: query.freshness, timeout: query.timeout };
    let page = client.read_batched(client.class(&request)?, request).map(|result| match result? {
        ReadResult::Page(page) => Ok(page),
        ReadResult::Value(_) => Err(unexpected()),
    });
    Some(page.boxed())
}

/// The start and end of the keys that have the prefix and lie in the range.
pub fn key_range(prefix: Bytes, start: Bytes, end: Option<Bytes>) -> (Bytes, Option<Bytes>) {
    let end = end.into_iter().chain(prefix_end(&prefix)).min();
    (start.max(prefix), end)
}

/// The smallest key greater than `key`.
pub fn key_after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// A part's next pair in the merge heap. The greatest comes first in scan order.
#[derive(PartialEq, Eq)]
struct Head {
    pair: message::Pair,
    reverse: bool,
    number: usize,
}

impl Head {
    fn take(number: usize, part: &mut Part, reverse: bool) -> Option<Head> {
        Some(Head { pair: part.buffered.pop_front()?, reverse, number })
    }
}

impl Ord for Head {
    fn cmp(&self, other: &Head) -> Ordering {
        let forward = self.pair.key.cmp(&other.pair.key).then(self.number.cmp(&other.number));
        if self.reverse { forward } else { forward.reverse() }
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Head) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
