//! Renews the cache's lease of one partition, for as long as that is read.
//!
//! One request is always waiting at the leader. Its reply carries the invalidations, and the next request acknowledges them.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kvcore_rpc::convert;
use kvcore_rpc::message::coordinate::Step;
use kvcore_rpc::message::{self, executed};
use kvcore_types::{Error, Freshness, Kind, PartitionId, Result};
use tokio::time::Instant;

use super::ReadCache;

/// Renewals end after this long without a read.
const IDLE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
/// A lease has expired by itself when its release takes longer.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(100);

/// Removes the partition from the cache when it is dropped, also after a panic.
struct Renewal {
    cache: Arc<ReadCache>,
    partition: PartitionId,
    /// The next request.
    request: message::RenewCacheLease,
}

impl ReadCache {
    /// To be called inside the runtime.
    pub(super) fn start_renewing(self: &Arc<Self>, partition: PartitionId) {
        if self.entries.write().add(partition) {
            let request =
                message::RenewCacheLease { partition: partition.0.into(), ..Default::default() };
            let renewal = Renewal { cache: self.clone(), partition, request };
            self.owner.background.spawn_releasing(renewal.run().boxed());
        }
    }
}

impl Renewal {
    async fn run(mut self) {
        let mut closing = self.cache.owner.background.closing.subscribe();
        tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => {}
            () = self.renew_while_read() => {}
        }
        self.end_lease();
        if self.request.ended != 0 {
            self.request.release = true;
            self.request.hits += self.cache.entries.read().take_reads(self.partition).1;
            drop(self.send(RELEASE_TIMEOUT).await);
        }
    }

    async fn renew_while_read(&mut self) {
        let mut last_read = Instant::now();
        loop {
            let (is_read, hits) = self.cache.entries.read().take_reads(self.partition);
            self.request.hits += hits;
            if is_read {
                last_read = Instant::now();
            } else if last_read.elapsed() >= IDLE {
                return;
            }
            let sent = self.cache.owner.env.clock.monotonic();
            match self.send(TIMEOUT).await {
                Ok(Some(lease)) => {
                    self.cache.entries.write().renew(self.partition, &lease, sent);
                    self.request.acknowledged += lease.invalidated.len() as u64;
                    self.request.lease = lease.lease;
                    self.request.ended = 0;
                }
                // The partition has split.
                Ok(None) => return,
                // Without a pause, because writes may be waiting for the end of the lease.
                Err(_) if self.request.lease != 0 => self.end_lease(),
                Err(error) => {
                    tracing::debug!(partition = %self.partition, %error, "no cache lease");
                    let is_temporary = matches!(
                        error.kind(),
                        Kind::Unavailable | Kind::Timeout | Kind::Overloaded
                    );
                    tokio::time::sleep(if is_temporary { RETRY } else { IDLE }).await;
                }
            }
        }
    }

    fn end_lease(&mut self) {
        self.cache.entries.write().end_lease(self.partition);
        if self.request.lease != 0 {
            self.request.ended = std::mem::take(&mut self.request.lease);
            self.request.acknowledged = 0;
        }
    }

    async fn send(&mut self, timeout: Duration) -> Result<Option<message::CacheLease>> {
        let execute = convert::coordinate(Step::RenewCacheLease(self.request)).into();
        self.request.hits = 0;
        let reply = self.cache.owner.send_once(
            Some(self.partition),
            execute,
            Freshness::default(),
            timeout,
        );
        match reply.await?.result {
            Some(executed::Result::CacheLease(lease)) => Ok(Some(lease)),
            Some(_) => Err(Error::internal("unexpected reply type for a cache lease")),
            None => Ok(None),
        }
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        self.cache.entries.write().remove(self.partition);
    }
}
