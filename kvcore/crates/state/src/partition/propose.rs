//! Batches waiting commands into log entries.
//!
//! The next entry accumulates while one is in flight, so entries grow with load. Most of the cost
//! of an entry is independent of its contents. On a slow network, a `Pacer` releases it earlier.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_raft::{Group, Reply};
use kvcore_rpc::pacer::{InFlight, MAX_IN_FLIGHT, Pacer};
use kvcore_rpc::waits::Wait;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{Budget, Command, Error, Kind, MemoryPermit, Outcome, Result};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{Instrument, trace_span};

use super::cache_leases::{CacheLeases, PendingWrite};
use super::elapsed::{Stamp, Stamper};
use super::entry::Entry;
use super::log_time::EntryClock;

/// The maximum number of queued commands.
const MAX_QUEUED: usize = 4096;
/// The maximum number of commands per entry.
const ENTRY_COMMANDS: usize = 256;
/// The size at which an entry is full.
const ENTRY_BYTES: usize = 256 * 1024;
/// Full entries in flight at once. Delaying a full entry cannot improve batching.
const WINDOW: usize = 4;
/// The maximum number of an isolated leader's pending entries that no longer count against the window.
const MAX_STALLED: usize = WINDOW + MAX_IN_FLIGHT;

/// A caller's guard, retained while its command occupies memory here.
pub(super) type CallerGuard = Box<dyn Send>;

/// A queued command and its reply channel.
struct Proposal {
    command: Command,
    reply: oneshot::Sender<Result<Outcome>>,
    guard: (CallerGuard, PendingWrite),
    _permit: MemoryPermit,
}

/// A queue slot. It is emptied when the command joins an entry, or on cancellation, because the queue does not drain
/// without a quorum.
type Slot = Arc<Mutex<Option<Proposal>>>;

/// Empties the slot if the call is cancelled.
struct CancelOnDrop(Slot);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let waiting = self.0.lock().take();
        drop(waiting);
    }
}

/// The commands of one entry, with their reply channels.
#[derive(Default)]
struct CommandBatch {
    commands: Vec<Command>,
    replies: Vec<oneshot::Sender<Result<Outcome>>>,
    guard: Vec<(CallerGuard, PendingWrite)>,
    bytes: usize,
    /// Whether a command needs elapsed time.
    timed: bool,
}

impl CommandBatch {
    fn add(&mut self, slot: &Slot) {
        let Some(Proposal { command, reply, guard, .. }) = slot.lock().take() else { return };
        self.bytes += command.mutation.weight();
        self.timed |= command.mutation.is_timed();
        self.commands.push(command);
        self.replies.push(reply);
        self.guard.push(guard);
    }

    fn full(&self) -> bool {
        self.commands.len() >= ENTRY_COMMANDS || self.bytes >= ENTRY_BYTES
    }
}

/// A request to propose nothing until a deadline, or until `resumed` is closed.
struct Pause {
    until: Instant,
    drained: oneshot::Sender<()>,
    resumed: oneshot::Receiver<()>,
}

/// Ends a pause when it is dropped.
pub(super) type Paused = oneshot::Sender<()>;

/// A partition's proposal queue. After it is dropped, its task drains the queue and exits.
pub(super) struct Proposer {
    queue: mpsc::Sender<Slot>,
    /// Counts the waiting commands of each owner.
    shares: Budget,
    pauses: mpsc::Sender<Pause>,
    level: Arc<AtomicU8>,
    caches: CacheLeases,
}

impl Proposer {
    /// Starts the task. The queue's capacity is multiplied by `2^limit_doublings`.
    pub(super) fn start(
        group: Group,
        caches: CacheLeases,
        entry_clock: EntryClock,
        stamper: Stamper,
        limit_doublings: u32,
    ) -> Proposer {
        let limit = MAX_QUEUED << limit_doublings;
        let (queue, waiting) = mpsc::channel(limit);
        let level = Arc::new(AtomicU8::new(level::OLDEST));
        let (pauses, requested) = mpsc::channel(1);
        tokio::spawn(run(group, entry_clock, stamper, level.clone(), waiting, requested));
        Proposer { queue, shares: Budget::new(limit), pauses, level, caches }
    }

    /// Keeps new commands waiting in the queue, at most until the deadline. Returns once the entries in flight are applied;
    /// `None` if the deadline comes first.
    pub(super) async fn pause(&self, until: Instant) -> Option<Paused> {
        let (drained, is_drained) = oneshot::channel();
        let (paused, resumed) = oneshot::channel();
        self.pauses.try_send(Pause { until, drained, resumed }).ok()?;
        tokio::time::timeout_at(until, is_drained).await.ok()?.ok()?;
        Some(paused)
    }

    /// Proposes entries at that feature level from now on.
    pub(super) fn raise_level(&self, level: FeatureLevel) {
        self.level.fetch_max(level, Ordering::Relaxed);
    }

    /// Proposes a command and returns its outcome. `guard` is dropped once the command is neither queued nor in
    /// flight, which may be long after the call is cancelled.
    ///
    /// # Errors
    /// `Overloaded` if the queue is full; else as [`Group::propose`], and the command's own refusal.
    pub(super) async fn propose(&self, command: Command, guard: CallerGuard) -> Result<Outcome> {
        self.submit(command, guard).await?.into_result()
    }

