//! Acquires locks. A lock is a key with a TTL, and its revision is the fencing token.
//!
//! A request without a reply may have acquired the lock. It is therefore retried with the same sequence number, so that
//! the partition returns its cached result. A new request would wait for an orphaned lock.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::{Fence, check_renewed_ttl};
use kvcore_types::transaction::Priority;
use kvcore_types::{Error, Kind, MemoryPermit, Mutation, Result};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::holder::{Holder, Renewal, Resource};
use crate::operations::{AsyncClient, revision};
use crate::session::PendingCommand;

/// The maximum wait of one request at the leader.
const WAIT: Duration = Duration::from_secs(1);
/// The backoff after a failure other than a held lock.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a request is retried after its caller has cancelled. Partitions cache results for about this long.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(300);

struct Request {
    key: Bytes,
    value: Bytes,
    ttl: Duration,
    renewal: Renewal,
    priority: Priority,
    timeout: Duration,
}

/// A command that may have acquired the lock.
struct Unanswered {
    pending: PendingCommand,
    /// When it was first sent, on the monotonic clock.
    sent: Duration,
    _permit: MemoryPermit,
}

impl AsyncClient {
    /// Acquires a lock, waiting up to `wait`, or indefinitely. Each request has `timeout` in addition to its wait.
    ///
    /// # Errors
    /// `Conflict` if the lock is still held then; as [`put`](AsyncClient::put).
    pub async fn lock(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Duration,
        renewal: Renewal,
        wait: Option<Duration>,
        timeout: Duration,
    ) -> Result<(Fence, Holder)> {
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        check_renewed_ttl(ttl)?;
        let priority = self.ticket(timeout).priority;
        let request = Request { key, value, ttl, renewal, priority, timeout };
        let until = wait.and_then(|wait| Instant::now().checked_add(wait));
        let client = self.clone();
        let (sender, receiver) = oneshot::channel();
        // In a task, so that a lock acquired after cancellation is released and need not expire.
        let acquire = async move {
            let mut unanswered = None;
            while !sender.is_closed() {
                let remaining = until.map(|until| until.saturating_duration_since(Instant::now()));
                let request_wait = remaining.unwrap_or(WAIT).min(WAIT).min(ttl / 3);
                let result = client.acquire(&request, request_wait, &mut unanswered).await;
                let expired = until.is_some_and(|until| Instant::now() >= until);
                match result {
                    Err(error) if error.kind() == Kind::Conflict && !expired => {}
                    Err(error) if error.kind().retryable() && !expired => {
                        tokio::time::sleep(RETRY_DELAY).await
                    }
                    result => {
                        drop(sender.send(result.map_err(|error| match error.kind() {
                            Kind::Conflict => still_held(&request.key, wait),
                            _ => error,
                        })));
                        break;
                    }
                }
            }
            let deadline = Instant::now() + ttl.min(CLEANUP_TIMEOUT);
            while unanswered.is_some() && Instant::now() < deadline {
                tokio::time::sleep(RETRY_DELAY).await;
                drop(client.acquire(&request, Duration::ZERO, &mut unanswered).await);
            }
        };
        self.background.spawn_releasing(acquire.boxed());
        receiver.await.unwrap_or_else(|_| Err(Error::new(Kind::Cancelled, "the client was closed")))
    }

    /// Sends the unanswered command, or else a new one, and leaves it in `unanswered` if it may have acquired the lock.
    async fn acquire(
        &self,
        request: &Request,
        wait: Duration,
        unanswered: &mut Option<Unanswered>,
    ) -> Result<(Fence, Holder)> {
        let Request { ref key, ref value, ttl, renewal, priority, timeout } = *request;
        let partition = Some(self.layout(timeout).await?.leaf_of(key));
        let repeated = unanswered.is_some();
        let limit = timeout.saturating_add(wait);
        let mut command = match unanswered.take() {
            Some(command) => command,
            None => {
                let wait = (!wait.is_zero()).then(|| Box::new((priority, wait)));
                let acquire =
                    Coordination::Acquire { key: key.clone(), value: value.clone(), ttl, wait };
                let weight = acquire.weight();
                let acquire = Mutation::Coordinate(acquire);
                Unanswered {
                    _permit: self.in_flight.take(weight)?,
                    pending: self.session.begin(&self.time(), partition, acquire, limit),
                    sent: self.env.clock.monotonic(),
                }
            }
        };
        let mut reply = self.command(partition, command.pending.command.clone(), limit).await;
        if !repeated && let Some(log_time_ms) = reply.as_ref().err().and_then(Error::log_time_ms) {
            command.pending.reset_deadline(partition, log_time_ms);
            reply = self.command(partition, command.pending.command.clone(), limit).await;
        }
        let maybe_held =
            repeated || reply.as_ref().err().is_none_or(|error| error.kind().maybe_applied());
        let mut sent = command.sent;
        let confirm = async {
            let token = revision(reply?)?;
            let now = self.env.clock.monotonic();
            if renewal.is_due_at_start(ttl, now.saturating_sub(sent)) {
                self.set_ttl(key.clone(), Some(ttl), Some(token), timeout).await?;
                sent = now;
            }
            Ok::<_, Error>(Fence { key: key.clone(), token })
        };
        match confirm.await {
            Ok(fence) => {
                Ok((fence.clone(), self.start_holder(Resource::Lock(fence), ttl, renewal, sent)))
            }
            Err(error) if maybe_held && error.kind().retryable() => {
                *unanswered = Some(command);
                Err(error.into_kind(Kind::Timeout))
            }
            // The partition refuses the command's deadline, so the wait continues with a new command.
            Err(error)
                if repeated
                    && (error.kind() == Kind::SessionExpired || error.log_time_ms().is_some()) =>
            {
                Err(error.into_kind(Kind::Timeout).without_log_time())
            }
            Err(error) => Err(error),
        }
    }
}

fn still_held(key: &[u8], wait: Option<Duration>) -> Error {
    let message = match wait {
        Some(Duration::ZERO) => "the lock is held; wait for it, or stop its holder",
        _ => {
            "timed out waiting for the lock: another holder has it; wait longer, or stop that holder"
        }
    };
    Error::new(Kind::Conflict, message).with("lock", key.escape_ascii())
}
