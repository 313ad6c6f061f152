//! Acquires locks. A lock is a key with a TTL, and its revision is the fencing token.
//!
//! A request without an answer may have acquired the lock. It is therefore sent again with the same sequence number, so that
//! the partition repeats its answer. A new request would wait for a lock that nobody renews or releases.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::renewal::{Holder, Renewal, Renewed};
use crate::client::operations::{Client, revision};
use crate::client::session::UnderWay;
use crate::types::coordination::Coordination;
use crate::types::expiry::{Fence, check_renewed_ttl};
use crate::types::transaction::Priority;
use crate::types::{Error, Kind, Mutation, Result, Room};

/// The longest that one request waits at the leader.
const WAIT: Duration = Duration::from_secs(1);
/// The pause after a try that failed for another reason than a holder.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest that a request is repeated after its caller has left. Partitions keep answers for about this long.
const CLEANUP: Duration = Duration::from_secs(300);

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
    under_way: UnderWay,
    /// When it was first sent, on the monotonic clock.
    sent: Duration,
    _room: Room,
}

impl Client {
    /// Acquires a lock. It waits for up to `wait`, or else for ever. Each request has `timeout` besides its wait.
    ///
    /// # Errors
    /// `Conflict` if the lock is still held then; as [`put`](Client::put).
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
        let priority = self.turn(timeout).priority;
        let request = Request { key, value, ttl, renewal, priority, timeout };
        let until = wait.and_then(|wait| Instant::now().checked_add(wait));
        let (client, (tell, told)) = (self.clone(), oneshot::channel());
        // In a task, so that a lock that arrives after its caller has left is released and need not expire.
        let acquire = async move {
            let mut unanswered = None;
            while !tell.is_closed() {
                let left = until.map(|until| until.saturating_duration_since(Instant::now()));
                let turn = left.unwrap_or(WAIT).min(WAIT).min(ttl / 3);
                let result = client.acquire(&request, turn, &mut unanswered).await;
                let over = until.is_some_and(|until| Instant::now() >= until);
                match result {
                    Err(error) if error.kind() == Kind::Conflict && !over => {}
                    Err(error) if error.kind().retryable() && !over => {
                        tokio::time::sleep(PAUSE).await
                    }
                    result => {
                        drop(tell.send(result.map_err(|error| match error.kind() {
                            Kind::Conflict => still_held(&request.key, wait),
                            _ => error,
                        })));
                        break;
                    }
                }
            }
            let deadline = Instant::now() + ttl.min(CLEANUP);
            while unanswered.is_some() && Instant::now() < deadline {
                tokio::time::sleep(PAUSE).await;
                drop(client.acquire(&request, Duration::ZERO, &mut unanswered).await);
            }
        };
        self.background.spawn_releasing(acquire.boxed());
        told.await.unwrap_or_else(|_| Err(Error::new(Kind::Cancelled, "the client was closed")))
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
        let (repeated, limit) = (unanswered.is_some(), timeout.saturating_add(wait));
        let mut command = match unanswered.take() {
            Some(command) => command,
            None => {
                let wait = (!wait.is_zero()).then(|| Box::new((priority, wait)));
                let acquire =
                    Coordination::Acquire { key: key.clone(), value: value.clone(), ttl, wait };
                let (weight, acquire) = (acquire.weight(), Mutation::Coordinate(acquire));
                Unanswered {
                    _room: self.in_flight.take(weight)?,
                    under_way: self.session.begin(&self.time(), partition, acquire, limit),
                    sent: self.seam.clock.monotonic(),
                }
            }
        };
        let mut answer = self.command(partition, command.under_way.command.clone(), limit).await;
        if !repeated && let Some(log_time_ms) = answer.as_ref().err().and_then(Error::log_time_ms) {
            command.under_way.date(partition, log_time_ms);
            answer = self.command(partition, command.under_way.command.clone(), limit).await;
        }
        let maybe_held =
            repeated || answer.as_ref().err().is_none_or(|error| error.kind().maybe_applied());
        let mut sent = command.sent;
        let confirm = async {
            let (token, now) = (revision(answer?)?, self.seam.clock.monotonic());
            if renewal.is_due_at_start(ttl, now.saturating_sub(sent)) {
                self.set_ttl(key.clone(), Some(ttl), Some(token), timeout).await?;
                sent = now;
            }
            Ok::<_, Error>(Fence { key: key.clone(), token })
        };
        match confirm.await {
            Ok(fence) => {
                Ok((fence.clone(), Holder::start(self, Renewed::Lock(fence), ttl, renewal, sent)))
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
                Err(error.into_kind(Kind::Timeout).undated())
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
