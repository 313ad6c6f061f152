//! Runs a commit at the leader of its home partition.
//!
//! The other partitions prepare first. Then one command in the home partition checks, writes and decides, so it takes
//! no locks there. That command also consults the client's session, so a retried commit applies only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_state::partition::{Attaching, Coordinating, Replica, TURN_WAIT};
use kvcore_types::command::Written;
use kvcore_types::queue::{JobId, JobState, Phase};
use kvcore_types::transaction::{AttemptId, Check, LEASE_CHECK, Part, Priority, Step, Votes};
use kvcore_types::{
    Change, Command, Error, Kind, Layout, MemoryPermit, Mutation, Outcome, PartitionId, Result,
    level, limits,
};
use tokio::time::Instant;

use super::{participant, trace_step};
use crate::context::KvService;
use crate::outbox::Outbox;
use crate::service::coordination::leases;
use crate::service::kv;
use crate::service::replica_checks::admit_part;

/// Concurrent requests to participants.
const MAX_CONCURRENCY: usize = 64;
/// The longest wait for a participant's vote. Other participants hold their locks meanwhile.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The vote timeout grows with the transaction's size at this rate.
const BYTES_PER_SECOND: usize = 256 * 1024;
/// The wait for the other votes after a negative one. Aborting at once could overtake a Prepare and leave it to the sweep.
const LATE_VOTE_TIMEOUT: Duration = Duration::from_millis(100);
/// Bounds of the exponential backoff between attempts.
const MIN_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(32);
/// The longest wait for reservations to be released. They expire anyway.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

struct Coordinator<'a> {
    service: &'a KvService,
    layout: &'a Layout,
    replica: &'a Replica,
    /// The client's command, with only the home partition's part.
    command: Command,
    others: BTreeMap<PartitionId, Part>,
    /// The partition of each write.
    placement: Vec<PartitionId>,
    priority: Priority,
    held: Arc<(MemoryPermit, Option<MemoryPermit>)>,
    /// Guards for the current attempt's writes under leases.
    attaching: Arc<Vec<Attaching>>,
    deadline: Instant,
    /// The partitions at which an attempt was blocked by a lock or a reservation.
    contended: BTreeSet<PartitionId>,
}

