//! The queue of batches for the writer.
//!
//! Callers append records directly to the newest batch under the queue lock, so queue order is disk
//! order. They hold their group's lock meanwhile, so a group's records are in the same order as the
//! changes to its in-memory index.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvcore_types::{Condvar, Error, Kind, Result};
use parking_lot::{Mutex, MutexGuard};

use super::Done;
use super::batch::{Batch, Op, Waiter};
use super::group::{Effect, Group, MetaRecord};
use super::record::{Action, Frame, Tag};

/// The maximum number and size of pooled buffers.
const BUFFERS: usize = 2;
const BUFFER_BYTES: usize = 4 << 20;
/// After this long without a batch, committed positions are written on their own.
const IDLE: Duration = Duration::from_millis(500);
/// How long the last sync counts towards an idle log's latency.
const RECENT: Duration = Duration::from_secs(10);

/// The fatal error that all later calls receive.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    kind: Kind,
    message: String,
}

impl Failure {
    pub(crate) fn new(error: &Error) -> Failure {
        Failure { kind: error.kind(), message: error.to_string() }
    }

    pub(crate) fn error(&self) -> Error {
        Error::new(self.kind, "the log failed and rejects writes until reopened")
            .because(self.message.clone())
    }
}

#[derive(Debug)]
enum Phase {
    Open,
    Closing,
    Failed(Failure),
}

/// The writer's next action.
#[derive(Debug)]
pub(super) enum Next {
    /// Write this batch.
    Batch(Batch),
    /// Everything is written and no more will come.
    Closed,
    /// The log failed.
    Failed,
}

/// The writer's queue. Its bound is soft: see [`Queue::pressure`].
#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<State>,
    wake: Condvar,
    /// Whether the phase is `Open`; readable without the lock.
    is_open: AtomicBool,
    bytes: AtomicUsize,
    batch_bytes: usize,
    bound: usize,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    batches: VecDeque<Batch>,
    next_number: u64,
    /// Committed positions, written with the next batch that empties the queue. By then, all entries that they cover
    /// are on disk or in that batch.
    committed: BTreeMap<Tag, (Arc<Group>, Bytes)>,
    /// Whether the writer waits without a timeout, so that a committed position must wake it.
    parked: bool,
    buffers: Vec<Vec<u8>>,
    /// Since when operations have waited without any batch being completed.
    waiting_since: Option<Instant>,
    /// When the last sync ended, and how long it took.
    last_sync: Option<(Instant, Duration)>,
}

/// A lock guard on the open queue.
pub(super) struct Open<'a> {
    queue: &'a Queue,
    state: MutexGuard<'a, State>,
}

impl Queue {
    /// A queue whose batches are closed at about `batch_bytes`.
    pub(crate) fn new(batch_bytes: usize, bound: usize) -> Queue {
        let state = State {
            phase: Phase::Open,
            batches: VecDeque::new(),
            next_number: 0,
            committed: BTreeMap::new(),
            parked: false,
            buffers: Vec::new(),
            waiting_since: None,
            last_sync: None,
        };
        Queue {
            state: Mutex::new(state),
            wake: Condvar::default(),
            is_open: AtomicBool::new(true),
            bytes: AtomicUsize::new(0),
            batch_bytes,
            bound,
        }
    }

    /// Whether the queue exceeds its bound. Callers should back off, but nothing is rejected.
    pub(crate) fn pressure(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > self.bound
    }

    /// How long operations have waited without any batch being completed.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.state.lock().waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Records a sync that has just ended.
    pub(crate) fn record_sync(&self, took: Duration) {
        self.state.lock().last_sync = Some((Instant::now(), took));
    }

    /// How long operations have waited, or the last sync if that is recent and took longer.
    pub(crate) fn latency(&self) -> Duration {
        let last = self.state.lock().last_sync.filter(|(ended, _)| ended.elapsed() < RECENT);
        self.stalled_for().max(last.map_or(Duration::ZERO, |(_, took)| took))
    }

