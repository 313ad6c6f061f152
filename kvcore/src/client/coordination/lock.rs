//! Acquires locks. A lock is a key with a TTL, and its revision is the fencing token.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::renewal::{Holder, Renewed};
use crate::client::operations::{Client, revision};
use crate::types::coordination::Coordination;
use crate::types::expiry::{Fence, check_renewed_ttl};
use crate::types::transaction::Priority;
use crate::types::{Error, Kind, Result};

/// The longest that one request waits at the leader.
const WAIT: Duration = Duration::from_secs(1);
/// The pause after a try that failed for another reason than a holder.
const PAUSE: Duration = Duration::from_millis(100);

struct Request {
    key: Bytes,
    value: Bytes,
    ttl: Duration,
    priority: Priority,
    timeout: Duration,
}

impl Client {
    /// Acquires a lock, which is then renewed in the background. It waits for up to `wait`, or else for ever. Each request
    /// has `timeout` besides its wait.
    ///
    /// # Errors
    /// `Conflict` if the lock is still held then; as [`put`](Client::put).
    pub async fn lock(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Duration,
        wait: Option<Duration>,
        timeout: Duration,
    ) -> Result<(Fence, Holder)> {
        self.limits.check_key(&key)?;
        self.limits.check_value(&value)?;
        check_renewed_ttl(ttl)?;
        let request = Request { key, value, ttl, priority: self.turn(timeout).priority, timeout };
        let until = wait.and_then(|wait| Instant::now().checked_add(wait));
        let (client, (tell, told)) = (self.clone(), oneshot::channel());
        // In a task, so that a lock that arrives after its caller has left is released and need not expire.
        let acquire = async move {
            while !tell.is_closed() {
                let left = until.map(|until| until.saturating_duration_since(Instant::now()));
                let wait = left.unwrap_or(WAIT).min(WAIT).min(ttl / 3);
                let result = client.acquire(&request, wait).await;
                let over = until.is_some_and(|until| Instant::now() >= until);
                match result {
                    Err(error) if error.kind() == Kind::Conflict && over => {
                        let message = "timed out waiting for the lock: another holder has it";
                        let error = Error::new(Kind::Conflict, message);
                        return drop(
                            tell.send(Err(error.with("lock", request.key.escape_ascii()))),
                        );
                    }
                    Err(error) if error.kind() == Kind::Conflict => {}
                    Err(error) if error.kind().retryable() && !over => {
                        tokio::time::sleep(PAUSE).await
                    }
                    result => return drop(tell.send(result)),
                }
            }
        };
        self.background.spawn(acquire.boxed());
        told.await.unwrap_or_else(|_| Err(Error::new(Kind::Cancelled, "the client was closed")))
    }

    async fn acquire(&self, request: &Request, wait: Duration) -> Result<(Fence, Holder)> {
        let Request { ref key, ref value, ttl, priority, timeout } = *request;
        let partition = self.layout(timeout).await?.leaf_of(key);
        let (mut sent, turn) =
            (self.seam.clock.monotonic(), (!wait.is_zero()).then(|| Box::new((priority, wait))));
        let command =
            Coordination::Acquire { key: key.clone(), value: value.clone(), ttl, wait: turn };
        let token =
            revision(self.coordinate(partition, command, timeout.saturating_add(wait)).await?)?;
        let now = self.seam.clock.monotonic();
        if now.saturating_sub(sent) > ttl / 2 {
            self.set_ttl(key.clone(), Some(ttl), Some(token), timeout).await?;
            sent = now;
        }
        let fence = Fence { key: key.clone(), token };
        Ok((fence.clone(), Holder::start(self, Renewed::Lock(fence), ttl, sent)))
    }
}
