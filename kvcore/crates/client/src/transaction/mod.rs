//! Optimistic transactions.
//!
//! - `buffer` collects the reads and writes of one attempt.
//! - `commit` sends them as one request.
//! - `validate` checks the reads of an attempt that writes nothing, using `deletion_counts`.
//! - `multi_read` validates a plain multi-key read in the same way.
//! - `reserve` waits for its turn after a conflict, and `rerun` gives a function that only reads a snapshot instead.
//! - `jobs` enqueues and acknowledges.
//! - `increment` adds to an integer, with a read or without.
//! - `unfinished` refuses a commit that would miss the write of a call.
//! - `loops` ends a function that loops on inconsistent reads.
//!
//! An attempt takes no locks, so a client that dies leaves none. After a conflict it reserves its keys at their leaders,
//! which lets large and slow transactions finish among small ones.

mod buffer;
pub(super) mod commit;
pub(super) mod deletion_counts;
mod increment;
mod jobs;
mod loops;
mod multi_read;
mod rerun;
mod reserve;
mod unfinished;
mod validate;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use kvcore_types::expiry::{Expiry, Fence, check_expiry};
use kvcore_types::transaction::Part;
use kvcore_types::{Consistency, Error, Freshness, Kind, Result, limits};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::buffer::{Buffer, Range, Read};
use self::commit::{Ticket, fenced, nothing_applied};
use self::rerun::Source;
use super::kv::found::Found;
use super::kv::multi_key::Grouping;
use super::kv::scan::{Query, Scan, key_after};
use super::operations::AsyncClient;
use super::retry::{contention_margin, deadline_after, is_contended};

/// A reservation lasts this long, to cover the wait at other partitions, plus three times as long as the last attempt took.
const MIN_RESERVATION: Duration = Duration::from_millis(600);
/// Partitions queried concurrently.
const CONCURRENCY: usize = 64;

/// One attempt of a transaction. Cheap to clone; clones share the attempt.
#[derive(Clone)]
pub struct Transaction {
    client: AsyncClient,
    timeout: Duration,
    deadline: Instant,
    ticket: Ticket,
    /// When this attempt began.
    started: Instant,
    /// The conflicts of earlier attempts, and the last of them.
    conflicts: u32,
    last_conflict: Option<Arc<Error>>,
    /// Whether a conflict leads to another attempt.
    retries: bool,
    source: Source,
    /// `None` once the attempt has ended.
    state: Arc<Mutex<Option<State>>>,
}

#[derive(Default)]
struct State {
    buffer: Buffer,
    calls: loops::Calls,
    fences: Vec<Fence>,
    jobs: jobs::Jobs,
    reserved: reserve::Reserved,
    /// A write that was refused. The others must not commit without it.
    refused: Option<Error>,
    unfinished_calls: usize,
}

fn ended() -> Error {
    Error::new(Kind::Closed, "the transaction has ended; use it only inside its function")
}

/// Whether a commit was refused for its contents, which may stem from inconsistent reads.
fn is_refusal(error: &Error) -> bool {
    matches!(
        error.kind(),
        Kind::InvalidArgument | Kind::TooLarge | Kind::NotFound | Kind::PermissionDenied
    )
}

impl AsyncClient {
    /// Starts a transaction. The timeout covers all its attempts.
    pub fn begin_transaction(&self, timeout: Duration) -> Transaction {
        Transaction {
            client: self.clone(),
            timeout,
            deadline: deadline_after(timeout),
            ticket: self.ticket(timeout),
            started: Instant::now(),
            conflicts: 0,
            last_conflict: None,
            retries: true,
            source: Source::Present,
            state: Arc::new(Mutex::new(Some(State::default()))),
        }
    }
}

impl Transaction {
    fn with<T>(&self, action: impl FnOnce(&mut Buffer) -> Result<T>) -> Result<T> {
        action(&mut self.state.lock().as_mut().ok_or_else(ended)?.buffer)
    }

