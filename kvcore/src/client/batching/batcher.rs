//! Batches concurrent puts to one partition into one request.
//!
//! A request costs the client and the replicas about the same whatever it carries. Puts that arrive
//! while one is in flight are therefore sent together in the next. A lone put is sent immediately.
//! The wait is bounded, so a stalled request does not block later puts. On a slow network,
//! a `Pacer` spaces the requests instead. Puts with a TTL have their own batches, which are commits.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::Instant;

use super::send_window::Convoys;
use super::waiter::{Answer, Sending, Waiter};
use crate::client::operations::{Client, unexpected};
use crate::client::retry::{LONGEST, WhenBlocked};
use crate::rpc::pacer::{InFlight, Pacer};
use crate::types::expiry::Expiry;
use crate::types::transaction::Part;
use crate::types::{Change, Error, Kind, Mutation, Outcome, PartitionId, Result, Room};

/// The most that a batch takes: puts, and bytes of them.
const PUTS: usize = 256;
const BYTES: usize = 64 * 1024;
/// What takes more bytes goes by itself: it is worth a call, and others need not wait for it.
const LARGE: usize = 4 * 1024;
/// How long a batch waits at most for the one before it, and how far the deadlines of its puts lie apart.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// The puts of a client that wait to be sent. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::client) struct Batcher {
    /// By partition, and by whether the puts have a TTL.
    queues: Arc<Mutex<HashMap<(PartitionId, bool), Queue>>>,
    convoys: Convoys,
    closed: watch::Sender<bool>,
}

impl Batcher {
    /// Ends all calls that are under way.
    pub(in crate::client) fn close(&self) {
        self.closed.send_replace(true);
    }

    pub(in crate::client) async fn unless_closed(&self, sent: impl Future<Output = ()>) {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            () = sent => {}
            _ = closed.wait_for(|closed| *closed) => {}
        }
    }
}

/// Puts to one partition.
struct Queue {
    /// Whoever has it is under way.
    turn: Arc<Semaphore>,
    pacer: Pacer,
    /// The batch that takes further puts, if it has not gone, with the task that sends it.
    gathering: (Weak<Batch>, Weak<Sending>),
}

impl Default for Queue {
    fn default() -> Queue {
        Queue {
            turn: Arc::new(Semaphore::new(1)),
            pacer: Pacer::default(),
            gathering: (Weak::new(), Weak::new()),
        }
    }
}

/// Puts that go together.
struct Batch {
    gathered: Mutex<Gathered>,
    full: Notify,
}

struct Gathered {
    puts: Vec<Waiting>,
    bytes: usize,
    /// That of the first put, and the latest.
    deadlines: (Instant, Instant),
    gone: bool,
}

/// A put with its caller.
struct Waiting {
    key: Bytes,
    value: Bytes,
    ttl: Option<Duration>,
    deadline: Instant,
    /// None once he has been told.
    answer: Option<Answer<Outcome>>,
    /// What it takes of the client's bytes in flight.
    _room: Room,
}

/// Whether a put can go with a batch.
enum Fit {
    Yes,
    /// With the next one.
    Later,
    /// It has less time than the others, or more.
    No,
}

impl Waiting {
    fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }

    fn change(&self) -> Change {
        Change::Put { key: self.key.clone(), value: self.value.clone() }
    }

    fn given_up(&self) -> bool {
        self.answer.as_ref().is_none_or(Answer::is_closed)
    }

    fn tell(mut self, outcome: Result<Outcome>) {
        let answer = self.answer.take();
        // He may want the room for his next call.
        drop(self);
        if let Some(answer) = answer {
            answer.send(outcome);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Some(answer) = self.answer.take() else { return };
        let error = if std::thread::panicking() {
            Error::internal("a batched call panicked")
        } else {
            Error::new(
                Kind::Cancelled,
                "the call was cancelled because its node or client was closed",
            )
        };
        answer.send(Err(error));
    }
}

impl Gathered {
    fn new(put: Waiting) -> Gathered {
        let (bytes, deadline) = (put.bytes(), put.deadline);
        Gathered { puts: vec![put], bytes, deadlines: (deadline, deadline), gone: false }
    }

    /// `max_wait` is how long the put may wait.
    fn fit(&self, put: &Waiting, max_wait: Duration) -> Fit {
        let (first, deadline) = (self.deadlines.0, put.deadline);
        match () {
            () if self.gone => Fit::Later,
            () if first.max(deadline) - first.min(deadline) > max_wait => Fit::No,
            () if self.puts.len() >= PUTS || self.bytes + put.bytes() > BYTES => Fit::Later,
            () => Fit::Yes,
        }
    }

