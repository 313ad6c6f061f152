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
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{Instrument, trace_span};

use super::elapsed::{Stamp, Stamper};
use super::entry::Entry;
use super::log_time::EntryClock;
use crate::raft::{Group, Reply};
use crate::rpc::pacer::{InFlight, MAX_IN_FLIGHT, Pacer};
use crate::rpc::waits::Wait;
use crate::types::level::{self, FeatureLevel};
use crate::types::{Budget, Command, Error, Kind, Outcome, Result, Room};

/// Commands that may wait; beyond that the caller is told to come later.
const QUEUE: usize = 4096;
/// Commands in one entry at most.
const ENTRY_COMMANDS: usize = 256;
/// Bytes after which an entry takes no further command.
const ENTRY_BYTES: usize = 256 * 1024;
/// Entries under way at once, as long as they are full: what waits any longer would not make them larger.
const WINDOW: usize = 4;
/// Entries of a leader that was cut off that others do not wait for.
const STRANDED: usize = WINDOW + MAX_IN_FLIGHT;

/// What a caller wants to be kept for as long as its command takes up room here.
pub(super) type Held = Box<dyn Send>;

/// A command with its caller.
struct Waiting {
    command: Command,
    answer: oneshot::Sender<Result<Outcome>>,
    held: Held,
    _share: Room,
}

/// A place in the queue. It is empty once the command went into an entry, or its caller gave up
/// before that: without a majority nothing leaves the queue by itself.
type Place = Arc<Mutex<Option<Waiting>>>;

/// Empties the place of a caller who gives up.
struct Claim(Place);

impl Drop for Claim {
    fn drop(&mut self) {
        let waiting = self.0.lock().take();
        drop(waiting);
    }
}

/// The commands of one entry, and what waits for it.
#[derive(Default)]
struct Gathered {
    commands: Vec<Command>,
    answers: Vec<oneshot::Sender<Result<Outcome>>>,
    held: Vec<Held>,
    bytes: usize,
    /// Whether a command needs elapsed time.
    timed: bool,
}

impl Gathered {
    fn add(&mut self, place: &Place) {
        let Some(Waiting { command, answer, held, .. }) = place.lock().take() else { return };
        self.bytes += command.mutation.weight();
        self.timed |= command.mutation.is_timed();
        self.commands.push(command);
        self.answers.push(answer);
        self.held.push(held);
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

/// The queue in front of a partition's log. Dropping it ends its task once what waits is done.
pub(super) struct Proposer {
    queue: mpsc::Sender<Place>,
    /// Counts the waiting commands of each owner.
    shares: Budget,
    pauses: mpsc::Sender<Pause>,
    level: Arc<AtomicU8>,
}

impl Proposer {
    pub(super) fn start(
        group: Group,
        entry_clock: EntryClock,
        stamper: Stamper,
        limit_doublings: u32,
    ) -> Proposer {
        let limit = QUEUE << limit_doublings;
        let (queue, waiting) = mpsc::channel(limit);
        let level = Arc::<AtomicU8>::default();
        let (pauses, requested) = mpsc::channel(1);
        tokio::spawn(run(group, entry_clock, stamper, level.clone(), waiting, requested));
        Proposer { queue, shares: Budget::new(limit), pauses, level }
    }

    /// Keeps new commands waiting in the queue, until a deadline at most. Returns once the entries in flight are applied;
    /// `None` if the deadline comes first.
    pub(super) async fn pause(&self, until: Instant) -> Option<Paused> {
        let ((drained, is_drained), (paused, resumed)) = (oneshot::channel(), oneshot::channel());
        self.pauses.try_send(Pause { until, drained, resumed }).ok()?;
        tokio::time::timeout_at(until, is_drained).await.ok()?.ok()?;
        Some(paused)
    }

    /// Proposes entries at that feature level from now on.
    pub(super) fn raise_level(&self, level: FeatureLevel) {
        self.level.fetch_max(level, Ordering::Relaxed);
    }

    /// Proposes a command; what it came to. `held` is dropped when neither the queue nor an entry
    /// under way has the command any more, which may be long after the caller has given up.
    ///
    /// # Errors
    /// `Overloaded` if the queue is full; else as [`Group::propose`], and the command's own refusal.
    pub(super) async fn propose(&self, command: Command, held: Held) -> Result<Outcome> {
        self.result_of(self.submit(command, held).await?)
    }

    /// As [`propose`](Proposer::propose), but the command's own refusal is an outcome.
    pub(super) async fn submit(&self, command: Command, held: Held) -> Result<Outcome> {
        let full = || {
            let message = "the partition has too many commands waiting; retry later";
            Error::new(Kind::Overloaded, message).with("limit", self.shares.limit())
        };
        let _share = self.shares.take_for(command.owner, 1).map_err(|_| full())?;
        let (tell, answer) = oneshot::channel();
        let place = Arc::new(Mutex::new(Some(Waiting { command, answer: tell, held, _share })));
        let _claim = Claim(place.clone());
        self.queue.try_send(place).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => full(),
            mpsc::error::TrySendError::Closed(_) => {
                Error::new(Kind::Unavailable, "the replica is shutting down")
            }
        })?;
        let _waiting = Wait::Log.begin();
        answer.await.unwrap_or_else(|_| {
            Err(Error::new(
                Kind::Timeout,
                "the replica stopped with the command in flight; it may have been applied",
            ))
        })
    }