    /// The queued bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// # Errors
    /// `Closed`, or the log's fatal error.
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_open.load(Ordering::Acquire) { Ok(()) } else { self.open().map(drop) }
    }

    /// Locks the queue for appending.
    ///
    /// # Errors
    /// `Closed`, or the log's fatal error.
    pub(crate) fn open(&self) -> Result<Open<'_>> {
        let state = self.state.lock();
        match &state.phase {
            Phase::Open => Ok(Open { queue: self, state }),
            Phase::Closing => Err(Error::new(Kind::Closed, "the log is closed")),
            Phase::Failed(failure) => Err(failure.error()),
        }
    }

    /// Whether the queue is open and empty.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.batches.is_empty() && matches!(state.phase, Phase::Open)
    }

    /// Blocks until the writer has work.
    pub(crate) fn next(&self) -> Next {
        let mut state = self.state.lock();
        let mut idle = false;
        loop {
            if let Phase::Failed(_) = state.phase {
                return Next::Failed;
            }
            if let Some(mut batch) = state.batches.pop_front() {
                if state.batches.is_empty() {
                    self.take_committed(&mut state, &mut batch);
                }
                return Next::Batch(batch);
            }
            match state.phase {
                Phase::Closing if state.committed.is_empty() => return Next::Closed,
                Phase::Open if !idle => idle = self.wake.wait_for(&mut state, IDLE),
                Phase::Open if state.committed.is_empty() => {
                    state.parked = true;
                    self.wake.wait(&mut state);
                    state.parked = false;
                    idle = false;
                }
                _ => {
                    let mut batch = state.new_batch();
                    self.bytes.fetch_add(batch.bytes(), Ordering::Relaxed);
                    self.take_committed(&mut state, &mut batch);
                    return Next::Batch(batch);
                }
            }
        }
    }

    fn take_committed(&self, state: &mut State, batch: &mut Batch) {
        let before = batch.bytes();
        for (tag, (group, committed)) in std::mem::take(&mut state.committed) {
            let extent = batch.push_frame(&Frame::plain(Action::Commit, tag, &committed));
            let effect = Effect::MetaRecord(MetaRecord::Committed, extent);
            batch.ops.push(Op { group: Some(group), effect, done: None });
        }
        self.bytes.fetch_add(batch.bytes() - before, Ordering::Relaxed);
    }

    /// Accounts for a completed batch and recycles its buffer.
    pub(crate) fn finished(&self, bytes: usize, buffer: Vec<u8>) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.waiting_since = (!state.batches.is_empty()).then(Instant::now);
        if state.buffers.len() < BUFFERS && buffer.capacity() <= BUFFER_BYTES {
            state.buffers.push(buffer);
        }
    }

    /// Rejects further operations. The writer exits after draining the queue.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        if let Phase::Open = state.phase {
            state.phase = Phase::Closing;
            self.is_open.store(false, Ordering::Release);
        }
        self.wake.notify_all();
    }

    /// Fails the queue permanently. Returns the first failure and the pending operations.
    pub(crate) fn fail(&self, failure: Failure) -> (Failure, Vec<Op>) {
        let mut state = self.state.lock();
        let failure = match &state.phase {
            Phase::Failed(first) => first.clone(),
            Phase::Open | Phase::Closing => failure,
        };
        state.phase = Phase::Failed(failure.clone());
        self.is_open.store(false, Ordering::Release);
        state.committed.clear();
        state.waiting_since = None;
        self.wake.notify_all();
        let batches = std::mem::take(&mut state.batches);
        (failure, batches.into_iter().flat_map(|batch| batch.ops).collect())
    }

    pub(crate) fn failure(&self) -> Option<Error> {
        match &self.state.lock().phase {
            Phase::Failed(failure) => Some(failure.error()),
            Phase::Open | Phase::Closing => None,
        }
    }
}

impl State {
    fn new_batch(&mut self) -> Batch {
        self.next_number += 1;
        Batch::new(self.next_number, self.buffers.pop().unwrap_or_default())
    }
}

impl Open<'_> {
    /// Adds an operation, whose records `fill` appends to the batch. If `fill` fails, it must have appended nothing,
    /// and `done` is not consumed.
    ///
    /// # Errors
    /// Those of `fill`.
    pub(crate) fn add(
        mut self,
        group: Option<&Arc<Group>>,
        done: &mut Option<Done>,
        fill: impl FnOnce(&mut Batch) -> Result<Effect>,
    ) -> Result<()> {
        let Open { queue, state } = &mut self;
        let state = &mut **state;
        if state.batches.back().is_none_or(|batch| batch.bytes() >= queue.batch_bytes) {
            let batch = state.new_batch();
            queue.bytes.fetch_add(batch.bytes(), Ordering::Relaxed);
            state.batches.push_back(batch);
        }
        let Some(batch) = state.batches.back_mut() else {
            return Err(Error::internal("the queue of the log lost a batch"));
        };
        let before = batch.bytes();
        let effect = fill(batch)?;
        queue.bytes.fetch_add(batch.bytes() - before, Ordering::Relaxed);
        if let (Effect::Removed, Some(group)) = (&effect, group) {
            // A committed position written after the removal would recreate the log.
            state.committed.remove(&group.tag);
        }
        batch.ops.push(Op { group: group.cloned(), effect, done: done.take().map(Waiter) });
        state.waiting_since.get_or_insert_with(Instant::now);
        self.queue.wake.notify_one();
        Ok(())
    }

    /// Replaces the group's buffered committed position. It is written with the next batch, or after `IDLE`.
    pub(crate) fn set_committed(&mut self, group: &Arc<Group>, committed: Bytes) {
        self.state.committed.insert(group.tag, (group.clone(), committed));
        if self.state.parked {
            self.queue.wake.notify_one();
        }
    }
}