    /// The time until the deadline, if there is any.
    fn remaining(&self) -> Result<Duration> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let minimum =
            if self.conflicts == 0 { Duration::ZERO } else { contention_margin(self.timeout) };
        if remaining <= minimum { Err(self.timed_out()) } else { Ok(remaining) }
    }

    fn timed_out(&self) -> Error {
        let error = match &self.last_conflict {
            Some(conflict) => Error::new(
                Kind::Conflict,
                "the transaction conflicted until its timeout and applied nothing; retry, or raise the timeout",
            )
            .with("conflicts", self.conflicts)
            .because(conflict.duplicate()),
            None => Error::new(
                Kind::Unavailable,
                "the transaction timed out before its commit and applied nothing; retry, or raise the timeout",
            ),
        };
        error.with("timeout_ms", self.timeout.as_millis())
    }

    /// Reports a key that has stayed busy since a conflict as part of the conflicts.
    fn or_conflict(&self, error: Error) -> Error {
        if self.conflicts > 0 && is_contended(&error) { self.timed_out() } else { error }
    }

    /// The error of a failed read.
    fn read_failed(&self, error: Error) -> Error {
        self.unless_snapshot_failed(self.or_conflict(nothing_applied(error)))
    }

    /// The values of keys, in order.
    ///
    /// # Errors
    /// `Closed` after the attempt has ended; `TooLarge`; as [`AsyncClient::get`], with `Unavailable` for `Timeout`.
    pub async fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        self.client.limits.check_keys(keys)?;
        self.before_read().await?;
        let unknown: BTreeSet<Bytes> = self.with(|buffer| {
            Ok(keys.iter().filter(|key| buffer.lookup(key).is_none()).cloned().collect())
        })?;
        let unknown = Vec::from_iter(unknown);
        let found = self.read(&unknown, self.freshness()).await?;
        self.with(|buffer| {
            buffer.has_tentative_reads |=
                found.iter().any(|found| found.consistency != Consistency::Linearizable);
            buffer.record(
                unknown.into_iter().zip(found.into_iter().map(|found| found.value)).collect(),
            )?;
            Ok(keys.iter().map(|key| buffer.lookup(key).flatten()).collect())
        })
    }

    /// The first attempt reads tentatively, because its end validates the reads. An outdated read then costs one conflict.
    fn freshness(&self) -> Freshness {
        Freshness { tentative: self.conflicts == 0, ..Freshness::default() }
    }

    async fn read(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Found>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let (client, timeout) = self.reader()?;
        if let Some(found) = client.get_many_cached(keys, freshness) {
            return Ok(found);
        }
        let found = match keys {
            [key] => vec![client.get(key.clone(), freshness, timeout).await],
            _ => {
                let found =
                    client.get_many_by(Grouping::Leaf, keys.to_vec(), freshness, timeout).await;
                found.map_err(|error| self.read_failed(error))?
            }
        };
        found.into_iter().map(|found| found.map_err(|error| self.read_failed(error))).collect()
    }

    /// The pairs of a range. Only the part of the range that the result depends on is checked at commit.
    ///
    /// # Errors
    /// As [`get_many`](Transaction::get_many).
    pub async fn scan(&self, query: Query) -> Result<Vec<(Bytes, Bytes)>> {
        self.client.limits.check_range(&query.start, query.end.as_deref())?;
        let limit = query.limit.map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX));
        let mut rest = (query.start, query.end);
        let mut found = Vec::new();
        self.before_read().await?;
        while found.len() < limit && rest.1.as_ref().is_none_or(|end| rest.0 < *end) {
            let deleted = self.with(|buffer| Ok(buffer.deleted_in(&rest)))?;
            let wanted = (limit - found.len()).saturating_add(deleted);
            let pairs = self.fetch(&rest, query.reverse, wanted).await?;
            let last = pairs.last().filter(|_| pairs.len() == wanted).map(|(key, _)| key.clone());
            let scanned = match last {
                None => std::mem::replace(&mut rest, (Bytes::new(), Some(Bytes::new()))),
                Some(last) if query.reverse => (last.clone(), rest.1.replace(last)),
                Some(last) => {
                    (std::mem::replace(&mut rest.0, key_after(&last)), Some(rest.0.clone()))
                }
            };
            let mut visible = self.with(|buffer| {
                buffer.record_range(&scanned, pairs)?;
                Ok(buffer.visible(&scanned))
            })?;
            if query.reverse {
                visible.reverse();
            }
            found.extend(visible);
        }
        found.truncate(limit);
        if query.keys_only {
            found.iter_mut().for_each(|(_, value)| value.clear());
        }
        Ok(found)
    }

    /// The first `wanted` stored pairs of a range.
    async fn fetch(
        &self,
        range: &Range,
        reverse: bool,
        wanted: usize,
    ) -> Result<Vec<(Bytes, Read)>> {
        let (start, end) = range.clone();
        let limit = Some(wanted.min(limits::READ_KEYS + 1) as u64);
        let (client, timeout) = self.reader()?;
        let freshness = self.freshness();
        let query = Query { start, end, reverse, limit, freshness, timeout, ..Query::default() };
        let mut scan = Scan::new(client.clone(), query);
        let mut pairs = Vec::new();
        let mut bytes = 0;
        loop {
            let page = tokio::time::timeout_at(self.deadline, scan.next()).await;
            let page = page.map_err(|_| self.timed_out())?;
            let page = page.map_err(|error| self.read_failed(error))?;
            if page.is_empty() {
                return Ok(pairs);
            }
            bytes += page.iter().map(|pair| pair.key.len() + pair.value.len()).sum::<usize>();
            pairs
                .extend(page.into_iter().map(|pair| (pair.key, Some((pair.value, pair.revision)))));
            limits::check_transaction_reads(pairs.len(), bytes)?;
        }
    }

    /// Buffers a put, or without a value a delete.
    ///
    /// # Errors
    /// `Closed`; `InvalidArgument` and `TooLarge`, which also fail the commit.
    pub fn write(&self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        self.write_with(key, value, Expiry::Never)
    }

    /// Reads a key, and buffers a put if it is absent.
    ///
    /// # Errors
    /// `Conflict` if it exists, which does not fail the commit; as [`get_many`](Transaction::get_many) and
    /// [`write`](Transaction::write), which do.
    pub async fn put_if_absent(&self, key: Bytes, value: Bytes, expiry: Expiry) -> Result<()> {
        let read = self.get_many(std::slice::from_ref(&key)).await;
        read.inspect_err(|error| self.fail(error.duplicate()))?;
        // Under one lock, because other calls of this attempt may run at the same time.
        let mut state = self.state.lock();
        let state = state.as_mut().ok_or_else(ended)?;
        if state.buffer.lookup(&key).flatten().is_some() {
            return Err(Error::new(Kind::Conflict, "the condition failed: the key exists"));
        }
        self.buffer_write(state, key, Some(value), expiry)
    }

    /// Makes the commit depend on a lock.
    ///
    /// # Errors
    /// `Closed`.
    pub fn fence(&self, fence: Fence) -> Result<()> {
        let mut state = self.state.lock();
        let fences = &mut state.as_mut().ok_or_else(ended)?.fences;
        // One more than the limit makes the commit fail.
        if !fences.contains(&fence) && fences.len() <= limits::READ_KEYS {
            fences.push(fence);
        }
        Ok(())
    }

    /// As [`write`](Transaction::write), with an expiry.
    ///
    /// # Errors
    /// As [`write`](Transaction::write).
    pub fn write_with(&self, key: Bytes, value: Option<Bytes>, expiry: Expiry) -> Result<()> {
        self.buffer_write(self.state.lock().as_mut().ok_or_else(ended)?, key, value, expiry)
    }

    fn buffer_write(
        &self,
        state: &mut State,
        key: Bytes,
        value: Option<Bytes>,
        expiry: Expiry,
    ) -> Result<()> {
        let limits = &self.client.limits;
        (limits.check_key(&key))
            .and_then(|()| self.before_write(&mut state.calls))
            .and_then(|()| limits.check_value(value.as_deref().unwrap_or_default()))
            .and_then(|()| check_expiry(expiry, value.is_some()))
            .and_then(|()| state.buffer.write(key, value, expiry))
            .inspect_err(|error| {
                state.refused.get_or_insert_with(|| error.duplicate());
            })
    }

    /// Makes the commit fail with this error, unless an earlier one is recorded.
    pub fn fail(&self, error: Error) {
        if let Some(state) = self.state.lock().as_mut() {
            state.refused.get_or_insert(error);
        }
    }

    /// Whether its commit takes little time to prepare.
    pub fn is_small(&self) -> bool {
        self.with(|buffer| Ok(buffer.keys() <= limits::READ_BATCH)).unwrap_or(true)
    }

    /// Ends the attempt without a request.
    pub fn close(&self) {
        *self.state.lock() = None;
        self.close_snapshot();
    }

    /// Ends the attempt at once. The future validates its reads and, with `commit`, applies its writes. After a conflict
    /// it returns the next attempt.
    pub fn finish(
        &self,
        commit: bool,
    ) -> impl Future<Output = Result<Option<Transaction>>> + use<> {
        let state = self.state.lock().take();
        self.close_snapshot();
        let mut this = self.clone();
        async move {
            let State { buffer, calls, fences, jobs, mut reserved, refused, unfinished_calls } =
                state.ok_or_else(ended)?;
            let refused = refused.or_else(|| buffer.failed_add.as_deref().map(Error::duplicate));
            let refused = refused.or_else(|| unfinished::refusal(unfinished_calls));
            let part = buffer.part();
            let took = this.started.elapsed();
            let has_written = !(part.writes.is_empty() && fences.is_empty());
            let finished = match (calls.conflict, refused) {
                (Some(conflict), _) => Err(conflict),
                (_, Some(refused)) if commit => {
                    this.confirm_reads(&buffer, &part).await.and(Err(refused))
                }
                _ if commit && has_written => {
                    match fenced(part.clone(), &fences, |part| this.commit_with_jobs(part, &jobs))
                        .await
                    {
                        Err(error) if is_refusal(&error) => {
                            this.confirm_reads(&buffer, &part).await.and(Err(error))
                        }
                        committed => committed,
                    }
                }
                _ => this.confirm_reads(&buffer, &part).await,
            };
            let finished = match finished {
                Err(conflict) if conflict.failed_check().is_some() && !this.retries => {
                    let message = "the transaction conflicted and applied nothing; run it again";
                    Err(Error::new(Kind::Conflict, message).because(conflict))
                }
                Err(conflict) if conflict.failed_check().is_some() => {
                    this.conflicts += 1;
                    this.last_conflict = Some(Arc::new(conflict));
                    this.source = this.next_source(has_written, took).await;
                    let is_ready = match this.source {
                        Source::Snapshot(_) => {
                            this.release(std::mem::take(&mut reserved)).await;
                            true
                        }
                        _ => {
                            this.wait_for_retry(&mut reserved, &part, MIN_RESERVATION + 3 * took)
                                .await
                        }
                    };
                    if is_ready {
                        this.started = Instant::now();
                        this.state =
                            Arc::new(Mutex::new(Some(State { reserved, ..State::default() })));
                        return Ok(Some(this));
                    }
                    Err(this.timed_out())
                }
                finished => finished.map_err(|error| this.or_conflict(error)),
            };
            this.release(reserved).await;
            finished.map(|()| None)
        }
    }

    /// As [`finish`](Transaction::finish) with `commit`, but a conflict is an error.
    pub fn commit_once(&self) -> impl Future<Output = Result<()>> + use<> {
        Transaction { retries: false, ..self.clone() }.finish(true).map_ok(drop)
    }

    async fn commit(&self, part: Part) -> Result<()> {
        self.client.commit_with_ticket(None, part, self.ticket, self.remaining()?).await.map(drop)
    }
}