    fn add(&mut self, put: Waiting) {
        self.bytes += put.bytes();
        self.deadlines.1 = self.deadlines.1.max(put.deadline);
        self.puts.push(put);
    }
}

/// The writes of puts, with their TTLs.
fn part<'a>(puts: impl Iterator<Item = &'a Waiting> + Clone) -> Part {
    let expiries = puts.clone().map(|put| put.ttl.map_or(Expiry::Never, Expiry::After)).collect();
    Part { expiries, ..Part::new([], puts.map(Waiting::change).collect()) }
}

/// Whether a put is small enough to share a call.
pub(in crate::client) fn takes(key: &[u8], value: &[u8]) -> bool {
    key.len() + value.len() <= LARGE
}

impl Client {
    /// Makes a put, together with others to the same partition if a call is under way there. `room` is what it takes
    /// of the bytes in flight.
    pub(in crate::client) async fn share(
        &self,
        partition: PartitionId,
        (key, value): (Bytes, Bytes),
        ttl: Option<Duration>,
        room: Room,
        timeout: Duration,
    ) -> Result<Outcome> {
        let (tell, answer) = oneshot::channel();
        let deadline = Instant::now() + timeout.min(LONGEST);
        let put =
            Waiting { key, value, ttl, deadline, answer: Some(Answer::Task(tell)), _room: room };
        match self.join(partition, put, MAX_WAIT.min(timeout / 4)) {
            Ok(_sending) => answer.await.unwrap_or_else(|_| Err(unexpected())),
            Err(put) => self.put_unbatched(partition, &put, timeout).await,
        }
    }

    /// The same on behalf of somebody who need not be a task for that. To be called inside the runtime.
    pub(in crate::client) fn share_for(
        &self,
        waiter: Box<dyn Waiter>,
        partition: PartitionId,
        (key, value): (Bytes, Bytes),
        room: Room,
        timeout: Duration,
    ) -> Arc<Sending> {
        let deadline = Instant::now() + timeout.min(LONGEST);
        let answer = Some(Answer::Waiter(waiter));
        let put = Waiting { key, value, ttl: None, deadline, answer, _room: room };
        self.join(partition, put, MAX_WAIT.min(timeout / 4)).unwrap_or_else(|put| {
            let client = self.clone();
            Sending::spawn(Box::pin(async move {
                client.batcher.unless_closed(client.send_alone(partition, *put, None)).await;
            }))
        })
    }

    /// Has a put go with the next batch, for which it may wait so long; the put itself if it does not fit to that.
    fn join(
        &self,
        partition: PartitionId,
        put: Waiting,
        max_wait: Duration,
    ) -> std::result::Result<Arc<Sending>, Box<Waiting>> {
        let mut queues = self.batcher.queues.lock();
        let queue = queues.entry((partition, put.ttl.is_some())).or_default();
        let (batch, sending) = &queue.gathering;
        if let (Some(batch), Some(sending)) = (batch.upgrade(), sending.upgrade()) {
            let mut gathered = batch.gathered.lock();
            match gathered.fit(&put, max_wait) {
                Fit::Yes => {
                    gathered.add(put);
                    drop(gathered);
                    // Should the batch end this very moment, all are told here, and may have more to put.
                    drop(queues);
                    return Ok(sending);
                }
                Fit::Later => batch.full.notify_one(),
                Fit::No => return Err(Box::new(put)),
            }
        }
        let gathered = Mutex::new(Gathered::new(put));
        let batch = Arc::new(Batch { gathered, full: Notify::new() });
        let (client, turn, puts) = (self.clone(), queue.turn.clone(), batch.clone());
        let pacer = queue.pacer.clone();
        let sending = Sending::spawn(Box::pin(async move {
            client.batcher.unless_closed(client.send(partition, turn, pacer, puts, max_wait)).await;
        }));
        queue.gathering = (Arc::downgrade(&batch), Arc::downgrade(&sending));
        drop(queues);
        Ok(sending)
    }

    /// Sends a batch once it is its turn, it is full, or it has waited for long enough, and tells everybody what his put
    /// came to.
    async fn send(
        &self,
        partition: PartitionId,
        turn: Arc<Semaphore>,
        pacer: Pacer,
        batch: Arc<Batch>,
        max_wait: Duration,
    ) {
        let turn = async {
            if let Some(at) = pacer.next_send() {
                if at > Instant::now() {
                    tokio::time::sleep_until(at).await;
                }
                // It stays out of the send window, where it would delay batches to nearer leaders.
                return (turn.try_acquire().ok(), None);
            }
            let turn = turn.acquire().await.ok();
            (turn, Some(self.batcher.convoys.leave().await))
        };
        // Held until all have been told.
        let _turn = tokio::select! {
            biased;
            turn = turn => Some(turn),
            () = batch.full.notified() => None,
            () = tokio::time::sleep(max_wait) => None,
        };
        let (mut puts, deadline) = {
            let mut gathered = batch.gathered.lock();
            gathered.gone = true;
            (std::mem::take(&mut gathered.puts), gathered.deadlines.1)
        };
        puts.retain(|put| !put.given_up());
        let mut in_flight = (!puts.is_empty()).then(|| pacer.begin());
        if puts.len() > 1 {
            puts = self.send_together(partition, puts, deadline, in_flight.take()).await;
        }
        join_all(puts.into_iter().map(|put| self.send_alone(partition, put, in_flight.take())))
            .await;
    }