    /// Turns a refusal into an error.
    pub(super) fn result_of(&self, outcome: Outcome) -> Result<Outcome> {
        outcome.into_result().map_err(|error| {
            if error.kind() != Kind::Overloaded {
                return error;
            }
            let current = self.level.load(Ordering::Relaxed);
            match level::require(current, level::MANY_SESSIONS, "a higher limit") {
                Ok(()) => error,
                Err(remedy) => error.because(remedy),
            }
        })
    }
}

async fn run(
    group: Group,
    mut entry_clock: EntryClock,
    stamper: Stamper,
    level: Arc<AtomicU8>,
    mut waiting: mpsc::Receiver<Place>,
    mut pauses: mpsc::Receiver<Pause>,
) {
    let (mut under_way, mut stranded) = (FuturesUnordered::new(), FuturesUnordered::new());
    let (mut window, pacer) = (1, Pacer::default());
    loop {
        let has_room = under_way.len() < window;
        let next = async {
            if !has_room {
                pacer.ready().await;
            }
            waiting.recv().await
        };
        tokio::select! {
            Some(entry) = under_way.next(), if !under_way.is_empty() => stranded.extend(entry),
            Some(()) = stranded.next(), if !stranded.is_empty() => {}
            Some(Pause { until, drained, resumed }) = pauses.recv() => {
                let paused = async {
                    while let Some(entry) = under_way.next().await {
                        stranded.extend(entry);
                    }
                    if drained.send(()).is_ok() {
                        drop(resumed.await);
                    }
                };
                drop(tokio::time::timeout_at(until, paused.boxed()).await);
            }
            first = next, if (has_room || window == 1) && stranded.len() < STRANDED => {
                let Some(first) = first else { break };
                let gathered = gather(&first, &mut waiting);
                window = if gathered.full() { WINDOW } else { 1 };
                if !gathered.commands.is_empty() {
                    let level = level.load(Ordering::Relaxed);
                    let stamp = gathered.timed.then(|| stamper.stamp(group.leads_in().unwrap_or(0)));
                    let entry = propose(group.clone(), level, entry_clock.now_ms(), stamp, gathered, pacer.begin()).boxed();
                    let leader = group.clone();
                    under_way.push(settle(group.lease(), move || leader.has_lease(), entry));
                }
            }
        }
    }
    while let Some(entry) = under_way.next().await {
        stranded.extend(entry);
    }
    while stranded.next().await.is_some() {}
}

/// Waits for an entry to be done. The entry itself if its leader was cut off meanwhile, and has had no `lease` for as long as one
/// lasts: it may be under way for ever, and what comes behind it is refused at once.
async fn settle(
    lasts: Duration,
    lease: impl Fn() -> bool,
    mut entry: BoxFuture<'static, ()>,
) -> Option<BoxFuture<'static, ()>> {
    loop {
        match tokio::time::timeout(lasts, &mut entry).await {
            Ok(()) => return None,
            Err(_) if lease() => {}
            Err(_) => return Some(entry),
        }
    }
}

fn gather(first: &Place, waiting: &mut mpsc::Receiver<Place>) -> Gathered {
    let mut gathered = Gathered::default();
    gathered.add(first);
    while !gathered.full()
        && let Ok(next) = waiting.try_recv()
    {
        gathered.add(&next);
    }
    gathered
}

async fn propose(
    group: Group,
    level: FeatureLevel,
    time_ms: u64,
    stamp: Option<Stamp>,
    gathered: Gathered,
    in_flight: InFlight,
) {
    // Timed commands are admitted only after the cluster has reached this level.
    let level = if stamp.is_some() { level.max(level::COORDINATION) } else { level };
    let Gathered { commands, answers, held, .. } = gathered;
    let proposed = match (Entry { level, time_ms, commands, stamp }).encode() {
        Ok(payload) => {
            let commands = answers.len();
            let entry = trace_span!(target: "stages", parent: None, "entry", commands);
            group.propose(payload).instrument(entry).await
        }
        Err(error) => Err(error.into_kind(Kind::InvalidArgument)),
    };
    drop(held);
    let failure = match proposed {
        Ok(Reply::Outcomes(outcomes)) if outcomes.len() == answers.len() => {
            in_flight.succeeded();
            for (answer, outcome) in answers.into_iter().zip(outcomes) {
                // Whoever gave up waiting has its answer in the session.
                drop(answer.send(match outcome {
                    Outcome::Sealed => Err(Error::sealed()),
                    outcome => Ok(outcome),
                }));
            }
            return;
        }
        Ok(_) => Error::internal("unexpected reply type for a log entry"),
        Err(error) => error,
    };
    for answer in answers {
        drop(answer.send(Err(failure.again())));
    }
}

#[cfg(test)]
#[path = "propose_test.rs"]
mod tests;