/// Commits a transaction, and retries on lock contention for up to half of the timeout.
///
/// # Errors
/// `Unavailable` if a partition could not prepare; `StorageFull`, `Overloaded`, `Timeout`. Refusals are outcomes.
pub(super) async fn commit(
    service: &KvService,
    layout: &Layout,
    replica: &Replica,
    mut command: Command,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<Outcome> {
    let Mutation::Commit { part, priority, .. } = &mut command.mutation else {
        return Err(Error::internal("the command is not a commit"));
    };
    if part.has_adds() {
        level::require(service.cluster.state().level, level::SNAPSHOTS, "an add")?;
    }
    let started = Instant::now();
    let copies = part.range_weight(layout);
    limits::check_transaction_range_bytes(copies)?;
    permit.grow(copies)?;
    let placement = part.writes.iter().map(|write| layout.leaf_of(write.key()));
    let placement = placement.collect();
    let mut others = part.split(layout);
    *part = others.remove(&replica.partition()).unwrap_or_default();
    // A client makes its own commits exempt from reservations, but not its batches.
    let exempt_at = priority.is_none().then(|| started + timeout / 4);
    let priority = priority.unwrap_or_else(|| replica.new_priority());
    let mut coordinator = Coordinator {
        service,
        layout,
        replica,
        held: Arc::new((permit, admit_part(&service.disk, part)?)),
        priority,
        command,
        others,
        placement,
        attaching: Arc::default(),
        // Early enough to report that a vote is missing, which means that nothing was applied.
        deadline: started + timeout.mul_f32(0.9),
        contended: BTreeSet::new(),
    };
    replica.sweeper.admit_ttls(&coordinator.command.mutation).await?;
    let mut pause = MIN_BACKOFF;
    let mut reserved = service.outbox.reserved(coordinator.priority);
    let outcome = loop {
        let outcome = coordinator.attempt().await;
        let left = (timeout / 2).saturating_sub(started.elapsed());
        if !matches!(outcome, Ok(Outcome::Contended)) || left.is_zero() {
            break outcome;
        }
        service.outbox.contended.fetch_add(1, Ordering::Relaxed);
        reserved.partitions.extend(&coordinator.contended);
        // The wait counts towards the backoff: sleeping at the head of the queue would delay all other waiters.
        let next_attempt = Instant::now() + pause.min(left / 4);
        coordinator.reserve(true, left.min(2 * TURN_WAIT)).await;
        tokio::time::sleep_until(next_attempt).await;
        pause = MAX_BACKOFF.min(2 * pause);
        if exempt_at.is_some_and(|at| at <= Instant::now()) {
            coordinator.priority = priority.exempt();
        }
    };
    if !matches!(outcome, Ok(Outcome::Committed { .. })) {
        coordinator.reserve(false, RELEASE_TIMEOUT.min(coordinator.left())).await;
    }
    if coordinator.priority == priority {
        reserved.partitions.clear();
    }
    outcome
}

impl Coordinator<'_> {
    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    async fn attempt(&mut self) -> Result<Outcome> {
        let left = self.left();
        if let Mutation::Commit { part, .. } = &mut self.command.mutation
            && !part.expiries.is_empty()
        {
            let attach = leases::attach(self.service, self.replica, &mut part.expiries);
            let attached = tokio::time::timeout(left, attach)
                .await
                .unwrap_or_else(|_| Err(Error::new(Kind::Timeout, "timed out checking a lease")));
            match attached.map_err(not_applied)? {
                Some(guards) => self.attaching = Arc::new(guards),
                // An earlier try of this commit may have applied, so the session must be checked.
                None => {
                    return self
                        .decide(Some(Votes::CheckFailed { check: LEASE_CHECK, revision: None }))
                        .await;
                }
            }
        }
        if self.others.is_empty() {
            return self.decide(None).await;
        }
        if self.replica.must_wait(&self.command.mutation, self.priority) {
            self.contended.insert(self.replica.partition());
            return Ok(Outcome::Contended);
        }
        let running = self.replica.coordinate();
        let attempt = running.attempt;
        let writes = self.others.iter().map(|(to, part)| (*to, !part.writes.is_empty())).collect();
        let mut cleanup = Cleanup {
            outbox: &self.service.outbox,
            running: Some(running),
            writes,
            state: State::Aborted,
        };
        trace_step("begun");
        let votes = match self.prepare(attempt, &mut cleanup).await? {
            None => return Ok(Outcome::Contended),
            Some(Votes::CheckFailed { check, revision }) if self.placement.is_empty() => {
                return Ok(Outcome::CheckFailed { check, revision });
            }
            // An earlier try of this commit may be what changed the key, so the session must be checked.
            Some(failed @ Votes::CheckFailed { .. }) => {
                drop(cleanup);
                return self.decide(Some(failed)).await;
            }
            Some(prepared) => prepared,
        };
        trace_step("prepared");
        cleanup.state = State::Unknown;
        let outcome = self.decide(Some(votes)).await?;
        trace_step("decided");
        cleanup.state = match outcome {
            Outcome::Committed { nonce, .. } if nonce == attempt.nonce => State::Committed,
            // This includes the stored result of an earlier try.
            _ => State::Aborted,
        };
        if matches!(cleanup.state, State::Committed) {
            drop(cleanup);
            self.await_jobs(attempt).await;
        }
        Ok(outcome)
    }

    /// Waits until a committed attempt's jobs are in their queues, so that the producer's next job comes after them. If a
    /// queue's partition stays unavailable, the commit is reported anyway.
    async fn await_jobs(&self, attempt: AttemptId) {
        let queues = Vec::from_iter(
            self.others.iter().filter(|(_, part)| adds_job(part)).map(|(to, _)| *to),
        );
        if queues.is_empty() {
            return;
        }
        let service = self.service;
        let longest = self.service.cluster.timers.for_network(VOTE_TIMEOUT);
        let timeout = longest.min(self.left() / 2);
        let resolve = &Mutation::Complete { steps: vec![Step::Resolve { attempt, commit: true }] };
        let resolved = stream::iter(queues).for_each_concurrent(MAX_CONCURRENCY, |to| async move {
            while participant::send_step(service, to, resolve, None, timeout).await.is_err() {
                tokio::time::sleep(MAX_BACKOFF).await;
            }
        });
        drop(tokio::time::timeout(timeout, Box::pin(resolved)).await);
    }

    /// Collects the votes; `None` if a participant is contended. Those that took no locks are removed from `cleanup`.
    async fn prepare(
        &mut self,
        attempt: AttemptId,
        cleanup: &mut Cleanup<'_>,
    ) -> Result<Option<Votes>> {
        let service = self.service;
        let priority = Some(self.priority);
        let deadline = self.deadline;
        let seconds = self.others.values().map(Part::weight).sum::<usize>() / BYTES_PER_SECOND;
        let longest =
            service.cluster.timers.for_network(VOTE_TIMEOUT) + Duration::from_secs(seconds as u64);
        let prepares = self.others.clone().into_iter().map(|(to, part)| async move {
            let timeout = deadline.saturating_duration_since(Instant::now()).min(longest);
            let prepare = Mutation::Prepare { attempt, part };
            (to, participant::send_step(service, to, &prepare, priority, timeout).await)
        });
        let mut votes = stream::iter(prepares).buffer_unordered(MAX_CONCURRENCY);
        let mut results = BTreeMap::<PartitionId, std::vec::IntoIter<Written>>::new();
        let mut failed = BTreeMap::new();
        let mut unavailable = None;
        let mut contended = false;
        let mut give_up_at = None;
        loop {
            if contended || !failed.is_empty() || unavailable.is_some() {
                give_up_at.get_or_insert_with(|| Instant::now() + LATE_VOTE_TIMEOUT);
            }
            let next = match give_up_at {
                Some(at) => tokio::time::timeout_at(at, votes.next()).await.ok().flatten(),
                None => votes.next().await,
            };
            let Some((from, vote)) = next else { break };
            match vote {
                Ok(Outcome::Committed { results: own, .. }) => {
                    results.insert(from, own.into_iter());
                    continue;
                }
                Ok(Outcome::CheckFailed { check, revision }) => {
                    failed.insert(check, revision);
                }
                Ok(Outcome::Contended) => {
                    contended = true;
                    self.contended.insert(from);
                }
                Ok(Outcome::Frozen(prefix)) => unavailable = Some(Error::frozen(&prefix)),
                Ok(_) => return Err(Error::internal("unexpected vote on a transaction")),
                Err(error) => {
                    unavailable = Some(not_applied(error).with("partition", from));
                    continue;
                }
            }
            cleanup.writes.remove(&from);
        }
        if let Some((check, revision)) = failed.pop_first() {
            if revision.is_none() {
                // With outdated rules, a leaf's range check may have lacked some expected keys.
                self.replica.check_rules(&self.layout.rules)?;
            }
            return Ok(Some(Votes::CheckFailed { check, revision }));
        }
        unavailable.map_or(Ok(()), Err)?;
        let writers = cleanup.writes.iter().filter(|(_, writes)| **writes).map(|(to, _)| *to);
        let results = self.placement.iter().map(|partition| results.get_mut(partition)?.next());
        Ok((!contended).then(|| Votes::Prepared {
            attempt,
            writers: writers.collect(),
            results: results.collect(),
        }))
    }

    /// Logs the decision in the home partition.
    async fn decide(&mut self, collected: Option<Votes>) -> Result<Outcome> {
        let mut command = self.command.clone();
        if let Mutation::Commit { part, votes, .. } = &mut command.mutation {
            if matches!(collected, Some(Votes::CheckFailed { .. })) {
                // The key is not evaluated. It keeps the failure out of the session if a new rule has changed the home.
                *part = Part::new(
                    part.home_write().map(|write| Check::absent(write.key().clone())),
                    Vec::new(),
                );
            }
            *votes = collected.map(Box::new);
        }
        let held = Box::new((self.held.clone(), self.attaching.clone()));
        let outcome = self.replica.try_write(command, self.priority, held).await?;
        if outcome == Outcome::Contended {
            self.contended.insert(self.replica.partition());
        }
        Ok(outcome)
    }

    /// Waits for a reservation at the contended partitions, or releases it. Failures only affect fairness.
    async fn reserve(&self, wanted: bool, timeout: Duration) {
        let Mutation::Commit { part: own, .. } = &self.command.mutation else { return };
        let service = self.service;
        let empty = Part::default();
        let requests: Vec<_> = (self.contended.iter())
            .map(|to| {
                let part = if wanted { self.others.get(to).unwrap_or(own) } else { &empty };
                convert::reserve(*to, part, self.priority, TURN_WAIT)
            })
            .collect();
        let sent =
            stream::iter(requests).for_each_concurrent(MAX_CONCURRENCY, |request| async move {
                drop(kv::send(service, request, timeout).await);
            });
        drop(tokio::time::timeout(timeout, sent).await);
    }
}