    /// Sends puts as one command, and tells everybody what his came to; those that must be sent one by one.
    ///
    /// Each attempt has only those that are still waited for: who gives up may have put something else by then. So which
    /// attempt was applied, for one is at most, is told by how many outcomes it has.
    async fn send_together(
        &self,
        partition: PartitionId,
        puts: Vec<Waiting>,
        deadline: Instant,
        in_flight: Option<InFlight>,
    ) -> Vec<Waiting> {
        let mut attempts: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let renew = |mutation: &mut Mutation| {
            let wanted = puts.iter().enumerate().filter(|(_, put)| !put.given_up());
            let (places, wanted): (Vec<usize>, Vec<&Waiting>) = wanted.unzip();
            attempts.insert(places.len(), places);
            *mutation = match part(wanted.iter().copied()) {
                part if part.expiries.is_empty() => Mutation::Batch { changes: part.writes },
                part => Mutation::Commit { part, votes: None, priority: None },
            };
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let none = Mutation::Batch { changes: Vec::new() };
        let outcomes = match self
            .settle_renewed(Some(partition), none, WhenBlocked::Return, left, renew)
            .await
        {
            Ok(Outcome::Batch { outcomes }) => Ok(outcomes),
            Ok(_) => Err(unexpected()),
            // A node may have narrower limits than this client: the affair of those who go beyond them.
            Err(error) if error.kind() == Kind::TooLarge => return puts,
            // Nodes of older versions know no batches with TTLs.
            Err(error) if error.kind() == Kind::Unsupported => return puts,
            // One forbidden key must not fail the puts that were batched with it.
            Err(error) if error.kind() == Kind::PermissionDenied => return puts,
            // Nor must one locked key.
            Err(error) if error.is_blocked() && !error.kind().maybe_applied() => return puts,
            Err(error) => Err(error),
        };
        if let (Ok(_), Some(in_flight)) = (&outcomes, in_flight) {
            in_flight.succeeded();
        }
        let places = outcomes.as_ref().ok().and_then(|outcomes| attempts.remove(&outcomes.len()));
        let places = places.unwrap_or_default();
        for (place, put) in puts.into_iter().enumerate() {
            let outcome = match &outcomes {
                Ok(outcomes) => {
                    let of_it = places.binary_search(&place).ok().and_then(|at| outcomes.get(at));
                    of_it.cloned().ok_or_else(unexpected)
                }
                Err(error) => Err(error.again()),
            };
            put.tell(outcome);
        }
        Vec::new()
    }

    fn put_unbatched(
        &self,
        partition: PartitionId,
        put: &Waiting,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Outcome>> {
        if put.ttl.is_none() {
            let (key, value) = (put.key.clone(), put.value.clone());
            let put = Mutation::Put { key, value, if_revision: None };
            return self.settle(Some(partition), put, timeout).boxed();
        }
        let (part, turn) = (part(std::iter::once(put)), self.turn(timeout));
        let commit = Mutation::Commit { part, votes: None, priority: Some(turn.priority) };
        let renew = move |commit: &mut Mutation| turn.renew(commit);
        let commit =
            self.settle_renewed(Some(partition), commit, WhenBlocked::Retry, timeout, renew);
        let only = |outcome: Result<Outcome>| match outcome? {
            Outcome::Batch { mut outcomes } => outcomes.pop().ok_or_else(unexpected),
            _ => Err(unexpected()),
        };
        commit.map(only).boxed()
    }

    async fn send_alone(
        &self,
        partition: PartitionId,
        mut put: Waiting,
        in_flight: Option<InFlight>,
    ) {
        let left = put.deadline.saturating_duration_since(Instant::now());
        let settled = self.put_unbatched(partition, &put, left);
        let Some(answer) = &mut put.answer else { return };
        tokio::select! {
            biased;
            () = answer.closed() => {}
            outcome = settled => {
                if let (Ok(_), Some(in_flight)) = (&outcome, in_flight) {
                    in_flight.succeeded();
                }
                put.tell(outcome);
            }
        }
    }
}

#[cfg(test)]
#[path = "batcher_test.rs"]
mod tests;
