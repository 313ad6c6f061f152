//! The write path of a replica: proposes commands, and makes them wait for locks and older reservations.

use std::sync::Arc;
use std::time::Duration;

use kvcore_types::coordination::Coordination;
use kvcore_types::transaction::{AttemptId, Priority};
use kvcore_types::{Command, Consistency, Mutation, Outcome, Owner, Result, SessionId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{Instrument, trace_span};

use super::replica::Replica;
use super::sessions::stored_response;
use super::transactions::{Coordinating, Footprint, Overdue, TURN_WAIT};

/// The longest that a plain write waits for locks before its client must retry.
const LOCK_WAIT: Duration = Duration::from_secs(1);

impl Replica {
    /// Applies a command exactly once, if this replica leads. `guard` is dropped once the command no longer occupies
    /// memory here, which may be after the call is cancelled.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead or a key is locked, `Overloaded`, `SessionExpired`, `Timeout`, `Internal`.
    pub async fn write(&self, command: Command, guard: Box<dyn Send>) -> Result<Outcome> {
        self.check_placed(command.mutation.keys())?;
        self.expire_accessed(command.mutation.observed()).await?;
        let write = trace_span!(target: "stages", "write");
        self.proposer.propose(command, guard).instrument(write).await
    }

    /// As [`write`](Replica::write), but waits for locks, for up to half of the caller's timeout.
    ///
    /// # Errors
    /// As [`write`](Replica::write).
    pub async fn write_in_turn(
        &self,
        command: Command,
        guard: Box<dyn Send>,
        timeout: Duration,
    ) -> Result<Outcome> {
        // Waiting needs a copy of the command. Avoid that in partitions without transactions.
        match self.locks.used() {
            false => self.write(command, guard).await,
            true => Box::pin(self.write_waiting(command, guard, timeout)).await,
        }
    }

    async fn write_waiting(
        &self,
        command: Command,
        guard: Box<dyn Send>,
        timeout: Duration,
    ) -> Result<Outcome> {
        // The refusal must reach the client before its attempt times out, which would leave the outcome unknown.
        let longest = LOCK_WAIT.min(timeout / 2);
        let deadline = Instant::now() + longest;
        let priority = self.new_priority();
        // Shared with each proposal, which may outlive this call. The mutex is only there to make the `Arc` `Send`.
        let guard = Arc::new(Mutex::new(guard));
        let _release = self.reservations.release_on_drop(priority);
        let mut turn = priority;
        loop {
            let outcome = self.try_write(command.clone(), turn, Box::new(guard.clone())).await?;
            let left = deadline.saturating_duration_since(Instant::now());
            if outcome != Outcome::Contended || left.is_zero() {
                return outcome.into_result();
            }
            let footprint = command.mutation.accesses().collect();
            let wait = left.min(longest / 2);
            if !self.reserve(command.owner, priority, footprint, wait, TURN_WAIT).await {
                turn = priority.exempt();
            }
        }
    }

    /// Proposes a command unless it would have to wait. A refusal by the partition is returned as an outcome.
    ///
    /// # Errors
    /// `Unavailable` if this replica does not lead, `Overloaded`, `Timeout`, `Internal`.
    pub async fn try_write(
        &self,
        command: Command,
        priority: Priority,
        guard: Box<dyn Send>,
    ) -> Result<Outcome> {
        if self.must_wait(&command.mutation, priority) {
            return Ok(Outcome::Contended);
        }
        self.check_placed(command.mutation.keys())?;
        self.expire_accessed(command.mutation.observed()).await?;
        let outcome = self
            .proposer
            .submit(command, guard)
            .instrument(trace_span!(target: "stages", "write"))
            .await?;
        if matches!(outcome, Outcome::Committed { .. }) {
            self.reservations.release(priority);
        }
        Ok(outcome)
    }

    /// Proposes a command that needs no session. A refusal by the partition is returned as an outcome.
    ///
    /// # Errors
    /// As [`try_write`](Replica::try_write).
    pub async fn submit(&self, command: Coordination) -> Result<Outcome> {
        self.proposer
            .submit(Command::without_session(Mutation::Coordinate(command)), Box::new(()))
            .await
    }

    /// The response that a retry of a command would get; `None` if the retry would be applied.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    pub async fn earlier_answer(
        &self,
        command: (SessionId, u64),
        not_after_ms: u64,
    ) -> Result<Option<Outcome>> {
        self.ensure_fresh(Consistency::Linearizable).await?;
        let group = self.group().clone();
        let engine = self.engine.clone();
        let read = move || {
            group.read_state(|| {
                stored_response(engine.as_ref(), group.tag().group, command, not_after_ms)
            })
        };
        self.check_read(self.readers.read(read).await)
    }

    /// Whether a mutation conflicts with a lock or an older reservation, or may take no locks now.
    pub fn must_wait(&self, mutation: &Mutation, priority: Priority) -> bool {
        matches!(mutation, Mutation::Prepare { .. })
            && (self.locks.is_full() || self.tracker.is_draining())
            || self.locks.blocks(mutation.accesses())
            || self.reservations.must_wait(priority, || Arc::new(mutation.accesses().collect()))
    }

    /// Reserves keys, and waits for their turn. False if that takes longer than `wait`. The reservation then lasts for
    /// `hold`. An empty footprint releases it.
    pub async fn reserve(
        &self,
        owner: Owner,
        priority: Priority,
        footprint: Footprint,
        wait: Duration,
        hold: Duration,
    ) -> bool {
        if footprint.is_empty() {
            self.reservations.release(priority);
            return true;
        }
        self.reservations.take_turn(owner, priority, Arc::new(footprint), wait, hold).await
    }

    /// The priority of an operation that begins now.
    pub fn new_priority(&self) -> Priority {
        let began_ms = self.reservations.next_start_ms(self.time.now_ms());
        Priority { began_ms, nonce: self.env.entropy.next_u64() }
    }

    /// The partition's log time, which is meaningful only if it is ahead of cluster time. Call at least once a second.
    pub fn log_time_ms(&self) -> u64 {
        self.log_history.observe()
    }

    /// Starts an attempt at two-phase commit, with this partition as its home.
    pub fn coordinate(&self) -> Coordinating {
        // A commit without other partitions reports nonce 0.
        self.locks.coordinate(self.partition(), self.env.entropy.next_u64().max(1))
    }

    /// Whether the coordinator of an attempt is still running here.
    pub fn is_coordinating(&self, attempt: AttemptId) -> bool {
        self.locks.is_coordinating(attempt)
    }

    /// The unfinished transactions that were already here at the previous call.
    pub fn overdue_transactions(&self) -> Overdue {
        self.locks.sweep()
    }

    /// The number of transactions that hold locks here.
    pub fn prepared_transactions(&self) -> usize {
        self.locks.prepared()
    }
}