fn adds_job(part: &Part) -> bool {
    part.writes.iter().any(|write| match write {
        Change::Put { key, value } => {
            JobId::of_state_key(key).is_some() && JobState::in_phase(value, Phase::Ready).is_some()
        }
        Change::Delete { .. } | Change::Add { .. } => false,
    })
}

/// Converts a participant's failure. Whether or not it has prepared, the attempt will not commit.
fn not_applied(error: Error) -> Error {
    match error.kind() {
        Kind::StorageFull | Kind::Overloaded | Kind::TooLarge | Kind::Corruption => error,
        _ => Error::new(Kind::Unavailable, "a partition of the transaction is unavailable")
            .blocked()
            .because(error),
    }
}

#[derive(Clone, Copy)]
enum State {
    Aborted,
    /// The decision may be in the log.
    Unknown,
    Committed,
}

/// Queues the steps that release the participants when an attempt ends, even if its request is cancelled.
struct Cleanup<'a> {
    outbox: &'a Outbox,
    running: Option<Coordinating>,
    /// The participants that may hold locks, and whether they have writes.
    writes: BTreeMap<PartitionId, bool>,
    state: State,
}

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        // Ended first, because inquiries about a running attempt are ignored.
        let Some(attempt) = self.running.take().map(|running| running.attempt) else { return };
        for (&participant, &writes) in &self.writes {
            let (to, step) = match self.state {
                State::Aborted => (participant, Step::Resolve { attempt, commit: false }),
                State::Committed => (participant, Step::Resolve { attempt, commit: writes }),
                State::Unknown => (attempt.home, Step::Inquire(attempt, participant)),
            };
            self.outbox.push(to, step);
        }
    }
}