    /// As [`propose`](Proposer::propose), but the command's own refusal is an outcome.
    pub(super) async fn submit(&self, command: Command, guard: CallerGuard) -> Result<Outcome> {
        let full = || {
            let message = "the partition has too many commands waiting; retry later";
            Error::new(Kind::Overloaded, message).with("limit", self.shares.limit())
        };
        let _permit = self.shares.take_for(command.owner, 1).map_err(|_| full())?;
        let (pending, invalidations) = self.caches.begin_write(|| command.mutation.changed_keys());
        // Read caches must drop the keys before the write can commit, or they would serve the old values after it.
        if let Some(invalidations) = invalidations {
            let _waiting = Wait::Log.begin();
            invalidations.wait().boxed().await;
        }
        let (sender, reply) = oneshot::channel();
        let guard = (guard, pending);
        let slot = Arc::new(Mutex::new(Some(Proposal { command, reply: sender, guard, _permit })));
        let _cancel = CancelOnDrop(slot.clone());
        self.queue.try_send(slot).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => full(),
            mpsc::error::TrySendError::Closed(_) => {
                Error::new(Kind::Unavailable, "the replica is shutting down")
            }
        })?;
        let _waiting = Wait::Log.begin();
        reply.await.unwrap_or_else(|_| {
            Err(Error::new(
                Kind::Timeout,
                "the replica stopped with the command in flight; it may have been applied",
            ))
        })
    }
}

async fn run(
    group: Group,
    mut entry_clock: EntryClock,
    stamper: Stamper,
    level: Arc<AtomicU8>,
    mut waiting: mpsc::Receiver<Slot>,
    mut pauses: mpsc::Receiver<Pause>,
) {
    let _panic = group.panic_guard();
    let mut in_flight = FuturesUnordered::new();
    let mut stalled = FuturesUnordered::new();
    let mut window = 1;
    let pacer = Pacer::default();
    loop {
        let window_open = in_flight.len() < window;
        let next = async {
            if !window_open {
                pacer.ready().await;
            }
            waiting.recv().await
        };
        tokio::select! {
            Some(entry) = in_flight.next(), if !in_flight.is_empty() => stalled.extend(entry),
            Some(()) = stalled.next(), if !stalled.is_empty() => {}
            Some(Pause { until, drained, resumed }) = pauses.recv() => {
                let paused = async {
                    while let Some(entry) = in_flight.next().await {
                        stalled.extend(entry);
                    }
                    if drained.send(()).is_ok() {
                        drop(resumed.await);
                    }
                };
                drop(tokio::time::timeout_at(until, paused.boxed()).await);
            }
            first = next, if (window_open || window == 1) && stalled.len() < MAX_STALLED => {
                let Some(first) = first else { break };
                let batch = collect_batch(&first, &mut waiting);
                window = if batch.full() { WINDOW } else { 1 };
                if !batch.commands.is_empty() {
                    let level = level.load(Ordering::Relaxed);
                    let stamp = batch.timed.then(|| stamper.stamp(group.leads_in().unwrap_or(0)));
                    let entry = propose(group.clone(), level, entry_clock.now_ms(), stamp, batch, pacer.begin()).boxed();
                    let leader = group.clone();
                    in_flight.push(await_entry(group.lease(), move || leader.has_lease(), entry));
                }
            }
        }
    }
    while let Some(entry) = in_flight.next().await {
        stalled.extend(entry);
    }
    while stalled.next().await.is_some() {}
}

/// Waits for an entry to complete. Returns it unfinished if the leader has no lease after a `lease_duration`: it may
/// then stay pending forever, and later proposals are rejected at once.
async fn await_entry(
    lease_duration: Duration,
    has_lease: impl Fn() -> bool,
    mut entry: BoxFuture<'static, ()>,
) -> Option<BoxFuture<'static, ()>> {
    loop {
        match tokio::time::timeout(lease_duration, &mut entry).await {
            Ok(()) => return None,
            Err(_) if has_lease() => {}
            Err(_) => return Some(entry),
        }
    }
}

fn collect_batch(first: &Slot, waiting: &mut mpsc::Receiver<Slot>) -> CommandBatch {
    let mut batch = CommandBatch::default();
    batch.add(first);
    while !batch.full()
        && let Ok(next) = waiting.try_recv()
    {
        batch.add(&next);
    }
    batch
}

async fn propose(
    group: Group,
    level: FeatureLevel,
    time_ms: u64,
    stamp: Option<Stamp>,
    batch: CommandBatch,
    in_flight: InFlight,
) {
    let CommandBatch { commands, replies, guard, .. } = batch;
    let proposed = match (Entry { level, time_ms, commands, stamp }).encode() {
        Ok(payload) => {
            let commands = replies.len();
            let entry = trace_span!(target: "stages", parent: None, "entry", commands);
            group.propose(payload).instrument(entry).await
        }
        // Nothing was proposed, and `Internal` would tell the callers that their commands may have been applied.
        Err(error) => Err(error.into_kind(Kind::InvalidArgument)),
    };
    drop(guard);
    let failure = match proposed {
        Ok(Reply::Outcomes(outcomes)) if outcomes.len() == replies.len() => {
            in_flight.succeeded();
            for (reply, outcome) in replies.into_iter().zip(outcomes) {
                // If the call was cancelled, the response stays cached in the session.
                drop(reply.send(match outcome {
                    Outcome::Sealed => Err(Error::sealed()),
                    outcome => Ok(outcome),
                }));
            }
            return;
        }
        Ok(_) => Error::internal("unexpected reply type for a log entry"),
        Err(error) => error,
    };
    for reply in replies {
        drop(reply.send(Err(failure.duplicate())));
    }
}

#[cfg(test)]
#[path = "propose_test.rs"]
mod tests;
